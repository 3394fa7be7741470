"""What every state is given, and what the warm ones find."""

import statistics
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from .queries import Query, Workload
from .store import Store


@dataclass(frozen=True)
class Bench:
    store: Store
    workload: Workload
    kinds: Sequence[str]
    rounds: int
    # Of each kind, in one round.
    turn_queries: int
    tail_rows: int

    def streams(self) -> dict[str, Iterator[Query]]:
        return {kind: self.workload.stream(kind) for kind in self.kinds}


@dataclass(frozen=True)
class Comparison:
    """One kind of query, in turns with another contender if it has one."""

    kind: str
    queries: int
    # The mean of an answer.
    rows: float
    # Of a query, in each round.
    cpu_seconds: Sequence[float]
    recall: float | None
    other: str = ""
    other_setting: str = ""
    other_cpu_seconds: Sequence[float] = ()
    other_recall: float | None = None
    # False if the other has no setting with the recall that was wanted of it.
    equal: bool = True

    def ratio(self) -> float:
        """Compares round by round, since the speed of a shared machine drifts."""
        pairs = zip(self.cpu_seconds, self.other_cpu_seconds, strict=True)
        return statistics.median(ours / theirs for ours, theirs in pairs)


def recall_text(recall: float | None) -> str:
    return "" if recall is None else f"{recall:.3f}"


def milliseconds(rounds: Sequence[float]) -> str:
    return f"{1e3 * statistics.median(rounds):,.2f}"
