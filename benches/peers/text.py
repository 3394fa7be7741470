"""Search of text beside its peers, in one interleaved run.

    PYTHONPATH=benches python benches/peers/text.py SERVER SEARCH FOLDER [--peers tantivy,lancedb,qdrant,bm25s]

SERVER is the release binary, SEARCH that of `benches/engine/text.rs`, which searches the server's bucket without HTTP. FOLDER
has `paragraphs.ndjson.gz` (`id`, `text`) and `queries.json`, or `passages.txt` with a passage a line, whose first lines give
queries of 2 to 20 words and are not loaded. All are loaded first, then asked one query at a time for its
ten best rows, in rounds that take turns, and again where Elacsym could merge its segments; each peer runs in a
process of its own. Words are cut at the bounds that each has by default, lower-cased, without stems.
"""

import argparse
import contextlib
import gzip
import importlib
import importlib.util
import json
import pathlib
import random
import subprocess
import tempfile
import time
import typing
from functools import partial

import numpy as np
from vectors.processes import cpu_seconds, memory, started, timed
from vectors.server import Server

ROUNDS = 5
BATCH = 5_000
NAMESPACE = "/v2/namespaces/text"
STATS = "/v1/namespaces/text/stats"
QUERY_WORDS = (2, 5, 10, 20)
QUERIES_PER_LENGTH = 200
COLD_STARTS = 9


class Search:
    """The engine of Elacsym in a process of its own, over the bucket of a server."""

    def __init__(self, program, folder):
        command = [program, folder, "text"]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def ask(self, queries):
        before = cpu_seconds(self.process)
        self.process.stdin.write(("\n".join(queries) + "\n\n").encode())
        self.process.stdin.flush()
        answers = np.frombuffer(self.process.stdout.read(8 * len(queries) * 11), np.int64).reshape(len(queries), 11)
        return (cpu_seconds(self.process) - before) / len(queries), answers[:, 0] / 1e9, answers[:, 1:]

    def stop(self):
        self.process.stdin.close()
        self.process.wait()


def index_alone(program, documents):
    """Prints how long the index of one segment takes, on one thread."""
    texts = "\n".join(" ".join(text.split()) for _, text in documents)
    made = subprocess.run([program, "index"], input=texts, capture_output=True, text=True, check=True)
    print(f"  elacsym makes the text index alone in {float(made.stdout):.2f} s, on one thread", flush=True)


def print_load(name, documents, taken, cpu, peak, files):
    raw_bytes = sum(len(text.encode()) for _, text in documents)
    print(
        f"  {name:<24} loaded and indexed in {taken:6.1f} s ({len(documents) / taken:6.0f} rows/s, {cpu:6.1f} s of CPU), "
        f"peak {peak:4.0f} MB, " + (f"files {files / raw_bytes:.2f} x raw" if files else "no files"),
        flush=True,
    )


def fill(server, documents, queries):
    began = time.perf_counter()
    schema = {"text": {"type": "string", "full_text_search": True}}
    for start in range(0, len(documents), BATCH):
        ids, texts = zip(*documents[start : start + BATCH])
        write = {"upsert_columns": {"id": ids, "text": texts}, "schema": schema}
        server.client.ask("POST", NAMESPACE, json.dumps(write))
    # The first search cuts the words of all that was written.
    over_http(server, queries[:1])
    taken = time.perf_counter() - began
    spent, _, _ = over_http(server, queries)
    print(f"  elacsym is durable and searchable after {taken:.1f} s, then asked over HTTP for {spent * 1e6:.0f} us of CPU")
    began = time.perf_counter()
    server.client.ask("POST", "/v1/namespaces/text/flush")
    taken += time.perf_counter() - began
    stats = server.client.ask("GET", STATS)["segments"]
    files = stats["document_bytes"] + stats["index_bytes"]
    peak = memory(server.process.pid, "VmHWM")
    print_load("elacsym", documents, taken, server.cpu_seconds(), peak, files)
    print(f"  elacsym has {stats['count']} segments, indexes of {stats['index_bytes'] / 1e6:.1f} MB", flush=True)


