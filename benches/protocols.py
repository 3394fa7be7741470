"""Measures the server's CPU for the same vector queries over gRPC and over HTTP with base64, in turns.

gRPC goes through grpcio. HTTP goes through the official Python client, and through a bare socket with three headers.
"""

import argparse
import importlib
import json
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
from vectors.datasets import K, Queries, lengths, nearest
from vectors.loading import load_in_bulk
from vectors.processes import wait_idle
from vectors.report import table
from vectors.server import ADMIN, NAME, NAMESPACE, Server, bodies

PROTO = Path(__file__).parents[1] / "proto"
DIMENSIONS = 768
ROUNDS = 9
QUERIES = 300


def generate_messages() -> Any:
    with tempfile.TemporaryDirectory() as folder:
        command = [sys.executable, "-m", "grpc_tools.protoc", f"-I{PROTO}", f"--python_out={folder}"]
        subprocess.run([*command, *PROTO.glob("elacsym/v1/*.proto")], check=True)
        sys.path.insert(0, folder)
        return importlib.import_module("elacsym.v1.query_pb2")


def microseconds(server: Server, send: Callable[[bytes], object], requests: Sequence[bytes]) -> float:
    before = server.cpu_seconds()
    for request in requests:
        send(request)
    return (server.cpu_seconds() - before) / len(requests) * 1e6


def compare(server: Server, messages: Any, n_rows: int) -> list[list[str]]:
    assert server.process.stdout
    channel = importlib.import_module("grpc").insecure_channel(server.process.stdout.readline().split()[-1].decode())
    over_grpc = channel.unary_unary("/elacsym.v1.SearchService/Query")
    over_http = partial(server.client.exchange, "POST", f"{NAMESPACE}/query")
    client = importlib.import_module("turbopuffer").Turbopuffer(
        api_key="none", base_url=f"http://127.0.0.1:{server.port}"
    )

    def over_client(body: bytes) -> object:
        return client.namespace(NAME).query(**json.loads(body))

    vectors = np.random.default_rng(1).standard_normal((n_rows + QUERIES, DIMENSIONS), dtype=np.float32)
    load_in_bulk(server.client, vectors[:n_rows], {}, "cosine_distance")
    server.client.ask("POST", f"{ADMIN}/compact")
    wait_idle(server.process, server.claimed)
    base = vectors[:n_rows] / lengths(vectors[:n_rows])
    exact, lines = Queries("random", vectors[n_rows:], nearest(base, vectors[n_rows:])), []
    for include in ([], ["vector"]):
        plain = [
            json.dumps(json.loads(body) | {"vector_encoding": "base64"}).encode()
            for body in bodies(vectors[n_rows:], K, include=include)
        ]
        queries = (
            {"rank_by": {"ann": {"vector": vector}}, "limit": K, "include_attributes": include}
            for vector in vectors[n_rows:].tolist()
        )
        typed = [messages.QueryRequest(namespace=NAME, query=query).SerializeToString() for query in queries]
        found = [[row["id"] for row in json.loads(over_http(body))["rows"]] for body in plain]
        for ids, message in zip(found, typed, strict=True):
            rows = messages.QueryResponse.FromString(over_grpc(message)).results[0].rows
            assert [row.id.number for row in rows] == ids
        ways = [(over_grpc, typed), (over_client, plain), (over_http, plain)]
        rounds = [[microseconds(server, send, requests) for send, requests in ways] for _ in range(ROUNDS)]
        line = [f"{n_rows:,}", "vectors" if include else "ids", f"{exact.recall(found):.3f}"]
        line.append(f"{statistics.median(one[0] for one in rounds):.0f}")
        for way in (1, 2):
            ratios = [one[0] / one[way] for one in rounds]
            line.append(f"{statistics.median(ratios):.2f} ({min(ratios):.2f}, {max(ratios):.2f})")
        lines.append(line)
    channel.close()
    return lines


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server")
    parser.add_argument("--rows", type=int, nargs="+", default=[10, 10_000])
    arguments, messages, lines = parser.parse_args(), generate_messages(), []
    for n_rows in arguments.rows:
        with (
            tempfile.TemporaryDirectory() as store,
            Server(arguments.server, store, {"server.grpc": "127.0.0.1:0"}) as server,
        ):
            lines += compare(server, messages, n_rows)
    head = ["rows", "returns", "recall", "gRPC, microseconds", "relative to the client", "to the bare socket"]
    print(table(head, lines, 2))


if __name__ == "__main__":
    main()
