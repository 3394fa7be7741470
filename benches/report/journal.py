"""Keeps each finished part in a file, so that a failure loses no other part and the next run continues."""

import json
import os
import sys
import traceback
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from typing import Any

from .machine import IDLE_SHARE_MAX, Usage


class Journal:
    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        self.failed: list[str] = []

    def path(self, name: str) -> Path:
        return self.folder / f"{name}.json"

    def lacks(self, *names: str) -> bool:
        return not all(self.path(name).exists() for name in names)

    def figures(self, name: str) -> Any:
        return json.loads(self.path(name).read_text())["figures"]

    def attempt(self, name: str, work: Callable[[], object]) -> None:
        """Reports a failure and goes on, since most later parts do not depend on this one."""
        try:
            work()
        except Exception:
            traceback.print_exc()
            print(f"{name}: FAILED", file=sys.stderr)
            self.failed.append(name)

    def run(self, name: str, measure: Callable[[], object], timed: bool = True) -> None:
        """Measures a part unless it is kept. One that is `timed` has figures of CPU, and needs idle cores."""

        def work() -> None:
            start = Usage.now()
            figures = measure()
            usage = Usage.now().since(start)
            unfinished = self.path(name).with_suffix(".part")
            unfinished.write_text(json.dumps({"timed": timed, "usage": usage, "figures": figures}, default=asdict))
            unfinished.replace(self.path(name))
            share = usage.other_share(os.cpu_count() or 1)
            others = f"; other processes took {share:.1%} of the cores" if timed else ""
            print(f"{name}: {usage.seconds:.0f} s{others}", file=sys.stderr)
            if timed and share > IDLE_SHARE_MAX:
                print(f"WARNING: the cores were not idle. To measure again, delete {self.path(name)}", file=sys.stderr)

        if self.lacks(name):
            self.attempt(name, work)

    def parts(self) -> dict[str, Any]:
        return {path.stem: json.loads(path.read_text()) for path in sorted(self.folder.glob("*.json"))}
