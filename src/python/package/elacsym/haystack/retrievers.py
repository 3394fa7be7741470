"""Retrievers, which are components of a pipeline."""

import asyncio
from typing import Any, Self

from haystack import Document, component, default_from_dict, default_to_dict
from haystack.document_stores.types import FilterPolicy, apply_filter_policy

from .store import ElacsymDocumentStore

Output = dict[str, list[Document]]


class Retriever:
    def __init__(
        self,
        document_store: ElacsymDocumentStore,
        *,
        filters: dict[str, Any] | None = None,
        top_k: int = 10,
        filter_policy: FilterPolicy | str = FilterPolicy.REPLACE,
        return_embedding: bool = False,
    ) -> None:
        """
        :param filter_policy: Whether the filters of a run replace `filters`, or are merged with them.
        :param return_embedding: Whether the documents come with their embeddings.
        """
        if not isinstance(document_store, ElacsymDocumentStore):
            raise TypeError(f"expected an ElacsymDocumentStore, found {type(document_store).__name__}")
        if top_k <= 0:
            raise ValueError(f"expected a `top_k` from 1, found {top_k}")
        self.document_store = document_store
        self.filters = filters
        self.top_k = top_k
        self.filter_policy = FilterPolicy.from_str(str(filter_policy))
        self.return_embedding = return_embedding

    def _parameters(self) -> dict[str, Any]:
        return {
            "document_store": self.document_store,
            "filters": self.filters,
            "top_k": self.top_k,
            "filter_policy": self.filter_policy.value,
            "return_embedding": self.return_embedding,
        }

    def to_dict(self) -> dict[str, Any]:
        return default_to_dict(self, **self._parameters())

    @classmethod
    def from_dict(cls, data: dict[str, Any]) -> Self:
        return default_from_dict(cls, data)

    def _retrieve(self, filters: dict[str, Any] | None, top_k: int | None, **query: Any) -> Output:
        filters = apply_filter_policy(self.filter_policy, self.filters, filters)
        limit = self.top_k if top_k is None else top_k
        return {"documents": self.document_store._search(filters, limit, self.return_embedding, **query)}


@component
class ElacsymEmbeddingRetriever(Retriever):
    """Finds the documents with the nearest embeddings. The score is a similarity: higher is nearer."""

    @component.output_types(documents=list[Document])
    def run(
        self, query_embedding: list[float], filters: dict[str, Any] | None = None, top_k: int | None = None
    ) -> Output:
        return self._retrieve(filters, top_k, vector=query_embedding)

    @component.output_types(documents=list[Document])
    async def run_async(
        self, query_embedding: list[float], filters: dict[str, Any] | None = None, top_k: int | None = None
    ) -> Output:
        return await asyncio.to_thread(self.run, query_embedding, filters, top_k)


@component
class ElacsymBM25Retriever(Retriever):
    """Finds the documents whose content best matches some words."""

    @component.output_types(documents=list[Document])
    def run(self, query: str, filters: dict[str, Any] | None = None, top_k: int | None = None) -> Output:
        return self._retrieve(filters, top_k, text=query)

    @component.output_types(documents=list[Document])
    async def run_async(self, query: str, filters: dict[str, Any] | None = None, top_k: int | None = None) -> Output:
        return await asyncio.to_thread(self.run, query, filters, top_k)


@component
class ElacsymHybridRetriever(Retriever):
    """Searches by embedding and by words in one state of the store, and fuses both rankings."""

    def __init__(
        self,
        document_store: ElacsymDocumentStore,
        *,
        filters: dict[str, Any] | None = None,
        top_k: int = 10,
        filter_policy: FilterPolicy | str = FilterPolicy.REPLACE,
        return_embedding: bool = False,
        alpha: float | None = None,
        candidates: int = 50,
    ) -> None:
        """
        :param alpha: The weight of the embedding, from 0 to 1, in a fusion by score. By default ranks are fused.
        :param candidates: The length of each ranking before the fusion, if that is more than `top_k`.
        """
        # `@component` copies the class, which breaks `super()`.
        Retriever.__init__(
            self,
            document_store,
            filters=filters,
            top_k=top_k,
            filter_policy=filter_policy,
            return_embedding=return_embedding,
        )
        self.alpha = alpha
        self.candidates = candidates

    def _parameters(self) -> dict[str, Any]:
        return {**Retriever._parameters(self), "alpha": self.alpha, "candidates": self.candidates}

    @component.output_types(documents=list[Document])
    def run(
        self, query: str, query_embedding: list[float], filters: dict[str, Any] | None = None, top_k: int | None = None
    ) -> Output:
        limit = max(self.candidates, self.top_k if top_k is None else top_k)
        return self._retrieve(
            filters, top_k, vector=query_embedding, text=query, vector_limit=limit, text_limit=limit, alpha=self.alpha
        )

    @component.output_types(documents=list[Document])
    async def run_async(
        self, query: str, query_embedding: list[float], filters: dict[str, Any] | None = None, top_k: int | None = None
    ) -> Output:
        return await asyncio.to_thread(self.run, query, query_embedding, filters, top_k)
