"""The rows of an application. They come in numbered blocks, so that any process can make any of them."""

import uuid
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import numpy as np
from vectors.datasets import Integers, Vectors
from vectors.loading import Batch, written

FILES = ("base.npy", "passages.txt")
BLOCK_ROWS = 500
PASSAGE_BYTES = 70
ZIPF_EXPONENT = 1.3
TOPICS = 20
TOPIC_SAMPLE_ROWS = 10_000
TOPIC_STEPS = 10
FIRST_SECOND = 1_700_000_000
# The last passages of the set are never written: queries are made of them.
HELD_OUT = 50_000
ID_PREFIXES = {"uuid": "", "string": "doc-"}


@dataclass(frozen=True)
class Shape:
    """All that decides what the rows are."""

    folder: Path
    seed: int
    text_bytes: int
    ids: str

    def name(self, count: int) -> str:
        return f"{self.folder.resolve().name}-{count}-rows-{self.text_bytes}-bytes-seed-{self.seed}"


class Rows:
    def __init__(self, shape: Shape) -> None:
        self.shape, self.id_prefix = shape, ID_PREFIXES[shape.ids]
        self.vectors: Vectors = np.load(shape.folder / "base.npy", mmap_mode="r")
        self.passages = (shape.folder / "passages.txt").read_text().splitlines()
        self.writable = len(self.vectors) - HELD_OUT

    @cached_property
    def centres(self) -> Vectors:
        """Those of k-means, so that a row's topic follows its vector."""
        sample = np.asarray(self.vectors[:TOPIC_SAMPLE_ROWS])
        centres = sample[:TOPICS]
        for _ in range(TOPIC_STEPS):
            topics = (sample @ centres.T).argmax(axis=1)
            sums = np.stack([sample[topics == topic].sum(axis=0) for topic in range(TOPICS)])
            centres = sums / np.linalg.norm(sums, axis=1, keepdims=True)
        return centres

    def block(self, number: int) -> Batch:
        """Makes rows whose `id` is a UUID, whatever the server is given."""
        random = np.random.default_rng([self.shape.seed, number])
        places: Integers = np.arange(number * BLOCK_ROWS, (number + 1) * BLOCK_ROWS)
        own = places % self.writable
        ids = [str(uuid.UUID(bytes=one.tobytes(), version=4)) for one in random.integers(0, 256, (len(own), 16), "u1")]
        tenants = [tenant_name(rank) for rank in random.zipf(ZIPF_EXPONENT, len(own)).tolist()]
        others = random.integers(self.writable, size=(len(own), round(self.shape.text_bytes / PASSAGE_BYTES) - 1))
        texts = [". ".join(self.passages[at] for at in some) for some in np.column_stack([own, others]).tolist()]
        vectors = np.asarray(self.vectors[own])
        return {
            "id": np.array(ids, object),
            "vector": vectors,
            "text": np.array(texts, object),
            "tenant": np.array(tenants, object),
            "topic": (vectors @ self.centres.T).argmax(axis=1),
            "at": FIRST_SECOND + places,
        }

    def first(self, count: int) -> Batch:
        blocks = [self.block(number) for number in range(count // BLOCK_ROWS)]
        return {name: np.concatenate([block[name] for block in blocks]) for name in blocks[0]}

    def upsert(self, batch: Batch) -> bytes:
        schema = {"id": self.shape.ids, "text": {"type": "string", "full_text_search": True}}
        return written({**batch, "id": self.id_prefix + batch["id"]}, "cosine_distance", schema)

    def row_bytes(self) -> float:
        """Estimates what a row counts towards a flush."""
        block = self.block(0)
        strings = sum(len(value) for name in ("id", "text", "tenant") for value in block[name])
        return (strings + sum(block[name].nbytes for name in ("vector", "topic", "at"))) / BLOCK_ROWS


def tenant_name(rank: int) -> str:
    return f"tenant-{rank}"
