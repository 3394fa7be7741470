"""Vector search beside its peers, in one interleaved run.

    vectors.py SERVER SEARCH FOLDER... [--peers faiss,svs,lancedb,qdrant,chroma]

SERVER is the release binary, SEARCH that of `benches/engine/nearest.rs`, which searches the server's bucket without HTTP. A
FOLDER has `base.npy` (also gzipped), `queries.npy` and the exact neighbours of each query, `truth.npy` or `gt.npy`; with
`topic.npy` or `photo.npy`, a group of alike rows for each row, searches are also filtered by it. The set is loaded over
HTTP as an Arrow stream, then searched in one segment and in ten. For all else it is loaded by ordinary writes
into a server of its own, on a local directory, which is then asked until it merges no more segments; each peer has a
process of its own and gets the rows through a pipe. All are asked one query at a time, in rounds that take turns.

Printed: CPU per query (of Elacsym over HTTP that of the whole server), p50 and p99 as the client sees them, recall (mean,
the worst hundredth, worst), and how many rows too few came back, of all queries together. Memory is of Elacsym that of the
whole server, of a peer what its process grew by after its import.
"""

import argparse
import base64
import binascii
import contextlib
import gzip
import importlib.util
import io
import json
import multiprocessing
import os
import pathlib
import socket
import subprocess
import tempfile
import time
import typing
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import numpy as np

ROUNDS = 5
# Rounds after which caches are full and codes joined.
WARM_ROUNDS = 8
QUERIES = 500
BATCH = 10_000
SHARES = 10_000
# Bytes of a body from which on a copy of it costs more than to wake the server twice.
SENT_APART = 1 << 20
NAMESPACE = "/v2/namespaces/vectors"
STATS = "/v1/namespaces/vectors/stats"
# Not forked: a child would begin with the memory of this process.
PROCESSES = multiprocessing.get_context("spawn")


def load(folder, *names):
    for name in names:
        if (folder / name).exists():
            return np.load(folder / name)
        if (folder / f"{name}.gz").exists():
            return np.load(io.BytesIO(gzip.decompress((folder / f"{name}.gz").read_bytes())))
    return None


def memory(process, what):
    lines = pathlib.Path(f"/proc/{process}/status").read_text().splitlines()
    return next(int(line.split()[1]) / 1024 for line in lines if line.startswith(what))


class Client:
    """One connection to a server."""

    # With `write`, all that Arrow asks of a file.
    closed = False

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def ask(self, method, path, body=""):
        return json.loads(self.exchange(method, path, body))

    def receive(self):
        """Reads the status and the body of an answer; http.client would take longer than the server does."""
        answer = b""
        while (start := answer.find(b"\r\n\r\n") + 4) < 4:
            answer += self.more()
        length = answer.index(b"content-length: ") + 16
        end = start + int(answer[length : answer.index(b"\r", length)])
        while len(answer) < end:
            answer += self.more()
        return int(answer[9:12]), answer[start:]

    def more(self):
        received = self.socket.recv(1 << 16)
        assert received, "the server closed the connection"
        return received

    def write(self, chunk):
        """Sends a chunk of a streamed body."""
        if len(chunk):
            for part in (b"%x\r\n" % len(chunk), chunk, b"\r\n"):
                self.socket.sendall(part)

    def exchange(self, method, path, body):
        head = f"{method} {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n"
        # In one piece: http.client sends head and body apart, and the server would wake twice.
        body = body.encode() if isinstance(body, str) else body
        head = f"{head}content-length: {len(body)}\r\n\r\n".encode()
        request = [head + body] if len(body) < SENT_APART else [head, body]
        while True:
            for part in request:
                self.socket.sendall(part)
            status, text = self.receive()
            if status != 429:
                assert status == 200, text
                return text
            # Documents come faster than they are indexed: as the official clients do.
            time.sleep(0.1)

    def search(self, body):
        return [row["id"] for row in self.ask("POST", f"{NAMESPACE}/query", body)["rows"]]


