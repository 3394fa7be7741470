"""A document store and retrievers for Haystack. The manual is `docs/frameworks.md`."""

from .retrievers import ElacsymBM25Retriever, ElacsymEmbeddingRetriever, ElacsymHybridRetriever
from .store import ElacsymDocumentStore

__all__ = ["ElacsymBM25Retriever", "ElacsymDocumentStore", "ElacsymEmbeddingRetriever", "ElacsymHybridRetriever"]
