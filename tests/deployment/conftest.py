import pytest
from collector import Collector
from fronts import NameServer
from minio import start_minio
from processes import Processes, free_address
from proxy import Proxy


@pytest.fixture
def processes(tmp_path):
    with Processes(tmp_path) as processes:
        yield processes


@pytest.fixture
def collector():
    with Collector() as collector:
        yield collector


@pytest.fixture
def dns():
    with NameServer() as server:
        yield server
        server.shutdown()


@pytest.fixture(scope="session")
def minio(tmp_path_factory):
    with Processes(tmp_path_factory.mktemp("minio")) as processes:
        address = free_address()
        start_minio(processes, address)
        yield address


@pytest.fixture
def store(minio):
    with Proxy(minio) as proxy:
        yield proxy
        proxy.shutdown()
