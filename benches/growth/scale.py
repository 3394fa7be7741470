"""Queries at the full size: a server's first one, new ones with a small cache, and after builds in little memory."""

import statistics

from application.goals import HEAD, cells
from vectors.datasets import K
from vectors.proxy import Reads
from vectors.remote import Remote, remote_copy
from vectors.report import table
from vectors.server import NAMESPACE, Server, bodies
from vectors.states import NO_POLLING

from . import goals
from .bench import ROUNDS, Bench, compare, warm_up
from .rows import Nearest

FULL_ROWS = 10_000_000
# Both are for that many rows, and in proportion for fewer.
CACHE_MIB = 2_048
SMALL_BUILD_KIB = (512 << 10) // 30
# The least that a server accepts. With more memory than was wanted, the figure gets no verdict.
BUILD_KIB_MIN = 16 << 10


def first_query(bench: Bench, remote: Remote, body: bytes) -> tuple[Reads, bytes]:
    # The check of the store at a start is a long chain of requests.
    with remote.proxy.without_delay():
        server = Server(bench.binary, remote.url, {**remote.settings, **NO_POLLING, **bench.settings})
    with server:
        remote.proxy.reset()
        answer = server.client.exchange("POST", f"{NAMESPACE}/query", body)
        reads = remote.proxy.reads()
        # Else it might tidy the store for the next one.
        server.process.kill()
    return reads, answer


def measure(bench: Bench) -> str:
    rows = bench.rows
    (folder, _), scale = bench.loaded(rows, "fresh"), len(rows) / FULL_ROWS
    queries = Nearest(rows, rows.queries).add(range(len(rows)))
    with remote_copy(str(folder), bench.delay_seconds) as remote:
        firsts = [first_query(bench, remote, body)[0] for body in bodies(rows.queries[: bench.starts], K)]
    cold = [statistics.fmean(one.round_trips for one in firsts), statistics.fmean(one.size for one in firsts) / 1e6]
    lines = [["a first query: round trips, MB", f"{cold[0]:.1f}, {cold[1]:.1f}", "", *cells(goals.FIRST_QUERY, cold)]]
    most = f"{max(one.round_trips for one in firsts):.0f}, {max(one.size for one in firsts) / 1e6:.1f}"
    lines.append([f"the most among {len(firsts)} first queries", most, "", *cells(None, [])])

    cache = {"cache.memory": f"{round(scale * CACHE_MIB)}MiB"}
    first, *turns = (queries[start :: ROUNDS + 1] for start in range(ROUNDS + 1))
    with bench.serve(folder, cache) as server, bench.serve(bench.loaded(rows.fewer(10), "fresh")[0], cache) as tenth:
        for one in (server, tenth):
            warm_up(one, first)
        _, ratio, recall = compare(server, tenth, turns)
    name = f"new queries with a cache of {cache['cache.memory']}, x a tenth of the rows"
    lines.append([name, f"{ratio:.2f}", goals.recall_cell(recall), *cells(goals.NEW_QUERIES, [ratio])])

    wanted_kib = round(scale * SMALL_BUILD_KIB)
    memory = {"vector_index.build_memory": f"{max(wanted_kib, BUILD_KIB_MIN)}KiB"}
    with bench.serve(bench.loaded(rows, "small-builds", memory)[0], memory) as server, bench.serve(folder) as fresh:
        for one in (server, fresh):
            warm_up(one, queries)
        _, ratio, recall = compare(server, fresh, [queries] * ROUNDS)
    verdict = cells(goals.SMALL_BUILDS, [ratio] if wanted_kib >= BUILD_KIB_MIN else [])
    name = f"warm queries after builds in {memory['vector_index.build_memory']}, x the default"
    lines.append([name, f"{ratio:.2f}", goals.recall_cell(recall), *verdict])
    return table([f"{len(rows):,} rows", "", "recall@10", *HEAD], lines, 1)
