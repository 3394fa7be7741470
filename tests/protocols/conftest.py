import pytest
from clients import Node
from processes import Processes


@pytest.fixture
def processes(tmp_path):
    with Processes(tmp_path) as processes:
        yield processes


@pytest.fixture
def server(processes):
    return Node(processes)


@pytest.fixture
def certificate(processes):
    options = "req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
    options += " -addext basicConstraints=CA:FALSE"
    processes.run(["openssl", *options.split(), "-keyout", "key.pem", "-out", "cert.pem"])
    return processes.folder / "cert.pem"
