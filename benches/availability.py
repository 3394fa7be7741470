"""Measures the share of requests that two servers on one store answer, while they are killed and restarted in turns.

Like a load balancer, a client sends a failed request once more, to the other server. Reads must see the last write.
"""

import argparse
import http.client
import json
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

from vectors.server import NAMESPACE, Server

SETTINGS = {"flush.size": "64KiB"}
TIMEOUT_SECONDS = 2
PAUSE_SECONDS = 0.02


def send(servers: list[Server], first: int, path: str, body: object, outcomes: Counter[str]) -> Any:
    """Returns the response, or None if both servers fail."""
    for attempt, outcome in enumerate(("answered at once", "answered by the other server")):
        port = servers[(first + attempt) % 2].port
        try:
            with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)) as connection:
                connection.request("POST", NAMESPACE + path, json.dumps(body), {"content-type": "application/json"})
                response = connection.getresponse()
                reply = json.loads(response.read())
        except (OSError, http.client.HTTPException):
            continue
        if response.status == 200:
            outcomes[outcome] += 1
            return reply
    outcomes["not answered"] += 1
    return None


def write_and_read(servers: list[Server], deadline: float) -> Counter[str]:
    outcomes: Counter[str] = Counter()
    n_written = 0
    while time.monotonic() < deadline:
        if send(servers, n_written, "", {"upsert_rows": [{"id": n_written, "text": "x" * 500}]}, outcomes):
            n_written += 1
            if reply := send(servers, n_written, "/query", {"aggregate_by": {"n": ["Count"]}}, outcomes):
                assert reply["aggregations"]["n"] == n_written, (reply, n_written)
        time.sleep(PAUSE_SECONDS)
    return outcomes


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server")
    parser.add_argument("--seconds", type=float, default=900)
    parser.add_argument("--kill-every", type=float, default=5, help="seconds")
    arguments, n_kills = parser.parse_args(), 0
    with tempfile.TemporaryDirectory() as store, ThreadPoolExecutor() as pool:
        servers = [Server(arguments.server, store, SETTINGS) for _ in range(2)]
        client = pool.submit(write_and_read, servers, time.monotonic() + arguments.seconds)
        try:
            while not client.done():
                time.sleep(arguments.kill_every)
                servers[n_kills % 2].process.kill()
                servers[n_kills % 2].stop()
                servers[n_kills % 2] = Server(arguments.server, store, SETTINGS)
                n_kills += 1
        finally:
            for server in servers:
                server.stop()
    outcomes = client.result()
    print(f"{outcomes.total():,} requests, {n_kills} kills")
    for outcome, count in outcomes.most_common():
        print(f"{outcome}: {count:,} ({count / outcomes.total():.3%})")


if __name__ == "__main__":
    main()
