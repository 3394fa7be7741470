"""Servers on a store that asks for fewer requests."""

import base64
import random
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from proxy import RateLimit, error

DIMENSIONS = 256
# The queries share most reads of so small a namespace, and send under a hundred requests together.
REQUESTS_PER_SECOND = 20


@pytest.mark.parametrize("status, code", [(503, "SlowDown"), (400, "ThrottlingException"), (429, "")])
def test_query_new_namespace_and_flush_outlast_three_seconds_of_throttling(processes, store, status, code):
    server = processes.serve(store.settings)
    server.write(1)
    end = time.monotonic() + 3
    store.quirk = lambda request: time.monotonic() < end and error(status, code)
    with ThreadPoolExecutor(3) as pool:
        query = pool.submit(server.ids)
        creation = pool.submit(server.post, "/v2/namespaces/new", {"upsert_rows": [{"id": 1}]})
        flush = pool.submit(server.operate, "flush")
        assert query.result() == [1]
        assert creation.result()["rows_affected"] == 1
        flush.result()
    assert time.monotonic() >= end


def test_twenty_cold_queries_and_steady_writes_succeed_on_a_store_with_a_rate_limit(processes, store):
    draw = random.Random(1)

    def vector():
        values = [draw.gauss(0, 1) for _ in range(DIMENSIONS)]
        return base64.b64encode(struct.pack(f"<{DIMENSIONS}f", *values)).decode()

    loader = processes.serve(store.settings)
    for start in range(0, 16_000, 2_000):
        rows = [{"id": id, "vector": vector(), "text": f"row {id}"} for id in range(start, start + 2_000)]
        loader.post("/v2/namespaces/books", {"upsert_rows": rows, "distance_metric": "cosine_distance"})
    loader.operate("compact")
    loader.stop()

    server = processes.serve(store.settings)
    store.quirk = RateLimit(REQUESTS_PER_SECOND)
    is_over = threading.Event()

    def write():
        n_rows = 0
        while not is_over.wait(0.1):
            server.post("/v2/namespaces/log", {"upsert_rows": [{"id": n_rows}]})
            n_rows += 1
        return n_rows

    queries = [["vector", "ANN", vector()] for _ in range(20)]
    with ThreadPoolExecutor(21) as pool:
        writes = pool.submit(write)
        try:
            answers = list(pool.map(lambda rank_by: server.query(rank_by, 10), queries))
        finally:
            is_over.set()
    assert [len(answer["rows"]) for answer in answers] == [10] * 20
    assert max(store.quirk.counts.values()) > REQUESTS_PER_SECOND, "the store has never throttled"
    written = server.post("/v2/namespaces/log/query", {"rank_by": ["id", "asc"], "limit": 10_000})
    assert len(written["rows"]) == writes.result() > 0
