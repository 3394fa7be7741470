"""Libraries that search in process, each in a process of its own, which keeps its CPU and memory apart."""

import importlib
import os
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from multiprocessing.connection import Connection
from typing import Any

import numpy as np

from .datasets import Integers, Vectors
from .loading import Batch, batches
from .processes import Build, folder_bytes, memory, started, timed

# Takes a query and the number of rows wanted, and perhaps a filter.
Search = Callable[..., Iterable[int]]
# Turns a peer's knob to a setting.
Tune = Callable[[int], Search]

# Close enough for a straight line between two steps.
LADDER = sorted({round(2 ** (step / 2)) for step in range(25)})


@dataclass(frozen=True)
class Library:
    """How to build a peer's index and to turn its knob."""

    name: str
    package: str
    # Gets the rows, and a folder for its files if it keeps any.
    load: Callable[[Iterable[Batch], str], Tune]
    # Names a setting, which replaces the braces.
    knob: str
    # From cheap to thorough.
    settings: Sequence[int] = ()


def load_faiss(rows: Iterable[Batch], folder: str) -> Tune:
    faiss = importlib.import_module("faiss")
    base = np.concatenate([batch["vector"] for batch in rows])
    lists = 1 << int(np.log2(max(1, len(base) / 400)))
    index = faiss.index_factory(base.shape[1], f"IVF{lists},PQ{base.shape[1] // 2}x4fs,RFlat")
    index.train(base)
    index.add(base)
    index.k_factor = 10
    faiss.omp_set_num_threads(1)

    def tune(probes: int) -> Search:
        faiss.extract_index_ivf(index).nprobe = probes
        return lambda query, k: index.search(query.reshape(1, -1), k)[1][0]

    return tune


def load_symphonyqg(rows: Iterable[Batch], folder: str) -> Tune:
    base = np.concatenate([batch["vector"] for batch in rows])
    index = importlib.import_module("rabitqlib").SymqgIndex(base.shape[1], seed=1)
    index.add(base, num_threads=os.cpu_count())

    def tune(ef: int) -> Search:
        return lambda query, k: index.search(query.reshape(1, -1), k, ef, num_threads=1)[0][0]

    return tune


PEERS = {
    "faiss": Library("FAISS", "faiss", load_faiss, "IVF PQ FastScan, {} probes", LADDER),
    "symphonyqg": Library("SymphonyQG", "rabitqlib", load_symphonyqg, "ef {}", [ef for ef in LADDER if ef >= 10]),
}


def serve(pipe: "Connection[Any, Any]", library: Library, folder: str) -> None:
    # OpenMP's threads would else spin while they wait, which would count as CPU of the build.
    os.environ.setdefault("OMP_WAIT_POLICY", "PASSIVE")
    importlib.import_module(library.package)
    before, began, cpu = memory("self", "VmRSS"), time.perf_counter(), time.process_time()
    tune = library.load(iter(pipe.recv, None), folder)
    pipe.send((time.perf_counter() - began, time.process_time() - cpu, memory("self", "VmHWM") - before))
    while True:
        setting, requests = pipe.recv()
        search = tune(setting)
        # What the first search opens is not of its cost.
        search(*requests[0])
        pipe.send((*timed(search, requests, time.process_time), memory("self", "VmRSS") - before))


class Peer:
    """A library with its index built. Its memory is what the process grew by after the import."""

    def __init__(self, library: Library, folder: str, base: Vectors, attributes: Mapping[str, Integers]) -> None:
        self.library = library
        self.process, self.pipe = started(serve, library, folder)
        for batch in batches(base, attributes):
            self.pipe.send(batch)
        self.pipe.send(None)
        self.build_seconds, cpu, self.memory = self.pipe.recv()
        self.build = Build(library.name, cpu, self.memory, folder_bytes(folder))

    def ask(self, setting: int, requests: Sequence[Sequence[object]]) -> tuple[float, list[float], list[Iterable[int]]]:
        """Returns the CPU seconds per request, how long each took, and what it found."""
        self.pipe.send((setting, requests))
        cpu, taken, found, self.memory = self.pipe.recv()
        return cpu, taken, found

    def stop(self) -> None:
        self.process.terminate()
        self.process.join()
