"""A line on the terminal or in a notebook that shows how far long work has come."""

import sys
import time

# Work that ends sooner shows nothing.
DELAY_SECONDS = 2.0
INTERVAL_SECONDS = 0.2


class ProgressLine:
    def __init__(self, is_shown: bool | None = None) -> None:
        """By default, the line is shown only where a person would see it."""
        is_watched = "ipykernel" in sys.modules or (sys.stderr is not None and sys.stderr.isatty())
        self._is_shown = is_watched if is_shown is None else is_shown
        self._due = time.monotonic() + (DELAY_SECONDS if is_shown is None else 0)
        self._text = ""
        self._width = 0

    def update(self, text: str) -> None:
        self._text = text
        if self._is_shown and time.monotonic() >= self._due:
            self._print("")

    def __enter__(self) -> "ProgressLine":
        return self

    def __exit__(self, *_: object) -> None:
        if self._width:
            self._print("\n")

    def _print(self, end: str) -> None:
        print(f"\r{self._text:{self._width}}", end=end, file=sys.stderr, flush=True)
        self._width, self._due = len(self._text), time.monotonic() + INTERVAL_SECONDS
