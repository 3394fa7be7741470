"""The same rows and queries through Qdrant's API and through our own: benches/run qdrant FOLDER

FOLDER is the set `passages-256` of docs/testing.md. Then it fills many small collections, and tells the peak of memory.
"""

import argparse
import json
import statistics
import tempfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
from vectors.arguments import names, pair
from vectors.datasets import K
from vectors.processes import timed, wait_idle
from vectors.report import table
from vectors.server import ADMIN, NAME, NAMESPACE, Client, Server

from .asking import ask, warm_up
from .queries import VECTOR_KINDS, Query, Workload, recall, take
from .rows import BLOCK_ROWS, PASSAGE_BYTES, Rows, Shape

# Qdrant's API has no search by words. Its formulas have other curves than `Decay`.
KINDS = (*VECTOR_KINDS, "grouped", "newest", "by-id")
PAYLOAD = ("text", "tenant", "topic", "at")
# Below the server's own port, so that both APIs have the same listener.
COLLECTIONS = "/qdrant/collections"
COLLECTION = f"{COLLECTIONS}/{NAME}"
LISTENER = {"qdrant.listen": "127.0.0.1:0"}
SMALL_POINTS = 200
SMALL_DIMS = 768
# The defaults of a container with 1 GiB.
SMALL_MEMORY = {"cache.memory": "512MiB", "tail.node_size": "256MiB", "query.memory": "256MiB"}


def request(query: Query) -> tuple[str, str, str]:
    body: dict[str, Any] = {"limit": K, "with_payload": query.returned or False}
    if query.tenant:
        body["filter"] = {"must": [{"key": "tenant", "match": {"value": query.tenant}}]}
    if query.vector is not None:
        body["query"] = query.vector.tolist()
    routes: dict[str, tuple[str, dict[str, Any]]] = {
        "grouped": ("/query/groups", {"group_by": "tenant", "group_size": 1}),
        "newest": ("/scroll", {"order_by": {"key": "at", "direction": "desc"}}),
        "by-id": ("", {"ids": [query.id]}),
    }
    path, more = routes.get(query.kind, ("/query", {}))
    return "POST", f"{COLLECTION}/points{path}", json.dumps({**body, **more})


def ids_of(result: Any) -> list[str]:
    if isinstance(result, dict):
        result = result["points"] if "points" in result else [group["hits"][0] for group in result["groups"]]
    return [point["id"] for point in result]


def ask_collection(server: Server, queries: Sequence[Query]) -> tuple[float, list[list[str]]]:
    server.client.reconnect()
    cpu, _, texts = timed(server.client.exchange, [request(query) for query in queries], server.cpu_seconds)
    return cpu, [ids_of(json.loads(text)["result"]) for text in texts]


