"""Streams files, tables and rows into the importer."""

import io
import itertools
import json
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sized
from dataclasses import dataclass, field
from typing import Any

from . import _dates, _native, _requests, _tables
from ._columns import Declarations
from ._errors import APIStatusError, BadRequestError, NotFoundError
from ._progress import ProgressLine
from ._values import to_json

Frames = Iterable[tuple[bytes, int]]
"""Parts of a file, each with its number of rows."""


@dataclass(frozen=True)
class File:
    """A part of a load, which the importer takes as one upload."""

    format: str | None
    frames: Frames
    compression: str | None = None
    types: Mapping[str, str] = field(default_factory=dict)
    """The types of attributes that the format does not show."""
    numbers_rows: bool = False


ROWS_PER_FRAME = 256
REPEATED_OPTIONS = {"map", "set", "column", "exclude", "json", "object"}
COUNTS = ("rows_upserted", "rows_repeated", "rows_replaced", "rows_failed", "bytes", "commits", "duration_ms")


def to_parameters(options: Mapping[str, Any]) -> list[tuple[str, str]]:
    """The parameters of a bulk load for its keyword arguments."""
    pairs = []
    for name, value in options.items():
        if value is None:
            continue
        if name in REPEATED_OPTIONS and isinstance(value, Mapping):
            pairs += [(name, f"{key}={to_json(item) if name == 'set' else item}") for key, item in value.items()]
        elif name in REPEATED_OPTIONS and not isinstance(value, str):
            pairs += [(name, item) for item in value]
        else:
            pairs.append((name, value if isinstance(value, str) else to_json(value)))
    return pairs


def send(upload: _native.Upload, frames: Frames, on_frame: Callable[[int, int], None] | None = None) -> Any:
    """Sends a file, and returns the result of its upload."""
    try:
        for frame, n_rows in frames:
            if not upload.send(frame):
                break
            if on_frame:
                on_frame(len(frame), n_rows)
        return json.loads(upload.finish())
    finally:
        upload.cancel()


def file_frames(path: str) -> Frames:
    with open(path, "rb") as file:
        while frame := file.read(_tables.FRAME_BYTES):
            yield frame, 0


def row_frames(rows: Iterator[object], declarations: Declarations) -> Iterator[tuple[dict[str, str], bytes, int]]:
    """Yields rows as JSON, with their number and with the types of all dates so far."""
    n_sent, types = 0, dict[str, str]()
    while chunk := list(itertools.islice(rows, ROWS_PER_FRAME)):
        lines = []
        for row in chunk:
            try:
                lines.append(to_json(row) + "\n")
            except (TypeError, ValueError) as error:
                error.add_note(f"in row {n_sent + len(lines)} of the load")
                raise
            for name, kind in _dates.find(row, declarations):
                types.setdefault(name, kind)
        n_sent += len(chunk)
        yield dict(types), "".join(lines).encode(), len(chunk)


def unknown_format(path: str) -> BadRequestError:
    message = (
        f"{path}: expected a table in NDJSON, JSON, CSV, TSV, Parquet, Arrow or NumPy, or a `format` that names one. "
        "For a document such as a PDF, load the chunks of `elacsym.Chunker().file(path)`; "
        "for a spreadsheet, load `pandas.read_excel(path)` or run `elacsym import`"
    )
    return BadRequestError(400, {"error": message, "type": "unsupported_format"})


