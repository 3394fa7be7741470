"""Warm vector search beside five libraries, in one interleaved run: benches/run libraries FOLDER...

    PYTHONPATH=benches python benches/peers/libraries.py SERVER SEARCH FOLDER... [--peers faiss,svs,lancedb,qdrant,chroma]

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
import contextlib
import importlib.util
import json
import os
import pathlib
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import numpy as np
from vectors import peers
from vectors.datasets import load
from vectors.loading import arrow, batches, load_in_bulk, written
from vectors.peers import Library, Peer
from vectors.processes import memory, started, timed, wait_idle
from vectors.program import Program
from vectors.server import ADMIN, FLUSH_BY_HAND, NAMESPACE, Client, Server, bodies

ROUNDS = 5
# Rounds after which caches are full.
WARM_ROUNDS = 8
# Longer than a server waits after its segments have changed, before it builds the leaf index.
INDEX_DELAY_SECONDS = 5
QUERIES = 500
SHARES = 10_000
METRIC = "euclidean_squared"


def warm_up(server, queries, conditions=()):
    server.client.reconnect()
    for body in bodies(queries, 10, conditions) * WARM_ROUNDS:
        server.client.exchange("POST", f"{NAMESPACE}/query", body)


def wait_indexed(server):
    time.sleep(INDEX_DELAY_SECONDS)
    wait_idle(server.process, server.claimed)


def settle_server(server, queries):
    """Asks until it has merged what is read often, and has built the leaf index."""
    before = None
    while True:
        warm_up(server, queries)
        wait_indexed(server)
        if (count := server.stats()["segments"]["count"]) == before:
            print(f"  elacsym has {count} segments after queries", flush=True)
            return
        before = count


def settle_search(search, queries, conditions=()):
    """Asks until its caches are full, and waits for the work that this starts."""
    for _ in range(WARM_ROUNDS):
        search.ask(queries, 10, conditions)
    wait_idle(search.process)


def fill(server, base, attributes):
    began = time.perf_counter()
    # Peers take arrays as they are: the next request is encoded while the server works on one.
    with ThreadPoolExecutor(1) as encoder:
        body = None
        for batch in batches(base, attributes):
            following = encoder.submit(written, batch, METRIC)
            if body:
                server.client.ask("POST", NAMESPACE, body.result())
            body = following
        server.client.ask("POST", NAMESPACE, body.result())
    flushed(server, "elacsym by writes", base, began)


def fill_in_bulk(server, base, attributes, name):
    """Loads the batches that peers get as one Arrow stream."""
    began = time.perf_counter()
    load_in_bulk(server.client, base, attributes, METRIC)
    flushed(server, name, base, began)


def flushed(server, name, base, began):
    server.client.ask("POST", f"{ADMIN}/flush")
    taken = time.perf_counter() - began
    stats = server.stats()["segments"]
    files = stats["document_bytes"] + stats["index_bytes"]
    loaded(name, base, taken, server.cpu_seconds(), memory(server.process.pid, "VmHWM"), files)
    print(f"  elacsym has {stats['count']} segments", flush=True)


def loaded(name, base, taken, cpu, peak, files):
    print(
        f"  {name:<24} loaded and indexed in {taken:6.1f} s ({len(base) / taken:6.0f} rows/s, {cpu:6.1f} s of CPU), "
        f"peak {peak:4.0f} MB, " + (f"files {files / base.nbytes:.2f} x raw" if files else "no files"),
        flush=True,
    )


def elacsym(server, *asked):
    requests = [("POST", f"{NAMESPACE}/query", body) for body in bodies(*asked)]

    def run():
        server.client.reconnect()
        cpu, taken, answers = timed(server.client.exchange, requests, server.cpu_seconds)
        return cpu, taken, [[row["id"] for row in json.loads(answer)["rows"]] for answer in answers]

    return "elacsym over HTTP", run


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


PEERS = {
    "faiss": peers.PEERS["faiss"],
    "svs": Library("svs", "svs", load_svs, "Vamana, window {}"),
    "lancedb": Library("lancedb", "lancedb", load_lancedb, "IVF RQ, {} probes"),
    "qdrant": Library("qdrant", "qdrant_edge", load_qdrant, "HNSW, ef {}"),
    "chroma": Library("chroma", "chromadb", load_chroma, "HNSW, ef {}"),
}
# For the ten and for the hundred nearest.
SETTINGS = {
    "faiss": {10: (4, 8, 16, 32, 64), 100: (8, 16, 32, 64)},
    "svs": {10: (10, 20, 40), 100: (100, 200)},
    "lancedb": {10: (10, 20), 100: (20,)},
    "qdrant": {10: (16, 32, 128), 100: (100, 200)},
    "chroma": {10: (32, 100), 100: (100, 200)},
}


def runs_of(name, peer, queries, k, conditions=None):
    requests = [(query, k) for query in queries]
    if conditions:
        requests = [(*request, condition) for request, condition in zip(requests, conditions)]
    for setting in SETTINGS[name][k]:
        yield f"{name} {peer.library.knob.format(setting)}", partial(peer.ask, setting, requests)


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
    with contextlib.ExitStack() as stack:
        runs = []
        for count in (1, 10):
            bucket = stack.enter_context(tempfile.TemporaryDirectory())
            server = Server(binary, bucket, FLUSH_BY_HAND | {"compaction.enabled": "false"})
            stack.callback(server.stop)
            for ids in np.array_split(np.arange(len(base)), count):
                for batch in batches(base[ids], {"id": ids}):
                    server.client.ask("POST", NAMESPACE, written(batch, METRIC))
                server.client.ask("POST", f"{ADMIN}/flush")
            wait_indexed(server)
            found = server.stats()["segments"]["count"]
            search = Program([program], bucket)
            stack.callback(search.stop)
            settle_search(search, queries)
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
        settle_server(server, queries)
        two_clients(server, queries)
        search = Program([program], bucket)
        stack.callback(search.stop)
        settle_search(search, queries)
        built = {}
        for name in names:
            peer = built[name] = Peer(PEERS[name], stack.enter_context(tempfile.TemporaryDirectory()), base, attributes)
            stack.callback(peer.stop)
            loaded(name, base, peer.build_seconds, peer.build.cpu_seconds, peer.build.peak_mib, peer.build.stored_bytes)
        for k in (10, 100):
            runs = [elacsym(server, queries, k), ("elacsym in process", partial(search.ask, queries, k))]
            for name, peer in built.items():
                runs += runs_of(name, peer, queries, k)
            compare(runs, truth, k)
        held = {"elacsym": memory(server.process.pid, "VmRSS"), **{name: peer.memory for name, peer in built.items()}}
        print("  steady memory:", ", ".join(f"{name} {size:.0f} MB" for name, size in held.items()), flush=True)
        for name, conditions in filters(base, attributes, queries, truth):
            print(f"  filtered, {name}:", flush=True)
            warm_up(server, queries, conditions)
            settle_search(search, queries, conditions)
            wait_idle(server.process)
            runs = [elacsym(server, queries, 10, conditions)]
            runs.append(("elacsym in process", partial(search.ask, queries, 10, conditions)))
            runs.append(("elacsym in process, target 0.95", partial(search.ask, queries, 10, conditions, 95)))
            unfiltered = {name: partial(search.ask, queries, 10) for name, _ in runs} | dict([elacsym(server, queries, 10)])
            if "qdrant" in built:
                runs += runs_of("qdrant", built["qdrant"], queries, 10, conditions)
            compare(runs, nearest(base, attributes, queries, conditions), 10, unfiltered)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("server")
    parser.add_argument("search")
    parser.add_argument("folders", nargs="+", type=pathlib.Path)
    parser.add_argument("--peers", default=",".join(PEERS), help="separated by commas; none: --peers=")
    arguments = parser.parse_args()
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