def load(server: Server, workload: Workload, is_collection: bool) -> float:
    """Returns the CPU seconds to the finished index."""
    rows, client = workload.rows, server.client
    client.reconnect()
    if is_collection:
        client.ask("PUT", COLLECTION, json.dumps({"vectors": {"size": rows.vectors.shape[1], "distance": "Cosine"}}))
    for number in range(workload.count // BLOCK_ROWS):
        block = rows.block(number)
        if is_collection:
            payloads = [
                dict(zip(PAYLOAD, one, strict=True))
                for one in zip(*(block[name].tolist() for name in PAYLOAD), strict=True)
            ]
            batch = {"ids": block["id"].tolist(), "vectors": block["vector"].tolist(), "payloads": payloads}
            client.ask("PUT", f"{COLLECTION}/points", json.dumps({"batch": batch}))
        else:
            client.ask("POST", NAMESPACE, rows.upsert(block))
    client.ask("POST", f"{ADMIN}/flush")
    server.finish_index()
    wait_idle(server.process, server.claimed)
    return server.cpu_seconds()


def compare(given: argparse.Namespace) -> str:
    workload = Workload(Rows(Shape(given.folder, given.seed, 5 * PASSAGE_BYTES, "uuid")), given.rows)
    with (
        tempfile.TemporaryDirectory() as home,
        Server(given.server, f"{home}/own") as own,
        Server(given.server, f"{home}/collection", LISTENER) as other,
    ):
        first, second = load(own, workload, False), load(other, workload, True)
        lines = [["load", f"{1e3 * first:,.0f}", f"{1e3 * second:,.0f}", f"{second / first:.2f}", "", ""]]
        for kind in given.kinds:
            stream = workload.stream(kind)
            warm_up(own, {kind: stream})
            warm_up(other, {})
            ask_collection(other, take(stream, 200))
            turns = [take(stream, given.queries) for _ in range(given.rounds)]
            ours, theirs = [], []
            for queries in turns:
                own.client.reconnect()
                answers = ask(own, queries)
                ours.append((answers.cpu_seconds, [list(ids) for ids in answers.found]))
                theirs.append(ask_collection(other, queries))
            found = [[ids for _, some in rounds for ids in some] for rounds in (ours, theirs)]
            truth = workload.truth([query for queries in turns for query in queries])
            assert found[0] == found[1] if kind in ("newest", "by-id") else all(found[1]), kind
            costs = [f"{1e3 * statistics.median(cpu for cpu, _ in rounds):.2f}" for rounds in (ours, theirs)]
            ratio = statistics.median(two[0] / one[0] for one, two in zip(ours, theirs, strict=True))
            lines.append(
                [kind, *costs, f"{ratio:.2f}", *(f"{recall(ids, truth):.3f}" if truth else "" for ids in found)]
            )
    head = ["kind", "own API, CPU ms", "Qdrant's", "ratio", "own recall@10", "Qdrant's"]
    return f"{given.rows:,} rows, seed {given.seed}, warm and flushed.\n\n{table(head, lines, 1)}"


def visit(client: Client, count: int, queries: Sequence[list[float]]) -> None:
    for number in range(count):
        body = json.dumps({"query": queries[number % len(queries)], "with_payload": True})
        points = client.ask("POST", f"{COLLECTIONS}/c{number}/points/query", body)["result"]["points"]
        assert len(points) == K and points[0]["id"] == number % len(queries), points


def many(given: argparse.Namespace) -> str:
    """Fills the collections and searches each twice, on one server and then on a new one."""
    rows = Rows(Shape(given.folder, given.seed, 5 * PASSAGE_BYTES, "uuid"))
    vectors = np.asarray(rows.vectors).reshape(-1)[: SMALL_POINTS * SMALL_DIMS].reshape(SMALL_POINTS, -1).tolist()
    payloads = [{"text": text} for text in rows.block(0)["text"][:SMALL_POINTS]]
    batch = json.dumps({"batch": {"ids": list(range(SMALL_POINTS)), "vectors": vectors, "payloads": payloads}})
    settings, peaks = json.dumps({"vectors": {"size": SMALL_DIMS, "distance": "Cosine"}}), []
    with tempfile.TemporaryDirectory() as home:
        for is_new in (True, False):
            with Server(given.server, home, LISTENER | SMALL_MEMORY | dict(given.set)) as server:
                for number in range(given.collections if is_new else 0):
                    server.client.ask("PUT", f"{COLLECTIONS}/c{number}", settings)
                    server.client.ask("PUT", f"{COLLECTIONS}/c{number}/points", batch)
                for _ in range(2):
                    visit(server.client, given.collections, vectors)
                peaks.append(server.peak_mib())
    return (
        f"{given.collections:,} collections of {SMALL_POINTS} points with {SMALL_DIMS} dimensions: a peak of "
        f"{peaks[0]:,.0f} MiB while they are filled and searched, and of {peaks[1]:,.0f} MiB after a restart."
    )


def main() -> None:
    parser = argparse.ArgumentParser(prog="qdrant", description=__doc__)
    add = parser.add_argument
    add("server", metavar="SERVER", help="the release binary")
    add("folder", metavar="FOLDER", type=Path)
    add("--rows", type=int, default=100_000, help=f"a multiple of {BLOCK_ROWS}, or 0 (%(default)s)")
    add("--collections", type=int, default=1_000, help="the small ones, or 0 (%(default)s)")
    add("--kinds", type=partial(names, KINDS), default=list(KINDS), help=f"some of {','.join(KINDS)}")
    add("--queries", type=int, default=100, help="of each kind, in a round (%(default)s)")
    add("--rounds", type=int, default=5, help="(%(default)s)")
    add("--seed", type=int, default=1, help="of the rows and the queries (%(default)s)")
    add("--set", metavar="KEY=VALUE", type=pair, action="append", default=[], help="a setting for the small ones")
    given = parser.parse_args()
    if given.rows:
        print(compare(given), flush=True)
    if given.collections:
        print(many(given))


if __name__ == "__main__":
    main()
