"""Two warm servers that answer the same queries in turns."""

import statistics
from dataclasses import replace

from vectors.report import table
from vectors.server import Server

from .asking import Answers, ask, warm_up
from .bench import Bench, Comparison, milliseconds
from .queries import Workload, recall, take
from .store import NO_MERGES

# A kind that is very slow gets fewer queries.
TURN_SECONDS_MAX = 1.5
TURN_QUERIES_MIN = 3


def compare(bench: Bench, server: Server, workload: Workload, other: Server, other_name: str) -> list[Comparison]:
    """`workload` has the rows of `server`."""
    warm_up(other, bench.streams())
    streams = bench.streams()
    costs = warm_up(server, streams)
    asked = {kind: [take(streams[kind], bench.turn_queries) for _ in range(bench.rounds)] for kind in streams}
    for kind, turns in asked.items():
        for queries in turns:
            del queries[max(TURN_QUERIES_MIN, int(TURN_SECONDS_MAX / costs[kind])) :]
    own: dict[str, list[Answers]] = {kind: [] for kind in asked}
    others: dict[str, list[Answers]] = {kind: [] for kind in asked}
    for number in range(bench.rounds):
        for kind, turns in asked.items():
            for contender, answers in ((other, others), (server, own)):
                contender.client.reconnect()
                answers[kind].append(ask(contender, turns[number]))

    comparisons = []
    for kind, turns in asked.items():
        ours, theirs = ([one.cpu_seconds for one in answers[kind]] for answers in (own, others))
        found = [ids for one in own[kind] for ids in one.found]
        truth = workload.truth([query for queries in turns for query in queries])
        returned, reached = statistics.fmean(map(len, found)), recall(found, truth) if truth else None
        comparisons.append(Comparison(kind, len(found), returned, ours, reached, other_name, other_cpu_seconds=theirs))
    return comparisons


def beside_build(bench: Bench, binary: str) -> str:
    other_store = replace(bench.store, binary=binary)
    with bench.store.serve_copy(NO_MERGES) as server, other_store.serve_copy(NO_MERGES) as other:
        comparisons = compare(bench, server, bench.workload, other, "the other build")
    lines = [
        [one.kind, milliseconds(one.cpu_seconds), milliseconds(one.other_cpu_seconds), f"{one.ratio():.2f}"]
        for one in comparisons
    ]
    return f"Warm, in turns with {binary}.\n\n{table(['kind', 'CPU ms', 'the other build', 'ratio'], lines, 1)}"
