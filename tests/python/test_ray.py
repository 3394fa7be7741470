"""Loads by a local Ray cluster with two workers, into MinIO, beside a server that takes writes."""

import hashlib
import itertools
import json
import os
import pathlib
import signal
import socket
import subprocess
import time
import uuid

import numpy as np
import psutil
import pyarrow as pa
import pyarrow.fs
import pyarrow.parquet as pq
import pytest

# Ray reads these when it is imported. The second keeps it on the loopback interface.
os.environ |= {"RAY_USAGE_STATS_ENABLED": "0", "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0"}

import elacsym
import elacsym.ray
import ray

KEY, SECRET = "ray-test-key", "ray-test-secret"
SMALL_SEGMENTS = {"compaction.target_size": "8MiB"}
ROWS_PER_FILE = 20_000
# Writes of all kinds to ids of the load and to others, each printed with its position in the log.
WRITER = """
    import json, os, random, sys, time, turbopuffer
    ns = turbopuffer.Turbopuffer(base_url=sys.argv[1], api_key="any").namespace("passages")
    n_rows, dims, draw = int(sys.argv[2]), int(sys.argv[3]), random.Random(1)
    with open("writes.ndjson", "w", buffering=1) as log:
        while not os.path.exists("stop"):
            upserted, patched, deleted = draw.sample(range(n_rows - 500, n_rows + 500), 3)
            body = {"upsert_rows": [{"id": upserted, "vector": [draw.gauss() for _ in range(dims)], "shelf": -1}]}
            body |= {"patch_rows": [{"id": patched, "shelf": -2}], "deletes": [deleted]}
            body |= {"distance_metric": "cosine_distance"}
            print(json.dumps([ns.write(**body).seq, body]), file=log)
            time.sleep(0.1)
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    # Without this file, Ray asks the metadata services of three clouds where it runs.
    (home / "ray_bootstrap_config.yaml").write_text("provider: {type: local}\n")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("HOME", str(home))
        others = set(psutil.Process().children(recursive=True))
        ray.init("local", num_cpus=2, num_gpus=0, include_dashboard=False, _node_ip_address="127.0.0.1")
        ray.data.DataContext.get_current().enable_progress_bars = False
        yield [process for process in psutil.Process().children() if process not in others]
        ray.shutdown()


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    """The settings of a MinIO with the bucket `test`."""
    folder = tmp_path_factory.mktemp("minio")
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(folder),
        "MINIO_ROOT_USER": KEY,
        "MINIO_ROOT_PASSWORD": SECRET,
    }
    environment |= {f"MINIO_{name}": "off" for name in ("UPDATE", "BROWSER", "CALLHOME_ENABLE")}
    command = ["minio", "server", folder / "data", "--address", address]
    with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL) as process:
        try:
            options = {"region": "us-east-1", "endpoint_override": f"http://{address}", "allow_bucket_creation": True}
            options["retry_strategy"] = pyarrow.fs.AwsDefaultS3RetryStrategy(max_attempts=12)
            pyarrow.fs.S3FileSystem(access_key=KEY, secret_key=SECRET, **options).create_dir("test")
            storage = {"endpoint": f"http://{address}", "region": "us-east-1", "allow_http": "true"}
            storage |= {"access_key_id": KEY, "secret_access_key": SECRET, "instance_metadata": "false"}
            yield {f"storage.{name}": value for name, value in storage.items()}
        finally:
            process.kill()


def clustered_vectors(n_rows, dims):
    random = np.random.default_rng(1)
    centres = random.standard_normal((100, dims), "float32")
    return centres[random.integers(100, size=n_rows)] + random.standard_normal((n_rows, dims), "float32")


def as_dataset(base, folder):
    folder.mkdir()
    for start in range(0, len(base), ROWS_PER_FILE):
        vectors = base[start : start + ROWS_PER_FILE]
        ids = np.arange(start, start + len(vectors))
        vectors = pa.FixedSizeListArray.from_arrays(vectors.reshape(-1), base.shape[1])
        table = pa.table({"id": ids, "vector": vectors, "shelf": ids % 100})
        pq.write_table(table, folder / f"{start:09}.parquet", use_dictionary=False, compression="none")
    return ray.data.read_parquet(str(folder), override_num_blocks=len(base) // ROWS_PER_FILE)


def digest(ns):
    """The number of documents, and a hash of all their values."""
    n_rows, hashed, cursor = 0, hashlib.sha256(), True
    while cursor:
        page = ns.query(rank_by=("id", "asc"), limit=10_000, include_attributes=True, cursor=cursor)
        table, cursor = page.to_arrow().combine_chunks(), page.next_cursor
        n_rows += len(table)
        for column in (table["id"], table["shelf"], pa.compute.list_flatten(table["vector"])) if len(table) else ():
            hashed.update(column.to_numpy())
    return n_rows, hashed.hexdigest()


def recall(ns, queries):
    return np.mean([ns.recall(rank_by=("vector", "ANN", query), top_k=10).avg_recall for query in queries])


def cpu_seconds(processes):
    """Includes descendants, also those that have ended."""
    family = [member for process in processes for member in [process, *process.children(recursive=True)]]
    return sum(sum(member.cpu_times()[:4]) for member in family)


def kill_one_worker(monkeypatch, marker):
    """The first task to have uploaded its segments dies before Ray hears of them."""

    class DyingSink(elacsym.ray.SegmentSink):
        def write(self, blocks, ctx):
            result = super().write(blocks, ctx)
            if not marker.exists():
                marker.touch()
                os.kill(os.getpid(), signal.SIGKILL)
            return result

    monkeypatch.setattr(elacsym.ray, "SegmentSink", DyingSink)


@pytest.fixture
def race(cluster, minio, serve, start, tmp_path, monkeypatch):
    """Loads rows by Ray beside a writer, and compares that with a plain load. Returns the driver's share of the CPU."""

    def race(base, queries, settings):
        url, settings = f"s3://test/{uuid.uuid4().hex}", minio | settings
        dataset, log = as_dataset(base, tmp_path / "input"), tmp_path / "writes.ndjson"
        server, client = serve(url, settings)
        writer = start(WRITER, client.base_url, *base.shape)
        while not (log.exists() and log.read_text()):
            assert writer.poll() is None, writer.communicate()
            time.sleep(0.1)
        kill_one_worker(monkeypatch, tmp_path / "killed")
        began, driver, others = time.monotonic(), time.process_time(), cpu_seconds(cluster)
        loaded = elacsym.ray.write(dataset, url, "passages", settings=settings)
        seconds, driver, others = time.monotonic() - began, time.process_time() - driver, cpu_seconds(cluster) - others
        time.sleep(3)
        (tmp_path / "stop").touch()
        assert (writer.communicate(timeout=60)[0], writer.returncode) == ("", 0)
        assert (loaded.rows_upserted, (tmp_path / "killed").exists()) == (len(base), True)
        server.terminate()

        writes = [json.loads(line) for line in log.read_text().splitlines()]
        before = [body for seq, body in writes if seq < loaded.seq]
        assert 0 < len(before) < len(writes)
        with elacsym.open(url, settings) as db, elacsym.open(tmp_path / "plain", {}) as plain_db:
            ns, plain = db.namespace("passages"), plain_db.namespace("passages")
            for body in before:
                plain.write(**body)
            plain.load({"id": np.arange(len(base)), "vector": base, "shelf": np.arange(len(base)) % 100})
            for _, body in writes[len(before) :]:
                plain.write(**body)
            assert digest(ns) == digest(plain)
            recalls = recall(ns, queries), recall(plain, queries)
            print(f"{len(base)} rows in {seconds:.0f} s beside {len(before)} writes; {ns.stats().segments}")
        print(f"CPU: driver {driver:.1f} s, cluster {others:.1f} s; recall {recalls[0]:.3f}, plain {recalls[1]:.3f}")
        assert recalls[0] >= recalls[1] - 0.02
        flags = [f"--set={name}={value}" for name, value in settings.items()]
        fsck = start(None, "-m", "elacsym", "fsck", "passages", f"--storage-url={url}", *flags)
        output = fsck.communicate(timeout=900)[0]
        assert fsck.returncode == 0, output
        return driver / (driver + others)

    return race


