"""A vector store for LlamaIndex. The manual is `docs/frameworks.md`."""

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from typing import Any

from llama_index.core.schema import BaseNode, Document, ImageDocument, ImageNode, IndexNode, Node, TextNode
from llama_index.core.vector_stores.types import (
    BasePydanticVectorStore,
    FilterCondition,
    FilterOperator,
    MetadataFilter,
    MetadataFilters,
    VectorStoreQuery,
    VectorStoreQueryMode,
    VectorStoreQueryResult,
)
from pydantic import PrivateAttr

from ._database import Database, Location, Settings
from ._frameworks.clauses import EVERYTHING, Clause, UnsupportedFilter, one_of
from ._frameworks.collection import TEXT, VECTOR, Collection, Entry, Layout, Row, has_id, row_id
from ._frameworks.connection import Connection
from ._frameworks.metadata import Field, Indexer, fits, normalize

__all__ = ["ElacsymVectorStore"]

PAYLOAD = "node"
SOURCE = "source"
LAYOUT = Layout(PAYLOAD, {SOURCE: {"type": "string"}}, Indexer(has_items=True))

NODE_CLASSES: dict[str, type[BaseNode]] = {
    node_class.class_name(): node_class
    for node_class in (TextNode, ImageNode, IndexNode, Node, Document, ImageDocument)
}
# LlamaIndex's stores let filters find the source document under these keys.
SOURCE_KEYS = ("ref_doc_id", "doc_id", "document_id")
ORDERINGS = {FilterOperator.GT: "Gt", FilterOperator.GTE: "Gte", FilterOperator.LT: "Lt", FilterOperator.LTE: "Lte"}
PATTERN_BYTES_MAX = 1024


