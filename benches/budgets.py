"""Runs a fixed workload, and fails if a figure exceeds its baseline in budgets.json by more than its tolerance.

Counts of requests and bytes are the same on every machine. CPU is relative to compressing the same text with zlib in
the same run, and needs a release build. So is the time of the quickest request, which shows a wait that costs no CPU.
"""

import argparse
import json
import re
import sys
import tempfile
import time
import timeit
import zlib
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
from vectors.processes import folder_bytes
from vectors.report import table
from vectors.server import ADMIN, NAMESPACE, Server, encoded

BASELINE = Path(__file__).with_suffix(".json")
# Background reads may overtake those of a query, and processors differ in more than speed.
TOLERANCES = {"counts": 1.25, "cpu": 2.0, "time": 2.0}
SETTINGS = {"metrics.census": "false"}
N_ROWS = 10_000
N_REPEATS = 200
Row = Mapping[str, Any]
Figures = Iterator[tuple[str, float]]


def make_rows() -> list[Row]:
    random = np.random.default_rng(1)
    vectors = random.standard_normal((50, 64))[np.arange(N_ROWS) % 50] + 0.3 * random.standard_normal((N_ROWS, 64))
    texts = [" ".join(f"w{word}" for word in words) for words in random.zipf(1.3, (N_ROWS, 20)) % 5_000]
    return [{"id": n, "vector": encoded(vectors[n]), "text": texts[n], "shop": n % 97} for n in range(N_ROWS)]


def make_queries(row: Row) -> dict[str, str]:
    nearest = {"rank_by": ["vector", "ANN", row["vector"]], "limit": 10}
    text = {"rank_by": ["text", "BM25", "w7 w50 w300"], "limit": 10}
    queries = {
        "vector": nearest,
        "filtered vector": {**nearest, "filters": ["shop", "Lt", 10]},
        "text": text,
        "hybrid": {"queries": [nearest, text], "rerank_by": ["RRF"]},
        "by id": {"filters": ["id", "Eq", 5], "limit": 1, "include_attributes": True},
        "groups": {"aggregate_by": {"n": ["Count"]}, "group_by": ["shop"]},
    }
    return {name: json.dumps(query) for name, query in queries.items()}


def load(server: Server, rows: list[Row]) -> None:
    schema = {"text": {"type": "string", "full_text_search": True}}
    server.client.ask(
        "POST", NAMESPACE, json.dumps({"upsert_rows": rows, "schema": schema, "distance_metric": "cosine_distance"})
    )
    server.client.ask("POST", f"{ADMIN}/compact")


def store_writes(server: Server) -> tuple[float, float]:
    """Returns the requests and the bytes with which the server has created objects."""
    text = server.client.exchange("GET", "/metrics", "").decode()

    def total(unit: str) -> float:
        values = re.findall(rf'^elacsym_store_{unit}_total{{operation="create".*}} (\S+)$', text, re.MULTILINE)
        assert values, f"no metric of store {unit}"
        return sum(map(float, values))

    return total("requests"), total("bytes")


def measure_counts(binary: str, store: str, rows: list[Row]) -> Figures:
    yield "stored bytes", folder_bytes(store)
    for name, query in make_queries(rows[0]).items():
        with Server(binary, store, SETTINGS) as server:
            cost = server.client.ask("POST", f"{NAMESPACE}/query", query)["performance"]
            yield f"cold {name}, requests", cost["store_gets"]
            yield f"cold {name}, bytes", cost["store_bytes"]
    with Server(binary, store, SETTINGS) as server:
        server.client.ask("POST", NAMESPACE, json.dumps({"upsert_rows": rows[:1]}))
        for size in (1, 10, 100, 1_000):
            before = store_writes(server)
            server.client.ask("POST", NAMESPACE, json.dumps({"upsert_rows": rows[:size]}))
            for unit, end, start in zip(("requests", "bytes"), store_writes(server), before, strict=True):
                yield f"write of {size}, {unit}", end - start


def make_requests(rows: list[Row]) -> list[tuple[str, str, str]]:
    """Returns the name, path and body of each timed request."""
    requests = [(f"warm {name}", "/query", query) for name, query in make_queries(rows[0]).items()]
    return requests + [(f"write of {size}", "", json.dumps({"upsert_rows": rows[:size]})) for size in (1, 10, 100)]


def yardstick_seconds(rows: list[Row]) -> float:
    text = " ".join(row["text"] for row in rows[:100]).encode()
    start = time.process_time()
    for _ in range(N_REPEATS):
        zlib.compress(text)
    return (time.process_time() - start) / N_REPEATS


def measure_cpu(binary: str, store: str, rows: list[Row]) -> Figures:
    def relative_cpu(server: Server, path: str, body: str) -> float:
        start = server.cpu_seconds()
        for _ in range(N_REPEATS):
            server.client.exchange("POST", NAMESPACE + path, body)
        return (server.cpu_seconds() - start) / N_REPEATS / yardstick_seconds(rows)

    with Server(binary, store, SETTINGS) as server:
        for name, path, body in make_requests(rows):
            yield f"{name}, CPU", round(sorted(relative_cpu(server, path, body) for _ in range(5))[2], 3)


def measure_time(binary: str, rows: list[Row]) -> Figures:
    # In memory, since disks differ far more than processors.
    with Server(binary, "memory://", SETTINGS) as server:
        load(server, rows)
        for name, path, body in make_requests(rows):
            request = partial(server.client.exchange, "POST", NAMESPACE + path, body)
            seconds = min(timeit.repeat(request, number=1, repeat=N_REPEATS))
            yield f"{name}, time", round(seconds / yardstick_seconds(rows), 3)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server")
    parser.add_argument("--counts", action="store_true", help="leave out CPU and time")
    parser.add_argument("--save", action="store_true", help="make this run the baseline")
    arguments, rows = parser.parse_args(), make_rows()
    with tempfile.TemporaryDirectory() as store:
        with Server(arguments.server, store, SETTINGS) as server:
            load(server, rows)
        measured = {"counts": dict(measure_counts(arguments.server, store, rows))}
        if not arguments.counts:
            measured["cpu"] = dict(measure_cpu(arguments.server, store, rows))
            measured["time"] = dict(measure_time(arguments.server, rows))
    baseline = json.loads(BASELINE.read_text())
    if arguments.save:
        baseline |= measured
        BASELINE.write_text(json.dumps(baseline, indent=2) + "\n")
    lines = [
        [
            name,
            f"{value:,}",
            f"{baseline[kind][name]:,}",
            "over budget" if value > TOLERANCES[kind] * baseline[kind][name] else "",
        ]
        for kind, figures in measured.items()
        for name, value in figures.items()
    ]
    print(table(["figure", "measured", "baseline", ""], lines, 1))
    if any(line[-1] for line in lines):
        sys.exit("budgets: a figure is over budget; if that is intended, run again with --save")


if __name__ == "__main__":
    main()
