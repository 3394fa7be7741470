"""Builds that are not timed, each in a process of its own."""

import contextlib
import os
import signal
import sys
from collections.abc import Callable, Iterable, Iterator

from vectors.processes import PROCESSES

# That of a server's merges and index builds: at any other, either they or the peers would starve.
NICENESS = 10


def run_nicely(job: Callable[[], object]) -> None:
    # Unwinds, so that the job's server is stopped.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    os.nice(NICENESS)
    job()


@contextlib.contextmanager
def beside(jobs: Iterable[Callable[[], object]]) -> Iterator[None]:
    """Runs the jobs while the block does, and waits for them. One that fails prints why, and leaves no receipt."""
    # Not daemons, which could not start the process of a peer.
    processes = [PROCESSES.Process(target=run_nicely, args=(job,)) for job in jobs]
    with contextlib.ExitStack() as stack:
        for process in processes:
            process.start()
            stack.callback(process.join)
            stack.callback(process.terminate)
        yield
        for process in processes:
            process.join()
