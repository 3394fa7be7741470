"""The document store."""

import asyncio
import contextlib
import functools
import json
import re
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from typing import Any, Concatenate, ParamSpec, Self, TypeVar

from haystack import Document, default_from_dict, default_to_dict
from haystack.core.errors import SerializationError
from haystack.document_stores.errors import DocumentStoreError, DuplicateDocumentError
from haystack.document_stores.types import DuplicatePolicy
from haystack.errors import FilterError
from haystack.utils import Secret

from .._database import Database, Location, flatten
from .._errors import Error
from .._frameworks.clauses import Clause, UnsupportedFilter, one_of
from .._frameworks.collection import PAGE_ROWS, Collection, Entry, Row, has_id, row_id
from .._frameworks.connection import API_KEY_VARIABLE, Connection
from .._frameworks.keys import COLUMNS
from .._frameworks.metadata import FIELDS, Field, digest, dump, normalize, parse_field
from ._documents import (
    LAYOUT,
    PAYLOAD,
    REPLACES,
    REVISION,
    WITH_EMBEDDING,
    WITHOUT_EMBEDDING,
    new_revision,
    to_document,
    to_entry,
)
from ._filters import translate, translate_condition

P = ParamSpec("P")
S = TypeVar("S")
T = TypeVar("T")

Filters = dict[str, Any]

DEFAULT_API_KEY = Secret.from_env_var(API_KEY_VARIABLE, strict=False)
SECRET_SETTING = re.compile(r"(secret|password|token|key|key_id|headers)$", re.IGNORECASE)
URL_WITH_CREDENTIALS = re.compile(r"://[^/]*:[^/]*@|^https?://[^/]*@|://.*\?", re.IGNORECASE)
UPDATE_ATTEMPTS_MAX = 32


