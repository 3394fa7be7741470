"""A remote store: a copy of a local one in MinIO, behind the proxy."""

import contextlib
import os
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass

from .proxy import Proxy

PROGRAMS = ("minio", "mc")
KEY = SECRET = "benchmark"
START_SECONDS_MAX = 60


@dataclass(frozen=True)
class Remote:
    url: str
    # What a server needs to reach it.
    settings: dict[str, str]
    proxy: Proxy


@contextlib.contextmanager
def minio_copy(store: str) -> Iterator[int]:
    """Yields the port of a MinIO whose bucket `bench` has the files of a store."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    address = f"127.0.0.1:{port}"
    with contextlib.ExitStack() as stack:
        home = stack.enter_context(tempfile.TemporaryDirectory())
        environment = {"PATH": os.environ["PATH"], "HOME": home, "MC_HOST_store": f"http://{KEY}:{SECRET}@{address}"}
        environment |= {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET}
        environment |= dict.fromkeys(("MINIO_BROWSER", "MINIO_UPDATE", "MC_UPDATE"), "off")

        def mc(*arguments: str, timeout: float | None = None) -> None:
            subprocess.run(["mc", *arguments], env=environment, stdout=subprocess.DEVNULL, check=True, timeout=timeout)

        command = ["minio", "server", f"{home}/data", "--quiet", "--address", address]
        minio = stack.enter_context(subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL))
        stack.callback(minio.terminate)
        mc("ready", "store", timeout=START_SECONDS_MAX)
        mc("mb", "store/bench")
        mc("mirror", store, "store/bench")
        yield port


def settings_for(port: int) -> dict[str, str]:
    return {
        "storage.endpoint": f"http://127.0.0.1:{port}",
        "storage.allow_http": "true",
        "storage.access_key_id": KEY,
        "storage.secret_access_key": SECRET,
    }


@contextlib.contextmanager
def remote_copy(store: str, delay_seconds: float) -> Iterator[Remote]:
    with minio_copy(store) as port, contextlib.closing(Proxy(port, delay_seconds)) as proxy:
        yield Remote("s3://bench", settings_for(proxy.port), proxy)
