"""What every state is given."""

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


def median_ratio(ours: Sequence[float], theirs: Sequence[float]) -> float:
    """Compares round by round, since the speed of a shared machine drifts."""
    return statistics.median(one / other for one, other in zip(ours, theirs, strict=True))


def milliseconds(rounds: Sequence[float]) -> str:
    return f"{1e3 * statistics.median(rounds):,.2f}"
