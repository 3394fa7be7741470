"""The raw figures of a run, as tables and charts read them. A part that failed is absent, and gives no rows."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from application.bench import Comparison
from application.cold import Cost
from application.warm import OUR_WORDS
from vectors.processes import Build

from .machine import Machine, Usage
from .plan import Sizes

# The application's kinds of query that are reported, and what a reader calls them.
KINDS = {
    "vector": "nearest vectors",
    "large-tenant": "nearest, in a tenant with 4 to 10 % of the rows",
    "medium-tenant": "nearest, in a tenant with 0.4 to 1.7 %",
    "small-tenant": "nearest, in a tenant with 0.05 %",
    "words": "three words by BM25",
    "phrase-ids": "a phrase, returning only ids",
    "both": "vector and words, fused",
    "search-box": "three words in the search box",
    "newest": "the newest rows of a tenant",
    "by-id": "one row by its id",
}
COLD_STATES = {
    "cold": "flushed",
    "cold-tail": "after writes and a clean shutdown",
    "cold-killed": "after small updates and a kill",
}
# Replaces parts of the names of the states of `benches/vectors/`, which suit only its one table.
WORDING = {
    "the start of merges or the build, their CPU included": "the start of the build, with its CPU",
    "warm, a new": "a new",
    "warm, after": "after",
    "first query, remote store": "without a filter",
    "the same, 10 % filter and attributes": "with a 10 % filter, returning an attribute",
}


def reworded(state: str) -> str:
    for old, new in WORDING.items():
        state = state.replace(old, new)
    return state


@dataclass(frozen=True)
class State:
    """Vector queries in one state of a server, relative to FAISS or, after writes, to the fresh load."""

    state: str
    kind: str
    rows: int
    # Of a query, in each round.
    cpu_seconds: Sequence[float]
    recall: float
    ratio: float
    note: str
    peer_setting: str = ""
    peer_recall: float | None = None
    # False if the peer has no setting with the recall that was wanted of it.
    equal: bool = True

    def label(self) -> str:
        return reworded(self.state) + (", for short phrases" if self.kind == "short" else "")


@dataclass(frozen=True)
class FirstQuery:
    """The means of a new server's first vector query. The proxy counts, and `reported` is the server's own count."""

    state: str
    starts: int
    recall: float
    round_trips: float
    requests: float
    megabytes: float
    reported_round_trips: float


class Figures:
    def __init__(self, path: Path) -> None:
        raw = json.loads(path.read_text())
        self.parts: dict[str, Any] = raw["parts"]
        self.sizes, self.machine = Sizes(**raw["sizes"]), Machine(**self.part("machine", {}))

    def part(self, name: str, absent: Any) -> Any:
        return self.parts[name]["figures"] if name in self.parts else absent

    def timed(self) -> dict[str, Usage]:
        return {name: Usage(**part["usage"]) for name, part in self.parts.items() if part["timed"]}

    def warm(self) -> list[Comparison]:
        return [Comparison(**one) for one in self.part("application-warm", [])]

    def beside_peers(self) -> list[Comparison]:
        return [one for one in self.warm() if one.other not in ("", OUR_WORDS)]

    def tail(self) -> tuple[int, dict[str, Comparison]]:
        tail = self.part("application-tail", {"unflushed_rows": 0, "comparisons": []})
        return tail["unflushed_rows"], {one["kind"]: Comparison(**one) for one in tail["comparisons"]}

    def cold(self) -> dict[str, dict[str, Cost]]:
        parts = {state: self.part(f"application-{state}", {}) for state in COLD_STATES}
        return {state: {kind: Cost(**one) for kind, one in costs.items()} for state, costs in parts.items() if costs}

    def cold_vectors(self) -> list[FirstQuery]:
        return [FirstQuery(**one) for one in self.part("vectors-cold", [])]

    def beside_faiss(self) -> list[State]:
        return self.states("warm", "filters", "caches", "just-loaded")

    def after_writes(self) -> list[State]:
        return self.states("writes", "histories")

    def states(self, *names: str) -> list[State]:
        return [State(**one) for name in names for one in self.part(f"vectors-{name}", [])]

    def builds(self) -> dict[str, Build]:
        builds = {}
        if application := self.part("application-load", None):
            builds[f"the application's {self.sizes.rows:,} rows, by upserts"] = Build(**application)
        if vectors := self.part("vectors-load", None):
            size = vectors["rows"] * vectors["dimensions"] * 4 / 1e6
            builds[f"{vectors['rows']:,} vectors ({size:,.0f} MB), in bulk"] = Build(**vectors["elacsym"])
            builds["the same vectors in FAISS, in memory"] = Build(**vectors["faiss"])
        return builds
