"""Finds the attributes of rows that hold dates. JSON makes text of them, which sorts wrongly across time zones."""

import datetime
from collections.abc import Iterator, Mapping
from typing import Any

from ._columns import Declarations
from ._values import is_instance, is_missing

PLAIN_TYPES = frozenset({str, int, float, bool, type(None)})


def is_date(value: object) -> bool:
    is_known = isinstance(value, datetime.date) or is_instance(value, "numpy", "datetime64")
    return (is_known or is_instance(value, "pandas", "Period")) and not is_missing(value)


def find(row: object, declarations: Declarations, prefix: str = "") -> Iterator[tuple[str, str]]:
    """Yields the name and type of each undeclared attribute of a row that has a date, or a list of them."""
    entries: Any = row.items() if isinstance(row, Mapping) else ()
    for name, value in entries:
        if type(value) in PLAIN_TYPES:
            continue
        path = f"{prefix}{name}"
        if isinstance(value, Mapping):
            kind = None
        elif isinstance(value, list | tuple):
            kind = "[]datetime" if value and is_date(value[0]) else None
        elif is_instance(value, "numpy", "ndarray"):
            kind = "[]datetime" if value.dtype.kind == "M" and value.ndim == 1 else None
        else:
            kind = "datetime" if is_date(value) else None
        if not kind and not isinstance(value, Mapping):
            continue
        # An id has no such type, and the attributes of the engine have their own.
        if declarations.is_id(path) or path.startswith("$") or declarations.is_excluded(path):
            continue
        if declarations.attribute(path) in declarations.schema:
            continue
        if kind:
            yield declarations.attribute(path), kind
        else:
            yield from find(value, declarations, f"{path}.")