def cpu_seconds(process):
    # The clock that clock_getcpuclockid(3) names: it counts threads that have ended too.
    return time.clock_gettime(~process.pid << 3 | 2)


def wait_idle(process):
    """Waits until nothing goes on behind the answers."""
    before = 0
    while cpu_seconds(process) > before + 0.02:
        before = cpu_seconds(process)
        time.sleep(0.5)


class Search:
    """The engine of Elacsym in a process of its own, over the bucket of a server."""

    def __init__(self, program, folder):
        command = [program, folder, "vectors"]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def ask(self, queries, k, conditions=(), recall_percent=0):
        filters = "\n".join(map(json.dumps, conditions)).encode()
        before = cpu_seconds(self.process)
        head = np.uint32([*queries.shape, k, len(filters), recall_percent])
        self.process.stdin.write(head.tobytes() + queries.tobytes() + filters)
        self.process.stdin.flush()
        answers = np.frombuffer(self.process.stdout.read(8 * len(queries) * (k + 1)), np.int64)
        answers = answers.reshape(len(queries), k + 1)
        spent = cpu_seconds(self.process) - before
        return spent / len(queries), answers[:, 0] / 1e9, answers[:, 1:]

    def settle(self, queries, conditions=()):
        """Asks until codes that are searched often are joined, and a filter that repeats has its index."""
        for _ in range(WARM_ROUNDS):
            self.ask(queries, 10, conditions)
        wait_idle(self.process)

    def stop(self):
        self.process.stdin.close()
        self.process.wait()


