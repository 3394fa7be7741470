import uuid

import pytest
from nodes import KEY, REGION, SECRET, Node, Store
from processes import Processes, eventually, free_address, http
from pyarrow.fs import S3FileSystem
from readers import Readers

SEEDS, FULL_SEEDS = 3, 24


def pytest_addoption(parser):
    parser.addoption("--full", action="store_true", help="more histories, a million rows, ClickHouse, and MinIO")


def pytest_ignore_collect(collection_path, config):
    return (collection_path.name == "test_clickhouse.py" and not config.getoption("full")) or None


def pytest_generate_tests(metafunc):
    is_full = metafunc.config.getoption("full")
    if "store" in metafunc.fixturenames:
        metafunc.parametrize("store", ["directory", "minio"] if is_full else ["directory"], indirect=True)
    if "seed" in metafunc.fixturenames:
        metafunc.parametrize("seed", range(FULL_SEEDS if is_full else SEEDS))
    if "n_rows" in metafunc.fixturenames:
        metafunc.parametrize("n_rows", [1_000_000 if is_full else 50_000])


@pytest.fixture
def processes(tmp_path):
    with Processes(tmp_path) as processes:
        yield processes


@pytest.fixture(scope="session")
def minio(tmp_path_factory):
    with Processes(tmp_path_factory.mktemp("minio")) as processes:
        address = free_address()
        settings = {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET}
        offline = {"MINIO_BROWSER": "off", "MINIO_CALLHOME_ENABLE": "off"}
        processes.start(["minio", "server", "data", "--address", address], settings | offline)
        eventually(lambda: http(f"http://{address}/minio/health/cluster")[0] == 200)
        files = S3FileSystem(
            access_key=KEY,
            secret_key=SECRET,
            region=REGION,
            endpoint_override=f"http://{address}",
            allow_bucket_creation=True,
        )
        files.create_dir("test")
        yield address, files


@pytest.fixture
def store(request, tmp_path):
    if request.param == "directory":
        return Store(tmp_path / "données de l'été 東京")
    return Store(f"test/{uuid.uuid4().hex}", *request.getfixturevalue("minio"))


@pytest.fixture
def node(processes, store):
    """A server that merges and collects only on request."""
    return Node(processes, store)


@pytest.fixture
def readers(node):
    return Readers(node)