def awaitable(method: Callable[Concatenate[S, P], T]) -> Callable[Concatenate[S, P], Coroutine[Any, Any, T]]:
    @functools.wraps(method)
    async def call(self: S, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await asyncio.to_thread(method, self, *args, **kwargs)

    return call


@contextlib.contextmanager
def haystack_errors() -> Iterator[None]:
    try:
        yield
    except UnsupportedFilter as error:
        raise FilterError(str(error)) from error
    except Error as error:
        raise DocumentStoreError(str(error)) from error


class ElacsymDocumentStore:
    """Documents in one namespace of a directory, a bucket or a server. Safe to share between threads."""

    def __init__(
        self,
        location: Location | Database,
        namespace: str = "documents",
        *,
        api_key: Secret | None = DEFAULT_API_KEY,
        settings: Mapping[str, Any] | None = None,
        distance_metric: str = "cosine_distance",
        full_text_search: Mapping[str, Any] | None = None,
        exact_embeddings: bool = True,
    ) -> None:
        """
        :param location: A directory, the URL of a bucket or a server, or an open database.
        :param namespace: Created by the first write.
        :param api_key: The key for a server.
        :param settings: Those of `elacsym.open()`. Give keys as `Secret`.
        :param distance_metric: `cosine_distance`, `euclidean_squared` or `dot_product`.
        :param full_text_search: Options such as `{"stemming": True}`, which apply when the namespace is created.
        :param exact_embeddings: Whether to keep a copy of each embedding that float32 would round.
        """
        if api_key is not None and not isinstance(api_key, Secret):
            raise TypeError("expected a Secret as `api_key`: use Secret.from_env_var() or Secret.from_token()")
        self.namespace = namespace
        self.api_key = api_key
        self.settings = dict(settings or {})
        self.distance_metric = distance_metric
        self.full_text_search = dict(full_text_search) if full_text_search else None
        self.exact_embeddings = exact_embeddings
        key = api_key.resolve_value() if api_key else None
        connection = Connection(location, namespace, key, map_leaves(self.settings, resolve_secret))
        self._collection = Collection(connection, LAYOUT, distance_metric, full_text_search)

    def close(self) -> None:
        """Closes the database or client, unless it was passed in. The next call opens it again."""
        self._collection.connection.close()

    def to_dict(self) -> dict[str, Any]:
        """The parameters of the store. Refuses to write a key into them."""
        connection = self._collection.connection
        if connection.shared_database and not connection.url.startswith("file://"):
            raise SerializationError("cannot serialize the settings of an open database: pass its URL and `settings`")
        if URL_WITH_CREDENTIALS.search(connection.url):
            raise SerializationError("cannot serialize a URL that may hold credentials: pass them as a Secret")
        plain = map_leaves(self.settings, lambda value: None if isinstance(value, Secret) else value)
        for name, text in flatten("", plain):
            if text and (SECRET_SETTING.search(name) or URL_WITH_CREDENTIALS.search(text)):
                raise SerializationError(f"cannot serialize `{name}` as text: pass it as Secret.from_env_var()")
        return default_to_dict(
            self,
            location=connection.url,
            namespace=self.namespace,
            api_key=self.api_key,
            settings=map_leaves(self.settings, lambda value: value.to_dict() if isinstance(value, Secret) else value),
            distance_metric=self.distance_metric,
            full_text_search=dict(self.full_text_search) if self.full_text_search else None,
            exact_embeddings=self.exact_embeddings,
        )

    @classmethod
    def from_dict(cls, data: dict[str, Any]) -> Self:
        parameters = data.get("init_parameters", {})
        settings = map_leaves(parameters.get("settings"), read_secret)
        return default_from_dict(cls, {**data, "init_parameters": {**parameters, "settings": settings}})

    @haystack_errors()
    def count_documents(self) -> int:
        return self._collection.count(True)

    @haystack_errors()
    def count_documents_by_filter(self, filters: Filters) -> int:
        return self._collection.count(self._collection.resolve(translate(filters)))

    @haystack_errors()
    def filter_documents(self, filters: Filters | None = None) -> list[Document]:
        """All matching documents, from one state of the store."""
        rows = self._collection.rows(translate(filters), WITH_EMBEDDING)
        return [to_document(self._collection, row) for row in rows]

    @haystack_errors()
    def write_documents(self, documents: list[Document], policy: DuplicatePolicy = DuplicatePolicy.NONE) -> int:
        """Returns the number of documents written. The default policy is `FAIL`, which writes none if an id exists."""
        if not isinstance(documents, Sequence) or not all(isinstance(item, Document) for item in documents):
            raise ValueError("expected a list of Documents")
        policy = DuplicatePolicy(policy)
        must_be_new = policy in (DuplicatePolicy.NONE, DuplicatePolicy.FAIL)
        entries: dict[str, Entry] = {}
        for document in documents:
            if must_be_new and document.id in entries:
                raise DuplicateDocumentError(f"the id `{document.id}` appears twice")
            if policy == DuplicatePolicy.OVERWRITE or document.id not in entries:
                entries[document.id] = to_entry(document, self.exact_embeddings)
        if must_be_new:
            self._check_new(list(entries))
        count = self._collection.write(list(entries.values()), replace=policy == DuplicatePolicy.OVERWRITE)
        if must_be_new and count < len(entries):
            raise DuplicateDocumentError(f"another writer has just added {len(entries) - count} of the ids")
        return len(documents) if policy == DuplicatePolicy.OVERWRITE else count

    def _check_new(self, ids: list[str]) -> None:
        by_row = {row_id(id): id for id in ids}
        for start in range(0, len(ids), PAGE_ROWS):
            for row in self._collection.rows(has_id(ids[start : start + PAGE_ROWS]), ()):
                raise DuplicateDocumentError(f"the id `{by_row[row['id']]}` already exists")

    @haystack_errors()
    def delete_documents(self, document_ids: list[str]) -> None:
        if isinstance(document_ids, str):
            raise ValueError("expected a list of ids, found one")
        self._collection.delete_ids(document_ids)

    @haystack_errors()
    def delete_all_documents(self, recreate_index: bool = False) -> None:
        """`recreate_index` deletes the namespace too, so that embeddings of another size or metric can follow."""
        if recreate_index:
            self._collection.drop()
        else:
            self._collection.delete(True)

    @haystack_errors()
    def delete_by_filter(self, filters: Filters) -> int:
        return self._collection.delete(self._collection.resolve(translate_condition(filters)))

    @haystack_errors()
    def update_by_filter(self, filters: Filters, meta: dict[str, Any]) -> int:
        """Merges `meta` into that of the matching documents. Each changes atomically, and loses no other update."""
        clause, changes = translate_condition(filters), normalize(meta)
        return sum(self._update(page, clause, changes) for page in self._pages_to_update(clause))

    def _pages_to_update(self, clause: Clause) -> Iterator[list[Row]]:
        schema = self._collection.schema()
        attributes = [name for name in (PAYLOAD, COLUMNS, REVISION) if name in schema]
        return self._collection.pages(self._collection.resolve(clause, schema), include_attributes=attributes)

    def _update(self, rows: list[Row], clause: Clause, changes: dict[str, Any]) -> int:
        count = 0
        for _ in range(UPDATE_ATTEMPTS_MAX):
            patches = [self._to_patch(row, changes) for row in rows]
            patched = self._collection.patch(patches, (REVISION, "Eq", {"$ref_new": REPLACES}))
            count += len(patched)
            changed_by_others = one_of("id", sorted({row["id"] for row in rows}.difference(patched)))
            pages = self._pages_to_update(clause & Clause.of(changed_by_others)) if changed_by_others else ()
            rows = [row for page in pages for row in page]
            if not rows:
                return count
        raise DocumentStoreError(f"cannot update {len(rows)} documents, which other writers keep changing")

    def _to_patch(self, row: Row, changes: dict[str, Any]) -> Row:
        payload = self._collection.payload(row)
        payload["meta"].update(changes)
        return {
            "id": row["id"],
            **dict.fromkeys([COLUMNS, *row[COLUMNS]] if COLUMNS in row else []),
            **LAYOUT.indexer.index(payload["meta"]),
            PAYLOAD: dump(payload),
            REVISION: new_revision(),
            REPLACES: row[REVISION],
        }

    @haystack_errors()
    def get_metadata_fields_info(self) -> dict[str, dict[str, str]]:
        """The type of each key: `boolean`, `int`, `float`, `keyword`, `list`, `object` or `mixed`."""
        types: dict[str, str] = {}
        for key, name in filter(None, map(parse_field, self._collection.distinct(FIELDS))):
            both = {types.get(key, name), name}
            types[key] = name if len(both) == 1 else "float" if both == {"int", "float"} else "mixed"
        return {key: {"type": name} for key, name in types.items()}

    def _values(self, fields: Iterable[str], filters: Filters | None) -> Iterator[tuple[str, Any]]:
        keys = list(dict.fromkeys(field.removeprefix("meta.") for field in fields))
        has_any = Clause.combine("Or", (Field((key,)).is_present() for key in keys))
        for row in self._collection.rows(translate(filters) & has_any, [PAYLOAD]):
            meta = self._collection.payload(row)["meta"]
            yield from ((key, meta[key]) for key in keys if meta.get(key) is not None)

    @haystack_errors()
    def count_unique_metadata_by_filter(self, filters: Filters, metadata_fields: list[str]) -> dict[str, int]:
        digests: dict[str, set[str]] = {field.removeprefix("meta."): set() for field in metadata_fields}
        for key, value in self._values(metadata_fields, filters):
            digests[key].add(digest(json.dumps(value, sort_keys=True)))
        return {key: len(values) for key, values in digests.items()}

    @haystack_errors()
    def get_metadata_field_min_max(self, metadata_field: str) -> dict[str, Any]:
        """The bounds of a field's numbers or texts. Both are `None` if it has neither, or a mix."""
        scalars = (value for _, value in self._values([metadata_field], None) if isinstance(value, int | float | str))
        values: set[Any] = {value for value in scalars if value == value}
        if len({isinstance(value, str) for value in values}) != 1:
            return {"min": None, "max": None}
        return {"min": min(values), "max": max(values)}

    @haystack_errors()
    def get_metadata_field_unique_values(
        self,
        metadata_field: str,
        search_term: str | None = None,
        from_: int = 0,
        size: int = 10,
        filters: Filters | None = None,
    ) -> tuple[list[Any], int]:
        """A page of the distinct values that contain `search_term` in any case, sorted as text, and their number."""
        distinct = {json.dumps(value, sort_keys=True): value for _, value in self._values([metadata_field], filters)}
        values = [value for value in distinct.values() if (search_term or "").lower() in str(value).lower()]
        values.sort(key=lambda value: (str(value), type(value).__name__))
        return values[from_ : from_ + size], len(values)

    @haystack_errors()
    def _search(self, filters: Filters | None, top_k: int, return_embedding: bool, **query: Any) -> list[Document]:
        attributes = WITH_EMBEDDING if return_embedding else WITHOUT_EMBEDDING
        results = self._collection.search(translate(filters), attributes, top_k, **query)
        return [to_document(self._collection, row, score) for row, score in results]

    close_async = awaitable(close)
    count_documents_async = awaitable(count_documents)
    count_documents_by_filter_async = awaitable(count_documents_by_filter)
    count_unique_metadata_by_filter_async = awaitable(count_unique_metadata_by_filter)
    delete_all_documents_async = awaitable(delete_all_documents)
    delete_by_filter_async = awaitable(delete_by_filter)
    delete_documents_async = awaitable(delete_documents)
    filter_documents_async = awaitable(filter_documents)
    get_metadata_field_min_max_async = awaitable(get_metadata_field_min_max)
    get_metadata_field_unique_values_async = awaitable(get_metadata_field_unique_values)
    get_metadata_fields_info_async = awaitable(get_metadata_fields_info)
    update_by_filter_async = awaitable(update_by_filter)
    write_documents_async = awaitable(write_documents)


def is_serialized_secret(value: object) -> bool:
    return isinstance(value, Mapping) and value.get("type") == "env_var"


def map_leaves(value: Any, function: Callable[[Any], Any]) -> Any:
    if isinstance(value, Mapping) and not is_serialized_secret(value):
        return {key: map_leaves(item, function) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [map_leaves(item, function) for item in value]
    return function(value)


def resolve_secret(value: Any) -> Any:
    return value.resolve_value() if isinstance(value, Secret) else value


def read_secret(value: Any) -> Any:
    return Secret.from_dict(value) if is_serialized_secret(value) else value
