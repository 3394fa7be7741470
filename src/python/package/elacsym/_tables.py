"""NumPy, pandas, Polars and Arrow data as Arrow batches, and those as the frames of a stream."""

from __future__ import annotations

import io
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from . import _exact
from ._columns import Declarations, to_arrow
from ._values import is_instance, is_tensor, to_column, to_numpy

if TYPE_CHECKING:
    import pyarrow

# The size at which a batch is cut. A load holds a few at a time.
FRAME_BYTES = 4 << 20
# The entry of a schema's metadata that makes the importer number the rows from 0.
BARE_VECTORS_KEY = b"elacsym:bare_vectors"


def is_table(data: object) -> bool:
    """Whether `data` has typed columns."""
    return (
        hasattr(data, "__arrow_c_stream__")
        or is_instance(data, "pandas", "DataFrame")
        or is_instance(data, "pyarrow.dataset", "Dataset")
        or is_instance(data, "polars", "LazyFrame")
    )


def is_matrix(data: object) -> bool:
    return is_instance(data, "numpy", "ndarray") or is_tensor(data)


def has_bare_vectors(batch: pyarrow.RecordBatch) -> bool:
    """Whether a batch is a part of a matrix."""
    return BARE_VECTORS_KEY in (batch.schema.metadata or {})


def batches(data: Any, declarations: Declarations) -> Iterator[pyarrow.RecordBatch]:
    """Reads a table, a dict of columns, or a matrix of vectors."""
    import pyarrow

    if is_matrix(data):
        data = to_numpy(data) if is_tensor(data) else data
        if data.ndim != 2:
            raise TypeError(f"expected a matrix with one vector in each row, found an array of shape {data.shape}")
        for batch in batches({"vector": data}, declarations):
            yield batch.replace_schema_metadata({BARE_VECTORS_KEY: b"true"})
    elif isinstance(data, Mapping):
        yield from column_batches(data, declarations.for_columns(data))
    elif is_instance(data, "pandas", "DataFrame"):
        columns = frame_columns(data)
        declarations = declarations.for_columns(columns)
        columns = {name: to_arrow(name, column, declarations) for name, column in columns.items()}
        yield from pyarrow.table(columns).to_batches()
    elif is_instance(data, "pyarrow.dataset", "Dataset"):
        yield from data.to_batches()
    elif is_instance(data, "polars", "LazyFrame"):
        for frame in data.collect_batches():
            yield from batches(frame, declarations)
    else:
        yield from pyarrow.RecordBatchReader.from_stream(data)


def frame_columns(frame: Any) -> dict[str, Any]:
    """The columns of a pandas table. A level of its index without a name only numbers the rows."""
    import pandas

    columns = {str(name): column for name, column in frame.items()}
    if len(columns) < len(frame.columns):
        raise ValueError(f"expected columns with different names, found {list(frame.columns)}")
    levels: dict[str, Any] = {}
    for position, name in enumerate(frame.index.names):
        if name is None:
            continue
        level = frame.index.get_level_values(position)
        other = columns.get(str(name), levels.get(str(name)))
        if other is None:
            levels[str(name)] = level
        elif not level.equals(pandas.Index(other)):
            advice = "rename one, or drop the index with `reset_index(drop=True)`"
            raise ValueError(f"the index and a column are both named `{name}`, and their values differ: {advice}")
    return levels | columns


def column_batches(columns: Mapping[str, Any], declarations: Declarations) -> Iterator[pyarrow.RecordBatch]:
    """Converts matrices a slice at a time, since they may be mapped from files larger than memory."""
    import pyarrow

    columns = {name: to_column(name, column) for name, column in columns.items()}
    lengths = {name: len(column) for name, column in columns.items()}
    if len(set(lengths.values())) > 1:
        raise ValueError(f"expected columns of equal length, found {lengths}")
    matrices = {name: column for name, column in columns.items() if is_matrix(column) and column.ndim > 1}
    matrices = {name: matrix for name, matrix in matrices.items() if not declarations.is_excluded(name)}
    others = pyarrow.table(
        {name: to_arrow(name, column, declarations) for name, column in columns.items() if name not in matrices}
    )
    n_rows = max(lengths.values(), default=0)
    row_bytes = sum(matrix[:1].nbytes for matrix in matrices.values())
    step = max(1, FRAME_BYTES // row_bytes if row_bytes else n_rows)
    for start in range(0, n_rows, step):
        rows = slice(start, start + step)
        arrays: dict[str, Any] = {
            name: vectors(name, matrices[name][rows]) if name in matrices else others[name][rows] for name in columns
        }
        yield from pyarrow.table(arrays).to_batches()


def vectors(name: str, matrix: Any) -> pyarrow.Array[Any]:
    import pyarrow

    if matrix.ndim != 2:
        raise TypeError(f"expected one vector in each row of `{name}`, found {matrix.ndim} axes: pass rows as dicts")
    if is_instance(matrix, "numpy.ma", "MaskedArray") and matrix.mask.any():
        raise ValueError(
            f"expected whole vectors in `{name}`, found masked numbers: fill them in, or leave out the rows"
        )
    numbers = matrix.astype(matrix.dtype.newbyteorder("="), copy=False).reshape(-1)
    return pyarrow.FixedSizeListArray.from_arrays(pyarrow.array(numbers), matrix.shape[1])


def frames(batches: Iterable[pyarrow.RecordBatch]) -> Iterator[tuple[bytes, int]]:
    """Encodes batches of one schema in Arrow's stream format. Yields each frame with its number of rows."""
    import pyarrow

    sink, writer = io.BytesIO(), None

    def take() -> bytes:
        frame = sink.getvalue()
        sink.seek(0)
        sink.truncate()
        return frame

    for batch in batches:
        batch = without_views(batch)
        writer = writer or pyarrow.ipc.new_stream(sink, batch.schema)
        step = max(1, len(batch) * FRAME_BYTES // max(batch.nbytes, 1))
        for start in range(0, len(batch), step):
            writer.write_batch(part := batch.slice(start, step))
            yield take(), len(part)
    if writer:
        writer.close()
        yield take(), 0


def without_views(batch: pyarrow.RecordBatch) -> pyarrow.RecordBatch:
    """Polars keeps text in views, of which each slice would be encoded with the text of all rows."""
    import pyarrow

    def plain(kind: pyarrow.DataType) -> pyarrow.DataType:
        if pyarrow.types.is_large_list(kind):
            return pyarrow.large_list(kind.value_field.with_type(plain(kind.value_type)))
        if pyarrow.types.is_struct(kind):
            return pyarrow.struct([field.with_type(plain(field.type)) for field in kind])
        if pyarrow.types.is_binary_view(kind):
            return pyarrow.large_binary()
        return pyarrow.large_string() if pyarrow.types.is_string_view(kind) else kind

    schema = pyarrow.schema([field.with_type(plain(field.type)) for field in batch.schema])
    return batch if schema == batch.schema else batch.cast(schema)


def encode(table: object, declarations: Declarations) -> bytes:
    """The table of a write as one stream; empty without rows."""

    def checked_batches() -> Iterator[pyarrow.RecordBatch]:
        n_rows = 0
        for batch in batches(table, declarations):
            yield _exact.check(batch, n_rows, declarations)
            n_rows += len(batch)

    return b"".join(frame for frame, _ in frames(checked_batches()))


def decode(stream: bytes) -> pyarrow.Table:
    import pyarrow

    return pyarrow.ipc.open_stream(stream).read_all()