def files(data: Any, options: Mapping[str, Any]) -> Iterator[File]:
    """Splits data into the files to import."""
    if isinstance(data, str | os.PathLike):
        path = os.path.expanduser(data)
        if os.path.isdir(path):
            advice = "pass `pyarrow.dataset.dataset(path)`, or run `elacsym import`"
            raise IsADirectoryError(f"expected a file, found the folder {path}: {advice}")
        format, compression = _native.format_of_path(path) or (None, None)
        if not format and not options.get("format") and os.path.exists(path):
            raise unknown_format(path)
        yield File(format, file_frames(path), compression)
        return
    is_whole = _tables.is_table(data) or _tables.is_matrix(data) or isinstance(data, Mapping)
    if not is_whole and (isinstance(data, bytes | bytearray | io.IOBase) or not isinstance(data, Iterable)):
        raise TypeError(f"expected a path, a table, a matrix or rows, found {type(data).__name__}")
    declarations = Declarations.of(options)
    items = iter([data] if is_whole else data)
    head = list(itertools.islice(items, 1))
    items = itertools.chain(head, items)
    if is_whole or any(_tables.is_table(item) or _tables.is_matrix(item) for item in head):
        # A stream has one schema, but the chunks of a file may differ, as in a column that is empty at first.
        batches = (batch for item in items for batch in _tables.batches(item, declarations))
        runs = itertools.groupby(batches, key=lambda batch: (batch.schema, _tables.has_bare_vectors(batch)))
        for (_, has_bare_vectors), run in runs:
            yield File("arrow", _tables.frames(run), numbers_rows=has_bare_vectors)
    elif not head:
        yield File("ndjson", ())
    else:
        # An upload declares its types before its first row.
        for types, frames in itertools.groupby(row_frames(items, declarations), key=lambda frame: frame[0]):
            yield File("ndjson", (frame[1:] for frame in frames), types=types)


def stored_schema(native: _native.Database, namespace: str) -> Any:
    """Returns `None` if the namespace does not exist."""
    try:
        return _requests.call(native, "GET", f"/v1/namespaces/{_requests.escape(namespace)}/schema")
    except NotFoundError:
        return None


def with_types(native: _native.Database, namespace: str, schema: Any, types: Mapping[str, str]) -> Any:
    """Adds types to the declared ones, except where the namespace has another."""
    if not types or not isinstance(schema, Mapping | None):
        return schema
    existing = stored_schema(native, namespace) or {}
    fitting = {name: kind for name, kind in types.items() if existing.get(name, {}).get("type", kind) == kind}
    return {**fitting, **(schema or {})} or None


def total_rows(data: object) -> int | None:
    if isinstance(data, Mapping):
        data = next(iter(data.values()), ())
    elif isinstance(data, list | tuple) and data and not isinstance(data[0], Mapping):
        return None
    return len(data) if isinstance(data, Sized) and not isinstance(data, str) else None


def load(
    native: _native.Database,
    namespace: str,
    data: object,
    options: Mapping[str, Any],
    key: str | None,
    progress: bool | None,
) -> dict[str, Any]:
    """Imports data, and returns the report."""
    reports, n_rows, n_bytes, total = [], 0, 0, total_rows(data)
    is_new = stored_schema(native, namespace) is None
    with ProgressLine(progress) as line:

        def count(frame_bytes: int, frame_rows: int) -> None:
            nonlocal n_rows, n_bytes
            n_rows, n_bytes = n_rows + frame_rows, n_bytes + frame_bytes
            rows = f"{n_rows:,} of {total:,} rows, " if total else f"{n_rows:,} rows, " if n_rows else ""
            line.update(f"loading `{namespace}`: {rows}{n_bytes / 1e6:,.0f} MB")

        for index, file in enumerate(files(data, options)):
            n_earlier_rows = n_rows
            file_options = {
                "format": options.get("format") or file.format,
                "number_rows": file.numbers_rows or options.get("number_rows"),
                "row_offset": (options.get("row_offset") or 0) + n_earlier_rows,
                "schema": with_types(native, namespace, options.get("schema"), file.types),
                # The attributes that an earlier upload of this load has made are as new as this one's.
                "long_text": options.get("long_text") or ("unfilter" if index and is_new else None),
            }
            file_key = f"{key}.{index}" if key and index else key
            upload = native.load(namespace, to_parameters({**options, **file_options}), file.compression, file_key)
            try:
                reports.append(send(upload, file.frames, count))
            except APIStatusError as error:
                if n_earlier_rows:
                    error.add_note(f"its lines count from row {n_earlier_rows} of the load")
                raise
            for failure in reports[-1].get("errors", ()):
                failure["line"] += n_earlier_rows
            if options.get("dry_run"):
                break
    return join(reports)


def join(reports: list[dict[str, Any]]) -> dict[str, Any]:
    if len(reports) == 1:
        return reports[0]
    return {
        "status": "OK",
        **(reports[-1] if reports else {}),
        **{name: sum(report.get(name, 0) for report in reports) for name in COUNTS},
        "errors": [error for report in reports for error in report["errors"]][:100],
        "notes": list(dict.fromkeys(note for report in reports for note in report["notes"])),
    }
