"""Loads rows into a store, and asks a server."""

import contextlib
import json
import re
import statistics
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from application.asking import is_cached
from vectors.datasets import K, Queries
from vectors.loading import stream_in_bulk
from vectors.processes import Build, finish_index, folder_bytes, timed, wait_idle, wait_until
from vectors.server import ADMIN, NAMESPACE, Server, bodies

from .rows import Rows

# Replaced files would else fill the disk, and two servers with the default cache the memory. This one holds the leaves.
SETTINGS = {"retention.history": "0s", "gc.interval": "10s", "metrics.census": "false", "cache.memory": "5GiB"}
ROUNDS = 5
SAVE_SECONDS = 5
METRIC = "cosine_distance"


@dataclass(frozen=True)
class Bench:
    binary: str
    home: Path
    rows: Rows
    settings: Mapping[str, str]
    # Of first queries: new servers for each kind, and what is added to each request to the remote store.
    starts: int
    delay_seconds: float

    def serve(self, store: str | Path, settings: Mapping[str, str] | None = None, port: int = 0) -> Server:
        return Server(self.binary, store, {**SETTINGS, **(settings or {}), **self.settings}, port)

    def loaded(self, rows: Rows, name: str, settings: Mapping[str, str] | None = None) -> tuple[Path, Build]:
        """Returns a store with all rows, loaded at once, and what that cost. Continues a load that was interrupted."""
        folder = self.home / f"{rows.folder.resolve().name}-{len(rows)}-rows-seed-{rows.seed}" / name
        receipt = folder.with_name(f"{name}.json")
        if not receipt.exists():
            print(f"loading {folder}", file=sys.stderr)
            folder.mkdir(parents=True, exist_ok=True)
            progress = folder.with_name(f"{name}-so-far.json")
            with self.serve(folder, settings) as server, costs_saved(server, progress):
                add(server, rows, range(count_rows(server), len(rows)))
            costs = Build(**json.loads(progress.read_text()))
            save(replace(costs, name=name, stored_bytes=folder_bytes(folder)), receipt)
        return folder, Build(**json.loads(receipt.read_text()))


def save(costs: Build, path: Path) -> None:
    """Replaces the file at once, so that an interruption leaves it whole."""
    unfinished = path.with_suffix(".unfinished")
    unfinished.write_text(json.dumps(asdict(costs)))
    unfinished.replace(path)


@contextlib.contextmanager
def costs_saved(server: Server, path: Path) -> Iterator[None]:
    """Keeps the CPU and the peak memory of a load in a file, including those of the servers before."""
    earlier = Build(**json.loads(path.read_text())) if path.exists() else Build("", 0, 0, 0)
    has_ended = threading.Event()

    def save_costs() -> None:
        save(Build("", earlier.cpu_seconds + server.cpu_seconds(), max(earlier.peak_mib, server.peak_mib()), 0), path)

    def keep_saving() -> None:
        while not has_ended.wait(SAVE_SECONDS) and server.process.poll() is None:
            save_costs()

    thread = threading.Thread(target=keep_saving)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()
    save_costs()


def count_rows(server: Server) -> int:
    """The rows of the namespace. A bulk load that ends early leaves its first rows, without a gap."""
    if not server.client.ask("GET", "/v1/namespaces")["namespaces"]:
        return 0
    answer = server.client.ask("POST", f"{NAMESPACE}/query", json.dumps({"aggregate_by": {"rows": ["Count"]}}))
    return int(answer["aggregations"]["rows"])


def add(server: Server, rows: Rows, places: range) -> None:
    """Loads rows, and waits for the merges and indexes that they make due."""
    if places:
        send(server, rows, places)
    settle(server)


def send(server: Server, rows: Rows, places: range) -> None:
    """Loads rows in bulk. Their vectors are stored in the type that the set has."""
    server.client.reconnect()
    if places.start == 0:
        vector = {"type": f"[{rows.vectors.shape[1]}]f{8 * rows.vectors.itemsize}", "ann": True}
        first_row = {"id": 0, "vector": rows.vectors[0].tolist()}
        body = {"upsert_rows": [first_row], "schema": {"vector": vector}, "distance_metric": METRIC}
        server.client.ask("POST", NAMESPACE, json.dumps(body))
    stream_in_bulk(server.client, rows.batches(places), len(places), METRIC)


def settle(server: Server) -> None:
    server.client.ask("POST", f"{ADMIN}/flush")
    server.finish_index()
    wait_idle(server.process, server.claimed)


def bytes_read(server: Server) -> float:
    server.client.reconnect()
    text = server.client.exchange("GET", "/metrics", "").decode()
    values = re.findall(r'^elacsym_store_bytes_total{operation="get[^"]*".*} (\S+)$', text, re.MULTILINE)
    assert values, "no metric of the bytes read from the store"
    return sum(map(float, values))


def ask(server: Server, queries: Queries, target_recall: float | None = None) -> tuple[float, float]:
    """Returns the CPU seconds of a query, and the recall."""
    server.client.reconnect()
    options = {"target_recall": target_recall} if target_recall else {}
    own_bodies = [json.dumps(json.loads(body) | options).encode() for body in bodies(queries.vectors, K)]
    requests = [("POST", f"{NAMESPACE}/query", body) for body in own_bodies]
    cpu, _, texts = timed(server.client.exchange, requests, server.cpu_seconds)
    return cpu, queries.recall([row["id"] for row in json.loads(text)["rows"]] for text in texts)


def warm_up(server: Server, queries: Queries) -> None:
    server.client.reconnect()
    wait_until(lambda: is_cached(server))

    def burst() -> int:
        ask(server, queries)
        return len(queries)

    # Queries decide what becomes resident.
    finish_index(server.process, burst, 0, server.claimed)


def compare(server: Server, baseline: Server, turns: Sequence[Queries]) -> tuple[float, float, float]:
    """Asks both in turns, since a shared machine drifts. Returns the server's CPU seconds, the ratio and its recall."""
    samples = [(ask(server, queries), ask(baseline, queries)[0]) for queries in turns]
    return (
        statistics.median(cpu for (cpu, _), _ in samples),
        statistics.median(cpu / other for (cpu, _), other in samples),
        statistics.fmean(recall for (_, recall), _ in samples),
    )
