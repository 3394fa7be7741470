"""Types of command-line arguments."""

import argparse
from collections.abc import Collection


def names(known: Collection[str], text: str) -> list[str]:
    given = [name for name in text.split(",") if name]
    if unknown := [name for name in given if name not in known]:
        raise argparse.ArgumentTypeError(f"expected some of {','.join(known)}, found {','.join(unknown)}")
    return given


def pair(text: str) -> tuple[str, str]:
    name, _, value = text.partition("=")
    if not name or not value:
        raise argparse.ArgumentTypeError(f"expected a name, '=' and a value, found '{text}'")
    return name, value
