"""Sends queries without waiting for answers, so that a stall costs every query that arrives during it."""

import collections
import json
import random
import select
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Protocol

import numpy as np
from vectors.server import NAMESPACE, Client

ANSWER_SECONDS_MAX = 120


@dataclass(frozen=True)
class Reply:
    is_success: bool
    body: bytes


class Connection(Protocol):
    """Carries one query at a time."""

    def fileno(self) -> int: ...

    def send(self, request: bytes) -> None: ...

    def receive(self) -> Reply | None:
        """Reads what has arrived. Returns the reply once it is whole."""

    def close(self) -> None: ...


class HttpConnection:
    def __init__(self, port: int) -> None:
        self.client = Client(port)
        self.received = b""

    def fileno(self) -> int:
        return self.client.socket.fileno()

    def send(self, request: bytes) -> None:
        head = f"POST {NAMESPACE}/query HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n"
        self.client.socket.sendall(f"{head}content-length: {len(request)}\r\n\r\n".encode() + request)

    def receive(self) -> Reply | None:
        self.received += self.client.more()
        head, separator, body = self.received.partition(b"\r\n\r\n")
        if not separator or len(body) < int(head.partition(b"content-length: ")[2].partition(b"\r")[0]):
            return None
        self.received = b""
        return Reply(head[9:12] == b"200", body)

    def close(self) -> None:
        self.client.socket.close()


@dataclass(frozen=True)
class Sample:
    # From the time at which the query was due, even if no connection was free.
    seconds: float
    reply: Reply


def percentiles_ms(samples: Sequence[Sample], *ranks: float) -> list[float]:
    return [float(1e3 * value) for value in np.percentile([sample.seconds for sample in samples], ranks)]


def waits_of_slowest(samples: Sequence[Sample]) -> dict[str, float]:
    """Averages what the server reports of the slowest hundredth, in milliseconds."""
    slowest = sorted(samples, key=lambda sample: sample.seconds)[-max(1, len(samples) // 100) :]
    means: dict[str, float] = collections.defaultdict(float)
    for sample in slowest:
        for name, value in json.loads(sample.reply.body).get("performance", {}).items():
            if name.endswith("_wait_ms") or name == "server_total_ms":
                means[name.removesuffix("_ms")] += value / len(slowest)
    return means


def arrival_times(rate: float, count: int, seed: int) -> list[float]:
    draw = random.Random(seed)
    return list(np.cumsum([draw.expovariate(rate) for _ in range(count)]).tolist())


def readable(busy: Sequence[Connection], timeout: float) -> list[Connection]:
    # Unlike `poll`, `select` keeps fractions of a millisecond.
    ready = select.select(busy, [], [], timeout)[0]
    if not ready and timeout == ANSWER_SECONDS_MAX:
        raise TimeoutError(f"{len(busy)} queries: expected an answer within {ANSWER_SECONDS_MAX} s, found none")
    return ready


def send_at(connections: Sequence[Connection], requests: Sequence[bytes], times: Sequence[float]) -> list[Sample]:
    """Sends each request so many seconds from now."""
    began = time.perf_counter()
    schedule = collections.deque(zip(times, requests, strict=True))
    # Taken in turn, since a server closes a connection that stays idle.
    idle = collections.deque(connections)
    due_times: dict[Connection, float] = {}
    samples = []
    while schedule or due_times:
        timeout: float = ANSWER_SECONDS_MAX
        while schedule and idle:
            if (until_due := began + schedule[0][0] - time.perf_counter()) > 0:
                timeout = until_due
                break
            connection = idle.popleft()
            due_times[connection], request = schedule.popleft()
            connection.send(request)
        for connection in readable(list(due_times), timeout):
            if reply := connection.receive():
                samples.append(Sample(time.perf_counter() - began - due_times.pop(connection), reply))
                idle.append(connection)
    return samples


def throughput(connections: Sequence[Connection], requests: Iterator[bytes], seconds: float) -> float:
    """Keeps every connection busy. Returns the successes in a second."""
    began = time.perf_counter()
    busy = list(connections)
    n_successes = 0
    for connection in busy:
        connection.send(next(requests))
    while busy:
        for connection in readable(busy, ANSWER_SECONDS_MAX):
            if reply := connection.receive():
                n_successes += reply.is_success
                if time.perf_counter() - began < seconds:
                    connection.send(next(requests))
                else:
                    busy.remove(connection)
    return n_successes / (time.perf_counter() - began)
