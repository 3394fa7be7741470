"""Three servers under mixed load, through days of their clock and of the store's, with the default grace periods."""

import os
import random
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from bucket import Census
from days import DAY_SECONDS, HOUR_SECONDS, PHASES, DatedStore, Days, WallClock, remove_shared_memory
from fleet import ALARMS, CACHES, SPED_UP, WORK, describe, serve, totals
from load import N_QUIET_NAMESPACES, Load
from model import Namespace
from processes import BINARY, eventually
from samples import Samples, p99_ms, process_figures

from client import Client

SECONDS = int(os.environ.get("ELACSYM_TEST_SECONDS", "240"))
# A server's memory grows quickly for twenty minutes, which must end before the half that is judged.
MEMORY_SECONDS_MIN = 2_400
# The undelete period ends for the first time before the half that is judged.
N_DAYS = 3
# A deleted namespace keeps its log for a day and an hour, and a few records for good. Every collection visits the
# namespace during that time, so the number of deletions is fixed, and what they leave is bounded for each.
N_DELETIONS = 16
REMAINS_PER_DELETION_MAX = 16
# A quiet log takes half an hour to fill a block of 256, which is too slow a sawtooth to judge, so it is bounded too.
QUIET_SLOTS_MAX = N_QUIET_NAMESPACES * 448
# Background jobs delete up to 64 objects at once, beside the requests of queries and writes.
STORE_CONNECTIONS_MAX = 96
SAMPLE_SECONDS = min(10, SECONDS / 100)
# A query that has not ended so long after its window is missing from that window's p99.
WINDOW_DELAY_SECONDS = 30


def watch(load, servers, bucket, store, census, samples):
    store_port = int(store.address.rsplit(":", 1)[1])
    while load.seconds() < SECONDS:
        second = load.seconds()
        for number, server in enumerate(servers, 1):
            assert server.process.poll() is None, f"server {number} has ended: {server.log()[-2_000:]}"
            cache_bytes = totals([server], CACHES).total()
            figures = process_figures(server.process, store_port) | {"caches MiB": cache_bytes / 2**20}
            assert figures["store connections"] <= STORE_CONNECTIONS_MAX
            samples.add(second, f"server {number}", figures)
        samples.add(second, "MinIO", {"CPU s": process_figures(bucket.process)["CPU s"]})
        samples.add(second, "test", {"CPU s": time.process_time()})
        samples.add(second, "bucket", census.count(bucket.keys()))
        samples.add_latencies(load.query_latencies(), second - WINDOW_DELAY_SECONDS)
        time.sleep(SAMPLE_SECONDS)


def undelete_late(client, clock, load):
    """Deletes a namespace and restores it late in its undelete period, which no wrong `Date` may shorten. Repeats."""
    draw = random.Random(load.seed)
    namespace = Namespace.create(client, "brief-undeleted", 50, draw)
    client.call("POST", f"/v1/namespaces/{namespace.name}/flush", {})
    n_undeletes = 0
    while not load.is_over.is_set():
        due_at = clock.now() + DAY_SECONDS - 6 * HOUR_SECONDS
        client.call("DELETE", f"/v2/namespaces/{namespace.name}", status_if_repeated=404)
        while clock.now() < due_at:
            if load.is_over.wait(0.1):
                return n_undeletes
        client.call("POST", f"/v1/namespaces/{namespace.name}/undelete", {}, status_if_repeated=409)
        namespace.change(draw, 3)
        namespace.check()
        n_undeletes += 1
    client.call("DELETE", f"/v2/namespaces/{namespace.name}", status_if_repeated=404)
    return n_undeletes


def check_no_files_of_deleted_namespaces(bucket, census, clock):
    clock.step()
    assert census.files_of_deleted_namespaces(bucket.keys()) == []
    return True


@pytest.fixture
def store(processes, bucket, seed):
    with DatedStore(bucket.address, WallClock(processes.folder), seed) as store:
        yield store
        store.shutdown()
    for process in processes.started:
        remove_shared_memory(process)


def test_soak_loses_nothing_and_nothing_grows_in_its_second_half(processes, bucket, store, seed, show):
    assert SECONDS >= 240, "a shorter run has too few queries and collections to judge"
    # If the p99 grows, the logs tell what the slow queries waited for.
    settings = SPED_UP | {"memory.limit": "512MiB", "server.slow_request": "150ms"}
    environment = bucket.environment(store.address) | store.clock.environment()
    servers = [serve(processes, BINARY, environment, settings) for _ in range(3)]
    client = Client(servers)
    load = Load(client, seed, SECONDS / N_DELETIONS)
    census = Census(bucket)
    samples = Samples(processes.folder / "samples.jsonl", SECONDS)
    show(f"{SECONDS} s with seed {seed}; samples and logs are in {processes.folder}")
    try:
        with Days(store, N_DAYS, SECONDS), ThreadPoolExecutor(1) as pool, load:
            undeletes = pool.submit(undelete_late, client, store.clock, load)
            watch(load, servers, bucket, store, census, samples)
        samples.add_latencies(load.query_latencies(), SECONDS + 1)
    finally:
        show(samples.table())
        show(f"requests: {describe(load.counts())}")
        show(f"hours passed: {store.clock.offset // HOUR_SECONDS}; faults of the store: {describe(store.faults)}")
        show("\n".join([f"failures: {len(load.failures)}", *load.failures[:10]]))
        show("\n".join([f"retries: {len(client.retries)}", *(failure for _, failure in client.retries[:10])]))
    work = totals(servers, WORK)
    growing = samples.growing()
    show(f"p99 of all queries: {p99_ms([latency for _, latency in load.query_latencies()]):.0f} ms")
    show(f"work: {describe(work)}\ngrowing: {', '.join(growing) or 'nothing'}")

    assert undeletes.result() >= N_DAYS
    assert store.faults.keys() == set(PHASES) - {None}
    load.check_every_server()
    eventually(lambda: check_no_files_of_deleted_namespaces(bucket, census, store.clock), 90)
    show("every server equals the model, and the files of deleted namespaces are gone")
    assert load.failures == []
    assert client.retries == [], "no server has stopped, and the load is light"
    assert totals(servers, ALARMS).total() == 0
    assert [name for name in WORK if work[name] == 0] == []
    if SECONDS < MEMORY_SECONDS_MIN:
        show(f"the growth of memory is judged only in a run of {MEMORY_SECONDS_MIN} s")
        growing = [figure for figure in growing if not figure.startswith("memory")]
    assert growing == []
    objects = census.count(bucket.keys())
    assert objects["remains"] <= REMAINS_PER_DELETION_MAX * load.counts()["deletion"]
    assert objects["quiet slots"] <= QUIET_SLOTS_MAX
