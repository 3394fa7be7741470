"""What a peer costs at a given recall.

The speed of a shared machine drifts within seconds, and the recall to match is known only when a state has been
measured. So a peer takes a turn at one fixed setting after each of Elacsym's. In the end, the two settings around the
recall take turns with the fixed one, which gives the factor between their costs.
"""

import statistics
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from .datasets import K, Queries
from .peers import Peer

# The fixed setting is the cheapest with this recall, so that it works much as those that are compared do.
FIXED_RECALL = 0.975
# A recall that so many steps have not raised is the best that the index gives.
FLAT_STEPS = 3
# A turn only tells the speed of the machine, so it needs fewer queries than a recall does.
TURN_QUERIES = 250


@dataclass(frozen=True)
class Match:
    """A peer at a recall. Its CPU is `factor` times that of a turn."""

    factor: float
    recall: float
    # False if the peer's best falls short, or its cheapest setting does better.
    equal: bool
    setting: str


class Yardstick:
    def __init__(self, peer: Peer, kinds: Sequence[Queries], rounds: int) -> None:
        self.peer, self.rounds, self.name = peer, rounds, peer.library.name
        self.kinds = {queries.kind: queries for queries in kinds}
        self.recalls: dict[tuple[str, int], float] = {}
        self.factors: dict[tuple[str, int], float] = {}
        self.fixed = (kinds[0].kind, self.around(kinds[0].kind, FIXED_RECALL)[-1])

    def cpu(self, kind: str, setting: int) -> float:
        queries = self.kinds[kind]
        cpu, _, found = self.peer.ask(setting, [(vector, K) for vector in queries.vectors])
        self.recalls[kind, setting] = queries.recall(found)
        return cpu

    def turn(self) -> float:
        """Returns the CPU seconds of a query at the fixed setting, now."""
        kind, setting = self.fixed
        return self.peer.ask(setting, [(vector, K) for vector in self.kinds[kind].vectors[:TURN_QUERIES]])[0]

    def recall(self, kind: str, setting: int) -> float:
        if (kind, setting) not in self.recalls:
            self.cpu(kind, setting)
        return self.recalls[kind, setting]

    def factor(self, kind: str, setting: int) -> float:
        if (kind, setting) not in self.factors:
            ratios = [self.cpu(kind, setting) / self.turn() for _ in range(self.rounds)]
            self.factors[kind, setting] = statistics.median(ratios)
        return self.factors[kind, setting]

    def around(self, kind: str, recall: float) -> list[int]:
        return settings_around(self.peer.library.settings, partial(self.recall, kind), recall)

    def match(self, kind: str, recall: float) -> Match:
        settings = self.around(kind, recall)
        name = self.peer.library.knob.format(" to ".join(map(str, settings)))
        if len(settings) == 1:
            return Match(self.factor(kind, settings[0]), self.recall(kind, settings[0]), False, name)
        below, above = ((self.recall(kind, one), self.factor(kind, one)) for one in settings)
        return Match(cost_between(below, above, recall), recall, True, name)


def settings_around(settings: Sequence[int], recall_at: Callable[[int], float], recall: float) -> list[int]:
    """Finds the settings just below and above a recall, or else the nearest one."""
    below: list[int] = []
    best, flat = 0.0, 0
    for setting in settings:
        if (reached := recall_at(setting)) >= recall:
            return [*below, setting]
        if not below or reached > best:
            below, best, flat = [setting], reached, 0
        elif (flat := flat + 1) == FLAT_STEPS:
            break
    return below


def cost_between(below: tuple[float, float], above: tuple[float, float], recall: float) -> float:
    """Estimates the cost at a recall from two pairs of recall and cost."""
    (low, cheap), (high, dear) = below, above
    # Cost grows ever faster with recall, so a line between the costs themselves would overprice the peer.
    return float(cheap * (dear / cheap) ** ((recall - low) / (high - low)))
