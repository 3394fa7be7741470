"""Columns of Python objects as Arrow arrays. pyarrow alone converts all values to the type of the first."""

from __future__ import annotations

import datetime
import decimal
import enum
import itertools
import uuid
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Self

from ._values import is_instance, is_missing, to_json, to_plain

# The types that Arrow has a column for. `bool` comes before its base.
KINDS: dict[type, str] = {
    bool: "booleans",
    int: "numbers",
    float: "numbers",
    decimal.Decimal: "numbers",
    str: "text",
    bytes: "bytes",
    datetime.date: "dates",
    datetime.time: "times of day",
    datetime.timedelta: "durations",
    uuid.UUID: "UUIDs",
    list: "lists",
    tuple: "lists",
    dict: "dicts",
}


@dataclass(frozen=True)
class Declarations:
    """The options of a call that concern its columns, which are named by their paths in the data."""

    schema: Mapping[str, Any]
    excluded: Sequence[str]
    renamed: Mapping[str, str]
    id: str | None

    @classmethod
    def of(cls, options: Mapping[str, Any]) -> Self:
        schema, excluded, renamed = options.get("schema"), options.get("exclude") or (), options.get("map")
        # The engine refuses other shapes.
        return cls(
            schema if isinstance(schema, Mapping) else {},
            [excluded] if isinstance(excluded, str) else list(excluded),
            renamed if isinstance(renamed, Mapping) else {},
            options.get("id"),
        )

    def attribute(self, path: str) -> str:
        head, dot, rest = path.partition(".")
        return self.renamed.get(path) or self.renamed.get(head, head) + dot + rest

    def for_columns(self, names: Iterable[str]) -> Self:
        """Beside a column `id`, one named `_id` is like any other."""
        return replace(self, id="id") if not self.id and any(str(name).lower() == "id" for name in names) else self

    def is_id(self, path: str) -> bool:
        return path.lower() in ((self.id.lower(),) if self.id else ("id", "_id"))

    def type_of(self, path: str) -> str | None:
        """The declared type of a column, or of the items of its lists."""
        declaration = self.schema.get("id" if self.is_id(path) else self.attribute(path))
        kind = declaration.get("type") if isinstance(declaration, Mapping) else declaration
        return kind.removeprefix("[]") if isinstance(kind, str) else None

    def is_excluded(self, path: str) -> bool:
        return any(path == name or path.startswith(f"{name}.") for name in self.excluded)


def to_arrow(path: str, column: Any, declarations: Declarations) -> Any:
    """Converts a column. An excluded one has no values, and keeps its name for the engine's check of `exclude`."""
    import pyarrow

    if declarations.is_excluded(path) and not declarations.is_id(path):
        return pyarrow.nulls(len(column))
    if isinstance(column, pyarrow.Array | pyarrow.ChunkedArray):
        return column
    if is_instance(column, "polars", "Series") and str(column.dtype) != "Object":
        return column.to_arrow()
    try:
        if has_plain_type(column):
            return pyarrow.array(column, from_pandas=True)
        return from_objects(path, list(column), declarations)
    except (pyarrow.ArrowException, OverflowError) as error:
        advice = "convert it, or leave it out (`exclude`)"
        raise TypeError(f"cannot read the column `{path}`: {error}: {advice}") from error


def has_plain_type(column: Any) -> bool:
    """Whether a column of NumPy or pandas has a type that pyarrow keeps the meaning of."""
    kind = getattr(column, "dtype", None)
    if is_instance(kind, "pandas", "CategoricalDtype"):
        return has_plain_type(column.dtype.categories)
    is_known = is_instance(column, "numpy", "ndarray") or type(column).__module__.startswith("pandas")
    return is_known and not str(kind).lower().startswith(("object", "period", "sparse"))


def kind_of(kind: type) -> str | None:
    return next((name for base, name in KINDS.items() if issubclass(kind, base)), None)


