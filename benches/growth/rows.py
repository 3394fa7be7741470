"""Rows in the order in which they arrive, and the exact neighbours among any of them. They need not fit the memory."""

from collections.abc import Iterator
from functools import cached_property
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from vectors.datasets import Integers, K, Queries, Vectors
from vectors.loading import BATCH, Batch

FILES = ("base.npy", "queries.npy")
TOPICS = 20
TOPIC_SAMPLE_ROWS = 20_000
TOPIC_STEPS = 10


class Rows:
    """Every so many of a set's rows, which are of unit length, so that a smaller number drifts as far as all do."""

    def __init__(self, folder: Path, count: int | None, queries: int, seed: int) -> None:
        self.folder, self.seed = folder, seed
        base: Vectors = np.load(folder / "base.npy", mmap_mode="r")
        if count and count > len(base):
            raise ValueError(f"{folder}: expected {count:,} rows or more, found {len(base):,}")
        stride = len(base) // (count or len(base))
        self.vectors: Vectors = base[seed % stride :: stride][:count]
        self.queries: Vectors = np.load(folder / "queries.npy")[:queries].astype(np.float32)

    def __len__(self) -> int:
        return len(self.vectors)

    def fewer(self, divisor: int) -> "Rows":
        return Rows(self.folder, len(self) // divisor, len(self.queries), self.seed)

    def blocks(self, places: range) -> Iterator[tuple[Integers, Vectors]]:
        for start in places[::BATCH]:
            ids = np.arange(start, min(start + BATCH, places.stop))
            yield ids, self.vectors[start : start + len(ids)].astype(np.float32)

    def batches(self, places: range) -> Iterator[Batch]:
        for ids, _ in self.blocks(places):
            yield {"id": ids, "vector": np.ascontiguousarray(self.vectors[ids]), "topic": self.topics[ids]}

    @cached_property
    def centres(self) -> Vectors:
        """Those of k-means."""
        random = np.random.default_rng(self.seed)
        sample = self.vectors[np.sort(random.integers(len(self), size=TOPIC_SAMPLE_ROWS))].astype(np.float32)
        centres = random.permutation(sample)[:TOPICS]
        for _ in range(TOPIC_STEPS):
            topics = (sample @ centres.T).argmax(axis=1)
            sums = centres + np.stack([sample[topics == topic].sum(axis=0) for topic in range(TOPICS)])
            centres = sums / np.linalg.norm(sums, axis=1, keepdims=True)
        return centres

    def topics_of(self, vectors: Vectors) -> Integers:
        return np.asarray((vectors @ self.centres.T).argmax(axis=1))

    @cached_property
    def topics(self) -> Integers:
        return np.concatenate([self.topics_of(vectors) for _, vectors in self.blocks(range(len(self)))])


class Nearest:
    """The nearest rows of some queries, among the rows so far."""

    def __init__(self, rows: Rows, vectors: Vectors) -> None:
        self.rows, self.vectors = rows, vectors
        self.ids = np.zeros((len(vectors), K), np.int64)
        self.scores = np.full((len(vectors), K), -np.inf, np.float32)

    def add(self, places: range, is_live: NDArray[np.bool_] | None = None) -> Queries:
        for ids, vectors in self.rows.blocks(places):
            live = slice(None) if is_live is None else is_live[ids]
            unit = vectors[live] / np.linalg.norm(vectors[live], axis=1, keepdims=True)
            new_scores = self.vectors @ unit.T
            # Among millions of rows, few blocks have a nearer row for a query.
            gaining = np.flatnonzero(new_scores.max(axis=1, initial=-np.inf) > self.scores.min(axis=1))
            scores = np.hstack([self.scores[gaining], new_scores[gaining]])
            candidates = np.hstack([self.ids[gaining], np.broadcast_to(ids[live], (len(scores), len(unit)))])
            best = np.argpartition(-scores, K - 1, axis=1)[:, :K]
            self.scores[gaining] = np.take_along_axis(scores, best, 1)
            self.ids[gaining] = np.take_along_axis(candidates, best, 1)
        return Queries("queries", self.vectors, self.ids.copy())