class ElacsymVectorStore(BasePydanticVectorStore):
    """Nodes in one namespace of a directory, a bucket or a server. Safe to share between threads.

    Args:
        location: A directory, a URL such as `s3://bucket/prefix` or `http://127.0.0.1:3000`, or an open database.
        namespace: Created by the first write.
        api_key: The key for a server; by default that in `ELACSYM_API_KEY`.
        settings: Those of `elacsym.open()`.
        distance_metric: `cosine_distance`, `euclidean_squared` or `dot_product`.
        full_text_search: Options such as `{"stemming": True}`, which apply when the namespace is created.
    """

    stores_text: bool = True
    # Not a field, so that no key is serialized or traced.
    _collection: Collection = PrivateAttr()

    def __init__(
        self,
        location: Location | Database,
        namespace: str = "nodes",
        *,
        api_key: str | None = None,
        settings: Settings = None,
        distance_metric: str = "cosine_distance",
        full_text_search: Mapping[str, Any] | None = None,
    ) -> None:
        super().__init__(stores_text=True)
        connection = Connection(location, namespace, api_key, settings)
        self._collection = Collection(connection, LAYOUT, distance_metric, full_text_search)

    @classmethod
    def class_name(cls) -> str:
        return "ElacsymVectorStore"

    @property
    def client(self) -> Any:
        """The `elacsym.Database`, or for a server the `turbopuffer.Turbopuffer`."""
        return self._collection.connection.client

    def close(self) -> None:
        """Closes the database or client, unless it was passed in. The next call opens it again."""
        self._collection.connection.close()

    def add(self, nodes: Sequence[BaseNode], **kwargs: Any) -> list[str]:
        """Inserts or replaces nodes. One without an embedding is found only by its text."""
        entries = {node.node_id: to_entry(node) for node in nodes}
        self._collection.write(list(entries.values()), replace=True)
        return [node.node_id for node in nodes]

    def delete(self, ref_doc_id: str, **delete_kwargs: Any) -> None:
        """Deletes the nodes of a source document."""
        self._collection.delete((SOURCE, "Eq", row_id(ref_doc_id)))

    def delete_nodes(
        self, node_ids: list[str] | None = None, filters: MetadataFilters | None = None, **delete_kwargs: Any
    ) -> None:
        """Deletes the nodes that have one of the ids and match the filters."""
        if translate(filters) != EVERYTHING:
            self._collection.delete(self._collection.resolve(select(node_ids, filters)))
        elif node_ids is not None:
            self._collection.delete_ids(node_ids)
        else:
            raise ValueError("expected `node_ids` or `filters`: to delete all nodes, call clear()")

    def clear(self) -> None:
        self._collection.delete(True)

    def get_nodes(self, node_ids: list[str] | None = None, filters: MetadataFilters | None = None) -> list[BaseNode]:
        """The nodes that have one of the ids and match the filters, with embeddings, in the order of `node_ids`."""
        nodes = map(self._to_node, self._collection.rows(select(node_ids, filters), (PAYLOAD, TEXT, VECTOR)))
        if node_ids is None:
            return list(nodes)
        by_id = {node.node_id: node for node in nodes}
        return [by_id[id] for id in dict.fromkeys(node_ids) if id in by_id]

    def query(self, query: VectorStoreQuery, **kwargs: Any) -> VectorStoreQueryResult:
        """Searches by embedding, by BM25 (`text_search`, `sparse`) or by both (`hybrid`)."""
        mode = VectorStoreQueryMode(query.mode)
        limit = query.similarity_top_k
        search: dict[str, Any]
        if mode == VectorStoreQueryMode.DEFAULT:
            search = {"vector": query.query_embedding}
        elif mode in (VectorStoreQueryMode.TEXT_SEARCH, VectorStoreQueryMode.SPARSE):
            search, limit = {"text": query.query_str}, query.sparse_top_k or limit
        elif mode == VectorStoreQueryMode.HYBRID:
            search = {"vector": query.query_embedding, "text": query.query_str, "alpha": query.alpha}
            search |= {"vector_limit": limit, "text_limit": query.sparse_top_k or limit}
            limit = query.hybrid_top_k or limit
        else:
            raise ValueError(f"expected the mode default, text_search, sparse or hybrid, found {mode.value}")
        for key, name in ("vector", "query_embedding"), ("text", "query_str"):
            if key in search and search[key] is None:
                raise ValueError(f"the mode {mode.value} needs `{name}`")
        # `as_retriever()` passes an empty list for an index whose nodes are all in the store.
        clause = select(query.node_ids or None, query.filters)
        if query.doc_ids is not None:
            clause &= Clause.of(one_of(SOURCE, map(row_id, query.doc_ids)))
        results = self._collection.search(clause, (PAYLOAD, TEXT), limit, **search)
        nodes = [self._to_node(row) for row, _ in results]
        return VectorStoreQueryResult(nodes, [score for _, score in results], [node.node_id for node in nodes])

    def _to_node(self, row: Row) -> BaseNode:
        payload = self._collection.payload(row)
        fields = {**payload["fields"], "embedding": row.get(VECTOR)}
        if payload["text_field"] == "text":
            fields["text"] = self._collection.text(row, payload)
        elif payload["text_field"] == "text_resource":
            fields["text_resource"]["text"] = self._collection.text(row, payload)
        return NODE_CLASSES[payload["class"]].from_dict(fields)

    async def async_add(self, nodes: Sequence[BaseNode], **kwargs: Any) -> list[str]:
        return await asyncio.to_thread(self.add, nodes, **kwargs)

    async def adelete(self, ref_doc_id: str, **delete_kwargs: Any) -> None:
        await asyncio.to_thread(self.delete, ref_doc_id, **delete_kwargs)

    async def adelete_nodes(
        self, node_ids: list[str] | None = None, filters: MetadataFilters | None = None, **delete_kwargs: Any
    ) -> None:
        await asyncio.to_thread(self.delete_nodes, node_ids, filters, **delete_kwargs)

    async def aclear(self) -> None:
        await asyncio.to_thread(self.clear)

    async def aget_nodes(
        self, node_ids: list[str] | None = None, filters: MetadataFilters | None = None
    ) -> list[BaseNode]:
        return await asyncio.to_thread(self.get_nodes, node_ids, filters)

    async def aquery(self, query: VectorStoreQuery, **kwargs: Any) -> VectorStoreQueryResult:
        return await asyncio.to_thread(self.query, query, **kwargs)


