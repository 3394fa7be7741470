"""Elacsym in your process: vector, full-text and hybrid search on a directory or a bucket.

    with elacsym.open("./data") as db:
        books = db.namespace("books")
        books.write(upsert_rows=[{"id": 1, "vector": [1, 0]}], distance_metric="cosine_distance")
        books.query(rank_by=("vector", "ANN", [0.9, 0.1]), limit=10).rows

Arguments and results are those of the turbopuffer client. The manual is `docs/python.md`.
"""

from ._async import AsyncDatabase, AsyncNamespace, open_async
from ._chunks import Chunker
from ._database import Database, Server, open, serve
from ._errors import (
    APIError,
    APIStatusError,
    APITimeoutError,
    AuthenticationError,
    BadRequestError,
    ClosedError,
    ConflictError,
    Error,
    ForkError,
    InternalServerError,
    NotFoundError,
    PermissionDeniedError,
    RateLimitError,
    UnprocessableEntityError,
)
from ._namespace import Namespace
from ._native import VERSION as __version__

__all__ = [
    "APIError",
    "APIStatusError",
    "APITimeoutError",
    "AsyncDatabase",
    "AsyncNamespace",
    "AuthenticationError",
    "BadRequestError",
    "Chunker",
    "ClosedError",
    "ConflictError",
    "Database",
    "Error",
    "ForkError",
    "InternalServerError",
    "Namespace",
    "NotFoundError",
    "PermissionDeniedError",
    "RateLimitError",
    "Server",
    "UnprocessableEntityError",
    "__version__",
    "open",
    "open_async",
    "serve",
]