def body(query):
    return json.dumps({"rank_by": ["text", "BM25", query], "limit": 10})


def over_http(server, queries):
    def search(query):
        return [row["id"] for row in server.client.ask("POST", f"{NAMESPACE}/query", query)["rows"]]

    return timed(search, [(body(query),) for query in queries], server.cpu_seconds)


# Each peer has a function that loads documents, with its files in `folder` if it keeps any, and returns what searches.


def load_tantivy(documents, folder):
    import tantivy

    schema = tantivy.SchemaBuilder().add_unsigned_field("id", stored=True).add_text_field("text").build()
    index = tantivy.Index(schema, path=folder)
    writer = index.writer(heap_size=256_000_000, num_threads=1)
    for number, text in documents:
        writer.add_document(tantivy.Document(id=number, text=text))
    writer.commit()
    writer.wait_merging_threads()
    index.reload()
    searcher = index.searcher()
    # The documents' numbers come with the hits: fetching stored fields is not of the search.
    return lambda query: [hit[1].doc for hit in searcher.search(index.parse_query(query, ["text"]), 10, count=False).hits]


def load_lancedb(documents, folder):
    import lancedb
    import pyarrow

    ids, texts = zip(*documents)
    table = lancedb.connect(folder).create_table("text", pyarrow.table({"id": ids, "text": texts}))
    table.create_fts_index("text", use_tantivy=False, with_position=False, stem=False, remove_stop_words=False)
    return lambda query: table.search(query, query_type="fts").select(["id", "_score"]).limit(10).to_arrow()["id"].to_pylist()


def load_qdrant(documents, folder):
    import qdrant_edge as qdrant

    sparse = {"text": qdrant.EdgeSparseVectorParams(modifier=qdrant.Modifier.Idf)}
    shard = qdrant.EdgeShard.create(folder, qdrant.EdgeConfig(sparse_vectors=sparse))
    plain = {"stemmer": qdrant.DisabledStemmer(), "stopwords": qdrant.StopwordsSet(set(), set())}
    words = qdrant.Bm25(qdrant.Bm25Config(**plain))
    for start in range(0, len(documents), BATCH):
        batch = documents[start : start + BATCH]
        points = [qdrant.Point(number, {"text": words.embed_document(text)}, {}) for number, text in batch]
        shard.update(qdrant.UpdateOperation.upsert_points(points))
    shard.optimize()
    shard.flush()

    def search(query):
        nearest = qdrant.Query.Nearest(words.embed_query(query), using="text")
        return [point.id for point in shard.search(qdrant.SearchRequest(nearest, 10))]

    return search


def load_bm25s(documents, folder):
    import bm25s

    index = bm25s.BM25()
    index.index(bm25s.tokenize([text for _, text in documents], stopwords=None, show_progress=False), show_progress=False)

    def search(query):
        tokens = bm25s.tokenize([query], stopwords=None, show_progress=False)
        return index.retrieve(tokens, k=10, show_progress=False)[0][0].tolist()

    return search


class Kind(typing.NamedTuple):
    package: str
    load: typing.Callable


PEERS = {
    "tantivy": Kind("tantivy", load_tantivy),
    "lancedb": Kind("lancedb", load_lancedb),
    "qdrant": Kind("qdrant_edge", load_qdrant),
    "bm25s": Kind("bm25s", load_bm25s),
}


def serve_peer(pipe, name, folder):
    importlib.import_module(PEERS[name].package)
    before = memory("self", "VmRSS")
    documents = pipe.recv()
    began, cpu = time.perf_counter(), time.process_time()
    search = PEERS[name].load(documents, folder)
    used = (time.perf_counter() - began, time.process_time() - cpu, memory("self", "VmHWM") - before)
    pipe.send(used)
    while True:
        pipe.send(timed(search, [(query,) for query in pipe.recv()], time.process_time))


class Peer:
    """A peer as a process of its own."""

    def __init__(self, name, folder, documents):
        self.process, self.pipe = started(serve_peer, name, folder)
        self.pipe.send(documents)
        used = self.pipe.recv()
        files = sum(path.stat().st_blocks * 512 for path in pathlib.Path(folder).rglob("*") if path.is_file())
        print_load(name, documents, *used, files)

    def ask(self, queries):
        self.pipe.send(queries)
        return self.pipe.recv()

    def stop(self):
        self.process.terminate()
        self.process.join()


