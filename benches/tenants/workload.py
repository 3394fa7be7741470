"""Namespaces of very different sizes, and the requests that their customers send."""

import itertools
import random
from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np
from application.queries import WORDS, Query
from application.rows import Rows
from vectors.loading import Batch

ZIPF_EXPONENT = 0.9
WRITE_ROWS = 5
TEXT_BYTES = 850
COLUMNS = ("id", "vector", "text", "tenant")


@dataclass(frozen=True)
class Request:
    path: str
    body: bytes = b""

    def encoded(self) -> bytes:
        head = f"POST {self.path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n"
        return f"{head}content-length: {len(self.body)}\r\n\r\n".encode() + self.body


def flush(name: str) -> Request:
    return Request(f"/v1/namespaces/{name}/flush")


def search(name: str, query: Query) -> Request:
    return Request(f"/v2/namespaces/{name}/query", query.body())


class Tenants:
    """The n-th largest namespace has an n-th of the rows of the largest. Large namespaces tend to be busy."""

    def __init__(self, rows: Rows, n_namespaces: int, largest_rows: int) -> None:
        self.rows = rows
        self.draw = random.Random(rows.shape.seed)
        self.sizes = {f"customer-{rank}": max(1, largest_rows // rank) for rank in range(1, n_namespaces + 1)}
        blurred_ranks = {name: rank * self.draw.lognormvariate(0, 1) for rank, name in enumerate(self.sizes, 1)}
        self.busiest_first = sorted(self.sizes, key=blurred_ranks.__getitem__)
        self.weights = list(itertools.accumulate(rank**-ZIPF_EXPONENT for rank in range(1, n_namespaces + 1)))
        self.blocks: Iterator[Batch] = map(rows.block, itertools.count())
        self.unwritten = next(self.blocks)

    def draw_name(self) -> str:
        return self.draw.choices(self.busiest_first, cum_weights=self.weights)[0]

    def new_rows(self, count: int) -> Batch:
        while len(self.unwritten["id"]) < count:
            block = next(self.blocks)
            self.unwritten = {name: np.concatenate([self.unwritten[name], block[name]]) for name in COLUMNS}
        batch = {name: self.unwritten[name][:count] for name in COLUMNS}
        self.unwritten = {name: self.unwritten[name][count:] for name in COLUMNS}
        return batch

    def write(self, name: str, n_rows: int = WRITE_ROWS) -> Request:
        return Request(f"/v2/namespaces/{name}", self.rows.upsert(self.new_rows(n_rows)))

    def query(self, kind: str = "both") -> Query:
        """Makes a query from a passage that is never written."""
        while True:
            place = self.draw.randrange(self.rows.writable, len(self.rows.vectors))
            words = [word for word in self.rows.passages[place].lower().split() if word.isalpha()]
            if len(words) >= WORDS:
                return Query(kind, np.array(self.rows.vectors[place]), " ".join(self.draw.sample(words, WORDS)))
