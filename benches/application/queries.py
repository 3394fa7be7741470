"""Each kind of query, as an endless stream, and the exact answers of those for a vector."""

import itertools
import json
import random
import statistics
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

import numpy as np
from vectors.datasets import K, Vectors, nearest
from vectors.server import encoded

from .rows import FIRST_SECOND, Rows, tenant_name

# The ranks of tenants that have 4 to 10 %, 0.4 to 1.7 % and about 0.05 % of the rows.
TENANT_RANKS = {"large-tenant": range(2, 5), "medium-tenant": range(8, 25), "small-tenant": range(110, 131)}
VECTOR_KINDS = ("vector-ids", "vector", *TENANT_RANKS)
# Vector queries with a ranking stage: the best row of each tenant, and a boost for recent rows.
STAGED_KINDS = ("grouped", "boosted")
KINDS = (*VECTOR_KINDS, *STAGED_KINDS, "words", "phrase-ids", "both", "search-box", "newest", "by-id")
RETURNED = ["text", "tenant"]
ONE_PER_TENANT = {"attributes": ["tenant"], "limit": 1}
RECENCY = ["Decay", ["Dist", ["Attribute", "at"], FIRST_SECOND + 600_000], {"midpoint": 100_000}]
WORDS = 3
# Draws in a row that give nothing new, after which a stream may repeat itself.
DRAWS_MAX = 1_000


@dataclass(frozen=True)
class Query:
    """What is asked, of Elacsym or of a peer."""

    kind: str
    vector: Vectors | None = None
    text: str = ""
    tenant: str = ""
    id: str = ""

    @property
    def returned(self) -> list[str]:
        return [] if self.kind.endswith("-ids") else RETURNED

    def body(self) -> bytes:
        page = {"limit": K, **({"include_attributes": self.returned} if self.returned else {})}
        if self.kind == "both":
            both = [{"rank_by": rank, **page} for rank in (self.by_vector(), self.by_words())]
            return json.dumps({"queries": both, "rerank_by": ["RRF"], "limit": K}).encode()
        of_tenant = {"filters": ["tenant", "Eq", self.tenant]} if self.tenant else {}
        return json.dumps({**page, **self.selection(), **of_tenant}).encode()

    def selection(self) -> dict[str, object]:
        match self.kind:
            case "words":
                return {"rank_by": self.by_words()}
            case "phrase-ids":
                return {"rank_by": self.by_words(), "filters": ["text", "ContainsTokenSequence", self.text]}
            case "search-box":
                return {"search": self.text}
            case "grouped":
                return {"rank_by": self.by_vector(), "limit": {"total": K, "per": ONE_PER_TENANT}}
            case "boosted":
                return {"rank_by": ["Sum", [self.by_vector(), ["Product", 0.1, RECENCY]]]}
            case "newest":
                return {"rank_by": ["at", "desc"]}
            case "by-id":
                return {"filters": ["id", "Eq", self.id]}
            case _:
                return {"rank_by": self.by_vector()}

    def by_vector(self) -> list[str]:
        assert self.vector is not None
        return ["vector", "ANN", encoded(self.vector)]

    def by_words(self) -> list[str]:
        return ["text", "BM25", self.text]


class Workload:
    """The first rows, and queries for them."""

    def __init__(self, rows: Rows, count: int) -> None:
        self.rows, self.count, self.columns = rows, count, rows.first(count)
        places = defaultdict(list)
        for place, tenant in enumerate(self.columns["tenant"]):
            places[tenant].append(place)
        self.places = {tenant: np.array(some) for tenant, some in places.items() if len(some) >= K}
        self.tenants = sorted(self.places, key=lambda tenant: len(self.places[tenant]))

    def stream(self, kind: str) -> Iterator[Query]:
        """Gives the same queries in every run. None comes twice while there are others."""
        draw = random.Random(f"{self.rows.shape.seed} {kind}")
        while True:
            seen: set[bytes] = set()
            repeats = 0
            while repeats < DRAWS_MAX:
                query = self.drawn(kind, draw)
                if (body := query.body()) in seen:
                    repeats += 1
                else:
                    seen.add(body)
                    repeats = 0
                    yield query

    def drawn(self, kind: str, draw: random.Random) -> Query:
        if kind == "newest":
            return Query(kind, tenant=draw.choice(self.tenants))
        if kind == "by-id":
            return Query(kind, id=self.rows.id_prefix + self.columns["id"][draw.randrange(self.count)])
        if kind == "phrase-ids":
            return Query(kind, text=self.phrase(draw))
        words: list[str] = []
        while len(words) < WORDS:
            place = draw.randrange(self.rows.writable, len(self.rows.vectors))
            # tantivy and the search box parse apostrophes and hyphens as syntax.
            words = [word for word in self.rows.passages[place].lower().split() if word.isalpha()]
        vector = np.array(self.rows.vectors[place]) if kind in (*VECTOR_KINDS, *STAGED_KINDS, "both") else None
        tenant = tenant_name(draw.choice(TENANT_RANKS[kind])) if kind in TENANT_RANKS else ""
        # Of few rows, a small tenant has less than a page.
        if tenant and tenant not in self.places:
            tenant = self.tenants[0]
        return Query(kind, vector, " ".join(draw.sample(words, WORDS)), tenant)

    def phrase(self, draw: random.Random) -> str:
        """Takes two words that follow each other in a row."""
        while True:
            pair = draw.choice(list(itertools.pairwise(self.columns["text"][draw.randrange(self.count)].split())))
            if all(map(str.isalpha, pair)):
                return " ".join(pair).lower()

    def truth(self, queries: Sequence[Query]) -> list[set[str]]:
        """Finds the ids of the nearest rows by exact search. Other kinds have none."""
        if queries[0].kind not in VECTOR_KINDS:
            return []
        vectors = np.array([query.vector for query in queries])
        matches = [self.places[query.tenant] for query in queries if query.tenant]
        return [set(self.columns["id"][places]) for places in nearest(self.columns["vector"], vectors, matches)]


def recall(found: Sequence[Iterable[object]], truth: Sequence[set[str]]) -> float:
    return statistics.fmean(len(true & set(map(str, ids))) / K for ids, true in zip(found, truth, strict=True))


def take(stream: Iterator[Query], count: int) -> list[Query]:
    return list(itertools.islice(stream, count))
