"""Vector search in each state of a server, beside FAISS: benches/run states FOLDER...

A FOLDER has `base.npy`, `queries.npy` and `truth.npy`: vectors of unit length, and the nearest rows of each query.
The set is loaded into a local directory, and later copied to MinIO, which needs `minio` and `mc` on PATH. Printed for
each state: the CPU of the whole server and its reads from the store for a top-10 query, and the recall. Linux only.
"""

import contextlib
import http.client
import importlib
import json
import os
import pathlib
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any

# Imported by name, since the type check runs without them.
faiss, numpy = importlib.import_module("faiss"), importlib.import_module("numpy")

K, WARM_QUERIES, ROUNDS, COLD_STARTS = 10, 500, 3, 3
FAISS_PROBES = (64, 128, 192, 256, 384, 512)
NAMESPACE = "/v1/namespaces/vectors"
KEY = SECRET = "benchmark"


class Queries:
    def __init__(self, folder: pathlib.Path) -> None:
        self.vectors, self.truth = numpy.load(folder / "queries.npy"), numpy.load(folder / "truth.npy")

    def recall(self, numbers: range, results: Sequence[Sequence[int]]) -> float:
        pairs = zip(numbers, results, strict=True)
        return statistics.fmean(len(set(ids) & set(self.truth[number][:K])) / K for number, ids in pairs)


class Server:
    def __init__(self, pid: int, port: int) -> None:
        self.pid, self.port = pid, port

    def connect(self) -> contextlib.closing[http.client.HTTPConnection]:
        return contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, blocksize=1 << 20))

    def send(self, method: str, path: str, body: Any = None) -> Any:
        with self.connect() as connection:
            return exchange(connection, method, path, body)

    def cpu_seconds(self) -> float:
        # The clock that clock_getcpuclockid(3) names.
        return time.clock_gettime(~self.pid << 3 | 2)

    def search(self, queries: Queries, numbers: range) -> tuple[float, list[Any]]:
        """Returns the CPU microseconds of a query, and the responses."""
        bodies = [json.dumps({"rank_by": ["vector", "ANN", queries.vectors[n].tolist()], "limit": K}) for n in numbers]
        with self.connect() as connection:
            before = self.cpu_seconds()
            responses = [exchange(connection, "POST", "/v2/namespaces/vectors/query", body) for body in bodies]
            return 1e6 * (self.cpu_seconds() - before) / len(bodies), responses

    def settle(self, queries: Queries) -> None:
        """Searches until a pause shows no background work: segments that are read often are merged, and then joined."""
        while True:
            self.search(queries, range(WARM_QUERIES))
            pauses, before = 0, 0.0
            while (now := self.cpu_seconds()) > before + 0.05:
                pauses, before = pauses + 1, now
                time.sleep(2)
            if pauses == 1:
                return

    def report(self, state: str, queries: Queries, numbers: range) -> None:
        cpu, responses = self.search(queries, numbers)
        recall = queries.recall(numbers, [[row["id"] for row in response["rows"]] for response in responses])
        round_trips, gets, read = (
            statistics.fmean(response["performance"][field] for response in responses)
            for field in ("round_trips", "store_gets", "store_bytes")
        )
        reads = f"{round_trips:4.1f} round trips {gets:7.1f} GETs {read / 1e6:6.1f} MB"
        print(f"  {state:<34} CPU {cpu:9.0f} us  recall {recall:.3f}  {reads}", flush=True)


def exchange(connection: http.client.HTTPConnection, method: str, path: str, body: Any) -> Any:
    connection.request(method, path, body)
    response = connection.getresponse()
    text = response.read()
    assert response.status == 200, text
    return json.loads(text)


