import pytest
from collector import Collector
from fronts import NameServer
from processes import Processes, eventually, free_address, http
from proxy import KEY, SECRET, Proxy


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
        settings = {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_BROWSER": "off"}
        processes.start(["minio", "server", "data", "--address", address], settings)
        eventually(lambda: http(f"http://{address}/minio/health/cluster")[0] == 200)
        for command in (["mb"], ["anonymous", "set", "public"]):
            processes.run(["mc", *command, "store/test"], {"MC_HOST_store": f"http://{KEY}:{SECRET}@{address}"})
        yield address


@pytest.fixture
def store(minio):
    with Proxy(minio) as proxy:
        yield proxy
        proxy.shutdown()
