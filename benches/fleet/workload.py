"""Random documents and queries of every kind, for comparing a sharded namespace with one server."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from random import Random
from typing import Any

WORDS = [
    first + last
    for first in ("river", "stone", "cloud", "field", "storm")
    for last in ("", "bed", "side", "wall", "bird", "light")
]
SCHEMA = {"text": {"type": "string", "full_text_search": True}, "price": "float", "tags": "[]string"}

Body = dict[str, Any]
Post = Callable[[Body], Body]


def words(random: Random, most: int) -> str:
    return " ".join(WORDS[int(len(WORDS) * random.random() ** 2)] for _ in range(random.randint(1, most)))


def vector(random: Random) -> list[float]:
    centre = Random(random.randrange(40))
    return [round(centre.gauss(0, 1) + random.gauss(0, 0.5), 3) for _ in range(32)]


def write(random: Random, ids: Iterable[int], n_ids: int) -> Body:
    """Upserts these ids, and deletes a few of the others."""
    rows = {
        id: {
            "id": id,
            "vector": vector(random),
            "text": words(random, 12),
            "price": random.lognormvariate(0, 3) if random.random() < 0.9 else None,
            "shelf": random.randrange(20),
            "tags": random.sample(WORDS[:8], random.randrange(3)),
        }
        for id in ids
    }
    deletes = [id for id in random.sample(range(n_ids), 10) if id not in rows]
    return {
        "upsert_rows": list(rows.values()),
        "deletes": deletes,
        "schema": SCHEMA,
        "distance_metric": "cosine_distance",
    }


def condition(random: Random, depth: int = 0) -> list[Any]:
    if depth < 2 and random.random() < 0.3:
        return [random.choice(["And", "Or"]), [condition(random, depth + 1), ["Not", condition(random, depth + 1)]]]
    conditions: list[list[Any]] = [
        ["shelf", random.choice(["Eq", "NotEq", "Lt"]), random.randrange(20)],
        ["shelf", "In", random.sample(range(20), 5)],
        ["price", random.choice(["Lt", "Gte"]), random.lognormvariate(0, 3)],
        ["price", "Eq", None],
        ["id", "Gt", random.randrange(10_000)],
        ["tags", "ContainsAny", random.sample(WORDS[:8], 2)],
        ["text", "ContainsAllTokens", words(random, 2)],
    ]
    return random.choice(conditions)


def query(random: Random) -> tuple[str, Body]:
    """Returns a kind and a request."""
    text = ["text", "BM25", words(random, 4), {"last_as_prefix": random.random() < 0.2}]
    rows = {
        "limit": random.choice([1, 10, 100]),
        "include_attributes": random.sample(["price", "text"], random.randrange(3)),
    }
    order = [random.choice(["price", "shelf", "id"]), random.choice(["asc", "desc"])]
    totals: Body = {name: [name, "price"] for name in ("Sum", "Avg", "Min", "Max")}
    totals |= {"n": ["Count"], "shelves": ["Sum", "shelf"], "p": ["ApproxPercentile", "price", random.random()]}
    exact = {"rank_by": ["vector", "kNN", vector(random)], "filters": condition(random), **rows}
    per_shelf = {"include_attributes": ["shelf"], "limit": {"total": 12, "per": {"attributes": ["shelf"], "limit": 1}}}
    boost = {"rescore_by": ["Sum", [["Relevance"], ["Saturate", ["Attribute", "price"], {"midpoint": 2}]]]}
    stage: Body = random.choice([per_shelf, boost, per_shelf | boost | {"min_score": 1.2}, {"max_distance": 0.2}])
    kinds: dict[str, Body] = {
        "ANN with a stage": {"rank_by": ["vector", "ANN", vector(random)], **rows, **stage},
        "kNN with a stage": exact | stage | {"diversity": random.choice([None, 0.4])},
        "text with a stage": {"rank_by": text, **rows, **boost, **per_shelf},
        "ANN": {"rank_by": ["vector", "ANN", vector(random)], **rows},
        "kNN": exact,
        "text": {"rank_by": text, "offset": random.randrange(3), **rows},
        "highlight": {
            "rank_by": text,
            "compute_attributes": {"h": ["Highlight", "text"], "s": ["text", "BM25", "river"]},
            **rows,
        },
        "score": {"rank_by": ["Sum", [text, ["Saturate", ["Attribute", "price"], {"midpoint": 2}]]], **rows},
        "sort": {"rank_by": order, "cursor": True, **rows},
        "limit per group": {
            "rank_by": order,
            "include_attributes": ["shelf"],
            "limit": {"total": 30, "per": {"attributes": ["shelf"], "limit": 2}},
        },
        "search box": {
            "search": words(random, 3) + random.choice(["", " stonewal"]),
            "facets": ["shelf", "tags"],
            **rows,
        },
        "totals": {"aggregate_by": totals},
        "groups": {"aggregate_by": totals, "group_by": ["shelf", {"tag": ["ForEachUnique", "tags"]}], "limit": 50},
        "fusion": {"queries": [exact, {"rank_by": text, **rows}], "rerank_by": ["RRF"]},
    }
    kind, body = random.choice(list(kinds.items()))
    return kind, body | ({"filters": condition(random)} if kind != "fusion" and random.random() < 0.6 else {})


@dataclass
class Recall:
    """The true neighbours of the approximate queries, and how many each side found."""

    total: int = 0
    sharded: int = 0
    alone: int = 0


def compare(random: Random, count: int, sharded: Post, alone: Post, recall: Recall) -> None:
    """Checks that exact queries have the same response from both, and counts the recall of the others."""
    for _ in range(count):
        kind, body = query(random)
        answers = [post(body) for post in (sharded, alone)]
        if kind.startswith("ANN"):
            exact = {"filters": ["id", "Gte", 0], **body, "rank_by": ["vector", "kNN", body["rank_by"][2]]}
            truth = {row["id"] for row in alone(exact)["rows"]}
            has_threshold = body.keys() & {"min_score", "max_distance"}
            assert has_threshold or len(answers[0]["rows"]) == len(truth), body
            recall.total += len(truth)
            recall.sharded += sum(row["id"] in truth for row in answers[0]["rows"])
            recall.alone += sum(row["id"] in truth for row in answers[1]["rows"])
            continue
        # A cursor names its log position, which background work may advance between the two.
        positions = {answer.pop("performance")["as_of_seq"] for answer in answers}
        for answer in answers if len(positions) > 1 else []:
            answer.pop("next_cursor", None)
            answer.pop("billing", None)
        assert answers[0] == answers[1], (body, answers)
