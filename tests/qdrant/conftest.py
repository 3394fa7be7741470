import pytest
from node import Node
from processes import Processes


@pytest.fixture
def processes(tmp_path):
    with Processes(tmp_path) as processes:
        yield processes


@pytest.fixture
def server(processes):
    return Node(processes)
