"""A description of the machine, and the CPU that other processes use. Linux only."""

import contextlib
import datetime
import os
import platform
import subprocess
import time
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

TICKS_A_SECOND = os.sysconf("SC_CLK_TCK")
# The kernel's own threads, which write the stores out, count as other processes.
IDLE_SHARE_MAX = 0.05


@dataclass(frozen=True)
class Machine:
    cpu: str
    cores: int
    memory_gib: float
    commit: str
    date: str


def describe() -> Machine:
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    models = [line.partition(":")[2].strip() for line in lines if line.startswith("model name")]
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    head = subprocess.run(["git", "rev-parse", "--short=8", "HEAD"], cwd=Path(__file__).parent, capture_output=True)
    commit, date = head.stdout.decode().strip() or "unknown", datetime.date.today().isoformat()
    return Machine(models[0] if models else platform.machine(), os.cpu_count() or 1, round(memory, 1), commit, date)


@dataclass(frozen=True)
class Usage:
    """Seconds of the clock, of the CPU of other processes, and of CPU that the host gave to other machines."""

    seconds: float
    other_seconds: float
    stolen_seconds: float

    @staticmethod
    def now() -> "Usage":
        fields = Path("/proc/stat").read_text().split()[1:9]
        user, nice, system, _, _, irq, soft_irq, stolen = (int(ticks) / TICKS_A_SECOND for ticks in fields)
        return Usage(time.monotonic(), user + nice + system + irq + soft_irq - own_seconds(), stolen)

    def since(self, start: "Usage") -> "Usage":
        # The machine's count is sampled and that of a process exact, so the difference may be a little below zero.
        others = max(0.0, self.other_seconds - start.other_seconds)
        return Usage(self.seconds - start.seconds, others, self.stolen_seconds - start.stolen_seconds)

    def other_share(self, cores: int) -> float:
        return self.other_seconds / (cores * self.seconds)

    def stolen_share(self, cores: int) -> float:
        return self.stolen_seconds / (cores * self.seconds)


def own_seconds() -> float:
    """Sums up the CPU of this process and its descendants. That of an ended one has passed to its parent."""
    children, ticks = defaultdict(list), {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            # The name before them may hold spaces and brackets.
            fields, process = path.read_bytes().rpartition(b")")[2].split(), int(path.parent.name)
            children[int(fields[1])].append(process)
            ticks[process] = sum(map(int, fields[11:15]))

    def with_descendants(process: int) -> int:
        return ticks[process] + sum(map(with_descendants, children[process]))

    return with_descendants(os.getpid()) / TICKS_A_SECOND
