import pytest
from processes import Processes
from rig import Postgres, Rig


@pytest.fixture
def postgres():
    with Postgres() as postgres:
        yield postgres


@pytest.fixture
def rig(postgres, tmp_path):
    with Processes(tmp_path) as processes:
        yield Rig(postgres, processes)
