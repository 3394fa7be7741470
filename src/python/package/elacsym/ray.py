"""Loads larger than a machine: Ray's workers write to the bucket, and one commit publishes all of it."""

import contextlib
import itertools
import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Unpack

import pyarrow
import ray
from ray.data import Dataset, Datasink
from ray.data.block import Block, BlockAccessor
from ray.data.datasource import WriteResult

from . import _load, _tables
from ._database import Database, Location, Settings, to_url
from ._errors import Error
from .types import TableOptions, WriteResponse

__all__ = ["write"]

Segment = dict[str, Any]
Parameters = list[tuple[str, str]]

# The first rows, from which the schema is inferred.
SCHEMA_SAMPLE_BYTES = 8 << 20
SAMPLE_BATCH_ROWS = 1024
# A task does nothing to the namespace besides its part of the load.
TASK_SETTINGS = {"compaction.enabled": False, "gc.enabled": False}


@dataclass(frozen=True)
class Job:
    """All that a task needs to know."""

    url: str
    settings: Settings
    namespace: str
    parameters: Parameters
    terms: dict[str, Any]

    def open(self) -> Database:
        return Database(self.url, {"": self.settings, **TASK_SETTINGS})

    def write_segments(self, database: Database, batches: Iterable[pyarrow.RecordBatch]) -> list[Segment]:
        segments: list[Segment] = []
        for _, run in itertools.groupby(batches, key=lambda batch: batch.schema):
            upload = database._native.write_segments(self.namespace, self.parameters, json.dumps(self.terms))
            segments += _load.send(upload, _tables.frames(run))
        return segments


class SegmentSink(Datasink[tuple[int, list[Segment]]]):
    """Ray passes on the segments of one attempt of each task. Those of the others are never published."""

    def __init__(self, job: Job) -> None:
        self.job = job
        self.segments: list[Segment] = []

    def get_name(self) -> str:
        return "Elacsym"

    @property
    def min_bytes_per_write(self) -> int:
        # Smaller segments would be merged again, and a task whose blocks exceed a whole one would leave a small rest.
        return int(self.job.terms["segment_bytes"]) // 2

    def write(self, blocks: Iterable[Block], ctx: Any) -> tuple[int, list[Segment]]:
        tables = (BlockAccessor.for_block(block).to_arrow() for block in blocks)
        with self.job.open() as database:
            return ctx.task_idx, self.job.write_segments(database, to_batches(tables))

    def on_write_complete(self, write_result: WriteResult[tuple[int, list[Segment]]]) -> None:
        parts = sorted(write_result.write_returns, key=lambda part: part[0])
        self.segments = [segment for _, segments in parts for segment in segments]


def to_batches(tables: Iterable[Any]) -> Iterator[pyarrow.RecordBatch]:
    """Ray keeps vectors as tensors, an extension type around a list."""
    for table in tables:
        for batch in table.to_batches():
            if len(batch):
                yield pyarrow.record_batch(list(map(to_storage, batch.schema.names, batch.columns)), batch.schema.names)


def to_storage(name: str, column: Any) -> Any:
    if not isinstance(column, pyarrow.ExtensionArray) or column.type.extension_name in ("arrow.uuid", "arrow.json"):
        return column
    shape = getattr(column.type, "shape", None)
    if shape is None or len(shape) != 1 or shape[0] is None:
        raise TypeError(
            f"expected values or vectors of one length in `{name}`, found {column.type}: convert or drop it"
        )
    return column.storage.cast(pyarrow.list_(column.storage.type.value_type, shape[0]))


def take(batches: Iterator[pyarrow.RecordBatch], sample: list[pyarrow.RecordBatch], n_bytes: int, n_rows: int) -> None:
    """Extends a sample until it reaches either size."""
    n_bytes, n_rows = n_bytes - sum(batch.nbytes for batch in sample), n_rows - sum(map(len, sample))
    while n_bytes > 0 and n_rows > 0 and (batch := next(batches, None)) is not None:
        sample.append(batch)
        n_bytes, n_rows = n_bytes - batch.nbytes, n_rows - len(batch)


