"""The documents of a framework as rows of a namespace."""

import dataclasses
import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from .._errors import APIStatusError, NotFoundError
from .clauses import EVERYTHING, Clause, Predicate, UnsupportedFilter, all_of, negate, one_of
from .connection import Connection
from .keys import KEYS, bind, is_known
from .metadata import FIELDS, UNINDEXED, Indexer, digest, dump, fits, is_utf8

Row = dict[str, Any]

TEXT = "text"
VECTOR = "vector"
METRICS = ("cosine_distance", "euclidean_squared", "dot_product")

ID_BYTES_MAX = 64
GROUPS_MAX = 10_000
PAGE_ROWS = 1_000
BATCH_ROWS = 5_000
# Characters and numbers, which take up to a few bytes each: well below the limit of a request.
BATCH_SIZE = 8 << 20


def row_id(id: str) -> str:
    """The id itself or, if it is too long, its digest behind a prefix that no other id keeps."""
    return id if id and fits(id, ID_BYTES_MAX) and not id.startswith("~") else f"~{digest(id)}"


def has_id(ids: Iterable[str]) -> Clause:
    return Clause.of(one_of("id", map(row_id, ids)))


def to_filter(predicate: Predicate) -> tuple[Any, ...]:
    if isinstance(predicate, bool):
        return ("id", "NotEq" if predicate else "Eq", None)
    return predicate


