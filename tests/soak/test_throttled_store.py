"""A server behind a store that allows 750 requests a second."""

import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from fleet import serve
from limiter import Limiter, most_within
from model import DECLARATION, draw_row, draw_text, draw_vector
from processes import BINARY

REQUESTS_PER_SECOND = 750
BURST = 50
N_QUERIES = 20
# The number of reads varies by half between runs, and must always exceed a second of the limit.
N_SEGMENTS = 60
SEGMENT_ROWS = 20
N_WRITERS = 2
# Merges would leave fewer files to read.
SETTINGS = {"compaction.enabled": "false"}


def load_segments(server, name, draw):
    rows = [draw_row(draw, id) for id in range(N_SEGMENTS * SEGMENT_ROWS)]
    for start in range(0, len(rows), SEGMENT_ROWS):
        server.post(f"/v2/namespaces/{name}", DECLARATION | {"upsert_rows": rows[start : start + SEGMENT_ROWS]})
        server.post(f"/v1/namespaces/{name}/flush", {})
    return rows


def write_steadily(server, name, is_over):
    n_rows = 0
    while not is_over.wait(0.05):
        server.post(f"/v2/namespaces/{name}", {"upsert_rows": [{"id": n_rows}]})
        n_rows += 1
    return n_rows


def hybrid_query(draw):
    ranks = [["vector", "ANN", draw_vector(draw)], ["text", "BM25", draw_text(draw, 10)]]
    return {"queries": [{"rank_by": rank_by, "limit": 50, "include_attributes": ["text"]} for rank_by in ranks]}


def test_twenty_cold_queries_and_steady_writes_succeed_on_a_throttling_store(processes, bucket, seed, show):
    draw = random.Random(seed)
    loader = serve(processes, BINARY, bucket.environment(), SETTINGS)
    names = [f"cold-{number}" for number in range(N_QUERIES)]
    # Copies have files of their own, so the queries share no read.
    rows = load_segments(loader, "original", draw)
    for name in names:
        loader.post(f"/v2/namespaces/{name}", {"copy_from_namespace": "original"})
    loader.stop()
    queries = {f"/v2/namespaces/{name}/query": hybrid_query(draw) for name in names}
    logs = [f"log-{number}" for number in range(N_WRITERS)]

    # `post` never retries, and fails on any status but 200.
    with Limiter(bucket.address, REQUESTS_PER_SECOND, BURST) as limiter, ThreadPoolExecutor(32) as pool:
        server = serve(processes, BINARY, bucket.environment(limiter.address), SETTINGS)
        is_over = threading.Event()
        writers = [pool.submit(write_steadily, server, name, is_over) for name in logs]
        time.sleep(1)
        started_at = time.monotonic()
        try:
            answers = list(pool.map(server.post, queries.keys(), queries.values()))
        finally:
            is_over.set()
            passed = [moment for moment in limiter.passed if moment >= started_at]
            refused = [moment for moment in limiter.refused if moment >= started_at]
            sent = sorted(passed + refused)
            show(
                f"in {time.monotonic() - started_at:.1f} s, {len(passed)} requests passed and {len(refused)} were "
                f"refused; the most in a second: {most_within(sent, 1)} sent, {most_within(passed, 1)} passed; "
                f"in a tenth: {most_within(sent, 0.1)} sent"
            )
        n_written = [writer.result() for writer in writers]
        show(f"{len(answers)} queries and {sum(n_written)} writes succeeded")
        for name, n_rows in zip(logs, n_written, strict=True):
            written = server.post(f"/v2/namespaces/{name}/query", {"rank_by": ["id", "asc"], "limit": 10_000})
            assert len(written["rows"]) == n_rows > 0
        server.stop()

    for result in (result for answer in answers for result in answer["results"]):
        assert len(result["rows"]) == 50
        assert all(row["text"] == rows[row["id"]]["text"] for row in result["rows"])
    assert len(passed) > REQUESTS_PER_SECOND, "the queries need less than a second of the store's limit"
    assert refused, "the store has never throttled"
    assert most_within(limiter.passed, 1) <= REQUESTS_PER_SECOND
