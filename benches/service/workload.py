"""The rows, the queries and their exact answers. Any process can make any of them from the seed."""

import hashlib
import itertools
import json
import uuid
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np
from application.rows import HELD_OUT, PASSAGE_BYTES, ZIPF_EXPONENT, tenant_name
from vectors.datasets import Integers, K, Vectors, lengths
from vectors.loading import Batch, written
from vectors.server import encoded

DIMENSIONS = 1_536
NOISE_ENERGY = 0.2
TEXT_BYTES = 850
BATCH_ROWS = 500
KINDS = ("vector", "filtered", "words", "hybrid")
WORDS = 3
# The ranks of the tenants that queries filter by, with 0.4 to 10 % of the rows.
FILTERED_TENANTS = range(2, 25)


@dataclass(frozen=True)
class Shape:
    """All that decides what the rows are."""

    folder: Path
    seed: int
    rows: int


@dataclass(frozen=True)
class Query:
    kind: str
    vector: Vectors
    words: str
    tenant: str

    def body(self) -> bytes:
        page: dict[str, object] = {"limit": K, "include_attributes": ["text"]}
        by_vector = page | {"rank_by": ["vector", "ANN", encoded(self.vector)]}
        by_words = page | {"rank_by": ["text", "BM25", self.words]}
        bodies = {
            "vector": by_vector,
            "filtered": by_vector | {"filters": ["tenant", "Eq", self.tenant]},
            "words": by_words,
            "hybrid": {"queries": [by_vector, by_words], "rerank_by": ["RRF"], "limit": K},
            "exact": page | {"rank_by": ["vector", "kNN", encoded(self.vector)], "filters": ["number", "Gte", 0]},
        }
        return json.dumps(bodies[self.kind]).encode()


class Workload:
    def __init__(self, shape: Shape) -> None:
        self.shape = shape
        self.base: Vectors = np.load(shape.folder / "base.npy", mmap_mode="r")
        self.passages = (shape.folder / "passages.txt").read_text().splitlines()
        self.n_writable = len(self.base) - HELD_OUT
        gaussian = np.random.default_rng(shape.seed).standard_normal((DIMENSIONS, self.base.shape[1]))
        self.rotation = np.linalg.qr(gaussian)[0].T.astype(np.float32)
        self.first_passage = int(np.random.default_rng(shape.seed).integers(self.n_writable))

    def vectors(self, passages: Integers, random: np.random.Generator) -> Vectors:
        vectors: Vectors = random.standard_normal((len(passages), DIMENSIONS), np.float32)
        vectors *= (NOISE_ENERGY / DIMENSIONS) ** 0.5
        vectors += (1 - NOISE_ENERGY) ** 0.5 * self.base[passages] @ self.rotation
        vectors /= lengths(vectors)
        return vectors

    def id_of(self, number: int) -> str:
        digest = hashlib.blake2b(f"{self.shape.seed} {number}".encode(), digest_size=16).digest()
        return str(uuid.UUID(bytes=digest, version=4))

    def batch(self, start: int, count: int) -> Batch:
        """Makes the rows from number `start` on. After the first `shape.rows`, the first half take the ids of those."""
        return self.new_batch(start, count, n_replacing=count // 2 if start >= self.shape.rows else 0)

    def new_batch(self, start: int, count: int, n_replacing: int = 0) -> Batch:
        random = np.random.default_rng([self.shape.seed, start])
        numbers: Integers = np.arange(start, start + count)
        id_numbers = numbers.copy()
        if n_replacing:
            id_numbers[:n_replacing] = random.choice(self.shape.rows, n_replacing, replace=False)
        own = (self.first_passage + numbers) % self.n_writable
        others = random.integers(self.n_writable, size=(count, TEXT_BYTES // PASSAGE_BYTES - 1))
        texts = [". ".join(self.passages[at] for at in row) for row in np.column_stack([own, others]).tolist()]
        return {
            "id": np.array([self.id_of(number) for number in id_numbers.tolist()], object),
            "vector": self.vectors(own, random),
            "text": np.array(texts, object),
            "tenant": np.array([tenant_name(rank) for rank in random.zipf(ZIPF_EXPONENT, count).tolist()], object),
            "number": numbers,
        }

    def first_batches(self) -> Iterator[Batch]:
        return (self.batch(start, BATCH_ROWS) for start in range(0, self.shape.rows, BATCH_ROWS))

    def queries(self, stream: str, kinds: Sequence[str] = KINDS) -> Iterator[Query]:
        """Draws from passages that are never written. Each `stream` has other queries."""
        random = np.random.default_rng([self.shape.seed, *stream.encode()])
        for kind in itertools.cycle(kinds):
            words: list[str] = []
            while len(words) < WORDS:
                passage = int(random.integers(self.n_writable, len(self.base)))
                words = [word for word in self.passages[passage].lower().split() if word.isalpha()]
            vector = self.vectors(np.array([passage]), random)[0]
            tenant = tenant_name(int(random.choice(FILTERED_TENANTS)))
            yield Query(kind, vector, " ".join(random.choice(words, WORDS, replace=False)), tenant)

    def nearest_ids(self, queries: Sequence[Query]) -> list[list[str]]:
        """Searches the first rows exactly."""
        vectors = np.array([query.vector for query in queries])
        products = np.hstack([vectors @ batch["vector"].T for batch in self.first_batches()])
        return [[self.id_of(number) for number in row] for row in np.argpartition(-products, K)[:, :K].tolist()]


def upsert_body(batch: Batch) -> bytes:
    return written(batch, "cosine_distance", {"id": "uuid", "text": {"type": "string", "full_text_search": True}})
