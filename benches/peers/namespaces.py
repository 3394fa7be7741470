"""Many small namespaces on one server: what they take when they are made, asked at random, left alone and found again.

    benches/run namespaces FOLDER [NAMESPACES]        default 10,000 of 100 documents

FOLDER is an empty one for its bucket. No peer takes part: none of them has namespaces.
"""

import json
import os
import random
import re
import sys
import threading
import time

from vectors.processes import memory
from vectors.server import Client, Server

ROWS = 100
DIMS = 64
CLIENTS = 8


def resident_mb(server):
    return int(memory(server.process.pid, "VmRSS"))


def store_requests(server):
    text = Client(server.port).exchange("GET", "/metrics", "").decode()
    counts = re.findall(r"^elacsym_store_requests_total\S* (\d+)", text, re.M)
    return sum(map(int, counts))


def vector(chance):
    return [round(chance.uniform(-1, 1), 3) for _ in range(DIMS)]


def create(server, numbers):
    client = Client(server.port)
    for number in numbers:
        chance = random.Random(number)
        body = {
            "distance_metric": "cosine_distance",
            "upsert_rows": [
                {"id": row, "vector": vector(chance), "title": f"row {row} of {number}"}
                for row in range(ROWS)
            ],
        }
        client.ask("POST", f"/v2/namespaces/n{number}", json.dumps(body))


def query(client, number, chance):
    body = {"rank_by": ["vector", "ANN", vector(chance)], "limit": 10}
    began = time.perf_counter()
    answer = client.ask("POST", f"/v2/namespaces/n{number}/query", json.dumps(body))
    taken = time.perf_counter() - began
    assert len(answer["rows"]) == 10
    return 1_000 * taken


def spread(times):
    times = sorted(times)
    return f"p50 {times[len(times) // 2]:.2f} ms, p99 {times[len(times) * 99 // 100]:.2f} ms"


def main(program, folder, count=10_000):
    count = int(count)
    server = Server(program, os.path.abspath(folder))
    began = time.time()
    clients = [
        threading.Thread(target=create, args=(server, range(first, count, CLIENTS)))
        for first in range(CLIENTS)
    ]
    for client in clients:
        client.start()
    for client in clients:
        client.join()
    print(f"{count} namespaces of {ROWS} documents in {time.time() - began:.0f} s,", end=" ")
    print(f"resident {resident_mb(server)} MB", flush=True)

    chance = random.Random(7)
    client = Client(server.port)
    warm = [query(client, 0, chance) for _ in range(2_000)]
    print(f"one namespace again and again: {spread(warm)}")
    cold = [query(client, chance.randrange(count), chance) for _ in range(10_000)]
    print(f"any of them: {spread(cold)}; resident {resident_mb(server)} MB", flush=True)

    before, began = store_requests(server), time.time()
    time.sleep(60)
    after = store_requests(server)
    print(f"left alone for {time.time() - began:.0f} s: {after - before} requests to the store")

    server.stop()
    began = time.perf_counter()
    server = Server(program, os.path.abspath(folder))
    query(Client(server.port), chance.randrange(count), chance)
    print(f"first answer {1_000 * (time.perf_counter() - began):.0f} ms after a restart")
    client = Client(server.port)
    cold = [query(client, chance.randrange(count), chance) for _ in range(10_000)]
    print(f"any of them: {spread(cold)}; resident {resident_mb(server)} MB")
    server.stop()


if __name__ == "__main__":
    main(*sys.argv[1:])
