import pytest
from node import LONG_TIMEOUT_SECONDS, Node
from processes import Processes
from rows import load_bystander


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Processes(tmp_path_factory.mktemp("server")) as processes:
        node = Node(processes)
        node.serve(LONG_TIMEOUT_SECONDS)
        load_bystander(node)
        yield node
