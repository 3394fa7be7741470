"""Writers of single rows to one namespace, round-robin over the servers."""

import json
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from vectors.report import table
from vectors.server import ADMIN, NAMESPACE, Client

from .cluster import Cluster, remote_store

WRITERS = 24
SECONDS = 15


def write_until(port: int, deadline: float, writer: int) -> list[float]:
    client = Client(port)
    durations: list[float] = []
    while (began := time.monotonic()) < deadline:
        row = {"id": 1 + len(durations) * WRITERS + writer, "text": "x" * 100}
        client.exchange("POST", NAMESPACE, json.dumps({"upsert_rows": [row]}))
        durations.append(time.monotonic() - began)
    return durations


def measure(binary: str) -> None:
    lines = []
    for name, size, is_cut in (("one server", 1, False), ("three", 3, False), ("three, cut off", 3, True)):
        with remote_store() as remote, Cluster(binary, remote, size, {}, is_cut) as cluster:
            cluster.wait_until_connected()
            port = cluster.balancer(is_round_robin=True)
            Client(port).ask("POST", NAMESPACE, json.dumps({"upsert_rows": [{"id": 0}]}))
            # The servers have yet to notice it when the writes begin.
            cluster.cut(range(size))
            began = time.monotonic()
            with ThreadPoolExecutor(WRITERS) as pool:
                writers = pool.map(partial(write_until, port, began + SECONDS), range(WRITERS))
                durations = [duration for writer in writers for duration in writer]
            rate = len(durations) / (time.monotonic() - began)
            cluster.cut(range(0))
            assert Client(port).ask("GET", f"{ADMIN}/metadata")["approx_row_count"] == 1 + len(durations)
        times = (statistics.median(durations), statistics.quantiles(durations, n=100)[-1], max(durations))
        lines.append([name, f"{rate:.0f}", *(f"{1e3 * seconds:,.0f}" for seconds in times)])
    print(table(["through", "rows a second", "p50, ms", "p99", "slowest"], lines, 1))