def compare(runs, queries):
    by_terms = np.array([len(query.split()) for query in queries])
    taken = {name: [] for name, _ in runs}
    for _, run in runs:
        # Caches fill.
        run(queries)
    for _ in range(ROUNDS):
        for name, run in runs:
            taken[name].append(run(queries))
    for name, rounds in taken.items():
        cpu = np.median([cpu for cpu, _, _ in rounds]) * 1e6
        wall = np.median([wall for _, wall, _ in rounds], axis=0) * 1e6
        every = np.sort(np.concatenate([wall for _, wall, _ in rounds])) * 1e6
        parts = ", ".join(f"{terms}: {np.median(wall[by_terms == terms]):.0f}" for terms in np.unique(by_terms))
        print(
            f"  {name:<20} CPU {cpu:6.0f} us  p50 {every[len(every) // 2]:6.0f}  p99 {every[len(every) * 99 // 100]:6.0f}"
            f"  p50 by terms {parts}",
            flush=True,
        )


def read_set(folder):
    """Returns the documents, and the queries in groups that are compared by themselves."""
    if not (folder / "passages.txt").exists():
        with gzip.open(folder / "paragraphs.ndjson.gz", "rt", encoding="utf-8") as lines:
            documents = [(at, json.loads(line)["text"]) for at, line in enumerate(lines)]
        return documents, [json.loads((folder / "queries.json").read_text())]
    passages, draw = iter((folder / "passages.txt").read_text().splitlines()), random.Random(1)

    def query(length):
        words = []
        while len(words) < length:
            # tantivy parses apostrophes and hyphens as syntax.
            words += filter(str.isalpha, next(passages).lower().split())
        return " ".join(draw.sample(words, length))

    groups = [[query(length) for _ in range(QUERIES_PER_LENGTH)] for length in QUERY_WORDS]
    return list(enumerate(passages)), groups


def first_queries(binary, bucket, queries):
    """Prints what the first query of a server reads."""
    costs = []
    for query in sorted(queries, key=lambda query: len(query.split()))[-COLD_STARTS:]:
        with Server(binary, bucket) as server:
            costs.append(server.client.ask("POST", f"{NAMESPACE}/query", body(query))["performance"])
    size, requests = (np.mean([cost[count] for cost in costs]) for count in ("store_bytes", "store_gets"))
    print(f"  elacsym's first query, of the longest, reads {size / 1e6:.1f} MB in {requests:.0f} requests", flush=True)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("server")
    parser.add_argument("search")
    parser.add_argument("folder", type=pathlib.Path)
    parser.add_argument("--peers", default=",".join(PEERS), help="separated by commas; none: --peers=")
    arguments = parser.parse_args()
    documents, groups = read_set(arguments.folder)
    with contextlib.ExitStack() as stack:
        bucket = stack.enter_context(tempfile.TemporaryDirectory())
        server = Server(arguments.server, bucket)
        stack.callback(server.stop)
        index_alone(arguments.search, documents)
        fill(server, documents, groups[0])
        first_queries(arguments.server, bucket, groups[-1])
        search = Search(arguments.search, bucket)
        stack.callback(search.stop)
        runs = [("elacsym over HTTP", partial(over_http, server)), ("elacsym in process", search.ask)]
        for name in filter(None, arguments.peers.split(",")):
            if importlib.util.find_spec(PEERS[name].package):
                peer = Peer(name, stack.enter_context(tempfile.TemporaryDirectory()), documents)
                stack.callback(peer.stop)
                runs.append((name, peer.ask))
            else:
                print(f"missing: {name}", flush=True)
        for queries in groups:
            compare(runs, queries)
        server.client.reconnect()
        merged = server.client.ask("POST", "/v1/namespaces/text/compact")
        if merged["triggered"]:
            print("  elacsym has merged its segments", flush=True)
            for queries in groups:
                compare(runs, queries)


# The processes of the peers import this file.
if __name__ == "__main__":
    main()
