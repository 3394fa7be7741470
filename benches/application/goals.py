"""The figures to reach, at the default number of rows. Each is an upper bound."""

from collections.abc import Sequence
from dataclasses import dataclass

from .queries import STAGED_KINDS, TENANT_RANKS

HEAD = ["required", "goal", "meets"]


@dataclass(frozen=True)
class Target:
    required: Sequence[float]
    goal: Sequence[float]


# CPU relative to the kind's peer, and for the search box and a ranking stage to our own plain query.
WARM = {
    "vector": Target([1], [0.4]),
    **dict.fromkeys(TENANT_RANKS, Target([1.5], [0.7])),
    **dict.fromkeys(STAGED_KINDS, Target([3], [1.5])),
    "words": Target([1.5], [0.7]),
    "phrase-ids": Target([3], [1]),
    "search-box": Target([4], [2]),
}
# CPU relative to the flushed rows.
TAIL = Target([2], [1.3])
# Round trips and MB.
COLD = {
    "vector": Target([6, 15], [5, 6]),
    "words": Target([6, 10], [5, 3]),
    "both": Target([7, 22], [5, 8]),
    "search-box": Target([7, 22], [5, 8]),
    "newest": Target([6, 8], [5, 2]),
    "by-id": Target([5, 3], [4, 0.5]),
}
# Round trips and MB beyond those of the flushed rows.
COLD_EXTRA = {
    **dict.fromkeys(("cold-tail", "cold-paused"), Target([1, 5], [1, 5])),
    "cold-killed": Target([2, 5], [2, 5]),
}
STORED = "Required: Elacsym stores at most 1.2 times as much as at commit fa8ae68f."


def cells(target: Target | None, figures: Sequence[float]) -> list[str]:
    if not target:
        return ["", "", ""]
    shown = [", ".join(f"{bound:g}" for bound in bounds) for bounds in (target.required, target.goal)]
    if not figures:
        return [*shown, ""]
    for name, bounds in (("goal", target.goal), ("required", target.required)):
        if all(figure <= bound for figure, bound in zip(figures, bounds, strict=True)):
            return [*shown, name]
    return [*shown, "neither"]
