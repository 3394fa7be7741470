"""Sets of vectors, with queries and their exact neighbours."""

import gzip
import io
import statistics
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

K = 10
# Queries compared with all rows at once: their scores take 400 MB for a million rows.
SCORED_TOGETHER = 100

Vectors = NDArray[np.float32]
Integers = NDArray[np.int64]


@dataclass(frozen=True)
class Queries:
    """Queries of one kind, each with its nearest rows, and with a filter if there are any."""

    kind: str
    vectors: Vectors
    truth: Integers
    filters: Sequence[object] = ()

    def __len__(self) -> int:
        return len(self.vectors)

    def __getitem__(self, part: slice) -> "Queries":
        return Queries(self.kind, self.vectors[part], self.truth[part], self.filters[part])

    def recall(self, found: Iterable[Iterable[int]]) -> float:
        pairs = zip(found, self.truth, strict=True)
        return statistics.fmean(len(set(map(int, ids)) & set(true[:K].tolist())) / K for ids, true in pairs)


@dataclass(frozen=True)
class Dataset:
    """Rows, numbered from 0, and each kind of query."""

    name: str
    base: Vectors
    metric: str
    kinds: Sequence[Queries]

    @cached_property
    def attributes(self) -> dict[str, Integers]:
        """`price` is filtered by and `stock` returned. Both are permutations, unrelated to the vectors."""
        random = np.random.default_rng(1)
        return {name: random.permutation(len(self.base)) for name in ("price", "stock")}

    def filtered(self, queries: Queries, share: float, random: np.random.Generator) -> Queries:
        """Gives each query a range of prices of its own, which matches a share of the rows."""
        width = max(K, round(share * len(self.base)))
        places = len(self.base) - width + 1
        starts = random.choice(places, len(queries), replace=places < len(queries)).tolist()
        by_price = np.argsort(self.attributes["price"])
        truth = nearest(self.base, queries.vectors, [by_price[start : start + width] for start in starts])
        filters = [["And", [["price", "Gte", start], ["price", "Lt", start + width]]] for start in starts]
        return Queries(queries.kind, queries.vectors, truth, filters)

    def first(self, count: int) -> "Dataset":
        """Takes the first rows, as a copy that lets the others go."""
        if count >= len(self.base):
            return self
        some = self.base[:count].copy()
        kinds = [Queries(one.kind, one.vectors, nearest(some, one.vectors)) for one in self.kinds]
        return Dataset(f"{self.name}, {count} rows", some, self.metric, kinds)

    def rotated(self, dimensions: int) -> "Dataset":
        """Turns the first half of the rows into more dimensions, which keeps all distances."""
        if dimensions < self.base.shape[1]:
            raise ValueError(f"{self.name}: expected at most {dimensions} dimensions, found {self.base.shape[1]}")
        half = self.base[: len(self.base) // 2]
        gaussian = np.random.default_rng(2).standard_normal((dimensions, half.shape[1]))
        rotation = np.linalg.qr(gaussian)[0].T.astype(np.float32)
        kinds = [Queries(one.kind, one.vectors @ rotation, nearest(half, one.vectors)) for one in self.kinds]
        return Dataset(f"{self.name}, rotated", half @ rotation, self.metric, kinds)


def nearest(base: Vectors, queries: Vectors, matches: Sequence[Integers] = ()) -> Integers:
    """Finds the K nearest rows of each query, in no order, among its matches if there are any."""
    halves, everything = np.einsum("ij,ij->i", base, base) / 2, np.arange(len(base))
    truth = np.empty((len(queries), K), np.int64)
    for start in range(0, len(queries), SCORED_TOGETHER):
        for at, products in enumerate(queries[start : start + SCORED_TOGETHER] @ base.T, start):
            rows = matches[at] if matches else everything
            truth[at] = rows[np.argpartition((halves - products)[rows], K - 1)[:K]]
    return truth


def load(folder: Path, *names: str) -> NDArray[Any] | None:
    """Reads the first of the arrays that exists, plain or gzipped."""
    for name in names:
        if (folder / name).exists():
            return np.asarray(np.load(folder / name))
        if (folder / f"{name}.gz").exists():
            return np.asarray(np.load(io.BytesIO(gzip.decompress((folder / f"{name}.gz").read_bytes()))))
    return None


def required(folder: Path, *names: str) -> NDArray[Any]:
    if (array := load(folder, *names)) is None:
        raise FileNotFoundError(f"{folder}: expected {' or '.join(names)}, found none")
    return array


def lengths(vectors: Vectors) -> Vectors:
    return np.asarray(np.sqrt(np.einsum("ij,ij->i", vectors, vectors)))[:, None]


def read(folder: Path, queries_max: int) -> Dataset:
    """Reads a set. Rows of unit length are searched by cosine, others by Euclidean distance."""
    base = required(folder, "base.npy").astype(np.float32, copy=False)
    found = {"queries": (required(folder, "queries.npy"), required(folder, "truth.npy", "gt.npy"))}
    if (short := load(folder, "short.npy")) is not None:
        found["short"] = (short, required(folder, "short_truth.npy"))
    kinds = [
        Queries(kind, vectors.astype(np.float32), truth.astype(np.int64))[:queries_max]
        for kind, (vectors, truth) in found.items()
    ]
    if not np.allclose(lengths(base), 1, atol=0.01):
        return Dataset(folder.name, base, "euclidean_squared", kinds)
    # Undoes the rounding of 16-bit files, so that the peers' Euclidean distance ranks as cosine does.
    for vectors in (base, *(one.vectors for one in kinds)):
        vectors /= lengths(vectors)
    return Dataset(folder.name, base, "cosine_distance", kinds)
