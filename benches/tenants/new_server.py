"""What a new server reads of a namespace."""

import itertools
from collections.abc import Callable, Sequence
from dataclasses import dataclass

import numpy as np
from application import goals as targets
from application.asking import ask
from application.queries import Query, Workload, recall, take
from vectors.loading import written
from vectors.report import table
from vectors.server import Server
from vectors.states import NO_POLLING

from . import bill, goals
from .bucket import DELAYS, Bucket, send_all, send_each
from .workload import Request, Tenants, flush, search

FIRST_QUERY_ROWS = 1_000
FIRST_QUERY_NAMESPACES = 20
FIRST_SEARCHES = 60
REPEATED_QUERIES = 200
BATCH_ROWS = 2_000
# Rows and dimensions of namespaces that have nothing but vectors.
VECTOR_SHAPES = ((8_000, 32), (2_000, 384))
TEXT_ROWS = (1_000, 10_000)
TEXT_KINDS = ("both", "vector", "words", "search-box")
# No request to the store but those that the queries cause.
QUIET = {**NO_POLLING, "background.find": "false"}


@dataclass(frozen=True)
class QueryCost:
    bill: bill.Bill
    p50_ms: float
    p99_ms: float


def waits_ms(waits: Sequence[float]) -> list[str]:
    return [f"{1e3 * wait:,.0f}" for wait in np.percentile(waits, (50, 99))]


def fill(bucket: Bucket, writes: dict[str, list[Request]]) -> None:
    with bucket.serve(QUIET) as server, bucket.remote.proxy.without_delay():
        send_all(server, itertools.chain(*writes.values()), n_connections=1)
        send_all(server, map(flush, writes), n_connections=1)
        bucket.wait_until_quiet()


def measure_first_query(bucket: Bucket, tenants: Tenants) -> list[QueryCost]:
    """Returns the cost of the first query of a namespace, and that of the second."""
    names = [f"first-{number}" for number in range(FIRST_QUERY_NAMESPACES)]
    fill(bucket, {name: [tenants.write(name, FIRST_QUERY_ROWS)] for name in names})
    proxy = bucket.remote.proxy
    costs = []
    with bucket.serve(QUIET) as server:
        for _ in range(2):
            proxy.reset()
            waits = send_each(server, [search(name, tenants.query()) for name in names])
            bucket.wait_until_quiet()
            p50, p99 = (1e3 * np.percentile(waits, (50, 99))).tolist()
            costs.append(QueryCost(bill.bill_of(proxy.exchanges, len(names)), p50, p99))
    return costs


def describe_first_query(costs: Sequence[QueryCost]) -> str:
    lines = []
    for (label, target), one in zip((("first", goals.FIRST_QUERY), ("second", None)), costs, strict=True):
        verdict = targets.cells(target, [one.bill.requests, one.bill.lists])
        lines.append([label, *one.bill.cells(), f"{one.p50_ms:,.0f}", f"{one.p99_ms:,.0f}", *verdict])
    legend = (
        f"A new server's hybrid queries among {FIRST_QUERY_ROWS:,} rows, on {DELAYS};\n"
        f"means of {FIRST_QUERY_NAMESPACES} namespaces. The bounds are requests and LISTs."
    )
    return f"{legend}\n\n{table(['query', *bill.HEAD, 'p50 ms', 'p99 ms', *targets.HEAD], lines, 1)}"


def stored_bytes(server: Server, name: str) -> int:
    server.client.reconnect()
    segments = server.client.ask("GET", f"/v1/namespaces/{name}/stats")["segments"]
    return int(segments["document_bytes"] + segments["index_bytes"])


def bytes_line(bucket: Bucket, name: str, writes: list[Request], new_query: Callable[[], Query]) -> list[str]:
    fill(bucket, {name: writes})
    with bucket.serve(QUIET) as server:
        bucket.remote.proxy.reset()
        send_each(server, [search(name, new_query()) for _ in range(REPEATED_QUERIES)])
        bucket.wait_until_quiet()
        total = bill.bill_of(bucket.remote.proxy.exchanges)
        n_stored_bytes = stored_bytes(server, name)
    ratio = total.read_bytes / n_stored_bytes
    figures = [f"{n_stored_bytes / 1e6:.1f}", f"{total.read_bytes / 1e6:.1f}", f"{total.requests:,.0f}", f"{ratio:.2f}"]
    return [name, *figures, *targets.cells(goals.BYTES, [ratio])]


def vectors_line(bucket: Bucket, tenants: Tenants, n_rows: int, dims: int) -> list[str]:
    name = f"{n_rows}-vectors-of-{dims}"
    columns = np.arange(dims) % tenants.rows.vectors.shape[1]
    batch = {"id": np.arange(n_rows), "vector": tenants.new_rows(n_rows)["vector"][:, columns]}

    def new_query() -> Query:
        return Query("vector-ids", tenants.rows.vectors[tenants.draw.randrange(len(tenants.rows.vectors))][columns])

    return bytes_line(bucket, name, [Request(f"/v2/namespaces/{name}", written(batch, "cosine_distance"))], new_query)


def texts_line(bucket: Bucket, tenants: Tenants, n_rows: int) -> list[str]:
    name = f"{n_rows}-texts-with-vectors"
    writes = [tenants.write(name, min(BATCH_ROWS, n_rows - start)) for start in range(0, n_rows, BATCH_ROWS)]
    return bytes_line(bucket, name, writes, lambda: tenants.query(tenants.draw.choice(TEXT_KINDS)))


def measure_bytes(bucket: Bucket, tenants: Tenants) -> str:
    lines = [vectors_line(bucket, tenants, n_rows, dims) for n_rows, dims in VECTOR_SHAPES]
    lines += [texts_line(bucket, tenants, n_rows) for n_rows in TEXT_ROWS]
    legend = f"What a new server reads for {REPEATED_QUERIES} queries of a namespace, with the headers of the answers."
    head = ["namespace", "MB stored", "MB read", "requests", "ratio", *targets.HEAD]
    return f"{legend}\n\n{table(head, lines, 1)}"


def measure_first_searches(bucket: Bucket, workload: Workload) -> str:
    queries = take(workload.stream("vector"), FIRST_SEARCHES)
    with bucket.serve(QUIET) as server:
        bucket.remote.proxy.reset()
        earlier_cpu_seconds = server.cpu_seconds()
        answers = ask(server, queries)
        bucket.wait_until_quiet()
        total = bill.bill_of(bucket.remote.proxy.exchanges)
        cpu_ms = 1e3 * (server.cpu_seconds() - earlier_cpu_seconds) / len(queries)
    figures = [
        f"{total.requests:,.0f}",
        f"{total.read_bytes / 1e6:,.0f}",
        f"{cpu_ms:.1f}",
        *waits_ms(answers.wall_seconds),
    ]
    found = f"{recall(answers.found, workload.truth(queries)):.3f}"
    cells = [f"{workload.count:,}", *figures, found, *targets.cells(goals.FIRST_SEARCHES, [total.requests])]
    legend = (
        f"A new server's first {FIRST_SEARCHES} vector queries with their text, and what it reads ahead, on {DELAYS}."
    )
    head = ["rows", "requests", "MB", "CPU ms a query", "p50 ms", "p99 ms", "recall", *targets.HEAD]
    return f"{legend}\n\n{table(head, [cells], 0)}"
