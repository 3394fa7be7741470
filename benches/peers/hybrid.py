"""What a hybrid search takes beside its two sides alone, over HTTP.

    PYTHONPATH=benches python benches/peers/hybrid.py SERVER FOLDER

SERVER is the release binary, FOLDER as `text.py` has it. 100,000 paragraphs get a vector each, their words hashed into signed
buckets. Each query is asked for its hundred nearest, for its hundred best by BM25, and for the ten best of both, fused by
ranks, in rounds that take turns.
"""

import argparse
import gzip
import itertools
import json
import pathlib
import re
import tempfile
import zlib

import numpy as np
from text import NAMESPACE
from vectors.processes import timed
from vectors.server import Server, encoded

ROWS = 100_000
DIMS = 128
BATCH = 5_000
ROUNDS = 5


def hashed(text):
    vector = np.zeros(DIMS, np.float32)
    for word in re.findall(r"\w+", text.lower()):
        number = zlib.crc32(word.encode())
        vector[number % DIMS] += 1 if number >> 31 else -1
    return vector / max(np.linalg.norm(vector), 1e-9)


def fill(server, texts):
    schema = {"text": {"type": "string", "full_text_search": True}, "vector": {"type": f"[{DIMS}]f32", "ann": True}}
    for start in range(0, len(texts), BATCH):
        some = texts[start : start + BATCH]
        columns = {
            "id": list(range(start, start + len(some))),
            "text": some,
            "vector": [encoded(hashed(text)) for text in some],
        }
        body = {"upsert_columns": columns, "schema": schema, "distance_metric": "cosine_distance"}
        server.client.ask("POST", NAMESPACE, json.dumps(body))
    server.client.ask("POST", "/v1/namespaces/text/flush")


def sides(query):
    nearest = {"rank_by": ["vector", "ANN", encoded(hashed(query))], "limit": 100}
    best = {"rank_by": ["text", "BM25", query], "limit": 100}
    return {"nearest": nearest, "text": best, "both": {"queries": [nearest, best], "rerank_by": ["RRF"], "limit": 10}}


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("server")
    parser.add_argument("folder", type=pathlib.Path)
    arguments = parser.parse_args()
    with gzip.open(arguments.folder / "paragraphs.ndjson.gz", "rt", encoding="utf-8") as lines:
        texts = [json.loads(line)["text"] for line in itertools.islice(lines, ROWS)]
    queries = json.loads((arguments.folder / "queries.json").read_text())
    with tempfile.TemporaryDirectory() as bucket:
        server = Server(arguments.server, bucket)
        try:
            fill(server, texts)
            taken = {}
            # In the first round caches fill.
            for number in range(ROUNDS + 1):
                for kind in ("nearest", "text", "both"):
                    asked = [("POST", f"{NAMESPACE}/query", json.dumps(sides(query)[kind])) for query in queries]
                    cpu, wall, _ = timed(server.client.ask, asked, server.cpu_seconds)
                    if number:
                        taken.setdefault(kind, []).append((cpu, wall))
        finally:
            server.stop()
    for kind, rounds in taken.items():
        cpu = np.median([cpu for cpu, _ in rounds]) * 1e6
        p50, p99 = np.percentile(np.concatenate([wall for _, wall in rounds]), [50, 99]) * 1e6
        print(f"  {kind:<8} CPU {cpu:6.0f} us  p50 {p50:6.0f}  p99 {p99:6.0f}", flush=True)


if __name__ == "__main__":
    main()