def to_entry(node: BaseNode) -> Entry:
    # A subclass comes back as the class of LlamaIndex that it extends.
    known = [base for base in type(node).__mro__ if base in NODE_CLASSES.values()]
    if not known:
        raise ValueError(f"expected a node that extends one of {', '.join(NODE_CLASSES)}, found {type(node).__name__}")
    fields = node.model_dump(mode="json", exclude={"embedding"})
    # Pydantic turns NaN into null, but knows more types, such as paths.
    with contextlib.suppress(TypeError):
        fields["metadata"] = normalize(node.metadata)
    metadata = fields["metadata"]
    # The text is stored once, in its own attribute. A `Document` repeats it in its dump.
    text, text_field = fields.pop("text", None), "text"
    if isinstance(node, Node):
        resource = fields.get("text_resource")
        text, text_field = (resource.pop("text", None), "text_resource") if resource else (None, "")
    payload = {"class": known[0].class_name(), "text_field": text_field, "fields": fields}  # type: ignore[attr-defined]
    source = node.ref_doc_id
    attributes = {} if source is None else {SOURCE: row_id(source)}
    return Entry(node.node_id, text, node.embedding, payload, dict.fromkeys(SOURCE_KEYS, source) | metadata, attributes)


def select(node_ids: Sequence[str] | None, filters: MetadataFilters | None) -> Clause:
    return (EVERYTHING if node_ids is None else has_id(node_ids)) & translate(filters)


def translate(filters: MetadataFilters | MetadataFilter | None) -> Clause:
    """Gives filters the meaning that they have in LlamaIndex's `SimpleVectorStore`."""
    if isinstance(filters, MetadataFilter):
        return translate_comparison(Field((filters.key,)), FilterOperator(filters.operator), filters.value)
    if filters is None or not filters.filters:
        return EVERYTHING
    condition = FilterCondition(filters.condition or FilterCondition.AND)
    clause = Clause.combine("And" if condition == FilterCondition.AND else "Or", map(translate, filters.filters))
    return ~clause if condition == FilterCondition.NOT else clause


def translate_comparison(field: Field, operator: FilterOperator, value: object) -> Clause:
    match operator, value:
        case FilterOperator.IS_EMPTY, _:
            return ~field.is_present() | field.is_one_of(["", []])
        case FilterOperator.EQ, _:
            return field.is_one_of([value])
        case FilterOperator.NE, _:
            return ~field.is_one_of([value])
        case FilterOperator.IN, list(values):
            return field.is_one_of(values)
        case FilterOperator.NIN, list(values):
            return ~field.is_one_of(values)
        case FilterOperator.CONTAINS, _:
            return contains(field, value)
        case FilterOperator.ANY, list(values):
            return Clause.combine("Or", (contains(field, item) for item in values))
        case FilterOperator.ALL, list(values):
            return Clause.combine("And", [field.is_present(), *(contains(field, item) for item in values)])
        case FilterOperator.TEXT_MATCH | FilterOperator.TEXT_MATCH_INSENSITIVE, str(text):
            pattern = to_pattern(text, "" if operator == FilterOperator.TEXT_MATCH else "(?i)")
            if pattern is None:
                raise UnsupportedFilter(f"text too long for {operator.value}: the limit is {PATTERN_BYTES_MAX} bytes")
            return field.matches(pattern)
        case _, int(number) | float(number) if operator in ORDERINGS:
            return field.compare_number(ORDERINGS[operator], number)
        case _, str(text) if operator in ORDERINGS and fits(text):
            return field.compare_text(ORDERINGS[operator], text)
    raise UnsupportedFilter(f"the operator {operator.value} cannot take the value {value!r:.200}")


def contains(field: Field, value: object) -> Clause:
    return field.contains(value, to_pattern(value) if isinstance(value, str) else None)


def to_pattern(text: str, flags: str = "") -> str | None:
    """A regular expression that finds the text, unless it would be too long."""
    # Not `re.escape`: the engine's syntax differs from Python's.
    escaped = "".join(f"\\{character}" if character in r"\.+*?()|[]{}^$" else character for character in text)
    pattern = f"{flags}(?:{escaped})"
    return pattern if fits(pattern, PATTERN_BYTES_MAX) else None
