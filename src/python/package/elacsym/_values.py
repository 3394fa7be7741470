"""Turns values that JSON has no type for into those that it has."""

import base64
import datetime
import decimal
import enum
import json
import sys
import uuid
from collections.abc import Iterable, Mapping, Sized

DATE_AND_UUID_TYPES = (datetime.date, datetime.datetime, uuid.UUID)


def to_plain(value: object) -> object:
    """Converts one level of a value. Raises `TypeError` for a type without an obvious meaning."""
    pandas, numpy = sys.modules.get("pandas"), sys.modules.get("numpy")
    if pandas and (value is pandas.NA or value is pandas.NaT):
        return None
    if numpy and isinstance(value, numpy.generic | numpy.ndarray):
        if value.dtype.kind == "M":
            # Nanoseconds would become an integer.
            return value.astype("datetime64[ms]").tolist()
        if value.dtype.kind == "f" and value.ndim == 0:
            # The float that prints the same, as in a table: 0.1, not 0.10000000149.
            return float(str(value))
        if value.dtype.kind in "biufSUOT":
            return value.tolist()
    elif isinstance(value, datetime.date):
        return value.isoformat()
    elif isinstance(value, uuid.UUID):
        return str(value)
    elif isinstance(value, enum.Enum):
        return value.value
    elif isinstance(value, decimal.Decimal):
        return int(value) if value.is_finite() and value == value.to_integral_value() else float(value)
    elif isinstance(value, bytes | bytearray | memoryview):
        return base64.b64encode(value).decode()
    elif isinstance(value, Mapping):
        return dict(value)
    elif hasattr(value, "model_dump"):
        return value.to_dict() if hasattr(value, "to_dict") else value.model_dump()
    elif hasattr(value, "columns") or hasattr(value, "column_names"):
        # Iterating over a table would give its columns or their names.
        raise TypeError(f"expected a value, found a table ({type(value).__name__}): pass one of its columns")
    elif hasattr(value, "as_py"):
        return value.as_py()
    elif hasattr(value, "tolist"):
        return value.tolist()
    elif isinstance(value, Iterable):
        return list(value)
    raise TypeError(f"expected text, a number, a date, a list or a dict, found {type(value).__name__}")


def to_column(name: str, values: object) -> Sized:
    """Checks that `values` are several. A text would otherwise pass for a column of its characters."""
    if isinstance(values, str | bytes | Mapping) or not isinstance(values, Iterable):
        raise TypeError(
            f"expected a list of values in `{name}`, found {type(values).__name__}: put values and rows in a list"
        )
    return values if isinstance(values, Sized) else list(values)


def to_json(value: object) -> str:
    return json.dumps(value, default=to_plain, separators=(",", ":"))
