"""The types of arguments and results. `docs/api/` describes their fields."""

import datetime
import uuid
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, Protocol, TypeAlias, TypedDict

from ._records import Record
from ._values import to_json

ID: TypeAlias = int | str
DistanceMetric: TypeAlias = Literal["cosine_distance", "euclidean_squared", "dot_product"]
Filter: TypeAlias = Sequence[Any]
"""Such as `("year", "Gte", 2020)`."""
RankBy: TypeAlias = Sequence[Any]
"""Such as `("vector", "ANN", vector)` or `("title", "BM25", "rust")`."""
Point: TypeAlias = Mapping[str, Any]
"""A past state, such as `{"snapshot": "monday"}` or `{"seq": 12}`."""
Schema: TypeAlias = Mapping[str, str | Mapping[str, Any]]


class Table(Protocol):
    """A table of pandas, Polars, Arrow, DuckDB or any library with Arrow's stream interface."""

    def __arrow_c_stream__(self, requested_schema: Any = None) -> Any: ...


class MissingAttributeError(KeyError, AttributeError):
    """A row lacks an attribute."""


class Row:
    """A document of a result: `row.id`, `row.title`, `row["$dist"]`. Its `__dict__` holds exactly its attributes."""

    id: ID
    vector: Any = None

    def __init__(self, **attributes: Any) -> None:
        self.__dict__ = attributes

    @staticmethod
    def from_dict(values: Mapping[str, Any]) -> "Row":
        row = Row()
        row.__dict__.update(values)
        return row

    if TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any: ...

    def __getitem__(self, name: str) -> Any:
        if name in self:
            return self.__dict__.get(name)
        raise MissingAttributeError(f"the row has no `{name}`: name it in `include_attributes`")

    def __setitem__(self, name: str, value: object) -> None:
        self.__dict__[name] = value

    def __contains__(self, name: str) -> bool:
        return name in self.__dict__ or name == "vector"

    def __iter__(self) -> Iterator[tuple[str, Any]]:
        return iter(self.__dict__.items())

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Row) and self.__dict__ == other.__dict__

    def __repr__(self) -> str:
        return f"Row({', '.join(f'{name}={value!r}' for name, value in self)})"

    @property
    def model_extra(self) -> dict[str, Any]:
        return {name: value for name, value in self if name not in ("id", "vector")}

    def to_dict(self) -> dict[str, Any]:
        return dict(self.__dict__)

    def model_dump(self, **_: object) -> dict[str, Any]:
        return {"vector": None, **self.__dict__}

    def to_json(self) -> str:
        return to_json(self.__dict__)


class SharedQueryFields(TypedDict, total=False):
    allow_degraded: bool
    as_of: Point
    candidates: int
    consistency: Mapping[str, Any]
    diversity: float | Mapping[str, Any]
    explain: bool
    flatten: bool
    limit: int | Mapping[str, Any]
    min_score: float
    namespaces: Sequence[str]
    offset: int
    plan: Any
    rerank_by: Sequence[Any] | Mapping[str, Any]
    rescore_by: RankBy
    since: Point
    target_recall: float
    vector_encoding: Literal["float", "base64"]


class SelectionFields(SharedQueryFields, total=False):
    compute_attributes: Mapping[str, Any]
    disable_cache: bool
    distance_metric: DistanceMetric
    exclude_attributes: Sequence[str]
    filters: Filter | None
    include_attributes: bool | Sequence[str]
    max_distance: float
    top_k: int


class QueryFields(SelectionFields, total=False):
    aggregate_by: Mapping[str, Any]
    cursor: str | bool | None
    facets: Any
    group_by: Sequence[Any]
    rank_by: RankBy
    search: str | Mapping[str, Any]


class MultiQueryFields(SharedQueryFields, total=False):
    fusion: Any
    queries: Iterable[QueryFields | Mapping[str, Any]]


class RecallFields(TypedDict, total=False):
    filters: Filter
    include_ground_truth: bool
    num: int
    rank_by: RankBy
    top_k: int


class WriteFields(TypedDict, total=False):
    branch_from_namespace: str | Mapping[str, Any]
    copy_from_namespace: str | Mapping[str, Any]
    create_namespace: bool
    delete_by_filter: Filter
    delete_by_filter_allow_partial: bool
    delete_condition: Filter
    deletes: Iterable[ID | uuid.UUID]
    disable_backpressure: bool
    distance_metric: DistanceMetric
    patch_by_filter: Mapping[str, Any]
    patch_by_filter_allow_partial: bool
    patch_columns: Mapping[str, Any] | Table
    patch_condition: Filter
    patch_rows: Iterable[Mapping[str, Any] | Row] | Table
    position: Mapping[str, Any]
    return_affected_ids: bool
    schema: Schema
    sharding: Mapping[str, Any]
    ttl_seconds: int
    upsert_columns: Mapping[str, Any] | Table
    upsert_condition: Filter
    upsert_rows: Iterable[Mapping[str, Any] | Row] | Table


class TableOptions(TypedDict, total=False):
    """The parameters of a bulk load that apply to typed columns."""

    distance_metric: DistanceMetric
    exclude: str | Sequence[str]
    id: str
    json: str | Sequence[str]
    map: Mapping[str, str]
    object: str | Sequence[str]
    schema: Schema
    set: Mapping[str, int | str]
    ttl_seconds: int
    vector: str


class LoadOptions(TableOptions, total=False):
    """The parameters of a bulk load."""

    column: Mapping[str, str]
    dates: Literal["dmy", "mdy"]
    decimal: Literal[".", ","]
    dry_run: bool
    encoding: str
    encryption: Mapping[str, Any]
    format: str
    header: bool
    long_text: Literal["refuse", "unfilter"]
    nested: bool
    number_rows: bool
    on_error: Literal["abort", "skip"]
    path: str
    quoting: Literal["double", "backslash", "none"]
    row_offset: int


class WriteResponse(Record):
    status: str
    message: str
    rows_affected: int
    rows_upserted: int | None
    rows_patched: int | None
    rows_deleted: int | None
    rows_remaining: bool | None
    upserted_ids: list[ID] | None
    patched_ids: list[ID] | None
    deleted_ids: list[ID] | None
    seq: int
    billing: Record
    performance: Record | None


class LoadReport(Record):
    rows_upserted: int
    rows_repeated: int
    rows_replaced: int
    rows_failed: int
    errors: list[Record]
    notes: list[str]
    seq: int | None


class AttributeSchema(Record):
    type: str
    ann: Record | bool | None
    embed: Record | str | None
    filterable: bool | None
    full_text_search: Record | bool | None
    fuzzy: bool | None
    tenant: bool | None
    glob: bool | None
    regex: bool | None
    sparse_knn: Record | None


class NamespaceMetadata(Record):
    approx_logical_bytes: int
    approx_row_count: int
    created_at: datetime.datetime
    updated_at: datetime.datetime
    encryption: Record
    index: Record
    pinning: Record | None
    read_only: bool | None
    schema_: dict[str, AttributeSchema]
    sharding: Record | None


class GroundTruth(Record):
    nearest_neighbors: list[Row]
    query_vector: list[float]


class RecallResponse(Record):
    avg_ann_count: float
    avg_exhaustive_count: float
    avg_recall: float
    ground_truth: list[GroundTruth] | None


class NamespaceSummary(Record):
    id: str


class Version(Record):
    change: str
    seq: int
    key: str | None
    attributes_changed: list[str] | None
    document: Row | None


class History(Record):
    versions: list[Version]
    since_seq: int
    before: Row | None
