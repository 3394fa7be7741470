"""A file of vectors loaded whole, beside LanceDB, in one run.

    PYTHONPATH=benches python benches/peers/files.py SERVER [--rows 1000000] [--dims 128]

Writes NDJSON (`{"id": 0, "vector": [..]}`, seeded clumps, four decimals), then loads it three times: by one request to
`/bulk` over HTTP, by `elacsym import`, and by LanceDB from the same file through Arrow's JSON reader. Each is timed
until all rows are durable and in an index of vectors; the peak of memory is that of the server, of LanceDB that of its
process.
"""

import argparse
import http.client
import multiprocessing
import pathlib
import resource
import subprocess
import tempfile
import time

import numpy as np
from vectors.processes import memory
from vectors.server import Server

NAMESPACE = "/v1/namespaces/vectors"
# Not forked: a child would begin with the memory of this process.
PROCESSES = multiprocessing.get_context("spawn")


def write(path: pathlib.Path, rows: int, dims: int) -> None:
    random = np.random.default_rng(7)
    centres = random.standard_normal((rows // 1_000 + 1, dims))
    with open(path, "w", encoding="utf-8") as file:
        for first in range(0, rows, 10_000):
            ids = range(first, min(first + 10_000, rows))
            near = random.integers(0, len(centres), len(ids))
            vectors = centres[near] + 0.5 * random.standard_normal((len(ids), dims))
            rows_here = zip(ids, vectors.round(4).tolist(), strict=True)
            file.writelines(f'{{"id": {row}, "vector": {vector}}}\n' for row, vector in rows_here)


def indexed(server: Server) -> None:
    """Waits until no row is outside of an index."""
    server.client.ask("POST", f"{NAMESPACE}/flush")
    while server.client.ask("GET", f"{NAMESPACE}/stats")["tail"]["rows"]:
        time.sleep(0.05)


def by_request(server: Server, path: pathlib.Path, _: str) -> None:
    with open(path, "rb") as body:
        connection = http.client.HTTPConnection("127.0.0.1", server.port)
        headers = {"Content-Type": "application/x-ndjson", "Content-Length": str(path.stat().st_size)}
        connection.request("POST", f"{NAMESPACE}/bulk?distance_metric=euclidean_squared", body, headers)
        answer = connection.getresponse()
        text = answer.read()
        assert answer.status == 200, text


def by_import(server: Server, path: pathlib.Path, program: str) -> None:
    address = f"http://127.0.0.1:{server.port}"
    metric = ["--distance-metric", "euclidean_squared"]
    command = [program, "import", str(path), "--namespace", "vectors", "--url", address, *metric]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def lancedb(path: pathlib.Path, dims: int, folder: str, answers: multiprocessing.Queue) -> None:
    import lancedb
    import pyarrow
    import pyarrow.json

    before = memory("self", "VmHWM")
    began = time.monotonic()
    options = pyarrow.json.ReadOptions(block_size=8 << 20)
    read = pyarrow.json.read_json(path, read_options=options)
    vectors = read["vector"].cast(pyarrow.list_(pyarrow.float32(), dims))
    table = lancedb.connect(folder).create_table("vectors", read.set_column(1, "vector", vectors))
    table.create_index("vector", config=lancedb.index.IvfRq())
    spent = time.monotonic() - began
    answers.put((spent, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024 - before))


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("server")
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--dims", type=int, default=128)
    given = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="elacsym-files-") as made:
        folder = pathlib.Path(made)
        path = folder / "vectors.ndjson"
        write(path, given.rows, given.dims)
        print(f"{given.rows} x {given.dims}, {path.stat().st_size / 1e6:.0f} MB", flush=True)
        print("| loaded by | seconds | rows/s | peak MB |\n| --- | --- | --- | --- |", flush=True)

        def told(name: str, spent: float, peak: float) -> None:
            print(f"| {name} | {spent:.1f} | {given.rows / spent:.0f} | {peak:.0f} |", flush=True)

        for name, way in [("`/bulk`", by_request), ("`elacsym import`", by_import)]:
            server = Server(given.server, folder / name.strip("`/").replace(" ", "-"))
            began = time.monotonic()
            way(server, path, given.server)
            indexed(server)
            told(name, time.monotonic() - began, memory(server.process.pid, "VmHWM"))
            server.process.kill()
            server.process.wait()
        answers = PROCESSES.Queue()
        process = PROCESSES.Process(target=lancedb, args=(path, given.dims, str(folder / "lance"), answers))
        process.start()
        told("LanceDB", *answers.get())
        process.join()


if __name__ == "__main__":
    main()
