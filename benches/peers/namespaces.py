"""Many small namespaces on one server: what they take when they are made, asked at random, left alone and found again.

    python benches/peers/namespaces.py SERVER FOLDER [NAMESPACES]        default 10,000 of 100 documents

SERVER is the program `elacsym`, FOLDER an empty one for its bucket. No peer takes part: none of them has namespaces.
"""

import http.client
import json
import os
import random
import re
import socket
import subprocess
import sys
import threading
import time

ROWS = 100
DIMS = 64
CLIENTS = 8


class Server:
    def __init__(self, program, folder):
        with socket.socket() as free:
            free.bind(("127.0.0.1", 0))
            self.port = free.getsockname()[1]
        environment = dict(
            os.environ,
            ELACSYM_CACHE__RESULT_BYTES="0",
            ELACSYM_SERVER__LISTEN=f"127.0.0.1:{self.port}",
            ELACSYM_STORAGE__URL=f"file://{os.path.abspath(folder)}",
        )
        self.process = subprocess.Popen(
            [program, "serve"], env=environment, stdout=subprocess.DEVNULL
        )
        while True:
            try:
                socket.create_connection(("127.0.0.1", self.port)).close()
                return
            except OSError:
                assert self.process.poll() is None, "the server ended"
                time.sleep(0.005)

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def resident_mb(self):
        with open(f"/proc/{self.process.pid}/status") as status:
            return int(re.search(r"VmRSS:\s+(\d+)", status.read())[1]) // 1024

    def store_requests(self):
        text = Client(self).ask("GET", "/metrics")
        counts = re.findall(r"^elacsym_store_requests_total\S* (\d+)", text, re.M)
        return sum(map(int, counts))


class Client:
    def __init__(self, server):
        self.connection = http.client.HTTPConnection("127.0.0.1", server.port)

    def ask(self, method, path, body=None):
        headers = {"Content-Type": "application/json"}
        text = None if body is None else json.dumps(body)
        self.connection.request(method, path, text, headers)
        answer = self.connection.getresponse()
        found = answer.read().decode()
        assert answer.status < 300, (path, answer.status, found)
        return found


def vector(chance):
    return [round(chance.uniform(-1, 1), 3) for _ in range(DIMS)]


def create(server, numbers):
    client = Client(server)
    for number in numbers:
        chance = random.Random(number)
        body = {
            "distance_metric": "cosine_distance",
            "upsert_rows": [
                {"id": row, "vector": vector(chance), "title": f"row {row} of {number}"}
                for row in range(ROWS)
            ],
        }
        client.ask("POST", f"/v2/namespaces/n{number}", body)


def query(client, number, chance):
    body = {"rank_by": ["vector", "ANN", vector(chance)], "limit": 10}
    began = time.perf_counter()
    answer = json.loads(client.ask("POST", f"/v2/namespaces/n{number}/query", body))
    taken = time.perf_counter() - began
    assert len(answer["rows"]) == 10
    return 1_000 * taken


def spread(times):
    times = sorted(times)
    return f"p50 {times[len(times) // 2]:.2f} ms, p99 {times[len(times) * 99 // 100]:.2f} ms"


def main(program, folder, count=10_000):
    count = int(count)
    server = Server(program, folder)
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
    print(f"resident {server.resident_mb()} MB", flush=True)

    chance = random.Random(7)
    client = Client(server)
    warm = [query(client, 0, chance) for _ in range(2_000)]
    print(f"one namespace again and again: {spread(warm)}")
    cold = [query(client, chance.randrange(count), chance) for _ in range(10_000)]
    print(f"any of them: {spread(cold)}; resident {server.resident_mb()} MB", flush=True)

    before, began = server.store_requests(), time.time()
    time.sleep(60)
    after = server.store_requests()
    print(f"left alone for {time.time() - began:.0f} s: {after - before} requests to the store")

    server.stop()
    began = time.perf_counter()
    server = Server(program, folder)
    query(Client(server), chance.randrange(count), chance)
    print(f"first answer {1_000 * (time.perf_counter() - began):.0f} ms after a restart")
    client = Client(server)
    cold = [query(client, chance.randrange(count), chance) for _ in range(10_000)]
    print(f"any of them: {spread(cold)}; resident {server.resident_mb()} MB")
    server.stop()


if __name__ == "__main__":
    main(*sys.argv[1:])
