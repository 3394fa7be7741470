"""The cost of document operations, estimates and the result cache: benches/run documents

One client sends requests over one connection to a server on a local directory. Printed: medians of interleaved rounds.
"""

import json
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Callable

from vectors.server import Client, Server

ROWS, DIMS, OPERATIONS, QUERIES, ROUNDS = 20_000, 128, 1_000, 300, 7
NS, QUERY = "/v1/namespaces/b", "/v2/namespaces/b/query"

Request = tuple[str, str, object]


def vector() -> list[float]:
    return [round(random.random(), 3) for _ in range(DIMS)]


def row() -> dict[str, object]:
    return {"vector": vector(), "n": random.randrange(100)}


def mixed() -> list[tuple[str, int, dict[str, object]]]:
    """Returns operations of all five kinds, each of which succeeds."""
    steps: list[tuple[str, dict[str, object]]] = [
        ("update_metadata", {"n": 1}),
        ("soft_delete", {}),
        ("restore", {}),
        ("delete", {}),
    ]
    keys = random.sample(range(ROWS), OPERATIONS // 5)
    return [(op, key, fields) for key in keys for op, fields in [*steps, ("upsert", row())]]


def single(op: str, key: int, fields: dict[str, object]) -> Request:
    method = {"upsert": "PUT", "update_metadata": "PATCH", "delete": "DELETE"}.get(op, "POST")
    return method, f"{NS}/documents/{key}" + (f"/{op.replace('_', '-')}" if method == "POST" else ""), fields


def batch() -> list[Request]:
    return [("POST", f"{NS}/batch", {"operations": [{"op": op, "id": key} | fields for op, key, fields in mixed()]})]


def changes(*ops: str) -> list[Request]:
    return [
        single(op, key, {} if op == "delete" else row()) for key in random.sample(range(ROWS), QUERIES) for op in ops
    ]


def queries(path: str, count: int = QUERIES, **options: object) -> list[Request]:
    common = {"limit": 10, "filters": "n < 50", "include_attributes": ["n"]} | options
    return [("POST", path, {"rank_by": ["vector", "ANN", vector()]} | common) for _ in range(count)]


def seconds(client: Client, requests: list[Request]) -> float:
    encoded = [(method, path, json.dumps(body).encode()) for method, path, body in requests]
    began = time.perf_counter()
    for method, path, body in encoded:
        answer = client.exchange(method, path, body)
        assert b'"errors":[{' not in answer, answer
    return time.perf_counter() - began


# Each group is compared with its first member.
GROUPS: list[dict[str, Callable[[], list[Request]]]] = [
    {
        "a new query": lambda: queries(QUERY),
        "with explain": lambda: queries(QUERY, explain=True),
        "its estimate": lambda: queries(f"{NS}/query/estimate"),
        "a repeated query": lambda: queries(QUERY, 1) * QUERIES,
    },
    {"one batch": batch, "separate requests": lambda: [single(*operation) for operation in mixed()]},
    {"patches": lambda: changes("update_metadata"), "deletes and inserts": lambda: changes("delete", "upsert")},
]


def measure(client: Client) -> None:
    rows = [{"id": key} | row() for key in range(ROWS)]
    seconds(client, [("POST", "/v2/namespaces/b", {"upsert_rows": rows, "distance_metric": "cosine_distance"})])
    seconds(client, [("POST", f"{NS}/flush", {})])
    for group in GROUPS:
        rounds = [{name: seconds(client, make()) for name, make in group.items()} for _ in range(ROUNDS)]
        for name in group:
            ratio = statistics.median(times[name] / times[next(iter(group))] for times in rounds)
            print(f"{name:<22}{1e3 * statistics.median(times[name] for times in rounds):9.1f} ms {ratio:7.2f} x")


def main() -> None:
    random.seed(1)
    with tempfile.TemporaryDirectory() as bucket, Server(sys.argv[1], bucket, {"cache.result_size": "32MiB"}) as server:
        measure(server.client)


if __name__ == "__main__":
    main()