def unless_missing(call: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    try:
        return call()
    except NotFoundError as error:
        if error.type != "namespace_not_found":
            raise
        return {}


def size_of(row: Row) -> int:
    sizes = (len(value) if isinstance(value, str | list) else 1 for value in row.values())
    return sum(sizes) + (size_of(row[KEYS]) + sum(map(len, row[KEYS])) if KEYS in row else 0)


def batches(rows: Iterable[Row]) -> Iterator[list[Row]]:
    batch: list[Row] = []
    size = 0
    for row in rows:
        if batch and (len(batch) == BATCH_ROWS or size + size_of(row) > BATCH_SIZE):
            yield batch
            batch, size = [], 0
        batch.append(row)
        size += size_of(row)
    if batch:
        yield batch


@dataclasses.dataclass
class Entry:
    """A document to write. `payload` has all of it that is not in the text, the vector or the other attributes."""

    id: str
    text: str | None
    vector: Sequence[float] | None
    payload: dict[str, Any]
    metadata: Mapping[str, Any]
    attributes: Row


@dataclasses.dataclass(frozen=True)
class Layout:
    """How a framework stores its documents."""

    payload: str
    """The attribute with the JSON of a document."""
    attributes: Mapping[str, Mapping[str, Any]]
    indexer: Indexer


class Collection:
    """A namespace that may not exist yet, and then reads as empty."""

    def __init__(
        self, connection: Connection, layout: Layout, distance_metric: str, full_text_search: Mapping[str, Any] | None
    ) -> None:
        if distance_metric not in METRICS:
            raise ValueError(f"expected a `distance_metric` among {', '.join(METRICS)}, found {distance_metric!r}")
        self.connection = connection
        self._layout = layout
        self._metric = distance_metric
        self._fixed_schema = {
            TEXT: {"type": "string", "full_text_search": dict(full_text_search or {}) or True},
            FIELDS: {"type": "[]string"},
            UNINDEXED: {"type": "[]string"},
            KEYS: {"type": "json"},
            layout.payload: {"type": "string", "filterable": False},
            **layout.attributes,
        }

    def schema(self) -> dict[str, Any]:
        """The attributes of the namespace. Raises `ValueError` if it holds something other than this layout."""
        schema = unless_missing(self.connection.schema)
        if schema and self._layout.payload not in schema:
            raise ValueError(f"the namespace was not written by this store: it has no `{self._layout.payload}`")
        return schema

    def _query(self, **body: Any) -> dict[str, Any]:
        return unless_missing(lambda: self.connection.query(**body))

    def _change(self, **body: Any) -> dict[str, Any]:
        return unless_missing(lambda: self.connection.write(**body))

    def resolve(self, clause: Clause, schema: Mapping[str, Any] | None = None) -> Predicate:
        """The filter that selects exactly the rows of a clause. Raises `UnsupportedFilter` if there is none."""
        if isinstance(clause.sure, bool) and clause.sure is clause.possible:
            return clause.sure
        schema = self.schema() if schema is None else schema
        if not schema:
            return False
        unknown: set[str] = set()
        sure, possible = bind(clause.sure, schema, unknown), bind(clause.possible, schema, unknown)
        known = is_known(schema, unknown)
        if sure != possible:
            undecided = to_filter(all_of(possible, negate(sure), known))
            for row in self._query(filters=undecided, limit=1).get("rows", []):
                raise UnsupportedFilter(
                    f"cannot tell whether `{row['id']}` matches the filter: "
                    "its value has a type that the operator cannot compare, or is too large to be indexed"
                )
        return all_of(sure, known)

    def payload(self, row: Row) -> dict[str, Any]:
        if self._layout.payload not in row:
            raise ValueError(f"`{row['id']}` was not written by this store: it has no `{self._layout.payload}`")
        payload: dict[str, Any] = json.loads(row[self._layout.payload])
        return payload

    def text(self, row: Row, payload: Mapping[str, Any]) -> str | None:
        text: str | None = payload.get("exact_text", row.get(TEXT))
        return text

    def write(self, entries: Sequence[Entry], *, replace: bool) -> int:
        """Writes entries with distinct ids, in atomic batches, and returns how many were applied."""
        if not entries:
            return 0
        stored = self.schema()
        schema = {**self._fixed_schema, **stored}
        rows = [self._to_row(entry, schema) for entry in entries]
        if not stored:
            # The vectors of a namespace's first write would be required of all documents.
            self.connection.write(create_namespace=True, schema={"id": "string", **self._fixed_schema})
        options: dict[str, Any] = {} if replace else {"upsert_condition": ("id", "Eq", None)}
        if VECTOR in schema:
            options["distance_metric"] = self._metric
        new = {name: declaration for name, declaration in schema.items() if name not in stored}
        count = 0
        for batch in batches(rows):
            count += self.connection.write(upsert_rows=batch, schema=new, **options)["rows_affected"]
        return count

    def _to_row(self, entry: Entry, schema: dict[str, Any]) -> Row:
        row = {"id": row_id(entry.id), **entry.attributes, **self._layout.indexer.index(entry.metadata)}
        payload = entry.payload
        if entry.text is not None:
            row[TEXT] = entry.text
            # Text from a damaged PDF may have unpaired surrogates, which only JSON can hold.
            if not is_utf8(entry.text):
                row[TEXT] = entry.text.encode(errors="replace").decode()
                payload = {**payload, "exact_text": entry.text}
        if entry.vector:
            row[VECTOR] = list(entry.vector)
            schema.setdefault(VECTOR, {"type": f"[{len(entry.vector)}]f32", "ann": True})
        row[self._layout.payload] = dump(payload)
        return row

    def patch(self, rows: Iterable[Row], condition: Predicate) -> list[str]:
        """Returns the ids of the rows that met the condition."""
        schema = {name: self._fixed_schema[name] for name in (KEYS, UNINDEXED)}
        ids: list[str] = []
        pending = list(batches(rows))
        while pending:
            batch = pending.pop()
            try:
                response = self._change(
                    patch_rows=batch, schema=schema, patch_condition=to_filter(condition), return_affected_ids=True
                )
            except APIStatusError as error:
                # The limit is on the stored documents, whose size is not known here.
                if error.status_code != 413 or len(batch) == 1:
                    raise
                pending += [batch[: len(batch) // 2], batch[len(batch) // 2 :]]
                continue
            # The replay of a repeated request has counts only.
            is_complete = response.get("rows_affected") == len(batch)
            ids += [row["id"] for row in batch] if is_complete else response.get("patched_ids") or []
        return ids

    def delete_ids(self, ids: Iterable[str]) -> None:
        if not self.schema():
            return
        for batch in batches({"id": id} for id in dict.fromkeys(map(row_id, ids))):
            self._change(deletes=[row["id"] for row in batch])

    def delete(self, predicate: Predicate) -> int:
        count, has_more = 0, predicate is not False and bool(self.schema())
        while has_more:
            response = self._change(delete_by_filter=to_filter(predicate), delete_by_filter_allow_partial=True)
            count += response.get("rows_affected", 0)
            has_more = bool(response.get("rows_remaining"))
        return count

    def drop(self) -> None:
        if self.schema():
            self.connection.delete_namespace()

    def count(self, predicate: Predicate) -> int:
        response = self._query(filters=to_filter(predicate), aggregate_by={"count": ("Count",)})
        return int(response["aggregations"]["count"]) if response else 0

    def distinct(self, attribute: str) -> list[str]:
        """The elements that any row has in a list."""
        if attribute not in self.schema():
            return []
        key = {"value": ("ForEachUnique", attribute)}
        response = self._query(aggregate_by={"count": ("Count",)}, group_by=[key], limit=GROUPS_MAX)
        groups = response.get("aggregation_groups", [])
        if len(groups) < GROUPS_MAX:
            return [group["value"] for group in groups if group.get("value")]
        # Such groups have no cursor.
        return sorted({value for row in self.rows(EVERYTHING, [attribute]) for value in row.get(attribute, [])})

    def pages(self, predicate: Predicate, **selection: Any) -> Iterator[list[Row]]:
        """All matches by id, from one state of the namespace."""
        body = {"rank_by": ("id", "asc"), "filters": to_filter(predicate), "limit": PAGE_ROWS, **selection}
        response = self._query(cursor=True, **body) if predicate is not False else {}
        while response:
            yield response["rows"]
            cursor = response.get("next_cursor")
            # If the namespace is gone by now, the result is incomplete rather than empty.
            response = self.connection.query(cursor=cursor, **body) if cursor else {}

    def rows(self, clause: Clause, attributes: Iterable[str]) -> Iterator[Row]:
        schema = self.schema()
        included = [name for name in attributes if name in schema]
        for page in self.pages(self.resolve(clause, schema) if schema else False, include_attributes=included):
            yield from page

    def search(
        self,
        clause: Clause,
        attributes: Iterable[str],
        limit: int,
        *,
        vector: Sequence[float] | None = None,
        text: str | None = None,
        vector_limit: int | None = None,
        text_limit: int | None = None,
        alpha: float | None = None,
    ) -> list[tuple[Row, float]]:
        """The best rows by vector, by text or by both, with scores of which the higher is better.

        Two rankings are fused by reciprocal rank or, with `alpha` as the weight of the vector, by score.
        """
        if limit < 0:
            raise ValueError(f"expected a number of results from 0, found {limit}")
        if alpha is not None and not 0 <= alpha <= 1:
            raise ValueError(f"expected an `alpha` from 0 to 1, found {alpha}")
        schema = self.schema()
        predicate = self.resolve(clause, schema)
        if not schema or predicate is False or limit == 0:
            return []
        shared: dict[str, Any] = {"include_attributes": [name for name in attributes if name in schema]}
        if predicate is not True:
            shared["filters"] = predicate
        queries = []
        if vector is not None and VECTOR in schema:
            # Naming the metric has the query refused if the namespace has another, whose scores would be misread.
            by_vector = {"rank_by": (VECTOR, "ANN", list(map(float, vector))), "distance_metric": self._metric}
            queries.append({**by_vector, "limit": vector_limit or limit, **shared})
        if text is not None:
            words = text.encode(errors="replace").decode()
            queries.append({"rank_by": (TEXT, "BM25", words), "limit": text_limit or limit, **shared})
        if len(queries) == 2:
            fusion = {"rerank_by": ("RRF",)} if alpha is None else {"fusion": {"alpha": alpha}}
            results = self._query(queries=queries, limit=limit, **fusion).get("results", [])
            return [(row, row["$dist"]) for result in results for row in result["rows"]]
        rows = self._query(**queries[0]).get("rows", [])[:limit] if queries else []
        return [(row, self._similarity(row["$dist"]) if text is None else row["$dist"]) for row in rows]

    def _similarity(self, distance: float) -> float:
        if self._metric == "cosine_distance":
            return 1 - distance
        return -distance if self._metric == "dot_product" else 1 / (1 + distance)
