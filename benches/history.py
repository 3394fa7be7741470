"""The cost of branches, feeds, merges, backups and restores: benches/run history [ROWS]

A server on a local directory holds ROWS (default a million) random vectors with two attributes. The full backup is
compared with `cp -r` and `sync` of the same bucket.
"""

import contextlib
import http.client
import json
import pathlib
import random
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from typing import Any

from vectors.server import Server

DIMS, BATCH, BRANCHES, EDITS = 128, 100_000, 21, 1_000
NS = "/v1/namespaces/b"


def send(server: Server, method: str, path: str, body: object = None) -> Any:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.port)) as connection:
        connection.request(method, path, body if isinstance(body, bytes) else json.dumps(body or {}))
        response = connection.getresponse()
        answer = json.loads(response.read())
    assert response.status in (200, 202), answer
    return answer


def timed(server: Server, path: str, body: object = None) -> tuple[float, Any]:
    """Posts a request and waits for the operation that it may start. Returns the milliseconds and the result."""
    began = time.perf_counter()
    answer = send(server, "POST", path, body)
    token = answer.get("token")
    while answer.get("status") == "running":
        time.sleep(0.05)
        answer = send(server, "GET", f"{NS}/operations/{token}")
    return 1e3 * (time.perf_counter() - began), answer["result"]["success"] if token else answer


def digest(bucket: pathlib.Path) -> str:
    """Returns the count and the checksum of all documents, from a full scan."""
    command = [sys.argv[1], "fsck", "--sum", "--storage-url", str(bucket), "b"]
    lines = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    return next(line for line in lines if "sum" in line)


def ndjson(keys: range) -> bytes:
    rows = ({"id": key, "vector": list(random.randbytes(DIMS)), "n": key % 100, "title": f"no. {key}"} for key in keys)
    return "\n".join(map(json.dumps, rows)).encode()


def report(what: str, ms: float, answer: Any, *fields: str) -> None:
    print(f"{what:<28}{ms:10.1f} ms  " + ", ".join(f"{field} {answer[field]}" for field in fields))


def measure_branches(server: Server, rows: int) -> None:
    def nearest(name: str) -> tuple[float, Any]:
        query = {"rank_by": ["vector", "ANN", [1.0] * DIMS], "limit": 10, "include_attributes": ["title"]}
        ms, answer = timed(server, f"/v2/namespaces/{name}/query", query)
        return ms, answer["performance"]

    report("first query of the source", *nearest("b"), "cache_temperature", "store_bytes")
    times = [timed(server, f"/v2/namespaces/c{n}", {"branch_from_namespace": "b"})[0] for n in range(BRANCHES)]
    print(f"branch: first {times[0]:.1f} ms, median {statistics.median(times):.1f} ms, slowest {max(times):.1f} ms")
    report("first query of a branch", *nearest("c0"), "cache_temperature", "store_bytes")
    patches = [{"id": key, "n": -1} for key in random.sample(range(rows), EDITS)]
    report("scattered patches", *timed(server, "/v2/namespaces/c0", {"patch_rows": patches}), "rows_patched")
    ms, page = timed(server, "/v2/namespaces/c0/query", {"since": {"snapshot": "merge-base"}})
    report("their feed", ms, {"rows": len(page["rows"])}, "rows")
    report("their merge", *timed(server, f"{NS}/merge", {"from": "c0"}), "rows_upserted")


def main() -> None:
    random.seed(1)
    rows = int(sys.argv[2]) if len(sys.argv) > 2 else 1_000_000
    with tempfile.TemporaryDirectory() as folder:
        bucket = pathlib.Path(folder, "bucket")
        settings = {"backup.url": f"{folder}/vault", "compaction.enabled": "false"}
        with Server(sys.argv[1], bucket, settings) as server:
            for first in range(0, rows, BATCH):
                keys = range(first, min(first + BATCH, rows))
                send(server, "POST", f"{NS}/bulk?format=ndjson&distance_metric=cosine_distance", ndjson(keys))
            send(server, "POST", f"{NS}/flush")
            began = time.perf_counter()
            subprocess.run(["cp", "-r", bucket, f"{folder}/copy"], check=True)
            subprocess.run(["sync", "-f", folder], check=True)
            report("cp -r and sync", 1e3 * (time.perf_counter() - began), {})
            report("full backup", *timed(server, f"{NS}/backups", {"name": "full"}), "rows", "copied_bytes")
            measure_branches(server, rows)
            report("next backup", *timed(server, f"{NS}/backups", {"name": "next"}), "rows", "copied_bytes")
        before = digest(bucket)
        shutil.rmtree(bucket)
        with Server(sys.argv[1], bucket, settings) as server:
            report("restore to a wiped bucket", *timed(server, f"{NS}/backups/next/restore"), "rows", "copied_bytes")
        after = digest(bucket)
        print(f"before  {before}\nafter   {after}")
        assert before.split()[-1] == after.split()[-1]


if __name__ == "__main__":
    main()
