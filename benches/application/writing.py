"""The latency of queries while clients write, beside that of a settled server."""

import time
from collections.abc import Iterator, Mapping

import numpy as np
from vectors.report import table
from vectors.server import Server

from .asking import ask, warm_up
from .bench import Bench
from .queries import Query
from .store import NO_MERGES
from .writers import CLIENTS, writing


def latencies(server: Server, streams: Mapping[str, Iterator[Query]], seconds: float) -> dict[str, list[float]]:
    """Asks one query at a time. Each kind gets as much time, so that a slow one leaves the others their samples."""
    taken: dict[str, list[float]] = {kind: [] for kind in streams}
    spent = dict.fromkeys(streams, 0.0)
    server.client.reconnect()
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline or not all(taken.values()):
        kind = min(spent, key=spent.__getitem__)
        taken[kind] += ask(server, [next(streams[kind])]).wall_seconds
        spent[kind] += taken[kind][-1]
    return taken


def measure(bench: Bench, seconds: float) -> str:
    with bench.store.serve_copy(NO_MERGES) as server:
        streams = bench.streams()
        warm_up(server, streams)
        settled = latencies(server, streams, seconds / 2)
    with bench.store.serve_copy({}) as server:
        streams = bench.streams()
        warm_up(server, streams)
        with writing(server.port, bench.workload.rows.shape, bench.workload.count) as finish:
            began = time.monotonic()
            busy = latencies(server, streams, seconds)
            rate = finish() / (time.monotonic() - began)
        # A clean shutdown may flush, and the copy is of no more use.
        server.process.kill()
    lines = []
    for kind in streams:
        before, during = (1e3 * np.percentile(taken[kind], [50, 99]) for taken in (settled, busy))
        figures = [f"{figure:,.1f}" for figure in (*during, *before, during[1] / before[1])]
        lines.append([kind, str(len(busy[kind])), *figures, "few queries" if len(busy[kind]) < 100 else ""])
    head = ["kind", "queries", "p50 ms", "p99 ms", "settled p50", "settled p99", "ratio of p99", ""]
    legend = f"While {CLIENTS} clients write {rate:,.0f} rows a second for {seconds:g} s. No figure is required."
    return f"{legend}\n\n{table(head, lines, 1)}"
