"""Sends queries to a server, and warms it up."""

import json
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from vectors.processes import timed, wait_idle, wait_until
from vectors.server import ADMIN, NAMESPACE, Server

from .queries import Query, take

UUID_LENGTH = 36
WARMUP_STEPS = 10
WARMUP_STEP_QUERIES = 10
WARMUP_SECONDS_MAX = 3


@dataclass(frozen=True)
class Answers:
    # Of the whole server, for each query.
    cpu_seconds: float
    wall_seconds: Sequence[float]
    # For each query, the UUIDs in the ids of its rows.
    found: Sequence[Sequence[str]]
    performance: Sequence[Mapping[str, Any]]


def ask(server: Server, queries: Sequence[Query]) -> Answers:
    requests = [("POST", f"{NAMESPACE}/query", query.body()) for query in queries]
    cpu, taken, texts = timed(server.client.exchange, requests, server.cpu_seconds)
    answers = [json.loads(text) for text in texts]
    pages = [answer.get("results", [answer])[0]["rows"] for answer in answers]
    for query, rows in zip(queries, pages, strict=True):
        assert all(name in row for row in rows for name in query.returned), rows
    found = [[row["id"][-UUID_LENGTH:] for row in rows] for rows in pages]
    return Answers(cpu, taken, found, [answer["performance"] for answer in answers])


def warm_up(server: Server, streams: Mapping[str, Iterator[Query]]) -> dict[str, float]:
    """Fills the caches, with queries that do not come again. Returns the CPU seconds of each kind in the end."""
    server.client.reconnect()
    wait_until(lambda: is_cached(server))
    costs = {}
    for kind, stream in streams.items():
        # All are taken, so that the queries that follow do not depend on the speed of the server.
        steps = [take(stream, WARMUP_STEP_QUERIES) for _ in range(WARMUP_STEPS)]
        deadline = time.monotonic() + WARMUP_SECONDS_MAX
        for queries in steps:
            costs[kind] = ask(server, queries).cpu_seconds
            if time.monotonic() > deadline:
                break
    wait_idle(server.process, server.claimed)
    return costs


def is_cached(server: Server) -> bool:
    server.client.socket.sendall(f"GET {ADMIN}/hint_cache_warm HTTP/1.1\r\nhost: localhost\r\n\r\n".encode())
    status, text = server.client.receive()
    assert status == 202, text
    return bool(json.loads(text)["done"])
