"""Segments, seen from outside: answers stay the same when rows move into them, when the server is killed
and when another one opens them cold; and other readers of Parquet find in them what was written.

Run through `tests/client/run`. `ELACSYM_TEST_FULL=1` takes all of the data instead of a slice.
"""

import base64
import datetime
import gzip
import io
import json
import os
import pathlib
import random
import tempfile
import threading
import time
import urllib.request
import uuid

import numpy

import parquet_files
import tate
from filters import fixed_filters, matches, random_filters
from server import Server
from suite import data_folder, equal, main

FULL = bool(os.environ.get("ELACSYM_TEST_FULL"))
PHOTO_ROWS = 100_000 if FULL else 15_000
PHOTO_QUERIES = 200 if FULL else 20
# Of approximate searches, with nothing tuned.
RECALL_MIN = 0.97
PHOTO_BATCH = 5_000
TATE_ROWS = 5_000
RANDOM_ROWS = 1_000_000 if FULL else 60_000
DIMS = 128
# What a release build promises. A debug build is only held to an answer at all: it is many times slower.
FIRST_ANSWER_SECONDS_MAX = 2.0 if "/release/" in os.environ["ELACSYM_BIN"] else 30.0
MEMORY_BYTES_MAX = 600 << 20
# Flushes and merges come when a test asks, not by themselves in between.
BY_HAND = {
    "ELACSYM_FLUSH__AGE_MS": "3600000",
    "ELACSYM_FLUSH__BYTES": str(250 << 20),
    "ELACSYM_COMPACTION__ENABLED": "false",
}


class Fixture:
    """A folder, and the servers on it that are alive."""

    def __init__(self, folder: pathlib.Path):
        self.folder = folder
        self.server = Server(folder, **BY_HAND)


def flush(server: Server, name: str) -> dict:
    """Flushes a namespace: there is no such method in the client."""
    request = urllib.request.Request(f"{server.url}/v1/namespaces/{name}/flush", method="POST")
    with urllib.request.urlopen(request, timeout=300) as reply:
        return json.load(reply)


def flush_all(server: Server, name: str) -> None:
    """Flushes, expects that there was something to do, and nothing is left."""
    began = time.monotonic()
    answer = flush(server, name)
    equal((answer["status"], answer["triggered"]), ("OK", True), "first flush")
    print(f"  flush of {name}: {time.monotonic() - began:.1f} s", flush=True)
    equal(flush(server, name)["triggered"], False, "flush of nothing")


def peak_memory(server: Server) -> int:
    """The most memory the server ever held, bytes."""
    for line in pathlib.Path(f"/proc/{server.process.pid}/status").read_text().splitlines():
        if line.startswith("VmHWM:"):
            return int(line.split()[1]) * 1024
    raise AssertionError("the server's status tells no VmHWM")


def packed(vectors: numpy.ndarray) -> list[str]:
    """Vectors as the API takes them most cheaply: base64 of little-endian float32."""
    return [base64.b64encode(row.tobytes()).decode() for row in vectors.astype("<f4")]


def write_vectors(ns, first: int, vectors: numpy.ndarray) -> None:
    ns.write(
        upsert_columns={
            "id": list(range(first, first + len(vectors))),
            "vector": packed(vectors),
        },
        distance_metric="euclidean_squared",
    )


# --------------------------------------------------------------------------------------- vectors


def photo_data() -> tuple[numpy.ndarray, numpy.ndarray, list[list[int]]]:
    """Vectors, queries, and the ids of each query's ten nearest."""
    folder = data_folder("ELACSYM_DATA_PHOTO_SIFT")
    with gzip.open(f"{folder}/base.npy.gz") as compressed:
        base = numpy.load(io.BytesIO(compressed.read()))[:PHOTO_ROWS]
    queries = numpy.load(f"{folder}/queries.npy")[:PHOTO_QUERIES]
    if FULL:
        return base, queries, numpy.load(f"{folder}/gt.npy")[:PHOTO_QUERIES, :10].tolist()
    # The truth that comes with the data is of all rows; that of a slice is computed the same way.
    wide = base.astype(numpy.int64)
    distances = [((wide - query.astype(numpy.int64)) ** 2).sum(axis=1) for query in queries]
    rows = numpy.arange(PHOTO_ROWS)
    return base, queries, [numpy.lexsort((rows, d))[:10].tolist() for d in distances]