class Server:
    """Elacsym as a process of its own."""

    def __init__(self, binary, folder, environment=None):
        with socket.socket() as free:
            free.bind(("127.0.0.1", 0))
            self.port = free.getsockname()[1]
        self.process = subprocess.Popen(
            [binary, "serve", "--listen", f"127.0.0.1:{self.port}", "--storage-url", f"file://{folder}"],
            # Rounds repeat their queries, which no peer caches.
            env=os.environ | {"ELACSYM_CACHE__RESULT_BYTES": "0"} | (environment or {}),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        while True:
            try:
                self.client = Client(self.port)
                return
            except ConnectionRefusedError:
                assert self.process.poll() is None, "the server does not start"
                time.sleep(0.02)

    def cpu_seconds(self):
        return cpu_seconds(self.process)

    def settle(self, queries):
        """Asks until it has merged what is read often."""
        before = None
        while True:
            for body in bodies(queries, 10) * WARM_ROUNDS:
                self.client.search(body)
            while (stats := self.client.ask("GET", STATS))["claims"]:
                time.sleep(0.2)
            if stats["segments"]["count"] == before:
                print(f"  elacsym has {before} segments after queries", flush=True)
                wait_idle(self.process)
                return
            before = stats["segments"]["count"]

    def stop(self):
        self.process.terminate()
        self.process.wait()


def batches(base, attributes):
    for start in range(0, len(base), BATCH):
        rows = slice(start, start + BATCH)
        ids = np.arange(start, min(start + BATCH, len(base)))
        yield {"id": ids, "vector": base[rows], **{name: values[rows] for name, values in attributes.items()}}


def encoded(vector):
    return base64.b64encode(np.ascontiguousarray(vector, np.float32).tobytes()).decode()


def written(batch):
    columns = {name: values.tolist() for name, values in batch.items() if name != "vector"}
    body = {
        "distance_metric": "euclidean_squared",
        "schema": {"vector": {"type": f"[{batch['vector'].shape[1]}]f32", "ann": True}},
        "upsert_columns": columns,
    }
    # Base64 needs no escapes: to have them looked for takes longer than to encode.
    vectors = np.ascontiguousarray(batch["vector"], np.float32)
    vectors = b'","'.join(binascii.b2a_base64(vector, newline=False) for vector in vectors)
    return b'%s,"vector":["%s"]}}' % (json.dumps(body).encode().removesuffix(b"}}"), vectors)


def fill(server, base, attributes):
    began = time.perf_counter()
    # Peers take arrays as they are: the next request is encoded while the server works on one.
    with ThreadPoolExecutor(1) as encoder:
        body = None
        for batch in batches(base, attributes):
            following = encoder.submit(written, batch)
            if body:
                server.client.ask("POST", NAMESPACE, body.result())
            body = following
        server.client.ask("POST", NAMESPACE, body.result())
    flushed(server, "elacsym by writes", base, began)


def fill_in_bulk(server, base, attributes, name):
    """Loads the batches that peers get as one Arrow stream."""
    import pyarrow

    schema, client = arrow(next(batches(base, attributes))).schema, server.client
    began = time.perf_counter()
    path = "/v1/namespaces/vectors/bulk?format=arrow&distance_metric=euclidean_squared"
    client.socket.sendall(f"POST {path} HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n".encode())
    with pyarrow.ipc.new_stream(client, schema) as stream:
        for batch in batches(base, attributes):
            stream.write_batch(arrow(batch))
    client.socket.sendall(b"0\r\n\r\n")
    status, text = client.receive()
    assert status == 200 and json.loads(text)["rows_upserted"] == len(base), text
    flushed(server, name, base, began)


def arrow(batch):
    import pyarrow

    vectors = pyarrow.FixedSizeListArray.from_arrays(batch["vector"].reshape(-1), batch["vector"].shape[1])
    return pyarrow.record_batch({**batch, "vector": vectors})


def flushed(server, name, base, began):
    server.client.ask("POST", "/v1/namespaces/vectors/flush")
    taken = time.perf_counter() - began
    stats = server.client.ask("GET", STATS)["segments"]
    files = stats["document_bytes"] + stats["index_bytes"]
    loaded(name, base, taken, server.cpu_seconds(), memory(server.process.pid, "VmHWM"), files)
    print(f"  elacsym has {stats['count']} segments", flush=True)


def loaded(name, base, taken, cpu, peak, files):
    print(
        f"  {name:<24} loaded and indexed in {taken:6.1f} s ({len(base) / taken:6.0f} rows/s, {cpu:6.1f} s of CPU), "
        f"peak {peak:4.0f} MB, " + (f"files {files / base.nbytes:.2f} x raw" if files else "no files"),
        flush=True,
    )


def timed(search, requests, cpu_seconds):
    """CPU per request, how long each took, and what it found."""
    found, taken, before = [], [], cpu_seconds()
    for request in requests:
        began = time.perf_counter()
        found.append(search(*request))
        taken.append(time.perf_counter() - began)
    return (cpu_seconds() - before) / len(requests), taken, found


def bodies(queries, k, conditions=None):
    plain = [{"rank_by": ["vector", "ANN", encoded(query)], "limit": k} for query in queries]
    if conditions:
        plain = [{**body, "filters": condition} for body, condition in zip(plain, conditions)]
    return [json.dumps(body) for body in plain]


def elacsym(server, *asked):
    requests = [("POST", f"{NAMESPACE}/query", body.encode()) for body in bodies(*asked)]

    def run():
        cpu, taken, answers = timed(server.client.exchange, requests, server.cpu_seconds)
        return cpu, taken, [[row["id"] for row in json.loads(answer)["rows"]] for answer in answers]

    return "elacsym over HTTP", run


# Each peer has a function that loads the batches, with its files in `folder` if it keeps any. It returns another, which
# turns the peer's knob to a setting and returns what searches with it.


def load_faiss(batches, folder):
    import faiss

    base = np.concatenate([batch["vector"] for batch in batches])
    lists = 1 << int(np.log2(len(base) / 400))
    index = faiss.index_factory(base.shape[1], f"IVF{lists},PQ{base.shape[1] // 2}x4fs,RFlat")
    index.train(base)
    index.add(base)
    index.k_factor = 10
    faiss.omp_set_num_threads(1)

    def tune(n_probes):
        faiss.extract_index_ivf(index).nprobe = n_probes
        return lambda query, k: index.search(query.reshape(1, -1), k)[1][0]

    return tune


def load_svs(batches, folder):
    import svs

    base = np.concatenate([batch["vector"] for batch in batches])
    parameters = svs.VamanaBuildParameters(graph_max_degree=64, window_size=128, alpha=1.2)
    index = svs.Vamana.build(parameters, base, svs.DistanceType.L2, num_threads=os.cpu_count())
    index.num_threads = 1

    def tune(window):
        index.search_window_size = window
        return lambda query, k: index.search(query.reshape(1, -1), k)[0][0]

    return tune


def load_lancedb(batches, folder):
    import lancedb

    tables = (arrow({"id": batch["id"], "vector": batch["vector"]}) for batch in batches)
    table = lancedb.connect(folder).create_table("vectors", tables)
    table.create_index("vector", config=lancedb.index.IvfRq())

    def tune(n_probes):
        def search(query, k):
            asked = table.search(query).select(["id", "_distance"]).limit(k).nprobes(n_probes).refine_factor(5)
            return asked.to_arrow()["id"].to_pylist()

        return search

    return tune


def load_qdrant(batches, folder):
    import qdrant_edge as qdrant

    shard = None
    for batch in batches:
        attributes = [name for name in batch if name not in ("id", "vector")]
        if shard is None:
            vectors = qdrant.EdgeVectorParams(size=batch["vector"].shape[1], distance=qdrant.Distance.Euclid)
            shard = qdrant.EdgeShard.create(folder, qdrant.EdgeConfig(vectors=vectors))
            for name in attributes:
                integer = qdrant.PayloadSchemaType.Integer
                shard.update(qdrant.UpdateOperation.create_field_index(name, integer))
        payloads = zip(*(batch[name].tolist() for name in attributes))
        points = [
            qdrant.Point(row, vector, dict(zip(attributes, payload)))
            for row, vector, payload in zip(batch["id"].tolist(), batch["vector"], payloads)
        ]
        shard.update(qdrant.UpdateOperation.upsert_points(points))
    shard.optimize()
    shard.flush()

    def matching(name, operator, value):
        if operator == "Lt":
            condition = qdrant.FieldCondition(name, range=qdrant.RangeFloat(lt=value))
        else:
            condition = qdrant.FieldCondition(name, match=qdrant.MatchValue(value))
        return qdrant.Filter(must=[condition])

    def tune(ef):
        parameters = qdrant.SearchParams(hnsw_ef=ef)

        def search(query, k, condition=None):
            nearest, only = qdrant.Query.Nearest(query), matching(*condition) if condition else None
            found = shard.search(qdrant.SearchRequest(nearest, k, filter=only, params=parameters))
            return [point.id for point in found]

        return search

    return tune


def load_chroma(batches, folder):
    import chromadb

    def connect():
        return chromadb.PersistentClient(folder, chromadb.Settings(anonymized_telemetry=False))

    client = connect()
    collection = client.create_collection("vectors", embedding_function=None, configuration={"hnsw": {"space": "l2"}})
    for batch in batches:
        for start in range(0, len(batch["id"]), client.get_max_batch_size()):
            rows = slice(start, start + client.get_max_batch_size())
            collection.add(ids=list(map(str, batch["id"][rows])), embeddings=batch["vector"][rows])

    def tune(ef):
        # An open index keeps the setting that it was opened with.
        nonlocal client
        client.get_collection("vectors", embedding_function=None).modify(configuration={"hnsw": {"ef_search": ef}})
        client.close()
        client = connect()
        collection = client.get_collection("vectors", embedding_function=None)

        def search(query, k):
            found = collection.query(query_embeddings=query.reshape(1, -1), n_results=k, include=[])
            return list(map(int, found["ids"][0]))

        return search

    return tune


class Kind(typing.NamedTuple):
    package: str
    load: typing.Callable
    setting: str
    # For the ten and for the hundred nearest.
    settings: dict


PEERS = {
    "faiss": Kind("faiss", load_faiss, "IVF PQ FastScan, {} probes", {10: (4, 8, 16, 32, 64), 100: (8, 16, 32, 64)}),
    "svs": Kind("svs", load_svs, "Vamana, window {}", {10: (10, 20, 40), 100: (100, 200)}),
    "lancedb": Kind("lancedb", load_lancedb, "IVF RQ, {} probes", {10: (10, 20), 100: (20,)}),
    "qdrant": Kind("qdrant_edge", load_qdrant, "HNSW, ef {}", {10: (16, 32, 128), 100: (100, 200)}),
    "chroma": Kind("chromadb", load_chroma, "HNSW, ef {}", {10: (32, 100), 100: (100, 200)}),
}


def started(target, *arguments):
    """A process of its own, and the pipe to it."""
    pipe, theirs = PROCESSES.Pipe()
    process = PROCESSES.Process(target=target, args=(theirs, *arguments), daemon=True)
    process.start()
    # Else reading from a process that has ended would wait for ever.
    theirs.close()
    return process, pipe


def serve_peer(pipe, name, folder):
    importlib.import_module(PEERS[name].package)
    before, began, cpu = memory("self", "VmRSS"), time.perf_counter(), time.process_time()
    tune = PEERS[name].load(iter(pipe.recv, None), folder)
    pipe.send((time.perf_counter() - began, time.process_time() - cpu, memory("self", "VmHWM") - before))
    while True:
        setting, requests = pipe.recv()
        search = tune(setting)
        # What the first search opens is not of its cost.
        search(*requests[0])
        pipe.send((*timed(search, requests, time.process_time), memory("self", "VmRSS") - before))


class Peer:
    """A peer as a process of its own."""

    def __init__(self, name, folder, base, attributes):
        self.name = name
        self.process, self.pipe = started(serve_peer, name, folder)
        for batch in batches(base, attributes):
            self.pipe.send(batch)
        self.pipe.send(None)
        used = self.pipe.recv()
        files = sum(path.stat().st_blocks * 512 for path in pathlib.Path(folder).rglob("*") if path.is_file())
        loaded(name, base, *used, files)

    def runs(self, queries, k, conditions=None):
        requests = [(query, k) for query in queries]
        if conditions:
            requests = [(*request, condition) for request, condition in zip(requests, conditions)]
        for setting in PEERS[self.name].settings[k]:
            yield f"{self.name} {PEERS[self.name].setting.format(setting)}", partial(self.ask, setting, requests)

    def ask(self, *request):
        self.pipe.send(request)
        *answer, self.memory = self.pipe.recv()
        return answer

    def stop(self):
        self.process.terminate()
        self.process.join()


def compare(runs, truth, k, unfiltered=None):
    for _, run in runs:
        # Caches fill.
        run()
    taken = {name: [] for name, _ in runs}
    ratios = {name: [] for name, _ in runs}
    for _ in range(ROUNDS):
        for name, run in runs:
            taken[name].append(run())
            if unfiltered and name in unfiltered:
                # Back to back: the speed of a shared machine drifts within seconds.
                ratios[name].append(taken[name][-1][0] / unfiltered[name]()[0])
    wanted = np.array([min(k, len(true)) for true in truth])
    for name, rounds in taken.items():
        # FAISS fills up with -1.
        found = [set(map(int, found)) - {-1} for found in rounds[0][2]]
        missing = wanted - [len(rows) for rows in found]
        recall = np.sort([len(rows & set(map(int, true[:k]))) for rows, true in zip(found, truth)] / wanted)
        cpu = np.median([cpu for cpu, _, _ in rounds]) * 1e6
        wall = np.sort(np.concatenate([wall for _, wall, _ in rounds])) * 1e6
        print(
            f"  {name:<34} CPU {cpu:6.0f} us  p50 {wall[len(wall) // 2]:6.0f}  p99 {wall[len(wall) * 99 // 100]:6.0f}"
            f"  recall@{k} {recall.mean():.4f}  p1 {recall[len(recall) // 100]:.2f}  worst {recall[0]:.2f}"
            f"  missing {missing.sum()}" + (f"  {np.median(ratios[name]):.2f} x unfiltered" if ratios[name] else ""),
            flush=True,
        )


def ask_for_a_second(pipe, port, asked):
    """A client that counts its answers, whenever it is told to begin."""
    client = Client(port)
    while pipe.recv():
        answers, end = 0, time.perf_counter() + 1
        while time.perf_counter() < end:
            client.exchange("POST", f"{NAMESPACE}/query", asked[answers % len(asked)])
            answers += 1
        pipe.send(answers)


def two_clients(server, queries):
    """What a second client adds; on two idle cores that should be as much again."""
    pipes = [started(ask_for_a_second, server.port, bodies(queries, 10))[1] for _ in range(2)]
    rates = []
    for _ in range(ROUNDS):
        for some in (pipes[:1], pipes):
            for pipe in some:
                pipe.send(True)
            rates.append(sum(pipe.recv() for pipe in some))
    for pipe in pipes:
        pipe.send(False)
    one, two = np.median(np.reshape(rates, (ROUNDS, 2)), axis=0)
    print(f"  one client {one:.0f} queries/s, two clients {two:.0f}: {two / one:.2f} x", flush=True)


def matches(values, operator, value):
    return np.flatnonzero(values < value if operator == "Lt" else values == value)


def nearest(base, attributes, queries, conditions):
    """The ten nearest of the rows that match, by comparing all of them."""
    truth = [None] * len(queries)
    for condition in set(conditions):
        name, *test = condition
        rows = matches(attributes[name], *test)
        part = base[rows]
        squares = np.einsum("ij,ij->i", part, part)
        for at in (at for at, other in enumerate(conditions) if other == condition):
            distances = squares - part @ (2 * queries[at])
            truth[at] = rows[np.argpartition(distances, min(10, len(rows) - 1))[:10]]
    return truth


def filters(base, attributes, queries, truth):
    """Names filters, each with its condition for every query."""
    for share in (5000, 1000, 100, 10, 1):
        if share * len(base) >= 10 * SHARES:
            yield f"{100 * share / SHARES} % of the rows", [("share", "Lt", share)] * len(queries)
    if "topic" in attributes:
        topic = attributes["topic"]
        for end in sorted({int(np.quantile(topic, share)) + 1 for share in (0.5, 0.1, 0.01, 0.001)}, reverse=True):
            yield f"whole topics, {100 * (topic < end).mean():.1f} % of the rows", [("topic", "Lt", end)] * len(queries)
        topics = np.unique(topic)
        centres = np.array([base[topic == one].mean(0) for one in topics])
        farthest = [((centres - query) ** 2).sum(1).argmax() for query in queries]
        yield "the topic of the nearest row", [("topic", "Eq", int(one)) for one in topic[truth[:, 0]]]
        yield "the topic farthest away", [("topic", "Eq", int(one)) for one in topics[farthest]]


def segments(binary, program, base, queries, truth):
    """Compares the same rows in one segment and in ten."""
    limits = ("FLUSH__BYTES", "TAIL__SLOW_BYTES", "TAIL__MAX_BYTES")
    by_hand = {f"ELACSYM_{limit}": str(n << 30) for n, limit in enumerate(limits, 1)}
    with contextlib.ExitStack() as stack:
        runs = []
        for count in (1, 10):
            bucket = stack.enter_context(tempfile.TemporaryDirectory())
            server = Server(binary, bucket, by_hand | {"ELACSYM_COMPACTION__ENABLED": "false"})
            stack.callback(server.stop)
            for ids in np.array_split(np.arange(len(base)), count):
                for batch in batches(base[ids], {"id": ids}):
                    server.client.ask("POST", NAMESPACE, written(batch))
                server.client.ask("POST", "/v1/namespaces/vectors/flush")
            found = server.client.ask("GET", STATS)["segments"]["count"]
            search = Search(program, bucket)
            stack.callback(search.stop)
            search.settle(queries)
            runs.append((f"elacsym in process, segments: {found}", partial(search.ask, queries, 10)))
        compare(runs, truth, 10)


def bench(binary, program, folder, names):
    base, queries = load(folder, "base.npy").astype(np.float32), load(folder, "queries.npy").astype(np.float32)
    queries, truth = queries[:QUERIES], load(folder, "truth.npy", "gt.npy")[:QUERIES]
    print(f"{folder.name}: {base.shape[0]} x {base.shape[1]}", flush=True)
    # `share < n` matches n of SHARES, whatever the vectors.
    attributes = {"share": np.random.default_rng(1).permutation(len(base)) * SHARES // len(base)}
    topic = load(folder, "topic.npy", "photo.npy")
    # A set without groups may have all rows in one.
    if topic is not None and topic.any():
        # Renumbered, so that `topic < n` matches topics of all sizes.
        attributes["topic"] = np.random.default_rng(2).permutation(topic.max() + 1)[topic]
    with tempfile.TemporaryDirectory() as bucket, contextlib.ExitStack() as stack:
        server = Server(binary, bucket)
        stack.callback(server.stop)
        fill_in_bulk(server, base, attributes, "elacsym in bulk")
    segments(binary, program, base, queries, truth)
    with contextlib.ExitStack() as stack:
        bucket = stack.enter_context(tempfile.TemporaryDirectory())
        server = Server(binary, bucket)
        stack.callback(server.stop)
        fill(server, base, attributes)
        server.settle(queries)
        two_clients(server, queries)
        search = Search(program, bucket)
        stack.callback(search.stop)
        search.settle(queries)
        peers = []
        for name in names:
            peers.append(Peer(name, stack.enter_context(tempfile.TemporaryDirectory()), base, attributes))
            stack.callback(peers[-1].stop)
        for k in (10, 100):
            runs = [elacsym(server, queries, k), ("elacsym in process", partial(search.ask, queries, k))]
            for peer in peers:
                runs += peer.runs(queries, k)
            compare(runs, truth, k)
        held = {"elacsym": memory(server.process.pid, "VmRSS"), **{peer.name: peer.memory for peer in peers}}
        print("  steady memory:", ", ".join(f"{name} {size:.0f} MB" for name, size in held.items()), flush=True)
        for name, conditions in filters(base, attributes, queries, truth):
            print(f"  filtered, {name}:", flush=True)
            for body in bodies(queries, 10, conditions) * WARM_ROUNDS:
                server.client.search(body)
            search.settle(queries, conditions)
            wait_idle(server.process)
            runs = [elacsym(server, queries, 10, conditions)]
            runs.append(("elacsym in process", partial(search.ask, queries, 10, conditions)))
            runs.append(("elacsym in process, target 0.95", partial(search.ask, queries, 10, conditions, 95)))
            unfiltered = {name: partial(search.ask, queries, 10) for name, _ in runs} | dict([elacsym(server, queries, 10)])
            for peer in peers:
                if peer.name == "qdrant":
                    runs += peer.runs(queries, 10, conditions)
            compare(runs, nearest(base, attributes, queries, conditions), 10, unfiltered)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("server")
    parser.add_argument("search")
    parser.add_argument("folders", nargs="+", type=pathlib.Path)
    parser.add_argument("--peers", default=",".join(PEERS), help="separated by commas; none: --peers=")
    arguments = parser.parse_args()
    # The threads of FAISS would else spin while they wait, and build for minutes where others use the cores.
    os.environ.setdefault("OMP_WAIT_POLICY", "PASSIVE")
    names = []
    for name in filter(None, arguments.peers.split(",")):
        if importlib.util.find_spec(PEERS[name].package):
            names.append(name)
        else:
            print(f"missing: {name} (no package {PEERS[name].package})", flush=True)
    for folder in arguments.folders:
        bench(arguments.server, arguments.search, folder, names)


# The processes of the peers import this file.
if __name__ == "__main__":
    main()
