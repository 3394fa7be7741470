"""A warm server with all rows flushed, in turns with the peers."""

import statistics
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from vectors.peers import Peer
from vectors.report import table
from vectors.server import Server
from vectors.yardstick import cost_between, settings_around

from . import goals
from .asking import ask, warm_up
from .bench import Bench, median_ratio, milliseconds
from .peers import PEER_OF
from .queries import Query, Workload, recall, take
from .store import NO_MERGES

TUNING_QUERIES = 100
# A small tenant is searched exactly, and a peer would pay out of proportion for a recall of 1.
MATCHED_RECALL_MAX = 0.99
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

    def peer_at_our_recall(self, truth: Sequence[set[str]]) -> tuple[list[float], str]:
        """Returns the peer's CPU seconds in each round, and its recall as text."""
        turns = list(self.theirs.values())
        if not truth:
            return turns[0].cpu_seconds, ""
        wanted = min(MATCHED_RECALL_MAX, recall(self.ours.found, truth))
        recalls = [recall(one.found, truth) for one in turns]
        low, high = recalls[0], recalls[-1]
        if low < wanted <= high:
            pairs = zip(turns[0].cpu_seconds, turns[-1].cpu_seconds, strict=True)
            return [cost_between((low, cheap), (high, dear), wanted) for cheap, dear in pairs], f"{wanted:.3f}"
        nearest = 0 if wanted <= low else -1
        return turns[nearest].cpu_seconds, f"{recalls[nearest]:.3f}*"


def tuned(peer: Peer, server: Server, workload: Workload, queries: Sequence[Query]) -> list[int]:
    """Finds the peer's settings around our recall, which also warms it up."""
    requests = [(query,) for query in queries]
    if not (truth := workload.truth(queries)):
        peer.ask(peer.library.settings[0], requests)
        return list(peer.library.settings)
    server.client.reconnect()
    wanted = min(MATCHED_RECALL_MAX, recall(ask(server, queries).found, truth))
    return settings_around(peer.library.settings, lambda one: recall(peer.ask(one, requests)[2], truth), wanted)


def measure(bench: Bench, peers: Mapping[str, Peer]) -> str:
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
    head = ["kind", "CPU ms", "rows", "recall@10", "other's ms", "its recall", "ratio", *goals.HEAD, "the other"]
    return f"{LEGEND}\n\n{table(head, [line(kind, contests, bench.workload) for kind in contests], 1)}"


def line(kind: str, contests: Mapping[str, Contest], workload: Workload) -> list[str]:
    contest = contests[kind]
    ours, truth = contest.ours, workload.truth(contest.asked)
    rows = statistics.fmean(len(list(ids)) for ids in ours.found)
    own = [kind, milliseconds(ours.cpu_seconds), f"{rows:.1f}", f"{recall(ours.found, truth):.3f}" if truth else ""]
    if contest.peer:
        theirs, their_recall = contest.peer_at_our_recall(truth)
        library = contest.peer.library
        setting = library.knob.format(" to ".join(map(str, contest.theirs)))
        name = ", ".join(filter(None, [f"{library.name} through Python", setting]))
    elif kind == "search-box" and "words" in contests:
        theirs, their_recall, name = contests["words"].ours.cpu_seconds, "", "our words"
    else:
        return [*own, "", "", "", *goals.cells(goals.WARM.get(kind), []), ""]
    ratio = median_ratio(ours.cpu_seconds, theirs)
    return [*own, milliseconds(theirs), their_recall, f"{ratio:.2f}", *goals.cells(goals.WARM.get(kind), [ratio]), name]
