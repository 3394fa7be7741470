"""Reads that take several queries of the engine, beside writes, merges and garbage collection."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from node import Node

N_POINTS = 12
N_GENERATIONS = 40
NEAREST = {"query": [1, 0], "limit": N_POINTS}
WITH_PAYLOAD = {"limit": N_POINTS, "with_payload": True}
COLLECTING_AT_ONCE = ["--set=retention.history=0s", "--set=gc.interval=0s", "--set=cache.result_size=0B"]


def write(server, generation):
    """Replaces all points in one commit. Their scores and their payloads tell the generation."""
    points = [
        {"id": id, "vector": [generation, id], "payload": {"generation": generation, "team": id % 4}}
        for id in range(N_POINTS)
    ]
    server.call("PUT", "/points", {"points": points})


def read(server, path, body):
    """Repeats a read that has lost each of its attempts to the collector."""
    for _ in range(20):
        status, reply = server.send("POST", f"/collections/books/points/query{path}", body)
        if status != 503:
            break
    assert status == 200, reply
    return reply["result"]


def batch(server):
    results = read(server, "/batch", {"searches": [NEAREST] * 8})
    return [point["score"] for result in results for point in result["points"]]


def formula(server):
    body = {"prefetch": [NEAREST] * 8, "query": {"formula": "$score[0]"}} | WITH_PAYLOAD
    points = read(server, "", body)["points"]
    return [value for point in points for value in (point["score"], point["payload"]["generation"])]


def groups(server):
    body = {"query": [1, 0], "group_by": "team", "group_size": 4, "with_payload": True, "limit": 4}
    body["prefetch"] = NEAREST
    found = read(server, "/groups", body)["groups"]
    return [hit["payload"]["generation"] for group in found for hit in group["hits"]]


@pytest.mark.parametrize("is_compacted", [False, True], ids=["in the log", "merged and collected"])
def test_all_stages_of_a_read_see_one_state(processes, is_compacted):
    server = Node(processes, *COLLECTING_AT_ONCE)
    server.call("PUT", "", {"vectors": {"size": 2, "distance": "Dot"}})
    write(server, 1)
    is_done = threading.Event()

    def rewrite():
        for generation in itertools.takewhile(lambda _: not is_done.is_set(), itertools.count(2)):
            write(server, generation)
            if is_compacted:
                server.operate("compact")

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(rewrite)
        try:
            seen = set()
            while len(seen) < N_GENERATIONS and not writer.done():
                for search in (batch, formula, groups):
                    generations = search(server)
                    assert len(generations) >= N_POINTS and len(set(generations)) == 1, (search.__name__, generations)
                    seen.update(generations)
        finally:
            is_done.set()
        writer.result()
