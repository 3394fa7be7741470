"""The CPU, memory and idleness of processes, seen from the outside. Linux only."""

import contextlib
import multiprocessing
import statistics
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any, Protocol, TypeVar

# Not forked: a child would begin with the memory of this process.
PROCESSES = multiprocessing.get_context("spawn")
PAUSE_SECONDS = 0.2
# The share of a core below which a process counts as idle.
IDLE_SHARE = 0.05
# Less CPU than this after a burst of queries is housekeeping, not the building of an index.
WORK_SECONDS = 0.1
# An index is finished when so many queries in a row have started no work.
QUIET_QUERIES = 2_000
WAIT_SECONDS_MAX = 4 * 3600
READY_SECONDS_MAX = 900

Answer = TypeVar("Answer")


class Process(Protocol):
    @property
    def pid(self) -> int: ...


@dataclass(frozen=True)
class Build:
    """What an index cost to make."""

    name: str
    cpu_seconds: float
    peak_mib: float
    stored_bytes: int = 0
    note: str = ""


def cpu_seconds(process: Process) -> float:
    # The clock that clock_getcpuclockid(3) names: it counts threads that have ended too.
    return time.clock_gettime(~process.pid << 3 | 2)


def memory(process: int | str, what: str) -> float:
    """Reads a line of the status of a process, such as `VmHWM`, in MiB."""
    lines = Path(f"/proc/{process}/status").read_text().splitlines()
    return next(int(line.split()[1]) / 1024 for line in lines if line.startswith(what))


def disk_bytes(process: Process) -> int:
    """Returns the bytes that a process has read from a disk, and not from the page cache."""
    lines = Path(f"/proc/{process.pid}/io").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("read_bytes"))


def folder_bytes(folder: str | Path) -> int:
    return sum(path.stat().st_blocks * 512 for path in Path(folder).rglob("*") if path.is_file())


def read_through(folder: str | Path) -> None:
    """Brings the files of a folder into the page cache."""
    for path in Path(folder).rglob("*"):
        if path.is_file():
            with path.open("rb") as file:
                while file.read(1 << 20):
                    pass


def started(target: Callable[..., None], *arguments: object) -> tuple[BaseProcess, "Connection[Any, Any]"]:
    """Starts a function in a process of its own. Returns that, and the pipe to it."""
    pipe, theirs = PROCESSES.Pipe()
    process = PROCESSES.Process(target=target, args=(theirs, *arguments), daemon=True)
    process.start()
    # Else reading from a process that has ended would wait for ever.
    theirs.close()
    return process, pipe


def timed(
    search: Callable[..., Answer], requests: Sequence[Iterable[object]], clock: Callable[[], float]
) -> tuple[float, list[float], list[Answer]]:
    """Returns the CPU seconds per request, how long each took, and what it found."""
    found, taken, before = [], [], clock()
    for request in requests:
        began = time.perf_counter()
        found.append(search(*request))
        taken.append(time.perf_counter() - began)
    return (clock() - before) / len(requests), taken, found


def wait_until(check: Callable[[], object]) -> None:
    """Repeats a check of a server, which may not listen yet, until it holds."""
    deadline = time.monotonic() + READY_SECONDS_MAX
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if check():
                return
        time.sleep(0.2)
    raise TimeoutError(f"server: not ready after {READY_SECONDS_MAX} s")


def wait_idle(process: Process, claimed: Callable[[], bool] = lambda: False) -> float:
    """Waits until nothing goes on behind the answers. Returns the CPU seconds spent meanwhile."""
    first, deadline = cpu_seconds(process), time.monotonic() + WAIT_SECONDS_MAX
    while time.monotonic() < deadline:
        before = cpu_seconds(process)
        time.sleep(PAUSE_SECONDS)
        now = cpu_seconds(process)
        if now - before < IDLE_SHARE * PAUSE_SECONDS and not claimed():
            return now - first
    raise TimeoutError(f"process {process.pid}: still busy after {WAIT_SECONDS_MAX} s")


def finish_index(
    process: Process, burst: Callable[[], int], patience: float, claimed: Callable[[], bool] = lambda: False
) -> tuple[int, float]:
    """Asks in bursts until neither queries nor `patience` seconds of waiting start any work.

    This knows nothing of how an index is built, or of what starts the build. `burst` returns how many queries it asked.
    Returns the number of queries, and the CPU seconds of one in the end.
    """
    asked, quiet, deadline = 0, 0, time.monotonic() + WAIT_SECONDS_MAX
    costs: list[float] = []
    while time.monotonic() < deadline:
        before = cpu_seconds(process)
        count = burst()
        costs.append((cpu_seconds(process) - before) / count)
        asked, quiet = asked + count, quiet + count
        worked = wait_idle(process, claimed) > WORK_SECONDS
        if not worked and quiet >= QUIET_QUERIES:
            # A timer may start what queries do not.
            before = cpu_seconds(process)
            time.sleep(patience)
            wait_idle(process, claimed)
            if cpu_seconds(process) - before < WORK_SECONDS + IDLE_SHARE * patience:
                return asked, statistics.median(costs)
            worked = True
        if worked:
            quiet, costs = 0, []
    raise TimeoutError(f"process {process.pid}: queries still start work after {WAIT_SECONDS_MAX} s")
