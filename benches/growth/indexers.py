"""The division of the merges and index builds of one namespace between two indexers."""

import contextlib
import tempfile

from application.goals import HEAD, cells
from vectors.datasets import K
from vectors.processes import finish_index, wait_until
from vectors.report import table
from vectors.server import NAMESPACE, Server, bodies

from . import goals
from .bench import Bench, send

# Longer than an indexer waits for the segments to stop changing.
PATIENCE_SECONDS = 10


def measure(bench: Bench) -> str:
    rows = bench.rows
    with tempfile.TemporaryDirectory() as store, contextlib.ExitStack() as stack:
        roles = ("query", "indexer", "indexer")
        server, *indexers = (stack.enter_context(bench.serve(store, {"fleet.role": role})) for role in roles)
        wait_until(lambda: len(server.client.ask("GET", "/v1/admin/replication")["replicas"]) == len(roles))
        send(server, rows, range(len(rows)))
        wait_for_indexers(server, indexers, bodies(rows.queries, K))
        seconds = sorted(indexer.cpu_seconds() for indexer in indexers)
    share = seconds[-1] / sum(seconds)
    line = [" and ".join(f"{one:.0f}" for one in seconds), f"{share:.2f}", *cells(goals.BUSIER_INDEXER, [share])]
    return table(["CPU s of two indexers", "share of the busier", *HEAD], [line], 1)


def wait_for_indexers(server: Server, indexers: list[Server], requests: list[bytes]) -> None:
    """Waits without a request to compact, which the query server would run itself."""

    def burst() -> int:
        server.client.reconnect()
        for body in requests:
            server.client.exchange("POST", f"{NAMESPACE}/query", body)
        return len(requests)

    for indexer in indexers:
        finish_index(indexer.process, burst, PATIENCE_SECONDS, server.claimed)
