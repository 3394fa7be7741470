"""A warm server with all rows flushed, in turns with the peers."""

import statistics
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from vectors.peers import Peer
from vectors.report import table
from vectors.server import Server
from vectors.yardstick import cost_between, settings_around

from . import goals
from .asking import ask, warm_up
from .bench import Bench, Comparison, milliseconds, recall_text
from .peers import PEER_OF
from .queries import STAGED_KINDS, Query, Workload, recall, take
from .store import NO_MERGES

TUNING_QUERIES = 100
# A small tenant is searched exactly, and a peer would pay out of proportion for a recall of 1.
MATCHED_RECALL_MAX = 0.99
OUR_WORDS = "our words"
# The kinds that are compared with another of ours.
BASELINES = {"search-box": "words", **dict.fromkeys(STAGED_KINDS, "vector")}
LEGEND = f"""\
Warm and flushed, on a local directory. Elacsym's CPU is that of the whole server, with HTTP and strong consistency.
Peers run in process and are driven through Python: their CPU includes the binding. Qdrant Edge runs at Elacsym's
recall, or {MATCHED_RECALL_MAX} if that is lower; * marks the nearest setting where it has none with that recall.
For ids alone, tantivy returns a number from a column."""


@dataclass
class Turns:
    """The rounds of one contender at one setting."""

    cpu_seconds: list[float] = field(default_factory=list)
    found: list[Iterable[object]] = field(default_factory=list)

    def add(self, cpu_seconds: float, found: Iterable[Iterable[object]]) -> None:
        self.cpu_seconds.append(cpu_seconds)
        self.found += found


@dataclass
class Contest:
    """One kind of query."""

    peer: Peer | None
    theirs: dict[int, Turns]
    ours: Turns = field(default_factory=Turns)
    asked: list[Query] = field(default_factory=list)

    def round(self, server: Server, queries: Sequence[Query]) -> None:
        self.asked += queries
        server.client.reconnect()
        answers = ask(server, queries)
        self.ours.add(answers.cpu_seconds, answers.found)
        for setting, turns in self.theirs.items():
            assert self.peer
            cpu, _, found = self.peer.ask(setting, [(query,) for query in queries])
            turns.add(cpu, found)

    def peer_at_our_recall(self, truth: Sequence[set[str]]) -> tuple[list[float], float | None, bool]:
        """Returns the peer's CPU seconds in each round, its recall, and whether that is the one wanted."""
        turns = list(self.theirs.values())
        if not truth:
            return turns[0].cpu_seconds, None, True
        wanted = min(MATCHED_RECALL_MAX, recall(self.ours.found, truth))
        recalls = [recall(one.found, truth) for one in turns]
        low, high = recalls[0], recalls[-1]
        if low < wanted <= high:
            pairs = zip(turns[0].cpu_seconds, turns[-1].cpu_seconds, strict=True)
            return [cost_between((low, cheap), (high, dear), wanted) for cheap, dear in pairs], wanted, True
        nearest = 0 if wanted <= low else -1
        return turns[nearest].cpu_seconds, recalls[nearest], False


def tuned(peer: Peer, server: Server, workload: Workload, queries: Sequence[Query]) -> list[int]:
    """Finds the peer's settings around our recall, which also warms it up."""
    requests = [(query,) for query in queries]
    if not (truth := workload.truth(queries)):
        peer.ask(peer.library.settings[0], requests)
        return list(peer.library.settings)
    server.client.reconnect()
    wanted = min(MATCHED_RECALL_MAX, recall(ask(server, queries).found, truth))
    return settings_around(peer.library.settings, lambda one: recall(peer.ask(one, requests)[2], truth), wanted)


def compare(bench: Bench, peers: Mapping[str, Peer]) -> list[Comparison]:
    streams, contests = bench.streams(), {}
    with bench.store.serve_copy(NO_MERGES) as server:
        warm_up(server, streams)
        for kind, stream in streams.items():
            peer, queries = peers.get(PEER_OF.get(kind, "")), take(stream, TUNING_QUERIES)
            settings = tuned(peer, server, bench.workload, queries) if peer else []
            contests[kind] = Contest(peer, {setting: Turns() for setting in settings})
        for _ in range(bench.rounds):
            for kind, contest in contests.items():
                contest.round(server, take(streams[kind], bench.turn_queries))
    return [comparison(kind, contests, bench.workload) for kind in contests]


def comparison(kind: str, contests: Mapping[str, Contest], workload: Workload) -> Comparison:
    contest = contests[kind]
    ours, truth = contest.ours, workload.truth(contest.asked)
    rows = statistics.fmean(len(list(ids)) for ids in ours.found)
    own = Comparison(kind, len(ours.found), rows, ours.cpu_seconds, recall(ours.found, truth) if truth else None)
    if contest.peer:
        theirs, their_recall, equal = contest.peer_at_our_recall(truth)
        library = contest.peer.library
        setting = library.knob.format(" to ".join(map(str, contest.theirs)))
        own = replace(own, other=library.name, other_setting=setting)
        return replace(own, other_cpu_seconds=theirs, other_recall=their_recall, equal=equal)
    if (baseline := BASELINES.get(kind, "")) in contests:
        return replace(own, other=f"our {baseline}", other_cpu_seconds=contests[baseline].ours.cpu_seconds)
    return own


def measure(bench: Bench, peers: Mapping[str, Peer]) -> str:
    head = ["kind", "CPU ms", "rows", "recall@10", "other's ms", "its recall", "ratio", *goals.HEAD, "the other"]
    return f"{LEGEND}\n\n{table(head, [line(one) for one in compare(bench, peers)], 1)}"


def line(one: Comparison) -> list[str]:
    own = [one.kind, milliseconds(one.cpu_seconds), f"{one.rows:.1f}", recall_text(one.recall)]
    goal = goals.WARM.get(one.kind)
    if not one.other:
        return [*own, "", "", "", *goals.cells(goal, []), ""]
    theirs = [milliseconds(one.other_cpu_seconds), recall_text(one.other_recall) + ("" if one.equal else "*")]
    name = ", ".join(filter(None, [one.other, one.other_setting]))
    return [*own, *theirs, f"{one.ratio():.2f}", *goals.cells(goal, [one.ratio()]), name]
