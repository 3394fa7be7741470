"""Folders that one run fills and later ones use again."""

import json
import shutil
import sys
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path

from vectors.processes import Build


def kept(folder: Path, fill: Callable[[], Build], again: bool = False) -> Build:
    """Fills a folder unless an earlier run has finished that. Returns what it cost then."""
    receipt = folder.with_name(f"{folder.name}.json")
    if again or not receipt.exists():
        print(f"loading {folder.name}", file=sys.stderr)
        receipt.unlink(missing_ok=True)
        if folder.exists():
            shutil.rmtree(folder)
        folder.mkdir(parents=True)
        receipt.write_text(json.dumps(asdict(fill())))
    return Build(**json.loads(receipt.read_text()))
