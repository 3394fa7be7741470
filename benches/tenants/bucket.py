"""A bucket behind the proxy, its servers, and the ways to send them requests."""

import contextlib
import itertools
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from service.arrivals import HttpConnection, Sample, send_at
from vectors.remote import Remote, remote_copy
from vectors.server import Server

from .workload import Request

READ_DELAY_SECONDS = 0.02
WRITE_DELAY_SECONDS = 0.05
DELAYS = f"MinIO behind {1e3 * READ_DELAY_SECONDS:g} ms for reads and {1e3 * WRITE_DELAY_SECONDS:g} ms for writes"
# Requests that are encoded at a time.
BATCH_REQUESTS = 200
QUIET_SECONDS = 2


class RawConnection(HttpConnection):
    def send(self, request: bytes) -> None:
        self.client.socket.sendall(request)


@dataclass(frozen=True)
class Bucket:
    binary: str
    remote: Remote
    # Those of the command line, which override all others.
    settings: Mapping[str, str]

    def serve(self, settings: Mapping[str, str]) -> Server:
        """Starts a server with empty caches."""
        # The check of the store at a start is a long chain of requests.
        with self.remote.proxy.without_delay():
            return Server(self.binary, self.remote.url, {**self.remote.settings, **settings, **self.settings})

    def wait_until_quiet(self) -> None:
        """Waits for the work that follows a request. An idle server lists the bucket now and then."""
        n_reads = -1
        while n_reads != (n_reads := sum(exchange.kind != "LIST" for exchange in list(self.remote.proxy.exchanges))):
            time.sleep(QUIET_SECONDS)


@contextlib.contextmanager
def bucket_of(binary: str, settings: Mapping[str, str], store: str = "") -> Iterator[Bucket]:
    """Yields a bucket that has the files of a local store, or none."""
    with tempfile.TemporaryDirectory() as empty, remote_copy(store or empty, READ_DELAY_SECONDS) as remote:
        remote.proxy.write_delay_seconds = WRITE_DELAY_SECONDS
        yield Bucket(binary, remote, settings)


def send(server: Server, requests: Sequence[Request], times: Sequence[float], n_connections: int) -> list[Sample]:
    """Sends each request so many seconds from now, and requires each to succeed."""
    with contextlib.ExitStack() as stack:
        connections = [
            stack.enter_context(contextlib.closing(RawConnection(server.port))) for _ in range(n_connections)
        ]
        samples = send_at(connections, [request.encoded() for request in requests], times)
    failures = [sample.reply.body for sample in samples if not sample.reply.is_success]
    assert not failures, f"{len(failures)} of {len(samples)} requests failed: {failures[0]!r}"
    return samples


def is_query(sample: Sample) -> bool:
    """Tells the reply to a query from the reply to a write."""
    return b'"rows":[' in sample.reply.body


def send_all(server: Server, requests: Iterable[Request], n_connections: int = 8) -> None:
    """Sends requests as fast as they are answered."""
    unsent = iter(requests)
    while batch := list(itertools.islice(unsent, BATCH_REQUESTS)):
        send(server, batch, [0] * len(batch), n_connections)


def send_each(server: Server, requests: Iterable[Request]) -> list[float]:
    """Sends one request after the other, and returns their waits in seconds."""
    server.client.reconnect()
    waits = []
    for request in requests:
        began = time.perf_counter()
        server.client.exchange("POST", request.path, request.body)
        waits.append(time.perf_counter() - began)
    return waits