def neighbours(server: Server, query: numpy.ndarray, how: str = "kNN") -> list[int]:
    ns = server.client().namespace("photo")
    rank_by = ("vector", how, query.astype(float).tolist())
    answer = ns.query(rank_by=rank_by, filters=("id", "Gte", 0), limit=10)
    return [row.id for row in answer.rows]


def all_recalled(server: Server, queries: numpy.ndarray, truth: list[list[int]], when: str) -> None:
    began = time.monotonic()
    found = [neighbours(server, query, "ANN") for query in queries]
    each_ms = (time.monotonic() - began) / len(queries) * 1_000
    hits = sum(len(set(ids) & set(best)) for ids, best in zip(found, truth, strict=True))
    recall = hits / len(queries) / 10
    print(f"  {when}: recall@10 {recall:.4f}, {each_ms:.0f} ms a query", flush=True)
    assert recall >= RECALL_MIN, f"{when}: recall@10 is {recall}"
    equal([neighbours(server, query) for query in queries], truth, when)


def photo_recall_survives_flush_kill_and_cold_open(fixture: Fixture) -> None:
    base, queries, truth = photo_data()
    # An earlier test's request for metadata may still cause a flush of its namespace.
    other_namespaces = set(fixture.folder.glob("ns/*"))
    ns = fixture.server.client().namespace("photo")
    for start in range(0, PHOTO_ROWS, PHOTO_BATCH):
        write_vectors(ns, start, base[start : start + PHOTO_BATCH])
    # Not by the metadata: asking for it starts a flush.
    equal(ns.query(aggregate_by={"rows": ("Count",)}).aggregations, {"rows": PHOTO_ROWS})
    all_recalled(fixture.server, queries, truth, "before a flush")

    # Rows are written again, as they are, while they are flushed: whatever of them falls into which
    # segment, and whatever is in the tail, the answers are the same all the time.
    answers: list[dict] = []
    flusher = threading.Thread(target=lambda: answers.append(flush(fixture.server, "photo")))
    flusher.start()
    writes, wrong = 0, 0
    while flusher.is_alive() or writes < 3:
        start = writes * 97 % (PHOTO_ROWS - 50)
        write_vectors(ns, start, base[start : start + 50])
        n = writes % len(queries)
        wrong += neighbours(fixture.server, queries[n]) != truth[n]
        writes += 1
    flusher.join()
    equal((len(answers), answers and answers[0]["triggered"], wrong), (1, True, 0), "flush under writes")
    print(f"  flushed in {answers[0]['duration_ms']} ms beside {writes} writes and queries", flush=True)
    all_recalled(fixture.server, queries, truth, "after a flush")
    start = PHOTO_ROWS - PHOTO_BATCH
    write_vectors(ns, start, base[start:])
    flush_all(fixture.server, "photo")
    all_recalled(fixture.server, queries, truth, "after a second flush")
    equal(ns.metadata().approx_row_count, PHOTO_ROWS)
    print(f"  peak memory {peak_memory(fixture.server) >> 20} MiB", flush=True)

    fixture.server.kill()
    for when in ("after kill and restart", "from a second, cold server"):
        began = time.monotonic()
        server = Server(fixture.folder, **BY_HAND)
        listening = time.monotonic() - began
        first = neighbours(server, queries[0])
        seconds = time.monotonic() - began
        print(f"  {when}: listening after {listening:.2f} s, answer after {seconds:.2f} s", flush=True)
        try:
            equal(first, truth[0], when)
            assert seconds < FIRST_ANSWER_SECONDS_MAX, f"first answer after {seconds} s"
            all_recalled(server, queries, truth, when)
        finally:
            if when.startswith("after"):
                fixture.server = server
            else:
                server.kill()
    vectors = {(n, *map(float, row)) for n, row in enumerate(base)}
    found = set()
    for path in parquet_files.segments(fixture.folder):
        if other_namespaces.isdisjoint(path.parents):
            found.update((row["id"], *row["vector"]) for row in parquet_files.by_pyarrow(path))
    assert found == vectors, "the segments hold other vectors than were written"


