"""A warm server with a full tail of unflushed rows, in turns with one that has none."""

import statistics

from vectors.report import table
from vectors.server import FLUSH_BY_HAND

from . import goals
from .asking import Answers, ask, warm_up
from .bench import Bench, Comparison, milliseconds, recall_text
from .queries import Workload, recall, take
from .rows import BLOCK_ROWS, Rows
from .store import NO_MERGES
from .writers import blocks_of, write

# A little less than the default of `flush.size`.
TAIL_BYTES = 60_000_000
# A kind that is very slow gets fewer queries.
TURN_SECONDS_MAX = 1.5
TURN_QUERIES_MIN = 3


def full_rows(rows: Rows) -> int:
    return int(TAIL_BYTES / rows.row_bytes()) // BLOCK_ROWS * BLOCK_ROWS


def compare(bench: Bench) -> tuple[list[Comparison], int]:
    """Also returns the number of rows that were still unflushed in the end."""
    rows, count = bench.workload.rows, bench.workload.count
    with bench.store.serve_copy(NO_MERGES) as flushed, bench.store.serve_copy(NO_MERGES | FLUSH_BY_HAND) as with_tail:
        write(with_tail.port, rows, blocks_of(count, bench.tail_rows))
        warm_up(flushed, bench.streams())
        streams = bench.streams()
        costs = warm_up(with_tail, streams)
        asked = {kind: [take(streams[kind], bench.turn_queries) for _ in range(bench.rounds)] for kind in streams}
        for kind, turns in asked.items():
            for queries in turns:
                del queries[max(TURN_QUERIES_MIN, int(TURN_SECONDS_MAX / costs[kind])) :]
        without: dict[str, list[Answers]] = {kind: [] for kind in asked}
        having: dict[str, list[Answers]] = {kind: [] for kind in asked}
        for number in range(bench.rounds):
            for kind, turns in asked.items():
                for server, answers in ((flushed, without), (with_tail, having)):
                    server.client.reconnect()
                    answers[kind].append(ask(server, turns[number]))
        left = with_tail.stats()["tail"]["rows"]

    grown, comparisons = Workload(rows, count + bench.tail_rows), []
    for kind, turns in asked.items():
        ours, theirs = ([one.cpu_seconds for one in answers[kind]] for answers in (having, without))
        found = [ids for one in having[kind] for ids in one.found]
        truth = grown.truth([query for queries in turns for query in queries])
        returned, reached = statistics.fmean(map(len, found)), recall(found, truth) if truth else None
        comparisons.append(Comparison(kind, len(found), returned, ours, reached, "flushed", other_cpu_seconds=theirs))
    return comparisons, left


def measure(bench: Bench) -> str:
    comparisons, left = compare(bench)
    head = ["kind", "queries", "CPU ms", "recall@10", "flushed, ms", "ratio", *goals.HEAD]
    legend = f"Warm, after {bench.tail_rows:,} more rows, of which {left:,} were still unflushed in the end."
    return f"{legend}\n\n{table(head, [line(one) for one in comparisons], 1)}"


def line(one: Comparison) -> list[str]:
    own = [one.kind, str(one.queries), milliseconds(one.cpu_seconds), recall_text(one.recall)]
    return [*own, milliseconds(one.other_cpu_seconds), f"{one.ratio():.2f}", *goals.cells(goals.TAIL, [one.ratio()])]
