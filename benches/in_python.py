"""The Python package beside other libraries, each in a process of its own: benches/run python FOLDER...

    PYTHONPATH=benches:benches/peers python benches/in_python.py FOLDER... [--peers faiss,lancedb,chroma]

Each gets the rows as NumPy arrays, builds its index, and is asked one query at a time, in rounds that take turns.
A query's time includes reading its ids. Memory is what a process grew by after its import.
"""

import argparse
import contextlib
import importlib
import itertools
import statistics
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import numpy as np
from vectors import datasets
from vectors.datasets import K, Queries
from vectors.loading import Batch, arrow
from vectors.peers import Library, Peer, Tune

QUERIES = 500
ROUNDS = 5
# The rounds repeat their queries, which must not be answered from the cache of results.
SETTINGS = {"cache.result_size": "0B"}


def open_namespace(folder: str) -> Any:
    return importlib.import_module("elacsym").open(folder, SETTINGS).namespace("vectors")


def load_elacsym(rows: Iterable[Batch], folder: str) -> Tune:
    namespace = open_namespace(folder)
    namespace.load(map(arrow, rows), distance_metric="euclidean_squared")
    namespace.compact(if_needed=True)

    def tune(percent: int) -> Any:
        options = {"limit": K, "target_recall": percent / 100}
        return lambda query, _: [row.id for row in namespace.query(rank_by=("vector", "ANN", query), **options).rows]

    return tune


def time_calls(namespace: Any, queries: Queries, limits: tuple[int, ...]) -> tuple[float, float]:
    """Median microseconds that a call takes beyond the service's time, and that its rows take. `limits` take turns."""
    added, reading = [], []
    for query, limit in zip([*queries.vectors] * 2 * ROUNDS, itertools.cycle(limits)):
        began = time.perf_counter_ns()
        response = namespace.query(rank_by=("vector", "ANN", query), limit=limit)
        returned = time.perf_counter_ns()
        assert len(response.rows) == limit
        service_us = response._response.elapsed_us
        del response
        reading.append((time.perf_counter_ns() - returned) / 1000)
        added.append((returned - began) / 1000 - service_us)
    return statistics.median(added[len(added) // 2 :]), statistics.median(reading[len(reading) // 2 :])


def measure_binding(folder: str, queries: Queries) -> None:
    namespace = open_namespace(folder)
    call, rows = time_calls(namespace, queries, (K,))
    parsed_call, _ = time_calls(namespace, queries, (K, K + 1))
    cpu = time.process_time()
    responses = namespace.query_many(queries.vectors, limit=K)
    cpu = (time.process_time() - cpu) / len(queries)
    recall = queries.recall(responses.to_numpy()[0])
    print(f"  the binding adds {call:.1f} us to a query, and {rows:.1f} us to make and free its {K} rows as objects")
    print(f"  a query with other options than the last one is parsed: {parsed_call:.1f} us in all")
    print(f"  as one matrix: CPU {cpu * 1e6:.0f} us a query, recall {recall:.4f}")


def bench(folder: Path, libraries: Iterable[tuple[Library, Iterable[int]]]) -> None:
    dataset = datasets.read(folder, QUERIES)
    queries = dataset.kinds[0]
    requests = [(query, K) for query in queries.vectors]
    print(f"{dataset.name}: {' x '.join(map(str, dataset.base.shape))}", flush=True)
    with contextlib.ExitStack() as stack:
        runs, folders = [], {}
        for library, settings in libraries:
            folders[library.name] = stack.enter_context(tempfile.TemporaryDirectory())
            peer = Peer(library, folders[library.name], dataset.base, {})
            stack.callback(peer.stop)
            cost = f"{peer.build.cpu_seconds:.0f} s of CPU, peak {peer.build.peak_mib:.0f} MB"
            print(f"  {library.name:<8} loaded and indexed in {peer.build_seconds:.0f} s, {cost}", flush=True)
            runs += [(peer, setting) for setting in settings]
        # The first rounds fill the caches.
        rounds = [[peer.ask(setting, requests) for peer, setting in runs] for _ in range(2 * ROUNDS)][ROUNDS:]
        for (peer, setting), results in zip(runs, zip(*rounds, strict=True), strict=True):
            cpu, recall = np.median([cpu for cpu, _, _ in results]), queries.recall(results[-1][2])
            name = f"{peer.library.name} {peer.library.knob.format(setting)}"
            print(
                f"  {name:<36} CPU {cpu * 1e6:6.0f} us  recall {recall:.4f}  memory {peer.memory:5.0f} MB", flush=True
            )
        measure_binding(folders["Elacsym"], queries)


def main() -> None:
    peers = importlib.import_module("libraries").PEERS
    settings = {"faiss": (32, 128, 512), "lancedb": (20, 100), "chroma": (100, 400)}
    parser = argparse.ArgumentParser()
    parser.add_argument("folders", nargs="+", type=Path)
    parser.add_argument("--peers", default=",".join(settings), help="separated by commas; none: --peers=")
    arguments = parser.parse_args()
    libraries = [(Library("Elacsym", "elacsym", load_elacsym, "target recall {} %"), (90, 98))]
    for folder in arguments.folders:
        bench(folder, libraries + [(peers[name], settings[name]) for name in arguments.peers.split(",") if name])


if __name__ == "__main__":
    main()
