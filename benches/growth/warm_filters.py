"""Warm queries with a filter beside those without one, on the flushed rows of the application's benchmark."""

import json
import statistics
from pathlib import Path

from application.asking import is_cached
from application.goals import HEAD, cells
from application.queries import Workload, recall, take
from application.store import NO_MERGES
from vectors.datasets import nearest
from vectors.processes import timed, wait_idle, wait_until
from vectors.report import table
from vectors.server import NAMESPACE, Server

from . import goals
from .bench import ROUNDS, Bench
from .filters import filters_for, loaded_application

ROUND_QUERIES = 100
WARMUP_ROUNDS = 3
LEGEND = "The server's CPU for a warm query for ten rows with their text and tenant. Medians of {rounds} rounds."


def ask(server: Server, bodies: list[bytes]) -> tuple[float, list[list[str]]]:
    """Returns the CPU seconds of a query, and the ids that each found."""
    server.client.reconnect()
    requests = [("POST", f"{NAMESPACE}/query", body) for body in bodies]
    cpu, _, texts = timed(server.client.exchange, requests, server.cpu_seconds)
    return cpu, [[row["id"] for row in json.loads(text)["rows"]] for text in texts]


def draw_queries(workload: Workload) -> tuple[dict[str, list[bytes]], dict[str, list[set[str]]], dict[str, float]]:
    """Returns for each filter the bodies of its queries, their nearest rows, and the share of the rows that match."""
    bodies: dict[str, list[bytes]] = {}
    truths: dict[str, list[set[str]]] = {}
    shares: dict[str, float] = {}
    for query in take(workload.stream("vector"), ROUND_QUERIES):
        assert query.vector is not None
        for name, condition, places in filters_for(workload, query.vector):
            body = json.loads(query.body()) | ({"filters": condition} if condition else {})
            bodies.setdefault(name, []).append(json.dumps(body).encode())
            (truth,) = nearest(workload.columns["vector"], query.vector[None], [places])
            truths.setdefault(name, []).append(set(workload.columns["id"][truth]))
            shares[name] = shares.get(name, 0) + len(places) / workload.count / ROUND_QUERIES
    return bodies, truths, shares


def measure(bench: Bench, passages: Path, count: int) -> str:
    workload, store = loaded_application(bench, passages, count)
    bodies, truths, shares = draw_queries(workload)
    with store.serve_copy(NO_MERGES) as server:
        wait_until(lambda: is_cached(server))
        for _ in range(WARMUP_ROUNDS):
            for own_bodies in bodies.values():
                ask(server, own_bodies)
            wait_idle(server.process, server.claimed)
        rounds = [{name: ask(server, own_bodies) for name, own_bodies in bodies.items()} for _ in range(ROUNDS)]
    lines = []
    for name, truth in truths.items():
        cpu = statistics.median(one[name][0] for one in rounds)
        ratio = statistics.median(one[name][0] / one["none"][0] for one in rounds)
        hits = goals.recall_cell(recall(rounds[-1][name][1], truth))
        target = goals.FAR_FILTER if name == "the 1 farthest topics" else None
        lines.append([name, f"{shares[name]:.2%}", hits, f"{1e6 * cpu:,.0f}", f"{ratio:.2f}", *cells(target, [ratio])])
    head = ["filter", "matches", "recall@10", "query, us", "x none", *HEAD]
    return f"{LEGEND.format(rounds=ROUNDS)}\n\n{table(head, lines, 1)}"
