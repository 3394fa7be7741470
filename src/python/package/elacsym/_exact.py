"""The values of a table that a load changes with a note. A write has no notes, so it refuses them."""

from __future__ import annotations

import decimal
from typing import TYPE_CHECKING, Any

from ._columns import Declarations
from ._errors import BadRequestError

if TYPE_CHECKING:
    import pyarrow

# Decimals with no more digits print as their nearest float does.
FLOAT_DIGITS = 15


def check(batch: pyarrow.RecordBatch, first_row: int, declarations: Declarations) -> pyarrow.RecordBatch:
    """Returns the batch, with text in the columns of numbers that are declared so."""
    import pyarrow

    columns = []
    for name, column in zip(batch.schema.names, batch.columns, strict=True):
        is_number = pyarrow.types.is_integer(column.type) or pyarrow.types.is_decimal(column.type)
        if is_number and declarations.type_of(name) == "string":
            column = column.cast(pyarrow.large_string())
        elif find_loss(name, column, declarations):
            row, loss = next(
                (row, loss)
                for row in range(len(column))
                if (loss := find_loss(name, column.slice(row, 1), declarations))
            )
            message = f"row {first_row + row} of the table: {loss}"
            raise BadRequestError(400, {"status": "error", "type": "invalid_request", "error": message})
        columns.append(column)
    fields = [field.with_type(column.type) for field, column in zip(batch.schema, columns, strict=True)]
    return pyarrow.RecordBatch.from_arrays(columns, schema=pyarrow.schema(fields))


def find_loss(path: str, column: Any, declarations: Declarations) -> str | None:
    """Describes a value that would not be kept, if there is one."""
    from pyarrow import types

    kind = column.type
    if types.is_struct(kind):
        fields = zip(kind, column.flatten(), strict=True)
        losses = (find_loss(f"{path}.{field.name}", child, declarations) for field, child in fields)
        return next(filter(None, losses), None)
    if types.is_list(kind) or types.is_large_list(kind) or types.is_fixed_size_list(kind):
        items = column.flatten()
        has_nan = types.is_floating(items.type) and items.null_count == 0 and has_any_nan(items)
        if items.null_count or has_nan:
            return f"`{path}`: expected a whole list, found NaN or None in it: fill that in, or leave out the list"
        return find_loss(path, items, declarations)
    if types.is_decimal(kind) and kind.scale > 0 and kind.precision > FLOAT_DIGITS:
        numbers = column.drop_null().to_pylist() if declarations.type_of(path) != "float" else []
        for number in numbers:
            if decimal.Decimal(repr(float(number))) != number:
                return f"`{path}`: a float would round {number}: declare it as `string` or `float` (`schema`)"
    return None


def has_any_nan(numbers: Any) -> bool:
    import numpy

    return bool(numpy.isnan(numbers.to_numpy()).any())
