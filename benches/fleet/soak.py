"""Reads and writes by the official client, while servers are restarted, killed, paused and cut off from each other."""

import importlib
import signal
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from random import Random
from typing import Any

from vectors.server import NAME

from .cluster import Cluster, remote_store

CLIENTS = 6
PAUSE_SECONDS = 0.1
FAULTS = ("rolling restart", "kill", "pause", "partition of one", "partition of all")


class Writer:
    """A client whose every write adds an entry and advances a counter, unless they have its number already.

    A write that is applied twice therefore reports no rows, or sets the counter back. A retry by the client may do that
    by right, so it begins a new counter.
    """

    def __init__(self, port: int, name: str) -> None:
        library = importlib.import_module("turbopuffer")
        client = library.Turbopuffer(api_key="none", base_url=f"http://127.0.0.1:{port}")
        self.namespace, self.failure, self.name = client.namespace(NAME), library.APIError, name
        self.outcomes: Counter[str] = Counter()
        self.n_counters = self.n_entries = 0
        self.is_repeating = False

    def call(self, method: str, **request: object) -> Any:
        try:
            response = getattr(self.namespace.with_raw_response, method)(**request)
        except self.failure:
            self.outcomes["not answered"] += 1
            return None
        self.outcomes["answered after a retry" if response.retries_taken else "answered at once"] += 1
        return response

    def step(self) -> None:
        number, counter = self.n_entries + 1, f"{self.name} counter {self.n_counters}"
        rows = [{"id": f"{self.name} entry {number}", "n": number, "writer": self.name}, {"id": counter, "n": number}]
        write = self.call(
            "write", upsert_rows=rows, upsert_condition=("n", "NotEq", {"$ref_new": "n"}), sharding={"num_shards": 3}
        )
        if write is None or write.retries_taken:
            self.n_counters += 1
        else:
            # An entry whose write was not answered is written again.
            assert write.parse().rows_upserted == 2 or self.is_repeating, f"applied twice: {rows}"
        self.is_repeating = write is None
        if write is None:
            return
        self.n_entries = number
        time.sleep(PAUSE_SECONDS)
        totals = {"count": ("Count",), "sum": ("Sum", "n")}
        if read := self.call(
            "query", aggregate_by=totals, filters=("Or", [("writer", "Eq", self.name), ("id", "Eq", counter)])
        ):
            found, expected = read.parse().aggregations, {"count": number + 1, "sum": number * (number + 3) // 2}
            assert found == expected, f"{self.name}: expected {expected}, found {found}"

    def run(self, deadline: float) -> Counter[str]:
        while time.monotonic() < deadline:
            self.step()
        return self.outcomes


def inject(cluster: Cluster, fault: str, random: Random) -> None:
    number, seconds = random.randrange(3), random.uniform(0.5, 8)
    process = cluster.servers[number].process
    match fault:
        case "rolling restart":
            for each, server in enumerate(cluster.servers):
                server.process.terminate()
                assert server.process.wait() == 0
                cluster.servers[each] = cluster.start(each)
                time.sleep(3)
        case "kill":
            process.kill()
            process.wait()
            time.sleep(seconds)
            cluster.servers[number] = cluster.start(number)
        case "pause":
            process.send_signal(signal.SIGSTOP)
            try:
                time.sleep(seconds)
            finally:
                process.send_signal(signal.SIGCONT)
        case _:
            cluster.cut(range(3) if fault == "partition of all" else range(number, number + 1))
            time.sleep(seconds)
            cluster.cut(range(0))


def run(binary: str, seconds: float) -> None:
    random, faults, deadline = Random(), Counter[str](), time.monotonic() + seconds
    with (
        remote_store() as remote,
        Cluster(binary, remote, 3, {}, has_links=True) as cluster,
        ThreadPoolExecutor(CLIENTS) as pool,
    ):
        ports = [cluster.balancer(is_round_robin) for is_round_robin in (False, True)]
        writers = [pool.submit(Writer(ports[number % 2], f"w{number}").run, deadline) for number in range(CLIENTS)]
        while not any(writer.done() for writer in writers):
            time.sleep(random.uniform(3, 8))
            inject(cluster, fault := random.choice(FAULTS), random)
            faults[fault] += 1
        for writer in writers:
            if writer.done() and (failure := writer.exception()):
                print(f"failed after a {fault}: {failure!r}", flush=True)
        outcomes = sum((writer.result() for writer in writers), Counter[str]())
    print(f"{outcomes.total():,} requests; no write lost or doubled, no stale read; {dict(faults)}")
    for outcome, count in outcomes.most_common():
        print(f"{outcome}: {count:,} ({count / outcomes.total():.3%})")