def test_load_beside_writes_and_a_killed_worker_equals_a_plain_load(race):
    vectors = clustered_vectors(200_050, 32)
    race(vectors[50:], vectors[:50], SMALL_SEGMENTS)


def test_workers_build_one_tree_of_several_partitions(cluster, db, tmp_path):
    vectors = clustered_vectors(60_020, 32)
    settings = SMALL_SEGMENTS | {"vector_index.partition_rows": "15000"}
    elacsym.ray.write(as_dataset(vectors[20:], tmp_path / "input"), db.url, "passages", settings=settings)
    ns = db.namespace("passages")
    plan = ns.explain_query(rank_by=("vector", "ANN", vectors[0]), limit=10).plan_text
    assert plan.count("vector index:") == 1, plan
    assert recall(ns, vectors[:20]) >= 0.95


def test_driver_does_a_small_share_of_a_million_real_rows(race):
    if "ELACSYM_DATA_PASSAGES_256" not in os.environ:
        pytest.skip("test_driver_does_a_small_share_of_a_million_real_rows: ELACSYM_DATA_PASSAGES_256 unset")
    folder = pathlib.Path(os.environ["ELACSYM_DATA_PASSAGES_256"])
    assert race(np.load(folder / "base.npy", mmap_mode="r"), np.load(folder / "queries.npy")[:50], {}) < 0.1


