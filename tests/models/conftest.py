import os

import pytest
from processes import Processes
from references import CACHE


@pytest.fixture
def processes(tmp_path):
    with Processes(tmp_path) as started:
        yield started


@pytest.fixture
def hub_access():
    """The variables with which a server reaches the hub as this process does, and keeps its downloads."""
    names = ["SSL_CERT_FILE", "SSL_CERT_DIR", "HTTPS_PROXY", "https_proxy"]
    return {name: os.environ[name] for name in names if name in os.environ} | {"XDG_CACHE_HOME": str(CACHE)}
