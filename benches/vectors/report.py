"""What was measured, its ratios to the peers, and the tables."""

import statistics
from collections.abc import Mapping, Sequence
from dataclasses import astuple, dataclass, field

from .processes import Build
from .proxy import Reads
from .yardstick import Match, Yardstick

WARM = "warm"
LEGEND = """\
Peers search in process, on one thread, without a filter, at the row's recall or the warm one, whichever is lower.
* The peer has no setting with that recall, and ran at its nearest.
States after writes have a server of their own, and "x warm" compares them with the fresh load in the same round.
Reads are counted by the proxy on the remote store, and else reported by the server. Peaks are since its start."""


@dataclass(frozen=True)
class Sample:
    """The means of some queries."""

    count: int
    cpu_seconds: float
    wall_seconds: float
    recall: float
    reads: Reads | None = None


def merged(samples: Sequence[Sample]) -> Sample:
    counts = [sample.count for sample in samples]

    def means(values: Sequence[Sequence[float]]) -> list[float]:
        return [statistics.fmean(column, counts) for column in zip(*values, strict=True)]

    cpu, wall, recall = means([(one.cpu_seconds, one.wall_seconds, one.recall) for one in samples])
    reads = [astuple(sample.reads) for sample in samples if sample.reads]
    return Sample(sum(counts), cpu, wall, recall, Reads(*means(reads)) if reads else None)


@dataclass
class Row:
    """A state and a kind of query, over several rounds."""

    state: str
    kind: str
    samples: list[Sample] = field(default_factory=list)
    # For each sample, the CPU seconds of a query in the turn of each peer that followed it.
    turns: list[Mapping[str, float]] = field(default_factory=list)
    # For each sample, the same queries on the fresh load just before, if the state has a server of its own.
    baselines: list[Sample] = field(default_factory=list)
    # For each sample whose reads the proxy counted, the server's own counts.
    reported: list[Sample] = field(default_factory=list)
    peak_mib: float = 0
    note: str = ""

    def cpu_seconds(self) -> float:
        return statistics.median(sample.cpu_seconds for sample in self.samples)

    def in_turns(self, peer: str) -> float:
        """Gives the CPU of a query in units that do not drift with the machine."""
        pairs = zip(self.samples, self.turns, strict=True)
        return statistics.median(sample.cpu_seconds / turns[peer] for sample, turns in pairs)

    def over_peer(self, yardstick: Yardstick, warm_recall: float) -> tuple[float, Match]:
        # A narrow filter or a handful of queries may reach a recall of 1, for which a peer would pay out of proportion.
        match = yardstick.match(self.kind, min(merged(self.samples).recall, warm_recall))
        return self.in_turns(yardstick.name) / match.factor, match

    def over_baseline(self) -> float:
        pairs = zip(self.samples, self.baselines, strict=True)
        return statistics.median(sample.cpu_seconds / baseline.cpu_seconds for sample, baseline in pairs)


def cells(row: Row, warm: Row, yardsticks: Sequence[Yardstick]) -> list[str]:
    mean = merged(row.samples)
    ratios = []
    for yardstick in yardsticks:
        ratio, match = row.over_peer(yardstick, merged(warm.samples).recall)
        ratios.append(f"{ratio:.2f}{'' if match.equal else '*'}")
    if row.baselines:
        over_warm = row.over_baseline()
    elif yardsticks:
        over_warm = row.in_turns(yardsticks[0].name) / warm.in_turns(yardsticks[0].name)
    else:
        over_warm = row.cpu_seconds() / warm.cpu_seconds()
    reads = ["", "", ""]
    if mean.reads:
        reads = [f"{mean.reads.round_trips:.1f}", f"{mean.reads.requests:.1f}", f"{mean.reads.size / 1e6:.2f}"]
    costs = [f"{1e6 * row.cpu_seconds():,.0f}", *ratios, f"{over_warm:.2f}"]
    rest = [f"{1e3 * mean.wall_seconds:,.2f}", f"{row.peak_mib:,.0f}", row.note]
    return [row.state, row.kind, *costs, f"{mean.recall:.3f}", *reads, *rest]


def query_table(rows: Sequence[Row], yardsticks: Sequence[Yardstick]) -> str:
    warm = {row.kind: row for row in rows if row.state == WARM}
    head = ["state", "kind", "CPU us", *(f"x {one.name}" for one in yardsticks), "x warm", "recall@10"]
    head += ["round trips", "requests", "MB", "wall ms", "peak MiB", ""]
    lines = [cells(row, warm[row.kind], yardsticks) for row in rows]
    for yardstick in yardsticks:
        for kind, row in warm.items():
            match = yardstick.match(kind, merged(row.samples).recall)
            cpu = match.factor * statistics.median(turns[yardstick.name] for turns in row.turns)
            line = dict.fromkeys(head, "") | {"state": f"{yardstick.name}, beside warm", "kind": kind}
            line |= {"CPU us": f"{1e6 * cpu:,.0f}", "recall@10": f"{match.recall:.3f}", "": match.setting}
            lines.append(list(line.values()))
    return table(head, lines, 2)


def build_table(builds: Sequence[Build], peers: Sequence[Build], vector_bytes: int) -> str:
    head = ["to the finished index", "CPU s", *(f"x {peer.name}" for peer in peers), "peak MiB", "stored / vectors", ""]
    lines = []
    for build in (*builds, *peers):
        ratios = [f"{build.cpu_seconds / peer.cpu_seconds:.2f}" for peer in peers]
        stored = f"{build.stored_bytes / vector_bytes:.2f}" if build.stored_bytes else ""
        lines.append([build.name, f"{build.cpu_seconds:.1f}", *ratios, f"{build.peak_mib:,.0f}", stored, build.note])
    return table(head, lines, 1)


def table(head: Sequence[str], lines: Sequence[Sequence[str]], labels: int) -> str:
    """Lays out Markdown. The first `labels` columns and the last are text, the others numbers."""
    widths = [max(3, *map(len, column)) for column in zip(head, *lines, strict=True)]

    def laid_out(line: Sequence[str]) -> str:
        padded = (
            cell.rjust(width) if labels <= at < len(head) - 1 else cell.ljust(width)
            for at, (cell, width) in enumerate(zip(line, widths, strict=True))
        )
        return f"| {' | '.join(padded)} |"

    return "\n".join(map(laid_out, (head, ["-" * width for width in widths], *lines)))