def test_failed_load_publishes_nothing(cluster, db):
    ns = db.namespace("books")
    ns.write(upsert_rows=[{"id": 1, "year": 2000}])

    def years(batch):
        return {
            "id": batch["id"],
            "year": batch["id"] if batch["id"][0] < 900_000 else batch["id"].astype(str).astype(object) + "?",
        }

    dataset = ray.data.range(1_000_000, override_num_blocks=10).map_batches(years)
    with pytest.raises(elacsym.BadRequestError, match="year"):
        elacsym.ray.write(dataset, db.url, "books", settings=SMALL_SEGMENTS)
    assert ns.query(rank_by=("id", "asc"), limit=9, include_attributes=True).to_arrow().to_pylist() == [
        {"id": 1, "year": 2000}
    ]


def test_concurrency_limits_the_tasks_that_build_indexes(cluster):
    def work(job, number):
        began = time.monotonic()
        time.sleep(0.5)
        return number, began, time.monotonic()

    tasks = elacsym.ray.Workers(1, {}).map(work, elacsym.ray.Job("", None, "books", [], {}), range(6))
    assert [number for number, _, _ in tasks] == list(range(6))
    assert all(ended <= began for (_, _, ended), (_, began, _) in itertools.pairwise(tasks))


def test_tensors_texts_options_and_an_empty_dataset(cluster, db):
    def embed(batch):
        vectors = np.stack([np.cos(batch["id"]), np.sin(batch["id"])], axis=1).astype("float32")
        return {"key": batch["id"], "embedding": vectors, "text": [f"row {id}" for id in batch["id"]]}

    dataset = ray.data.range(100).map_batches(embed)
    assert elacsym.ray.write(dataset.limit(0), db.url, "books").rows_upserted == 0
    assert elacsym.ray.write(dataset.union(dataset), db.url, "books", id="key", vector="embedding").seq > 0
    ns = db.namespace("books")
    assert ns.query(aggregate_by={"n": ("Count",)}).aggregations == {"n": 100}
    assert ns.query(rank_by=("vector", "ANN", [1, 0]), limit=1).rows[0].id == 0
    assert [row.id for row in ns.query(search="42", limit=5).rows] == [42]


def test_sink_of_ray_for_turbopuffer_writes_to_a_server(cluster, elacsym_server, tmp_path):
    base = clustered_vectors(25_000, 8)
    dataset = as_dataset(base, tmp_path / "input")
    dataset.write_turbopuffer(namespace="by-sink", base_url=elacsym_server.url, api_key="any")
    plain = elacsym_server.database.namespace("plain")
    plain.load({"id": np.arange(len(base)), "vector": base, "shelf": np.arange(len(base)) % 100})
    assert digest(elacsym_server.database.namespace("by-sink")) == digest(plain)
