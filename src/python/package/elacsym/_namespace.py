"""The calls on a namespace."""

import itertools
import json
import os
import warnings
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Literal, Unpack

from . import _load, _native, _requests, _tables
from ._columns import Declarations
from ._errors import BadRequestError, NotFoundError
from ._progress import ProgressLine
from ._records import Record
from ._requests import escape, with_query, without_none
from ._values import has_columns, is_tensor, to_cells, to_column, to_numpy
from .results import MultiQueryResponse, QueryResponses
from .types import (
    ID,
    AttributeSchema,
    History,
    LoadOptions,
    LoadReport,
    MultiQueryFields,
    NamespaceMetadata,
    Point,
    QueryFields,
    RecallFields,
    RecallResponse,
    Schema,
    SelectionFields,
    Table,
    WriteFields,
    WriteResponse,
)

Extra = Mapping[str, Any] | None


class Namespace(_native.Namespace):
    """A set of documents with one schema, created by its first write. Safe to share between threads.

    A `timeout` is in seconds. `extra_body` adds fields to a request, as in the turbopuffer client.
    """

    def __repr__(self) -> str:
        return f"Namespace({self.id!r})"

    def _path(self, *segments: object, version: int = 1) -> str:
        return "/".join([f"/v{version}/namespaces", *map(escape, (self.id, *segments))])

    def _call(self, method: str, path: str, body: object = None, timeout: float | None = None) -> Any:
        return _requests.call(self._native, method, path, body, timeout)

    def _complete(self, path: str, body: object, timeout: float | None) -> Any:
        return _requests.complete(self._native, self.id, path, body, timeout)

    def write(
        self,
        *,
        idempotency_key: str | None = None,
        timeout: float | None = None,
        extra_body: Extra = None,
        **fields: Unpack[WriteFields],
    ) -> WriteResponse:
        """Commits upserts, patches and deletes atomically. Once it returns, they are durable and visible."""
        body = without_none(**{**fields, **(extra_body or {})})
        if "copy_from_namespace" in body or "branch_from_namespace" in body:
            return WriteResponse(self._complete(self._path(version=2), body, timeout))
        for rows, columns in ("upsert_rows", "upsert_columns"), ("patch_rows", "patch_columns"):
            if _tables.is_table(body.get(rows)) and columns not in body:
                body[columns] = body.pop(rows)
            if _tables.is_table(body.get(columns)):
                body[columns] = _tables.encode(body[columns], Declarations.of(body)) or {"id": []}
            elif isinstance(values := body.get(columns), Mapping):
                body[columns] = {name: to_cells(name, column) for name, column in values.items()}
        if "deletes" in body:
            body["deletes"] = to_column("deletes", body["deletes"])
        return WriteResponse(json.loads(self._native.write(self.id, body, idempotency_key, timeout)))

    def load(
        self,
        data: str | os.PathLike[str] | Table | Mapping[str, Any] | Iterable[Any],
        *,
        idempotency_key: str | None = None,
        progress: bool | None = None,
        **options: Unpack[LoadOptions],
    ) -> LoadReport:
        """Upserts data of any size in bounded memory, in several commits, and infers a schema for search.

        `data` is a file, a table, a dict of columns, a matrix of vectors (numbered from 0), or an iterable of
        rows, tables or matrices. Repeating a load with its `idempotency_key` skips what was committed.
        """
        return LoadReport(_load.load(self._native, self.id, data, options, idempotency_key, progress))

    def multi_query(
        self, *, timeout: float | None = None, extra_body: Extra = None, **fields: Unpack[MultiQueryFields]
    ) -> MultiQueryResponse:
        """Runs several queries on one state, and may fuse their results."""
        body = {"queries": [], **fields, **(extra_body or {})}
        return MultiQueryResponse(self._native.query(self.id, body, timeout))

    def query_many(
        self,
        vectors: Iterable[Any],
        *,
        attribute: str = "vector",
        timeout: float | None = None,
        **fields: Unpack[SelectionFields],
    ) -> QueryResponses:
        """Finds the nearest neighbours of each row of a matrix, on all cores. Each query reads the latest state."""
        if has_columns(vectors) or isinstance(vectors, Mapping):
            advice = "pass its column of vectors, or `to_numpy()` if each row is one"
            raise TypeError(
                f"expected a matrix or a list of vectors, found a table ({type(vectors).__name__}): {advice}"
            )
        vectors = iter(to_numpy(vectors) if is_tensor(vectors) else vectors)
        head = list(itertools.islice(vectors, 1))
        if not head:
            return QueryResponses([])
        if not hasattr(head[0], "__len__"):
            raise TypeError("expected a matrix or a list of vectors, found one vector: use `query`")
        body = {**fields, "rank_by": (attribute, "ANN", head[0])}
        return QueryResponses(self._native.query_many(self.id, body, itertools.chain(head, vectors), timeout))

    def explain_query(
        self, *, timeout: float | None = None, extra_body: Extra = None, **fields: Unpack[QueryFields]
    ) -> Record:
        """Describes the plan of a query, in `plan_text`."""
        path = self._path("explain_query", version=2)
        return Record(self._call("POST", path, {**fields, **(extra_body or {})}, timeout))

    def recall(self, *, timeout: float | None = None, **fields: Unpack[RecallFields]) -> RecallResponse:
        """Compares the vector index with an exhaustive search."""
        return RecallResponse(self._call("POST", self._path("_debug", "recall"), fields, timeout))

    def schema(self, *, timeout: float | None = None) -> dict[str, AttributeSchema]:
        attributes = self._call("GET", self._path("schema"), None, timeout)
        return {name: AttributeSchema(fields) for name, fields in attributes.items()}

    def update_schema(self, *, schema: Schema, timeout: float | None = None) -> dict[str, AttributeSchema]:
        attributes = self._call("POST", self._path("schema"), schema, timeout)
        return {name: AttributeSchema(fields) for name, fields in attributes.items()}

    def metadata(self, *, timeout: float | None = None) -> NamespaceMetadata:
        return NamespaceMetadata(self._call("GET", self._path("metadata", version=2), None, timeout))

    def update_metadata(self, /, *, timeout: float | None = None, **fields: object) -> NamespaceMetadata:
        """Sets `read_only` or `pinning`."""
        return NamespaceMetadata(self._call("PATCH", self._path("metadata"), fields, timeout))

    def exists(self) -> bool:
        try:
            self.metadata()
        except NotFoundError:
            return False
        return True

    def delete_all(self, *, timeout: float | None = None) -> Record:
        """Deletes the namespace."""
        return Record(self._call("DELETE", self._path(version=2), None, timeout))

    def hint_cache_warm(self, *, timeout: float | None = None) -> Record:
        """Begins to load the namespace into the cache."""
        return Record(self._call("GET", self._path("hint_cache_warm"), None, timeout))

    def stats(self) -> Record:
        return Record(self._call("GET", self._path("stats")))

    def flush(self, *, timeout: float | None = None) -> Record:
        """Moves all documents from the log into segments."""
        return Record(self._call("POST", self._path("flush"), None, timeout))

    def compact(
        self, *, if_needed: bool = False, purge_soft_deleted: bool = False, timeout: float | None = None
    ) -> Record:
        """Merges and indexes the segments, and waits for that. With `if_needed`, does only what is due."""
        path = with_query(self._path("compact"), if_needed=if_needed, purge_soft_deleted=purge_soft_deleted)
        return Record(self._complete(path, None, timeout))

    def branch_from(self, *, source_namespace: str, timeout: float | None = None) -> WriteResponse:
        """Creates this namespace as a branch, which shares the files of its source."""
        return self.write(branch_from_namespace={"source_namespace": source_namespace}, timeout=timeout)

    def copy_from(self, /, *, source_namespace: str, timeout: float | None = None, **fields: object) -> WriteResponse:
        """Creates this namespace as a copy."""
        return self.write(copy_from_namespace={"source_namespace": source_namespace, **fields}, timeout=timeout)

    def start_copy_from(self, /, *, source_namespace: str, timeout: float | None = None, **fields: object) -> Record:
        """Begins a copy, which goes on while the database is open. The response has its `token`."""
        body = {"copy_from_namespace": {"source_namespace": source_namespace, **fields}}
        return Record(self._call("POST", self._path("async", version=2), body, timeout))

    def poll_copy_from(self, token: str, *, timeout: float | None = None) -> Record:
        return Record(self._call("GET", self._path("operations", token), None, timeout))

    def merge(
        self,
        branch: str,
        *,
        on_conflict: str | None = None,
        dry_run: bool = False,
        include_erased: bool | None = None,
        timeout: float | None = None,
    ) -> Record:
        """Applies the changes of a branch to this namespace, its source."""
        body = {"from": branch, **without_none(on_conflict=on_conflict, dry_run=dry_run, include_erased=include_erased)}
        return Record(self._complete(self._path("merge"), body, timeout))

    def create_snapshot(self, name: str) -> Record:
        """Names the current state, which queries then reach with `as_of={"snapshot": name}`."""
        return Record(self._call("POST", self._path("snapshots"), {"name": name}))

    def snapshots(self) -> list[Record]:
        return [Record(fields) for fields in self._call("GET", self._path("snapshots"))["snapshots"]]

    def restore_snapshot(
        self, name: str, *, target: str | None = None, include_erased: bool | None = None, timeout: float | None = None
    ) -> Record:
        """Replaces all documents with those of a snapshot, or makes a branch `target` of them."""
        body = without_none(target=target, include_erased=include_erased)
        return Record(self._complete(self._path("snapshots", name, "restore"), body, timeout))

    def delete_snapshot(self, name: str) -> Record:
        return Record(self._call("DELETE", self._path("snapshots", name)))

    def history(self, id: ID, *, limit: int | None = None, since_seq: int | None = None) -> History:
        """The versions of a document, newest first."""
        path = with_query(self._path("documents", id, "history"), limit=limit, since_seq=since_seq)
        return History(self._call("GET", path))

    def undo(
        self,
        *,
        since: Point | None = None,
        until: Point | None = None,
        key: str | None = None,
        dry_run: bool = False,
        timeout: float | None = None,
    ) -> Record:
        """Takes back the writes of a span of the log, of an API key, or both."""
        body = without_none(since=since, until=until, key=key, dry_run=dry_run)
        return Record(self._complete(self._path("undo"), body, timeout))

    def erase(self, /, *, timeout: float | None = None, **fields: object) -> Record:
        """Removes the documents of `ids` or `filters` from files, history and caches, and returns the receipt."""
        return Record(self._complete(self._path("erase"), without_none(**fields), timeout))

    def embeddings(self) -> Record:
        """The attributes that a model fills, with the progress of their backfills."""
        return Record(self._call("GET", self._path("embeddings")))

    def add_embedding(self, name: str, *, source: str, model: str, dims: int | None = None) -> Record:
        """Adds a vector attribute that a model fills from the text in `source`, in the background."""
        body = without_none(source=source, model=model, dims=dims)
        return Record(self._call("PUT", self._path("embeddings", name), body))

    def update_embedding(
        self, name: str, *, primary: bool | None = None, backfill: Literal["running", "paused"] | None = None
    ) -> Record:
        body = without_none(primary=primary, backfill=backfill)
        return Record(self._call("PATCH", self._path("embeddings", name), body))

    def compare_embedding(
        self, name: str, *, queries: Sequence[str | Mapping[str, Any]], limit: int | None = None
    ) -> Record:
        """Compares the results of an embedding with those of the primary one."""
        body = without_none(queries=queries, limit=limit)
        return Record(self._call("POST", self._path("embeddings", name, "compare"), body))

    def delete_embedding(self, name: str) -> Record:
        return Record(self._call("DELETE", self._path("embeddings", name)))

    def to_iceberg(
        self, *, signed: bool = False, float16: bool = False, rewrite: bool = False, progress: bool | None = None
    ) -> str:
        """Describes the documents as an Iceberg table, without copying them. Returns the location of its metadata.

        `signed` shows unsigned integers from 2^63 as negative ones. `float16` shows attributes of 16-bit floats, which
        Iceberg's Java library cannot read. `rewrite` first rewrites segments of older formats.
        """
        schema = "_".join(["signed"] * signed + ["float16"] * float16) or "default"
        path = f"/iceberg/v1/namespaces/{schema}/tables/{escape(self.id)}"
        with ProgressLine(progress) as line:
            while True:
                try:
                    table = self._call("GET", path)
                    break
                except BadRequestError as error:
                    if not rewrite or error.type != "segments_outdated":
                        raise
                    line.update(f"rewriting segments of `{self.id}`: {error.details.get('found')} left")
                self._complete(with_query(self._path("compact"), rewrite=1), None, None)
        for key in table["metadata"]["properties"]:
            if (name := key.removeprefix("elacsym.omitted-column.")) != key:
                advice = "`float16=True` shows it to DuckDB, Polars and pyiceberg"
                warnings.warn(f"left out `{name}`, since Iceberg has no type for 16-bit floats: {advice}", stacklevel=2)
        return str(table["metadata-location"])
