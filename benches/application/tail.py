"""A warm server with a full tail of unflushed rows, in turns with one that has none."""

from vectors.report import table
from vectors.server import FLUSH_BY_HAND

from . import goals
from .asking import Answers, ask, warm_up
from .bench import Bench, median_ratio, milliseconds
from .queries import Workload, recall, take
from .store import NO_MERGES
from .writers import blocks_of, write

# A kind that is very slow gets fewer queries.
TURN_SECONDS_MAX = 1.5
TURN_QUERIES_MIN = 3


def measure(bench: Bench) -> str:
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

    grown, lines = Workload(rows, count + bench.tail_rows), []
    for kind, turns in asked.items():
        ours, theirs = ([one.cpu_seconds for one in answers[kind]] for answers in (having, without))
        found = [ids for one in having[kind] for ids in one.found]
        truth, ratio = grown.truth([query for queries in turns for query in queries]), median_ratio(ours, theirs)
        figures = [str(len(found)), milliseconds(ours), f"{recall(found, truth):.3f}" if truth else ""]
        lines.append([kind, *figures, milliseconds(theirs), f"{ratio:.2f}", *goals.cells(goals.TAIL, [ratio])])
    head = ["kind", "queries", "CPU ms", "recall@10", "flushed, ms", "ratio", *goals.HEAD]
    legend = f"Warm, after {bench.tail_rows:,} more rows, of which {left:,} were still unflushed in the end."
    return f"{legend}\n\n{table(head, lines, 1)}"
