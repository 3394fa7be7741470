"""The cost of tracing in throughput: benches/run tracing [TRIALS]

Servers answer the same strong vector queries over 16 connections, in short bursts in random order: one without
tracing, a second without as a control, and others that sample. Each trial starts new processes.
Printed: the change against the first server, as the mean of the trials and two standard errors.
"""

import base64
import contextlib
import json
import multiprocessing
import random
import socket
import statistics
import struct
import sys
import tempfile
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from vectors.server import Server

RATIOS = {"off": None, "off, control": None, "1 % sampled": 0.01, "all sampled": 1.0}
ROWS, DIMS, CONNECTIONS = 20_000, 128, 16
# A burst lasts some milliseconds, in which the speed of a shared machine hardly drifts.
BURSTS, ROUNDS = 250, 5


class Sink(BaseHTTPRequestHandler):
    """A collector that discards all spans."""

    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.wfile.write(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")


def request(path: str, body: object) -> bytes:
    text = json.dumps(body)
    return f"POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {len(text)}\r\n\r\n{text}".encode()


def vector(row: int) -> str:
    centre, noise = random.Random(row % 200), random.Random(ROWS + row)
    return base64.b64encode(struct.pack(f"<{DIMS}f", *(centre.random() + noise.random() for _ in range(DIMS)))).decode()


class Bursts:
    """The connections on which a server gets bursts of requests."""

    def __init__(self, stack: contextlib.ExitStack, bucket: str, variables: dict[str, str]) -> None:
        self.server = stack.enter_context(Server(sys.argv[1], bucket, variables=variables))
        address = ("127.0.0.1", self.server.port)
        self.connections = [stack.enter_context(socket.create_connection(address)) for _ in range(CONNECTIONS)]

    def ask(self, requests: list[bytes], rounds: int = 1) -> float:
        """Sends each request on its own connection, so many times; returns the seconds that took."""
        began = time.perf_counter()
        for _ in range(rounds):
            for connection, sent in zip(self.connections, requests, strict=False):
                connection.sendall(sent)
            for connection in self.connections[: len(requests)]:
                answer = connection.recv(1 << 16)
                assert answer.startswith(b"HTTP/1.1 200") and answer.endswith(b"}"), answer
        return time.perf_counter() - began


def trial(bucket: str, collector: str, names: list[str]) -> dict[str, tuple[float, float]]:
    """Returns the wall time and the CPU time of each server for the same queries."""
    queries = [
        request("/v2/namespaces/b/query", {"rank_by": ["vector", "ANN", vector(ROWS + n)], "limit": 10})
        for n in range(CONNECTIONS)
    ]
    tracing = {"OTEL_EXPORTER_OTLP_ENDPOINT": collector, "OTEL_TRACES_SAMPLER": "parentbased_traceidratio"}
    with contextlib.ExitStack() as stack:
        servers = {
            name: Bursts(
                stack, bucket, tracing | {"OTEL_TRACES_SAMPLER_ARG": str(RATIOS[name])} if RATIOS[name] else {}
            )
            for name in random.sample(names, len(names))
        }
        # Sampled by their caller, these open the exporter's connection and go once round its queue before the timing.
        sampled = [query.replace(b"host:", b"traceparent: 00-%032x-%016x-01\r\nhost:" % (1, 1)) for query in queries]
        for server in [*servers.values()] * 2:
            server.ask(sampled, 10)
            server.ask(queries, 150)
        wall, cpu = dict.fromkeys(names, 0.0), {name: bursts.server.cpu_seconds() for name, bursts in servers.items()}
        for _ in range(BURSTS):
            for name in random.sample(names, len(names)):
                wall[name] += servers[name].ask(queries, ROUNDS)
        return {name: (wall[name], bursts.server.cpu_seconds() - cpu[name]) for name, bursts in servers.items()}


def change(ratios: list[float]) -> str:
    return f"{100 * (statistics.mean(ratios) - 1):+6.2f} % +- {200 * statistics.stdev(ratios) / len(ratios) ** 0.5:.2f}"


def main() -> None:
    with tempfile.TemporaryDirectory() as bucket, ThreadingHTTPServer(("127.0.0.1", 0), Sink) as sink:
        # A thread would take the interpreter's lock from the client.
        multiprocessing.get_context("fork").Process(target=sink.serve_forever, daemon=True).start()
        with contextlib.ExitStack() as stack:
            server, rows = Bursts(stack, bucket, {}), [{"id": row, "vector": vector(row)} for row in range(ROWS)]
            server.ask([request("/v2/namespaces/b", {"upsert_rows": rows, "distance_metric": "euclidean_squared"})])
            server.ask([request("/v1/namespaces/b/flush", {})])
        # Sampling everything is timed apart: its exports would disturb the bursts of the others.
        for names, count in (
            (["off, control", "1 % sampled"], int(sys.argv[2]) if sys.argv[2:] else 60),
            (["all sampled"], 3),
        ):
            trials = [trial(bucket, f"http://127.0.0.1:{sink.server_port}", ["off", *names]) for _ in range(count)]
            micros = 1e6 * statistics.mean(times["off"][1] for times in trials) / (BURSTS * ROUNDS * CONNECTIONS)
            print(f"{'off':<14}{micros:.0f} us of CPU a query")
            for name in names:
                wall, cpu = (change([times["off"][at] / times[name][at] for times in trials]) for at in (0, 1))
                print(f"{name:<14}queries a second {wall}, a second of CPU {cpu}", flush=True)


if __name__ == "__main__":
    main()