def random_vectors_load_in_bounded_memory(_: Fixture) -> None:
    chance = numpy.random.default_rng(23)
    raw = RANDOM_ROWS * DIMS * 4
    with tempfile.TemporaryDirectory(prefix="elacsym-memory-") as folder:
        # As it comes: the promise is one of default settings, whatever memory the machine has.
        server = Server(pathlib.Path(folder))
        try:
            idle = peak_memory(server)
            ns = server.client().namespace("random")
            began = time.monotonic()
            for start in range(0, RANDOM_ROWS, PHOTO_BATCH):
                write_vectors(ns, start, chance.random((PHOTO_BATCH, DIMS), numpy.float32))
            loaded, seconds = peak_memory(server), time.monotonic() - began
            flush(server, "random")
            flushed = peak_memory(server)
            equal(ns.metadata().approx_row_count, RANDOM_ROWS)
            for _ in range(5):
                query = chance.random(DIMS, numpy.float32).astype(float).tolist()
                ns.query(rank_by=("vector", "ANN", query), limit=10)
            asked = peak_memory(server)
            print(
                f"  {RANDOM_ROWS} x {DIMS}, {raw >> 20} MiB raw, loaded in {seconds:.1f} s; peak MiB: idle"
                f" {idle >> 20}, loaded {loaded >> 20}, flushed {flushed >> 20}, asked {asked >> 20}",
                flush=True,
            )
            assert asked < MEMORY_BYTES_MAX, f"peak memory {asked} bytes"
        finally:
            server.kill()


# ------------------------------------------------------------------------------------- documents


def same_as_python(server: Server, rows: list[dict], seed: int, when: str, *, flush_follows: bool = False) -> None:
    """Compares every operator, random trees of them, orders and whole documents."""
    ns = server.client().namespace("tate")
    began, chance = time.monotonic(), random.Random(seed)
    fixed = fixed_filters() if FULL else chance.sample(fixed_filters(), 12)
    for condition in fixed + random_filters(seed=seed, count=60 if FULL else 8):
        answer = ns.query(rank_by=("id", "asc"), limit=10_000, filters=condition)
        expected = [row["id"] for row in rows if matches(condition, row)]
        equal([row.id for row in answer.rows], expected, f"{when}: filter {condition}")
    for order in tate.ORDERS:
        expected = [row["id"] for row in tate.in_order(rows, order)]
        rank_by = order[0] if len(order) == 1 else order
        answer = ns.query(rank_by=rank_by, limit=700)
        equal([row.id for row in answer.rows], expected[:700], f"{when}: order {order}")
        condition = chance.choice(fixed_filters())
        selected = [row for row in rows if matches(condition, row)]
        expected = [row["id"] for row in tate.in_order(selected, order)]
        answer = ns.query(rank_by=rank_by, limit=300, filters=condition)
        equal([row.id for row in answer.rows], expected[:300], f"{when}: {condition}, {order}")
    answer = ns.query(rank_by=("id", "asc"), limit=10_000, include_attributes=True)
    for found, expected in zip(answer.rows, rows, strict=True):
        expected = {key: value for key, value in expected.items() if value is not None}
        equal(found.to_dict(), expected, f"{when}: {expected['id']}")
    equal(ns.query(aggregate_by={"rows": ("Count",)}).aggregations["rows"], len(rows), when)
    # A request for metadata starts a flush of its own, which would race with that of the test.
    if not flush_follows:
        equal(ns.metadata().approx_row_count, len(rows), when)
    print(f"  tate {when}: as in Python, {time.monotonic() - began:.1f} s", flush=True)


def tate_results_survive_flush_change_and_restart(fixture: Fixture) -> None:
    rows = {row["id"]: row for row in tate.load(TATE_ROWS)}
    ns = fixture.server.client().namespace("tate")
    written = list(rows.values())
    for start in range(0, TATE_ROWS, 1_000):
        ns.write(upsert_rows=written[start : start + 1_000], schema=tate.SCHEMA)
    same_as_python(fixture.server, tate.by_id(rows.values()), 1, "before a flush", flush_follows=True)
    known = parquet_files.segments(fixture.folder)
    flush_all(fixture.server, "tate")
    same_as_python(fixture.server, tate.by_id(rows.values()), 2, "after a flush")
    first = parquet_files.segments(fixture.folder) - known
    files_hold(first, tate.by_id(rows.values()))

    chance = random.Random(31)
    for turn in range(2):
        changed = {}
        for row in chance.sample(list(rows.values()), 400):
            other = chance.choice(list(rows.values()))
            # All of another record but its id: values move across the bounds that prune segments.
            changed[row["id"]] = {**other, "id": row["id"]}
        fresh = tate.load(200, offset=7 + turn)
        changed.update((row["id"], row) for row in fresh)
        gone = [key for key in chance.sample(list(rows), 300) if key not in changed]
        ns.write(upsert_rows=list(changed.values()), deletes=gone)
        rows.update(changed)
        for key in gone:
            del rows[key]
        same_as_python(fixture.server, tate.by_id(rows.values()), 3 + turn, f"change {turn}", flush_follows=True)
        known = parquet_files.segments(fixture.folder)
        flush_all(fixture.server, "tate")
        same_as_python(fixture.server, tate.by_id(rows.values()), 5 + turn, f"flush {turn + 2}")
        made = parquet_files.segments(fixture.folder) - known
        files_hold(made, tate.by_id(changed.values()))
    # Kept rows in segments, and one more change that is only in the log.
    last = next(iter(rows))
    fresh = [row for row in tate.load(200, offset=9) if row["id"] != last]
    ns.write(upsert_rows=fresh, deletes=[last])
    rows.update((row["id"], row) for row in fresh)
    del rows[last]
    fixture.server.kill()
    fixture.server = Server(fixture.folder, **BY_HAND)
    same_as_python(fixture.server, tate.by_id(rows.values()), 7, "after kill and restart")
    files_hold(first & parquet_files.segments(fixture.folder), tate.by_id(tate.load(TATE_ROWS)))


