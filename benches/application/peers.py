"""Qdrant Edge and tantivy with default settings, which store the same attributes and return the same ones.

Each function opens the index in its folder, or makes it from the batches if the folder is empty.
"""

import contextlib
import importlib
import os
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
from vectors.datasets import K
from vectors.loading import Batch
from vectors.peers import LADDER, Library, Peer, Search, Tune
from vectors.processes import Build, folder_bytes

from .queries import VECTOR_KINDS, Query, Workload

ATTRIBUTES = ("text", "tenant", "topic", "at")


def records(batch: Batch) -> Iterator[dict[str, Any]]:
    for values in zip(*(batch[name].tolist() for name in ATTRIBUTES), strict=True):
        yield dict(zip(ATTRIBUTES, values, strict=True))


def fill_qdrant(qdrant: Any, batches: Iterable[Batch], folder: str) -> Any:
    shard = None
    for batch in batches:
        if shard is None:
            vectors = qdrant.EdgeVectorParams(size=batch["vector"].shape[1], distance=qdrant.Distance.Cosine)
            shard = qdrant.EdgeShard.create(folder, qdrant.EdgeConfig(vectors=vectors))
            # Before the graph is built, which then gets links within each tenant.
            shard.update(qdrant.UpdateOperation.create_field_index("tenant", qdrant.PayloadSchemaType.Keyword))
        points = map(qdrant.Point, batch["id"], batch["vector"], records(batch))
        shard.update(qdrant.UpdateOperation.upsert_points(list(points)))
    assert shard
    shard.optimize()
    shard.flush()
    return shard


def open_qdrant(batches: Iterable[Batch], folder: str) -> Tune:
    qdrant = importlib.import_module("qdrant_edge")
    if os.listdir(folder):
        assert not list(batches)
        shard = qdrant.EdgeShard.load(folder)
    else:
        shard = fill_qdrant(qdrant, batches, folder)

    def tune(ef: int) -> Search:
        parameters = qdrant.SearchParams(hnsw_ef=ef)

        def search(query: Query) -> list[Any]:
            only = None
            if query.tenant:
                only = qdrant.Filter(must=[qdrant.FieldCondition("tenant", match=qdrant.MatchValue(query.tenant))])
            nearest, returned = qdrant.Query.Nearest(query.vector), query.returned or False
            points = shard.search(
                qdrant.SearchRequest(nearest, K, filter=only, params=parameters, with_payload=returned)
            )
            assert not returned or all(point.payload["text"] for point in points)
            return [point.id for point in points]

        return search

    return tune


def fill_tantivy(tantivy: Any, batches: Iterable[Batch], folder: str) -> None:
    fields = tantivy.SchemaBuilder()
    fields.add_text_field("id", stored=True, tokenizer_name="raw").add_text_field("text", stored=True)
    fields.add_text_field("tenant", stored=True, tokenizer_name="raw")
    fields.add_integer_field("topic", stored=True).add_integer_field("at", stored=True, fast=True)
    writer = tantivy.Index(fields.build(), path=folder).writer(heap_size=1_000_000_000, num_threads=1)
    for batch in batches:
        for key, record in zip(batch["id"], records(batch), strict=True):
            writer.add_document(tantivy.Document(id=key, **record))
    writer.commit()
    writer.wait_merging_threads()


def open_tantivy(batches: Iterable[Batch], folder: str) -> Tune:
    tantivy = importlib.import_module("tantivy")
    if os.listdir(folder):
        assert not list(batches)
    else:
        fill_tantivy(tantivy, batches, folder)
    index = tantivy.Index.open(folder)
    searcher = index.searcher()

    def search(query: Query) -> list[Any]:
        text = f'"{query.text}"' if query.kind == "phrase-ids" else query.text
        hits = searcher.search(index.parse_query(text, ["text"]), K, count=False).hits
        if not query.returned:
            # A stored id would cost a block of texts, and the binding reads no column of strings. Each `at` is unique.
            return list(searcher.fast_field_values("at", [address for _, address in hits]))
        documents = [searcher.doc(address) for _, address in hits]
        assert all(document[name] for document in documents for name in query.returned)
        return [document["id"][0] for document in documents]

    return lambda _: search


PEERS = {
    "qdrant": Library("Qdrant Edge", "qdrant_edge", open_qdrant, "ef {}", [ef for ef in LADDER if ef >= 16]),
    "tantivy": Library("tantivy", "tantivy", open_tantivy, "", [0]),
}
PEER_OF = {**dict.fromkeys(VECTOR_KINDS, "qdrant"), "words": "tantivy", "phrase-ids": "tantivy"}


def build(name: str, folder: Path, workload: Workload) -> Build:
    columns = dict(workload.columns)
    peer = Peer(PEERS[name], str(folder), columns.pop("vector"), columns)
    peer.stop()
    return replace(peer.build, stored_bytes=folder_bytes(folder))


@contextlib.contextmanager
def opened(name: str, folder: Path) -> Iterator[Peer]:
    peer = Peer(PEERS[name], str(folder), np.empty((0, 0), np.float32), {})
    try:
        yield peer
    finally:
        peer.stop()
