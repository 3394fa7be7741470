"""Every kind of heavy work at once, on a server whose only setting is its memory limit."""

import contextlib
import itertools
import json
import sys
import time
from collections.abc import Callable, Iterable
from dataclasses import astuple, dataclass, replace

from vectors.report import table
from vectors.server import ADMIN, NAMESPACE, Client, Server, encoded

from .arrivals import percentiles_ms
from .deployment import Deployment
from .neighbours import HttpTarget, Neighbour, Reader, Work, Writers, beside
from .states import counter, observe
from .workload import BATCH_ROWS, Workload

LOADED_ROWS = 20_000
# Far above the numbers that the writers reach.
FIRST_LOADED_ROW = 1_000_000_000
PAGE_ROWS = 10_000
HEAD = ["limit MiB", "peak MiB", "rows written", "rows loaded", "pages exported", "exact searches", "retries"]
HEAD += ["p50 of queries, ms", "p99", "failed", "waits for room", "lost rows", "longest write, s"]


@dataclass(frozen=True)
class Outcome:
    """In the order of `HEAD`."""

    limit_mib: int
    peak_mib: float
    written_rows: int
    loaded_rows: int
    n_exported_pages: int
    n_exact_searches: int
    n_retries: int
    p50_ms: float
    p99_ms: float
    n_failed: int
    n_waits: int
    n_lost_rows: int
    # With its retries.
    longest_write_seconds: float


@dataclass(frozen=True)
class Loader:
    """One bulk load after another, of new rows as NDJSON."""

    port: int

    def lines(self, workload: Workload, start: int) -> bytes:
        batch = workload.new_batch(start, BATCH_ROWS)
        columns = {name: values.tolist() for name, values in batch.items() if name != "vector"}
        columns["vector"] = [encoded(vector) for vector in batch["vector"]]
        rows = (dict(zip(columns, values, strict=True)) for values in zip(*columns.values(), strict=True))
        return "".join(f"{json.dumps(row)}\n" for row in rows).encode()

    def run(self, workload: Workload, is_over: Callable[[], bool]) -> Work:
        work = Work()
        head = f"POST {ADMIN}/bulk?format=ndjson HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n"
        for first_row in itertools.takewhile(lambda _: not is_over(), itertools.count(FIRST_LOADED_ROW, LOADED_ROWS)):
            client = Client(self.port)
            starts = []
            # A refusal may come before the end of the body.
            with client.socket, contextlib.suppress(ConnectionError):
                client.socket.sendall(head.encode())
                for start in range(first_row, first_row + LOADED_ROWS, BATCH_ROWS):
                    if not is_over():
                        client.write(self.lines(workload, start))
                        starts.append(start)
                client.socket.sendall(b"0\r\n\r\n")
                status, text = client.receive()
                assert status in (200, 429, 503), text
                if status == 200:
                    work.numbers += [number for start in starts for number in range(start, start + BATCH_ROWS)]
                    continue
            work.n_retries += 1
            time.sleep(1)
        work.rows = len(work.numbers)
        return work


def n_lost(server: Server, workload: Workload, numbers: Iterable[int]) -> int:
    """Counts the new rows that are missing. No other write has their ids."""
    missing = {workload.id_of(number) for number in numbers}
    query: dict[str, object] = {"rank_by": ["id", "asc"], "limit": PAGE_ROWS}
    while rows := server.client.ask("POST", f"{NAMESPACE}/query", json.dumps(query))["rows"]:
        missing -= {row["id"] for row in rows}
        query["filters"] = ["id", "Gt", rows[-1]["id"]]
    return len(missing)


def measure_limit(deployment: Deployment, limit_mib: int, seconds: float) -> Outcome:
    deployment = replace(deployment, settings={"memory.limit": f"{limit_mib}MiB", **deployment.settings})
    shape = deployment.workload.shape
    with deployment.serve() as server:
        neighbours: list[Neighbour] = [Writers(HttpTarget(server.port), shape.rows), Loader(server.port)]
        neighbours += [Reader(server.port, kind) for kind in ("export", "export", "exact", "exact")]
        with contextlib.ExitStack() as stack:
            works = [stack.enter_context(beside(shape, neighbour)) for neighbour in neighbours]
            queries = observe(deployment, server, f"a limit of {limit_mib} MiB", seconds, None, rate=10)
        written, loaded, *reads = works
        peak_mib = server.peak_mib()
        n_waits = counter(server, "memory_waits_total")
        print("killing the server, and reading the rows from another", file=sys.stderr)
        server.process.kill()
        with Server(deployment.binary, server.url, server.settings) as successor:
            n_lost_rows = n_lost(successor, deployment.workload, written.numbers + loaded.numbers)
            successor.process.kill()
    n_pages, n_searches = (sum(len(work.request_seconds) for work in pair) for pair in (reads[:2], reads[2:]))
    p50, p99 = percentiles_ms(queries.samples, 50, 99)
    return Outcome(
        limit_mib=limit_mib,
        peak_mib=peak_mib,
        written_rows=written.rows,
        loaded_rows=loaded.rows,
        n_exported_pages=n_pages,
        n_exact_searches=n_searches,
        n_retries=sum(work.n_retries for work in works),
        p50_ms=p50,
        p99_ms=p99,
        n_failed=sum(not sample.reply.is_success for sample in queries.samples),
        longest_write_seconds=max(written.request_seconds),
        n_waits=n_waits,
        n_lost_rows=n_lost_rows,
    )


def describe(outcomes: Iterable[Outcome]) -> str:
    return table(HEAD, [[f"{figure:,.0f}" for figure in astuple(one)] for one in outcomes], 0)
