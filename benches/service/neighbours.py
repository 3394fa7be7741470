"""The clients that run beside the queries, each kind in a process of lower priority, in place of another machine."""

import contextlib
import itertools
import json
import os
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from multiprocessing.connection import Connection
from typing import Any, Protocol

from vectors.loading import Batch
from vectors.processes import started
from vectors.server import NAMESPACE, Client, Unavailable

from .workload import BATCH_ROWS, Shape, Workload, upsert_body

NICENESS = 5
WRITERS = 4
STEADY_ROWS = 50
STEADY_REQUESTS_PER_SECOND = 10
EXPORTED_ROWS = 5_000
RETRIES_MAX = 60

# Returns the number of retries, if the server may ask for any.
Send = Callable[[Batch], int | None]


def exchange_with_retries(client: Client, path: str, body: bytes) -> int:
    """Repeats a request while the server has no room for it, as the official clients do. Returns the retries."""
    for n_retries in range(RETRIES_MAX):
        try:
            client.exchange("POST", path, body)
        except (Unavailable, ConnectionError):
            # A refusal before the end of the body closes the connection.
            time.sleep(1)
            client.reconnect()
        else:
            return n_retries
    raise TimeoutError(f"{path}: expected an answer within {RETRIES_MAX} attempts, found only refusals")


class Target(Protocol):
    """A server that takes writes. It is sent to another process."""

    def writer(self) -> contextlib.AbstractContextManager[Send]: ...


@dataclass(frozen=True)
class HttpTarget:
    port: int

    @contextlib.contextmanager
    def writer(self) -> Iterator[Send]:
        client = Client(self.port)

        def send(batch: Batch) -> int:
            return exchange_with_retries(client, NAMESPACE, upsert_body(batch))

        with client.socket:
            yield send


@dataclass
class Work:
    """What a neighbour has done."""

    rows: int = 0
    seconds: float = 0
    request_seconds: list[float] = field(default_factory=list)
    # Of the new rows whose writes were acknowledged.
    numbers: list[int] = field(default_factory=list)
    n_retries: int = 0


class Neighbour(Protocol):
    def run(self, workload: Workload, is_over: Callable[[], bool]) -> Work: ...


@dataclass(frozen=True)
class Writers:
    target: Target
    first_row: int
    batch_rows: int = BATCH_ROWS
    # Between two requests of any writers.
    interval_seconds: float = 0

    def run(self, workload: Workload, is_over: Callable[[], bool]) -> Work:
        numbers = itertools.count()
        lock = threading.Lock()
        began = time.monotonic()
        work = Work()

        def write(_: int) -> list[float]:
            request_seconds: list[float] = []
            with self.target.writer() as send:
                while True:
                    with lock:
                        if is_over():
                            return request_seconds
                        number = next(numbers)
                    batch = workload.batch(self.first_row + number * self.batch_rows, self.batch_rows)
                    time.sleep(max(0, began + number * self.interval_seconds - time.monotonic()))
                    sent = time.monotonic()
                    n_retries = send(batch) or 0
                    request_seconds.append(time.monotonic() - sent)
                    with lock:
                        work.n_retries += n_retries
                        work.numbers += batch["number"][self.batch_rows // 2 :].tolist()

        with ThreadPoolExecutor(WRITERS) as pool:
            work.request_seconds = list(itertools.chain(*pool.map(write, range(WRITERS))))
        work.rows = len(work.request_seconds) * self.batch_rows
        work.seconds = time.monotonic() - began
        return work


def steady_writers(target: Target, first_row: int) -> Writers:
    return Writers(target, first_row, STEADY_ROWS, 1 / STEADY_REQUESTS_PER_SECOND)


@dataclass(frozen=True)
class Reader:
    """One client that sends heavy queries without a pause: `exact` searches, or the pages of an `export`."""

    port: int
    kind: str

    def bodies(self, workload: Workload) -> Iterator[bytes]:
        if self.kind == "exact":
            yield from (query.body() for query in workload.queries("exact", ["exact"]))
        for number in itertools.count():
            page = {"rank_by": ["id", "asc"], "limit": EXPORTED_ROWS, "include_attributes": True}
            yield json.dumps(page | {"filters": ["id", "Gte", workload.id_of(number)]}).encode()

    def run(self, workload: Workload, is_over: Callable[[], bool]) -> Work:
        client = Client(self.port)
        work = Work()
        for body in itertools.takewhile(lambda _: not is_over(), self.bodies(workload)):
            sent = time.monotonic()
            try:
                client.exchange("POST", f"{NAMESPACE}/query", body)
            except Unavailable:
                work.n_retries += 1
                time.sleep(1)
            else:
                work.request_seconds.append(time.monotonic() - sent)
        work.seconds = sum(work.request_seconds)
        return work


def run_until_told(pipe: "Connection[Any, Any]", shape: Shape, neighbour: Neighbour) -> None:
    workload = Workload(shape)
    os.nice(NICENESS)
    pipe.send("ready")
    pipe.send(neighbour.run(workload, pipe.poll))


@contextlib.contextmanager
def beside(shape: Shape, neighbour: Neighbour) -> Iterator[Work]:
    """Runs a neighbour. The yielded record is filled in at the end."""
    process, pipe = started(run_until_told, shape, neighbour)
    work = Work()
    try:
        pipe.recv()
        yield work
        pipe.send("stop")
        vars(work).update(vars(pipe.recv()))
    finally:
        process.terminate()
        process.join()
