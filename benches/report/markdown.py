"""The layout of a table on a page."""

from collections.abc import Iterable, Sequence


def table(head: Sequence[str], lines: Iterable[Sequence[str]]) -> str:
    """Without padding, so that a new run changes only the lines whose figures differ."""
    return "\n".join(f"| {' | '.join(line)} |".replace("|  ", "| ") for line in (head, ["---"] * len(head), *lines))
