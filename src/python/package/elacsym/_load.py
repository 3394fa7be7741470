"""Streams files, tables and rows into the importer."""

import io
import itertools
import json
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sized
from typing import Any

from . import _native, _tables
from ._progress import ProgressLine
from ._values import to_json

Frames = Iterable[tuple[bytes, int]]
"""Parts of a file, each with its number of rows."""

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


def row_frames(rows: Iterator[object]) -> Frames:
    n_sent = 0
    while chunk := list(itertools.islice(rows, ROWS_PER_FRAME)):
        lines = []
        for row in chunk:
            try:
                lines.append(to_json(row) + "\n")
            except (TypeError, ValueError) as error:
                error.add_note(f"in row {n_sent + len(lines)} of the load")
                raise
        n_sent += len(chunk)
        yield "".join(lines).encode(), len(chunk)


def chunk_batches(chunks: Iterable[object], first_id: int) -> Iterator[Any]:
    for chunk in chunks:
        for batch in _tables.batches(chunk, first_id):
            first_id += len(batch)
            yield batch


def files(data: Any, options: Mapping[str, Any]) -> Iterator[tuple[str | None, str | None, Frames]]:
    """Splits data into the files to import, each with its format and compression."""
    if isinstance(data, str | os.PathLike):
        path = os.path.expanduser(data)
        if os.path.isdir(path):
            advice = "pass `pyarrow.dataset.dataset(path)`, or run `elacsym import`"
            raise IsADirectoryError(f"expected a file, found the folder {path}: {advice}")
        format, compression = _native.format_of_path(path) or (None, None)
        yield format, compression, file_frames(path)
        return
    is_whole = _tables.is_table(data) or _tables.is_matrix(data) or isinstance(data, Mapping)
    if not is_whole and (isinstance(data, bytes | bytearray | io.IOBase) or not isinstance(data, Iterable)):
        raise TypeError(f"expected a path, a table, a matrix or rows, found {type(data).__name__}")
    items = iter([data] if is_whole else data)
    head = list(itertools.islice(items, 1))
    items = itertools.chain(head, items)
    if is_whole or any(_tables.is_table(item) or _tables.is_matrix(item) for item in head):
        # A stream has one schema, but the chunks of a file may differ, as in a column that is empty at first.
        batches = chunk_batches(items, options.get("row_offset") or 0)
        for _, run in itertools.groupby(batches, key=lambda batch: batch.schema):
            yield "arrow", None, _tables.frames(run)
    else:
        yield "ndjson", None, row_frames(items)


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
    with ProgressLine(progress) as line:

        def count(frame_bytes: int, frame_rows: int) -> None:
            nonlocal n_rows, n_bytes
            n_rows, n_bytes = n_rows + frame_rows, n_bytes + frame_bytes
            rows = f"{n_rows:,} of {total:,} rows, " if total else f"{n_rows:,} rows, " if n_rows else ""
            line.update(f"loading `{namespace}`: {rows}{n_bytes / 1e6:,.0f} MB")

        for index, (format, compression, frames) in enumerate(files(data, options)):
            offset = (options.get("row_offset") or 0) + n_rows
            parameters = to_parameters({**options, "format": options.get("format") or format, "row_offset": offset})
            file_key = f"{key}.{index}" if key and index else key
            reports.append(send(native.load(namespace, parameters, compression, file_key), frames, count))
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