# ------------------------------------------------------------------------------- other readers


def files_hold(paths: set[pathlib.Path], rows: list[dict]) -> None:
    """Every reader finds exactly `rows`, in this order, in the one file of `paths`."""
    equal(len(paths), 1, "files")
    (path,) = paths
    for reader, read in parquet_files.READERS.items():
        found = read(path)
        equal(len(found), len(rows), f"rows by {reader}")
        for one, expected in zip(found, rows, strict=True):
            assert one.pop("$seq") > 0, f"{reader}, {path.name}: no log position of {one['id']}"
            equal(one, {key: expected.get(key) for key in one}, f"{reader}, {path.name}")
            assert not expected.keys() - one.keys(), f"{reader} lacks {expected.keys() - one.keys()}"


def other_parquet_readers_decode_every_type(fixture: Fixture) -> None:
    chance = random.Random(5)
    schema = {
        "text": "string",
        "whole": "int",
        "natural": "uint",
        "real": "float",
        "flag": "bool",
        "key": "uuid",
        "at": "datetime",
        "words": "[]string",
        "numbers": "[]int",
    }
    moment = datetime.datetime(2024, 2, 29, 12, 34, 56, 789_000)

    def value(kind: str, n: int):
        """A value as it is sent, and as a reader shows it."""
        if n % 7 == 3:
            return None, None
        if kind == "uuid":
            made = uuid.UUID(int=chance.getrandbits(128))
            return str(made), made.bytes
        if kind == "datetime":
            shown = moment + datetime.timedelta(milliseconds=n * 86_400_123)
            return shown.isoformat(timespec="milliseconds") + "Z", shown
        if kind == "uint":
            # Stored as a signed integer of the same bits.
            return chance.choice([(2**64 - 1, -1), (2**63, -(2**63)), (n, n)])
        made = {
            "string": lambda: chance.choice(["", "naïve", "日本語", "\x00 \t\n", "😀" * 40]) + str(n),
            "int": lambda: chance.choice([-(2**63), 2**63 - 1, -n, n]),
            "float": lambda: chance.choice([0.1, -1e300, 5e-324, float(n)]),
            "bool": lambda: chance.random() < 0.5,
            "[]string": lambda: [f"é{k}" for k in range(n % 4)],
            "[]int": lambda: [k - 1 for k in range(n % 5)],
        }[kind]()
        return made, made

    sent, shown = [], []
    for n in range(3_000):
        pairs = {name: value(kind, n + k) for k, (name, kind) in enumerate(schema.items())}
        vector = [numpy.float32(chance.uniform(-1, 1)).item() for _ in range(8)]
        head = {"id": n * 3, "vector": vector}
        sent.append(head | {name: pair[0] for name, pair in pairs.items()})
        shown.append(head | {name: pair[1] for name, pair in pairs.items()})
    ns = fixture.server.client().namespace("types")
    ns.write(upsert_rows=sent, schema=schema, distance_metric="cosine_distance")
    known = parquet_files.segments(fixture.folder)
    flush_all(fixture.server, "types")
    files_hold(parquet_files.segments(fixture.folder) - known, shown)


TESTS = [
    other_parquet_readers_decode_every_type,
    tate_results_survive_flush_change_and_restart,
    photo_recall_survives_flush_kill_and_cold_open,
    random_vectors_load_in_bounded_memory,
]


if __name__ == "__main__":
    main(TESTS, Fixture)