def from_objects(path: str, values: list[Any], declarations: Declarations) -> Any:
    import numpy
    import pyarrow

    types = set(map(type, values)) - {type(None)}
    if len(types) == 1 and (types <= {float, str, bool, bytes} or issubclass(next(iter(types)), numpy.number)):
        return pyarrow.array(values, from_pandas=True)
    if types == {numpy.ndarray}:
        layouts = {(value.dtype, value.ndim) for value in values if value is not None}
        if len(layouts) == 1 and all(kind.kind in "iuf" and kind.isnative and ndim == 1 for kind, ndim in layouts):
            return pyarrow.array(values, from_pandas=True)
    if not types <= {int, list, dict}:
        values = [to_cell(path, value) for value in values]
        types = set(map(type, values)) - {type(None)}
    kinds = {kind_of(kind) or "" for kind in types}
    if len(kinds) > 1 or (kinds == {"numbers"} and declarations.type_of(path) == "string"):
        return from_mixed(path, values, kinds, declarations)
    match next(iter(kinds), None):
        case "lists":
            items = from_objects(path, [item for value in values if value for item in value], declarations)
            offsets = pyarrow.array([0, *itertools.accumulate(len(value or ()) for value in values)], pyarrow.int64())
            items = items.combine_chunks() if isinstance(items, pyarrow.ChunkedArray) else items
            return pyarrow.LargeListArray.from_arrays(offsets, items, mask=nulls_of(values))
        case "dicts":
            return from_dicts(path, values, declarations)
        case "dates":
            return pyarrow.array([to_instant(value) for value in values], pyarrow.timestamp("us", "UTC"))
        case "UUIDs":
            return pyarrow.array([value and value.bytes for value in values], pyarrow.binary(16))
        case "numbers":
            return from_numbers(values, types)
    return pyarrow.array(values)


def to_cell(path: str, value: Any) -> Any:
    """Converts a value to one of `KINDS`, or to `None`."""
    while not is_missing(value):
        if is_instance(value, "pandas", "Period"):
            return value.start_time
        if is_instance(value, "numpy", "timedelta64"):
            return value.astype("timedelta64[us]").item()
        if type(value) in KINDS or isinstance(value, datetime.date | datetime.timedelta):
            return value
        if isinstance(value, bytearray | memoryview):
            return bytes(value)
        if isinstance(value, str | int | float) and not isinstance(value, enum.Enum) and not hasattr(value, "dtype"):
            return value
        try:
            value = to_plain(value)
        except TypeError as error:
            raise TypeError(f"column `{path}`: {error}: convert it, or leave it out (`exclude`)") from None
    return None


def nulls_of(values: list[Any]) -> Any:
    import pyarrow

    return pyarrow.array([value is None for value in values], pyarrow.bool_())


def to_instant(value: datetime.date | None) -> datetime.datetime | None:
    if value is None or isinstance(value, datetime.datetime):
        return value
    return datetime.datetime.combine(value, datetime.time())


def from_numbers(values: list[Any], types: set[type]) -> Any:
    import pyarrow

    if all(issubclass(kind, int) for kind in types) and max(value or 0 for value in values) >= 1 << 63:
        return pyarrow.array(values, pyarrow.uint64())
    if {float, decimal.Decimal} <= types:
        values = [value if value is None else decimal.Decimal(str(value)) for value in values]
    return pyarrow.array(values)


def from_dicts(path: str, values: list[Any], declarations: Declarations) -> Any:
    import pyarrow

    names = list(dict.fromkeys(name for value in values if value for name in value))
    if not all(isinstance(name, str) for name in names):
        raise TypeError(f"column `{path}`: expected text as the keys of its dicts, found {names[:5]}")
    if not names:
        return pyarrow.nulls(len(values))
    fields = [to_arrow(f"{path}.{name}", [(value or {}).get(name) for value in values], declarations) for name in names]
    fields = [field.combine_chunks() if isinstance(field, pyarrow.ChunkedArray) else field for field in fields]
    return pyarrow.StructArray.from_arrays(fields, names, mask=nulls_of(values))


def from_mixed(path: str, values: list[Any], kinds: set[str], declarations: Declarations) -> Any:
    """Makes text of values of several kinds, which the engine reads as their declared type."""
    import pyarrow

    if declarations.type_of(path) is None:
        raise TypeError(
            f"column `{path}`: expected values of one kind, found {' and '.join(sorted(kinds))}: "
            "declare it as `string` (`schema`), or leave it out (`exclude`)"
        )
    return pyarrow.array([to_text(value) for value in values], pyarrow.large_string())


def to_text(value: object) -> str | None:
    if value is None or isinstance(value, str):
        return value
    if isinstance(value, bool | list | tuple | dict):
        return to_json(value)
    return str(to_plain(value) if isinstance(value, datetime.date | bytes) else value)
