"""Elacsym as a process of its own, and a client that costs less than it does."""

import base64
import json
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from .datasets import Vectors
from .processes import cpu_seconds, memory

NAME = "vectors"
NAMESPACE = f"/v2/namespaces/{NAME}"
ADMIN = f"/v1/namespaces/{NAME}"
# Bytes of a body from which on a copy of it costs more than to wake the server twice.
SENT_APART = 1 << 20
# Rounds repeat their queries, which no peer caches. No run has a use for a cloud's credentials.
SETTINGS = {"log.level": "error", "cache.result_size": "0B", "storage.instance_metadata": "false"}
FLUSH_BY_HAND = {"flush.size": "1GiB", "tail.slow_size": "2GiB", "tail.max_size": "3GiB"}


class Unavailable(Exception):
    """The server has answered 503."""


class Client:
    """One connection to a server."""

    # With `write`, all that Arrow asks of a file.
    closed = False

    def __init__(self, port: int) -> None:
        self.port = port
        self.socket = self.connected()

    def connected(self) -> socket.socket:
        connection = socket.create_connection(("127.0.0.1", self.port))
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection

    def reconnect(self) -> None:
        """Replaces the connection, which a server closes when it has been idle for long."""
        self.socket.close()
        self.socket = self.connected()

    def ask(self, method: str, path: str, body: str | bytes = "") -> Any:
        return json.loads(self.exchange(method, path, body))

    def exchange(self, method: str, path: str, body: str | bytes) -> bytes:
        body = body.encode() if isinstance(body, str) else body
        lines = f"{method} {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n"
        head = f"{lines}content-length: {len(body)}\r\n\r\n".encode()
        # In one piece: http.client sends head and body apart, and the server would wake twice.
        request = [head + body] if len(body) < SENT_APART else [head, body]
        while True:
            for part in request:
                self.socket.sendall(part)
            status, text = self.receive()
            if status == 503:
                raise Unavailable(text)
            if status != 429:
                assert status == 200, text
                return text
            # Documents come faster than they are indexed: as the official clients do.
            time.sleep(0.1)

    def compact(self) -> bool:
        """Returns whether the work that is due has ended; otherwise it goes on in the background."""
        head = f"POST {ADMIN}/compact?if_needed=true HTTP/1.1\r\nhost: localhost\r\ncontent-length: 0\r\n\r\n"
        self.socket.sendall(head.encode())
        status, text = self.receive()
        assert status in (200, 202), text
        return status == 200

    def receive(self) -> tuple[int, bytes]:
        """Reads the status and the body of an answer; http.client would take longer than the server does."""
        answer = b""
        while (start := answer.find(b"\r\n\r\n") + 4) < 4:
            answer += self.more()
        length = answer.index(b"content-length: ") + 16
        end = start + int(answer[length : answer.index(b"\r", length)])
        parts = [answer[start:]]
        n_missing = end - len(answer)
        while n_missing > 0:
            parts.append(self.more())
            n_missing -= len(parts[-1])
        return int(answer[9:12]), b"".join(parts)

    def more(self) -> bytes:
        received = self.socket.recv(1 << 16)
        assert received, "the server closed the connection"
        return received

    def write(self, chunk: bytes) -> None:
        """Sends a chunk of a streamed body."""
        if len(chunk):
            for part in (b"%x\r\n" % len(chunk), chunk, b"\r\n"):
                self.socket.sendall(part)


class Server:
    """Elacsym on a store, which is a folder or a URL."""

    def __init__(
        self,
        binary: str,
        store: str | Path,
        settings: Mapping[str, str] | None = None,
        port: int = 0,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        url = str(store) if "://" in str(store) else f"file://{store}"
        self.url = url
        self.settings = settings
        command = [binary, "serve", "--listen", f"127.0.0.1:{port}", "--storage-url", url]
        command += [f"--set={key}={value}" for key, value in {**SETTINGS, **(settings or {})}.items()]
        environment = os.environ | dict.fromkeys(("NO_PROXY", "no_proxy"), "127.0.0.1")
        # A new server on a remote store would else find the disk cache of the one before.
        self.cache_home = tempfile.TemporaryDirectory()
        if not url.startswith("file://"):
            environment["XDG_CACHE_HOME"] = self.cache_home.name
        environment |= variables or {}
        self.process = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE)
        assert self.process.stdout
        if not (line := self.process.stdout.readline()):
            raise RuntimeError(f"{binary}: expected an address, found exit status {self.process.wait()}")
        self.port = int(line.rsplit(b":")[-1])
        self.client = Client(self.port)

    def __enter__(self) -> "Server":
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def cpu_seconds(self) -> float:
        return cpu_seconds(self.process)

    def peak_mib(self) -> float:
        return memory(self.process.pid, "VmHWM")

    def stats(self) -> Any:
        self.client.reconnect()
        return self.client.ask("GET", f"{ADMIN}/stats")

    def claimed(self) -> bool:
        return bool(self.stats()["claims"])

    def finish_index(self) -> None:
        """Merges and indexes what is due. An idle server may not have begun, and a starved one looks idle."""
        self.client.reconnect()
        while not self.client.compact():
            # Each request would queue another operation behind a long build, until the server refuses them.
            while self.claimed():
                time.sleep(1)
            self.client.reconnect()

    def stop(self) -> None:
        self.client.socket.close()
        self.process.terminate()
        self.process.communicate()
        self.cache_home.cleanup()


def encoded(vector: Vectors) -> str:
    return base64.b64encode(np.ascontiguousarray(vector, np.float32).tobytes()).decode()


def bodies(queries: Vectors, k: int, filters: Sequence[object] = (), include: Sequence[str] = ()) -> list[bytes]:
    """Encodes a request for each query, ahead of the timing."""
    more = {"include_attributes": include} if include else {}
    plain: list[dict[str, object]] = [
        {"rank_by": ["vector", "ANN", encoded(one)], "limit": k, **more} for one in queries
    ]
    if filters:
        plain = [{**body, "filters": one} for body, one in zip(plain, filters, strict=True)]
    return [json.dumps(body).encode() for body in plain]
