import os

import pytest
from bucket import Bucket
from processes import Processes


@pytest.fixture
def processes(tmp_path):
    with Processes(tmp_path) as processes:
        yield processes


@pytest.fixture
def bucket(processes):
    return Bucket(processes)


@pytest.fixture
def seed():
    return int(os.environ.get("ELACSYM_TEST_SEED", "1"))


@pytest.fixture
def show(capsys):
    """Prints at once, whether the test passes or not."""

    def show(text):
        with capsys.disabled():
            print(f"\n{text}", flush=True)

    return show