@contextlib.contextmanager
def serve(url: str, *settings: str) -> Iterator[Server]:
    command = [sys.argv[1], "serve", "--listen", "127.0.0.1:0", "--storage-url", url]
    command += [f"--set={one}" for one in ("log.level=error", "cache.result_bytes=0", *settings)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout
            yield Server(process.pid, int(process.stdout.readline().rsplit(b":")[-1]))
        finally:
            process.terminate()


@contextlib.contextmanager
def minio_with(store: str) -> Iterator[list[str]]:
    """Serves a copy of a store as the bucket `bench`. Yields the settings to reach it."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    with tempfile.TemporaryDirectory() as home:
        environment = {"PATH": os.environ["PATH"], "HOME": home, "MC_HOST_store": f"http://{KEY}:{SECRET}@{address}"}
        environment |= {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET}
        environment |= dict.fromkeys(("MINIO_BROWSER", "MINIO_UPDATE", "MC_UPDATE"), "off")
        command = ["minio", "server", f"{home}/data", "--quiet", "--address", address]
        with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL) as process:
            try:
                for arguments in (["ready", "store"], ["mb", "store/bench"], ["mirror", store, "store/bench"]):
                    subprocess.run(["mc", *arguments], env=environment, stdout=subprocess.DEVNULL, check=True)
                settings = [f"endpoint=http://{address}", f"access_key_id={KEY}", f"secret_access_key={SECRET}"]
                yield [f"storage.{one}" for one in (*settings, "allow_http=true", "instance_metadata=false")]
            finally:
                process.terminate()


def build_faiss(base: Any, queries: Queries) -> Callable[[int], tuple[float, float]]:
    """Builds IVF PQ FastScan with refinement. Returns a search, from its probes to CPU microseconds and recall."""
    lists = 1 << ((len(base) // 400).bit_length() - 1)
    index = faiss.index_factory(base.shape[1], f"IVF{lists},PQ{base.shape[1] // 2}x4fs,RFlat")
    index.train(base)
    index.add(base)
    index.k_factor = 10
    faiss.omp_set_num_threads(1)

    def search(probes: int) -> tuple[float, float]:
        faiss.extract_index_ivf(index).nprobe = probes
        before = time.process_time()
        results = [index.search(queries.vectors[n : n + 1], K)[1][0] for n in range(WARM_QUERIES)]
        return 1e6 * (time.process_time() - before) / WARM_QUERIES, queries.recall(range(WARM_QUERIES), results)

    return search


def compare(server: Server, queries: Queries, base: Any) -> None:
    """Takes turns with FAISS, at its cheapest setting that reaches a recall of 0.985, or else at its best."""
    search = build_faiss(base, queries)
    probes = next((probes for probes in FAISS_PROBES if search(probes)[1] >= 0.985), FAISS_PROBES[-1])
    for _ in range(ROUNDS):
        server.report("warm and joined", queries, range(WARM_QUERIES))
        cpu, recall = search(probes)
        print(f"  {f'FAISS in process, {probes} probes':<34} CPU {cpu:9.0f} us  recall {recall:.3f}", flush=True)


def measure(folder: pathlib.Path, store: str) -> None:
    base, queries = numpy.load(folder / "base.npy"), Queries(folder)
    print(f"{folder.name}: {base.shape[0]} x {base.shape[1]}", flush=True)
    with serve(store) as server, (folder / "base.npy").open("rb") as file:
        server.send("POST", f"{NAMESPACE}/bulk?format=npy&distance_metric=cosine_distance", file)
        server.send("POST", f"{NAMESPACE}/flush")
        server.report("the first 200 after a load", queries, range(200))
        server.settle(queries)
        compare(server, queries, base)
    with serve(store) as server:
        server.report("the first 20 after a restart", queries, range(20))
    with serve(store, f"cache.memory_bytes={base.nbytes // 8}") as server:
        server.search(queries, range(20))
        server.report("a cache of an eighth", queries, range(20, 60))
    with minio_with(store) as settings:
        for number in range(COLD_STARTS):
            with serve("s3://bench", *settings) as server:
                server.report("the first of a server on MinIO", queries, range(number, number + 1))


if __name__ == "__main__":
    for argument in sys.argv[2:]:
        with tempfile.TemporaryDirectory() as directory:
            measure(pathlib.Path(argument), directory)