def build_index(job: Job, segments: list[Segment]) -> Any:
    with job.open() as database:
        return json.loads(database._native.index_load(job.namespace, json.dumps(job.terms), json.dumps(segments)))


def run_index_task(job: Job, task: Any) -> Any:
    with job.open() as database:
        return json.loads(database._native.run_load_index_task(job.namespace, json.dumps(job.terms), json.dumps(task)))


@dataclass(frozen=True)
class Workers:
    concurrency: int | None
    remote_args: Mapping[str, Any]

    def map(self, work: Callable[[Job, Any], Any], job: Job, items: Iterable[Any]) -> list[Any]:
        task, results = ray.remote(work).options(**self.remote_args), list[Any]()
        for item in items:
            if self.concurrency is not None and len(results) >= self.concurrency:
                # Raises the error of a task before more are started.
                ray.get(ray.wait(results, num_returns=len(results) - self.concurrency + 1)[0])
            results.append(task.remote(job, item))
        return ray.get(results)


def build_indexes(job: Job, database: Database, segments: list[Segment], workers: Workers) -> list[Segment]:
    if sum(segment["rows"] for segment in segments) <= job.terms["index_rows"]:
        return list(workers.map(build_index, job, [segments])[0])
    step: dict[str, Any] = {"segments": segments}
    while True:
        step = json.loads(database._native.advance_load_index(job.namespace, json.dumps(job.terms), json.dumps(step)))
        if not step["tasks"]:
            return list(step["segments"])
        step["outputs"] = workers.map(run_index_task, job, step.pop("tasks"))


def write(
    dataset: Dataset,
    url: Location,
    namespace: str,
    *,
    settings: Settings = None,
    concurrency: int | None = None,
    ray_remote_args: Mapping[str, Any] | None = None,
    **options: Unpack[TableOptions],
) -> WriteResponse:
    """Upserts a dataset in one commit, beside other writers. If it fails, no row of it becomes visible.

    `url` and `settings` are those of `elacsym.open`, and must work on every worker. The options are those of
    `Namespace.load`.
    """
    url, remote_args = to_url(url), dict(ray_remote_args or {})
    if url.startswith("memory://"):
        raise ValueError("expected a store that the workers share, found memory://: use a bucket or a directory")
    parameters = _load.to_parameters({**options, "format": "arrow"})
    with Database(url, {"": settings, **TASK_SETTINGS}) as database:
        native, sample = database._native, list[pyarrow.RecordBatch]()
        batches = to_batches(dataset.iter_batches(batch_size=SAMPLE_BATCH_ROWS, batch_format="pyarrow"))
        take(batches, sample, SCHEMA_SAMPLE_BYTES, SCHEMA_SAMPLE_BYTES)
        if not sample:
            return WriteResponse({"status": "OK", "rows_affected": 0, "rows_upserted": 0})
        head = pyarrow.concat_tables([pyarrow.table(batch) for batch in sample], promote_options="permissive")
        terms = _load.send(native.begin_load(namespace, parameters), _tables.frames(head.to_batches()))
        job = Job(url, settings, namespace, parameters, terms)
        try:
            if terms["index_rows"]:
                take(batches, sample, terms["segment_bytes"] // 2, terms["segment_rows"] // 2)
                terms["sample"] = job.write_segments(database, sample)[0]
            del batches, sample, head
            sink = SegmentSink(job)
            dataset.write_datasink(sink, concurrency=concurrency, ray_remote_args=dict(remote_args))
            segments = sink.segments
            if terms["index_rows"]:
                segments = build_indexes(job, database, segments, Workers(concurrency, remote_args))
            return WriteResponse(json.loads(native.commit_load(namespace, json.dumps(terms), json.dumps(segments))))
        except BaseException:
            # Otherwise the claim lapses after `gc.claim_grace`.
            with contextlib.suppress(Error):
                native.abort_load(namespace, json.dumps(terms))
            raise
