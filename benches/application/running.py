"""Runs the sections of a benchmark, and prints each as it ends."""

import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path


def print_sections(sections: Callable[[Path], Iterable[str]], keep: Path | None) -> None:
    """Gives `sections` a folder for its stores: `keep`, or one that is removed in the end."""
    began = time.monotonic()
    # Unwinds, so that the servers are stopped and the folders removed.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    with tempfile.TemporaryDirectory() as passing:
        for section in sections((keep or Path(passing)).resolve()):
            print(section, end="\n\n", flush=True)
            print(f"after {time.monotonic() - began:.0f} s", file=sys.stderr)
