"""Haystack's documents as rows, and back."""

import array
import base64
import struct
import uuid
from typing import Any

from haystack.dataclasses import ByteStream, Document, SparseEmbedding

from .._frameworks.collection import TEXT, VECTOR, Collection, Entry, Layout, Row
from .._frameworks.metadata import Indexer, digest, normalize

PAYLOAD = "document"
BLOB = "blob"
EXACT_VECTOR = "exact_vector"
CONTENT_DIGEST = "content_digest"
PARTS = "parts"
"""Lists those of `OPTIONAL_PARTS` that a document has."""
REVISION = "revision"
"""Changes with each write of a row. An update names the revision that it has read in `REPLACES`."""
REPLACES = "replaces"

OPTIONAL_PARTS = ("content", "blob", "score", "embedding", "sparse_embedding")
WITHOUT_EMBEDDING = (PAYLOAD, TEXT, BLOB)
WITH_EMBEDDING = (*WITHOUT_EMBEDDING, VECTOR, EXACT_VECTOR)

LAYOUT = Layout(
    payload=PAYLOAD,
    attributes={
        BLOB: {"type": "bytes"},
        EXACT_VECTOR: {"type": "bytes"},
        CONTENT_DIGEST: {"type": "string"},
        PARTS: {"type": "[]string"},
        REVISION: {"type": "int"},
        REPLACES: {"type": "int"},
    },
    indexer=Indexer(has_paths=True, has_dates=True),
)


def new_revision() -> int:
    return uuid.uuid4().int % 2**53


def to_entry(document: Document, exact_embeddings: bool) -> Entry:
    if not isinstance(document.id, str):
        raise ValueError(f"expected text as the id of a document, found {document.id!r}")
    parts = [name for name in OPTIONAL_PARTS if getattr(document, name) is not None]
    attributes: Row = {PARTS: parts, REVISION: new_revision()}
    payload: dict[str, Any] = {"id": document.id, "meta": document.meta}
    if document.content is not None:
        attributes[CONTENT_DIGEST] = digest(document.content)
    if document.score is not None:
        payload["score"] = document.score
    if document.sparse_embedding is not None:
        payload["sparse_embedding"] = document.sparse_embedding.to_dict()
    if document.blob is not None:
        attributes[BLOB] = base64.b64encode(document.blob.data).decode()
        payload["blob"] = {"meta": document.blob.meta, "mime_type": document.blob.mime_type}
    vector = None if document.embedding is None else list(map(float, document.embedding))
    if vector is not None and (not vector or (exact_embeddings and to_float32(vector) != vector)):
        attributes[EXACT_VECTOR] = base64.b64encode(struct.pack(f"<{len(vector)}d", *vector)).decode()
    try:
        payload = normalize(payload)
    except TypeError as error:
        raise ValueError(f"cannot store the metadata of `{document.id}`: {error}") from error
    return Entry(document.id, document.content, vector, payload, payload["meta"], attributes)


def to_float32(vector: list[float]) -> list[float]:
    return array.array("f", vector).tolist()


def to_document(collection: Collection, row: Row, score: float | None = None) -> Document:
    payload = collection.payload(row)
    embedding = None
    if EXACT_VECTOR in row:
        embedding = [value for (value,) in struct.iter_unpack("<d", base64.b64decode(row[EXACT_VECTOR]))]
    elif row.get(VECTOR) is not None:
        # A response has the shortest decimals that give each float32, which as float64 are other numbers.
        embedding = to_float32(row[VECTOR])
    return Document(
        id=payload["id"],
        content=collection.text(row, payload),
        blob=ByteStream(base64.b64decode(row[BLOB]), **payload["blob"]) if "blob" in payload else None,
        meta=payload["meta"],
        score=payload.get("score") if score is None else score,
        embedding=embedding,
        sparse_embedding=SparseEmbedding(**payload["sparse_embedding"]) if "sparse_embedding" in payload else None,
    )
