"""A namespace with three shards, beside one server that searches it alone."""

import json
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

from vectors import datasets
from vectors.loading import load_in_bulk
from vectors.processes import wait_until
from vectors.report import table
from vectors.server import ADMIN, NAMESPACE, Client, Server, bodies

from . import workload
from .cluster import Cluster, remote_store

ALONE = {"fleet.enabled": "false"}
# A merge amid the queries would leave a segment that only its writer has cached.
NO_MERGES = {"compaction.enabled": "false"}
CLIENTS = 8
SEGMENTS = 10
SEGMENT_ROWS = 3_000
QUERIES_PER_WRITE = 200
PARTS = 4
TURNS_PER_PART = 5


def post(client: Client, path: str, body: workload.Body) -> Any:
    return client.ask("POST", path, json.dumps(body))


def compare_queries(binary: str, count: int) -> None:
    """Compares random queries between writes, flushes and merges. A server is killed for the last tenth."""
    random, n_ids, recalls = Random(), SEGMENTS * SEGMENT_ROWS, [workload.Recall() for _ in range(CLIENTS)]
    settings = {"compaction.target_rows": str(2 * SEGMENT_ROWS)}
    with (
        remote_store() as remote,
        Cluster(binary, remote, 3, settings) as cluster,
        Server(binary, remote.url, remote.settings | settings | ALONE) as alone,
        ThreadPoolExecutor(CLIENTS) as pool,
    ):
        cluster.wait_until_connected()
        port = cluster.balancer(is_round_robin=True)
        for first in range(0, n_ids, SEGMENT_ROWS):
            post(
                Client(port),
                NAMESPACE,
                workload.write(random, range(first, first + SEGMENT_ROWS), n_ids) | {"sharding": {"num_shards": 3}},
            )
            post(Client(port), f"{ADMIN}/flush", {})

        def compare(recall: workload.Recall) -> None:
            first, second = (partial(post, Client(one), f"{NAMESPACE}/query") for one in (port, alone.port))
            workload.compare(Random(), QUERIES_PER_WRITE // CLIENTS, first, second, recall)

        n_rounds = -(-count // QUERIES_PER_WRITE)
        for number in range(n_rounds):
            post(Client(port), NAMESPACE, workload.write(random, random.sample(range(n_ids), 200), n_ids))
            if number % 4 == 3:
                post(Client(port), f"{ADMIN}/flush", {})
            if number == n_rounds * 9 // 10:
                cluster.servers[0].process.kill()
                cluster.servers[0].process.wait()
            list(pool.map(compare, recalls))
        calls = [cluster.total(f'elacsym_fleet_calls_total{{kind="{kind}",result="ok"') for kind in ("scan", "rerank")]
    total = sum(recall.total for recall in recalls)
    print(f"{n_rounds * QUERIES_PER_WRITE:,} queries: all exact ones equal")
    print(f"{calls[0]:,.0f} scans and {calls[1]:,.0f} reranks were sent by the two servers that are left")
    print(f"recall, sharded: {sum(one.sharded for one in recalls) / total:.4f}")
    print(f"recall, alone: {sum(one.alone for one in recalls) / total:.4f}")


def search(cluster: Cluster, port: int, kinds: list[datasets.Queries]) -> list[float]:
    """Returns the servers' CPU microseconds for a query, the share of cache hits, the store's bytes and the recall."""
    servers, client = [server for server in cluster.servers if server.process.poll() is None], Client(port)
    counters = ("elacsym_cache_hits_total", "elacsym_cache_misses_total", "elacsym_store_bytes_total")
    before, cpu = [cluster.total(name) for name in counters], -sum(server.cpu_seconds() for server in servers)
    recalls = []
    for queries in kinds:
        answers = [client.ask("POST", f"{NAMESPACE}/query", body) for body in bodies(queries.vectors, datasets.K)]
        recalls.append(queries.recall([row["id"] for row in answer["rows"]] for answer in answers))
    cpu += sum(server.cpu_seconds() for server in servers)
    hits, misses, size = (cluster.total(name) - first for name, first in zip(counters, before, strict=True))
    count = sum(map(len, kinds))
    return [1e6 * cpu / count, hits / (hits + misses), size / count, min(recalls)]


def summarize(turns: list[list[float]]) -> list[float]:
    """Returns the median of the CPU, which a busy host doubles in some turns, and the means of the other figures."""
    cpu, *others = zip(*turns, strict=True)
    return [statistics.median(cpu), *map(statistics.fmean, others)]


def warm(cluster: Cluster, port: int, queries: list[datasets.Queries]) -> None:
    for server in cluster.servers:
        wait_until(partial(is_warm, server))
    search(cluster, port, queries)
    time.sleep(10)


def is_warm(server: Server) -> bool:
    client = Client(server.port)
    client.socket.sendall(f"GET {ADMIN}/hint_cache_warm HTTP/1.1\r\nhost: localhost\r\n\r\n".encode())
    return bool(json.loads(client.receive()[1])["done"])


def compare_caches(binary: str, folder: Path, bucket: str | None, share: float) -> None:
    """Asks each query once, in turns: none finds its own reads in a cache."""
    dataset = datasets.read(folder, 1_000)
    with tempfile.TemporaryDirectory() as scratch:
        with Server(binary, bucket or scratch) as server:
            if not bucket:
                load_in_bulk(server.client, dataset.base, dataset.attributes, dataset.metric)
            server.finish_index()
            segments = server.stats()["segments"]
        small_bytes = int(share * (segments["document_bytes"] + segments["index_bytes"]))
        with (
            remote_store(bucket or scratch) as remote,
            Cluster(binary, remote, 3, NO_MERGES | {"cache.memory": f"{small_bytes}B"}) as three,
            Cluster(binary, remote, 1, ALONE | NO_MERGES | {"cache.memory": f"{3 * small_bytes}B"}) as large,
            Cluster(binary, remote, 1, ALONE | NO_MERGES | {"cache.memory": f"{small_bytes}B"}) as small,
        ):
            three.wait_until_connected()
            post(Client(three.ports[0]), f"{ADMIN}/flush", {})
            Client(three.ports[0]).ask("PATCH", f"{ADMIN}/metadata", json.dumps({"sharding": {"num_shards": 3}}))
            clusters = {"one large server": large, "one small one": small, "three small ones": three}
            ports = {name: cluster.balancer(is_round_robin=False) for name, cluster in clusters.items()}
            first, *parts = ([queries[part::PARTS] for queries in dataset.kinds] for part in range(PARTS))
            for name, cluster in clusters.items():
                warm(cluster, ports[name], first)
            # A query costs more when the server that gets it is not the one that scans the index.
            if not three.total('elacsym_fleet_calls_total{kind="scan"'):
                ports["three small ones"] = three.balancer(is_round_robin=False, shift=1)
                warm(three, ports["three small ones"], first)
            turns = [[kind[turn::TURNS_PER_PART] for kind in part] for part in parts for turn in range(TURNS_PER_PART)]
            rounds = [{name: search(one, ports[name], turn) for name, one in clusters.items()} for turn in turns]
            results = {name: summarize([one[name] for one in rounds]) for name in clusters}
            three.servers[0].process.kill()
            three.servers[0].process.wait()
            results["two, right after a kill"] = search(three, ports["three small ones"], first)
    lines = [
        [name, f"{cpu:,.0f}", f"{hits:.1%}", f"{size / 1e3:,.0f}", f"{recall:.3f}"]
        for name, (cpu, hits, size, recall) in results.items()
    ]
    print(f"`cache.memory` of a small server: {small_bytes >> 20} MiB")
    print(table(["", "CPU us", "cache hits", "kB from the store", "recall"], lines, 1))
