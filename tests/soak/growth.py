"""Whether a figure grows in the second half of a run."""

import statistics
from typing import NamedTuple


class Tolerance(NamedTuple):
    share: float
    amount: float


# The rise from the third quarter to the fourth that passes: a share of the figure, plus an amount. A figure that grows
# steadily from nothing rises by 40 %. In an hour, one descriptor or thread leaked in three minutes is found, and at
# 100 MiB, a leak of 0.5 MiB a minute.
TOLERANCES = {
    "memory MiB": Tolerance(0.03, 3),
    "open files": Tolerance(0, 4),
    "threads": Tolerance(0, 2),
    "files": Tolerance(0.1, 10),
    "log slots": Tolerance(0.1, 50),
    "other objects": Tolerance(0.1, 10),
    "p99 ms": Tolerance(0.25, 10),
}


def quarters(samples, seconds):
    """Divides pairs of a second and a value into four lists of values."""
    return [[value for second, value in samples if int(4 * second / seconds) == quarter] for quarter in range(4)]


def low_and_high(values):
    """The means of the lowest and of the highest fourth of the values."""
    ascending = sorted(values)
    n_values = len(ascending) // 4
    return statistics.fmean(ascending[:n_values]), statistics.fmean(ascending[-n_values:])


def grows(third, fourth, tolerance):
    """A leak lifts both the low and the high values. A burst lifts only the high ones, and a sawtooth neither."""
    pairs = zip(low_and_high(third), low_and_high(fourth), strict=True)
    return all(later > earlier * (1 + tolerance.share) + tolerance.amount for earlier, later in pairs)
