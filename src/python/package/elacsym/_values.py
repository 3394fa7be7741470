"""Turns values that JSON has no type for into those that it has."""

import base64
import datetime
import decimal
import enum
import json
import math
import sys
import uuid
from collections.abc import Iterable, Mapping, Sized
from typing import Any

DATE_AND_UUID_TYPES = (datetime.date, datetime.datetime, uuid.UUID)
# The length from which an array of 32-bit floats may be a vector, and keeps its exact numbers, as in a table.
EXACT_LENGTH_MIN = 8
# Their type in the columns of pandas, Polars and Arrow.
FLOAT32_NAMES = {"float32", "Float32", "float[pyarrow]", "float"}


def is_instance(data: object, module: str, name: str) -> bool:
    """Like `isinstance`, without importing a module that the program does not use."""
    return module in sys.modules and isinstance(data, getattr(sys.modules[module], name))


def is_missing(value: Any) -> bool:
    """Whether a cell of a table stands for no value."""
    if value is None or isinstance(value, float):
        return value is None or math.isnan(value)
    if isinstance(value, decimal.Decimal):
        return value.is_nan()
    pandas, numpy = sys.modules.get("pandas"), sys.modules.get("numpy")
    if numpy and isinstance(value, numpy.datetime64 | numpy.timedelta64):
        return bool(numpy.isnat(value))
    return pandas is not None and (value is pandas.NA or value is pandas.NaT)


def has_columns(data: object) -> bool:
    """Whether `data` is a table, over which a loop would give the columns or their names."""
    kind = type(data)
    return hasattr(kind, "columns") or hasattr(kind, "column_names") or hasattr(kind, "read_next_batch")


def as_printed(values: Any) -> list[Any] | None:
    """The floats that print as those of a column of narrower ones: 0.1, not 0.10000000149. `None` for other values."""
    numpy = sys.modules.get("numpy")
    if numpy and isinstance(values, numpy.ndarray):
        is_narrow = values.ndim == 1 and values.dtype.kind == "f" and values.dtype.itemsize < 8
        return [None if item is numpy.ma.masked else float(str(item)) for item in values] if is_narrow else None
    kind = getattr(values, "dtype", getattr(values, "type", None))
    if str(kind) not in FLOAT32_NAMES or not isinstance(values, Sized) or getattr(values, "ndim", 1) != 1:
        return None
    from numpy import float32

    return [float(str(float32(item))) if isinstance(item, float) else item for item in exact_items(values)]


def exact_items(values: Any) -> list[Any]:
    methods = (getattr(values, name, None) for name in ("to_pylist", "to_list", "tolist"))
    return list(next(filter(None, methods))())


def to_candidates(values: object) -> object:
    """The set of a filter. A narrow float is stored as it prints or, in a long list, exactly, so both count."""
    values = to_numpy(values) if is_tensor(values) else values
    printed = as_printed(values)
    return values if printed is None else list(dict.fromkeys(printed + exact_items(values)))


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
        if value.ndim == 1 and len(value) < EXACT_LENGTH_MIN and (printed := as_printed(value)):
            return printed
        if value.dtype.kind in "biufSUOT":
            return value.tolist()
    elif pandas and isinstance(value, pandas.Period):
        return value.start_time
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
    elif has_columns(value):
        raise TypeError(f"expected a value, found a table ({type(value).__name__}): pass one of its columns")
    elif hasattr(value, "as_py"):
        return value.as_py()
    elif is_tensor(value):
        return to_plain(to_numpy(value))
    elif hasattr(value, "tolist"):
        return value.tolist()
    elif isinstance(value, Iterable):
        return list(value)
    raise TypeError(f"expected text, a number, a date, a list or a dict, found {type(value).__name__}")


def is_tensor(data: object) -> bool:
    """Whether `data` is an array of another library than NumPy, such as PyTorch, and no part of a table."""
    library = type(data).__module__.partition(".")[0]
    is_other = library not in ("numpy", "pandas", "polars", "pyarrow") and not is_instance(data, "numpy", "ndarray")
    return is_other and hasattr(data, "__array__") and not hasattr(data, "__arrow_c_stream__") and not has_columns(data)


def to_numpy(tensor: Any) -> Any:
    import numpy

    try:
        return numpy.asarray(tensor)
    except (TypeError, RuntimeError):
        # PyTorch shares no memory that is on a GPU, has gradients, or has a type that NumPy lacks.
        if not hasattr(tensor, "tolist"):
            raise
        return numpy.array(tensor.tolist())


def to_cells(name: str, values: object) -> Sized:
    """Like `to_column`, for a loop over the values."""
    column = to_column(name, values)
    return as_printed(column) or column


def to_column(name: str, values: object) -> Sized:
    """Checks that `values` are several. A text would otherwise pass for a column of its characters."""
    if has_columns(values):
        advice = "pass one of its columns, or `to_numpy()` for a vector in each row"
        raise TypeError(f"expected a list of values in `{name}`, found a table ({type(values).__name__}): {advice}")
    if is_tensor(values):
        values = to_numpy(values)
    if isinstance(values, str | bytes | Mapping) or not isinstance(values, Iterable):
        raise TypeError(
            f"expected a list of values in `{name}`, found {type(values).__name__}: put values and rows in a list"
        )
    return values if isinstance(values, Sized) else list(values)


def to_json(value: object) -> str:
    return json.dumps(value, default=to_plain, separators=(",", ":"))
