import os
import socket
import uuid

import elacsym
import pytest

# Haystack reads this when it is imported.
os.environ["HAYSTACK_TELEMETRY_ENABLED"] = "False"


@pytest.fixture(autouse=True)
def loopback_only(monkeypatch):
    """Fails a test in which a framework tries to download or report something."""
    resolve = socket.getaddrinfo

    def resolve_loopback(host, *arguments, **options):
        if host != "127.0.0.1":
            pytest.fail(f"tried to reach {host}")
        return resolve(host, *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_loopback)
    # A proxy on the loopback interface would pass that check.
    monkeypatch.setenv("no_proxy", "*")


@pytest.fixture(scope="package")
def shared_server():
    with elacsym.serve() as server:
        yield server


@pytest.fixture(params=["embedded", "http"])
def location(request, shared_server):
    return shared_server.database if request.param == "embedded" else shared_server.url


@pytest.fixture
def namespace_name():
    return uuid.uuid4().hex
