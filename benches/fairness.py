"""The latency of a quiet tenant beside a noisy one: benches/run fairness [SECONDS]

The quiet tenant sends 200 vector queries a second to 20,000 documents. The noisy one has 200,000 documents and eight
clients that never pause. Idle and loaded phases of a second alternate, so that both see the same machine. The noisy
clients run at idle priority, as if on another machine. Linux only.
"""

import http.client
import json
import multiprocessing
import os
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from multiprocessing.sharedctypes import Synchronized
from multiprocessing.synchronize import Event

from vectors.server import Server

DIMS, CLIENTS, QUIET_ROWS, NOISY_ROWS, INTERVAL = 128, 8, 20_000, 200_000, 0.005
Request = tuple[str, object]


def vector() -> list[int]:
    return list(random.randbytes(DIMS))


def document(key: int) -> dict[str, object]:
    return {"id": key, "vector": vector(), "n": key % 1000}


def nearest(name: str) -> Request:
    return f"/v2/namespaces/{name}/query", {"rank_by": ["vector", "ANN", vector()], "limit": 10}


def scan() -> Request:
    return "/v2/namespaces/noisy/query", {"rank_by": ["vector", "kNN", vector()], "limit": 10, "filters": "n >= 0"}


def write() -> Request:
    return "/v2/namespaces/noisy", {"upsert_rows": [document(key) for key in random.sample(range(NOISY_ROWS), 500)]}


def lookup() -> Request:
    return "/v2/namespaces/noisy/query", {"filters": ["id", "Eq", random.randrange(NOISY_ROWS)], "limit": 1}


LOADS: dict[str, Callable[[], Request]] = {
    "exact scans": scan,
    "searches": lambda: nearest("noisy"),
    "lookups": lookup,
    "writes": write,
}


def send(connection: http.client.HTTPConnection, path: str, body: bytes) -> int:
    connection.request("POST", path, body)
    response = connection.getresponse()
    answer = response.read()
    assert response.status in (200, 429), answer
    return response.status


def encoded(request: Request) -> tuple[str, bytes]:
    return request[0], json.dumps(request[1]).encode()


def flood(port: int, load: str, is_on: Event, served: "Synchronized[int]") -> None:
    requests = [encoded(LOADS[load]()) for _ in range(20)]
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    connection = http.client.HTTPConnection("127.0.0.1", port)
    while is_on.wait():
        is_served = send(connection, *random.choice(requests)) == 200
        with served.get_lock():
            served.value += is_served


def sample(connection: http.client.HTTPConnection, seconds: float) -> list[float]:
    """Returns the latencies of the quiet tenant, in milliseconds."""
    times, end = [], time.perf_counter() + seconds
    while time.perf_counter() < end:
        request = encoded(nearest("quiet"))
        began = time.perf_counter()
        assert send(connection, *request) == 200
        times.append(1e3 * (time.perf_counter() - began))
        time.sleep(max(0, began + INTERVAL - time.perf_counter()))
    return times


def measure(port: int, load: str, seconds: int) -> str:
    is_on, served = multiprocessing.Event(), multiprocessing.Value("q", 0)
    arguments = (port, load, is_on, served)
    clients = [multiprocessing.Process(target=flood, args=arguments, daemon=True) for _ in range(CLIENTS)]
    connection, idle, loaded = http.client.HTTPConnection("127.0.0.1", port), [], []
    for client in clients:
        client.start()
    sample(connection, 3)
    for _ in range(seconds):
        is_on.set()
        # The server needs a few tenths of a second to tell the tenants apart.
        sample(connection, 0.5)
        loaded += sample(connection, 1)
        is_on.clear()
        sample(connection, 1)
        idle += sample(connection, 1)
    for client in clients:
        assert client.is_alive()
        client.terminate()
    alone, beside = (statistics.quantiles(times, n=100)[98] for times in (idle, loaded))
    rate = served.value / (1.5 * seconds)
    return f"p99 {alone:.2f} ms idle, {beside:.2f} ms loaded: {beside / alone:.2f} times; noisy {rate:.0f} requests/s"


def fill(port: int) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", port)
    for name, rows in (("quiet", QUIET_ROWS), ("noisy", NOISY_ROWS)):
        lines = "\n".join(json.dumps(document(key)) for key in range(rows))
        for action, body in (("bulk?format=ndjson", lines), ("compact", "")):
            send(connection, f"/v1/namespaces/{name}/{action}", body.encode())


def main() -> None:
    seconds = int(sys.argv[2]) if len(sys.argv) > 2 else 10
    with tempfile.TemporaryDirectory() as bucket:
        with Server(sys.argv[1], bucket) as server:
            fill(server.port)
        for load in LOADS:
            for is_fair in (True, False):
                with Server(sys.argv[1], bucket, {"compute.fairness": json.dumps(is_fair)}) as server:
                    outcome = measure(server.port, load, seconds)
                print(f"{load:<14} fairness {'on ' if is_fair else 'off'}  {outcome}", flush=True)


if __name__ == "__main__":
    main()
