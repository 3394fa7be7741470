"""The steps of docs/operating.md, Upgrade, and the way back, under load."""

import os
import subprocess
import time
from collections import Counter
from pathlib import Path

import pytest
from fleet import ALARMS, SPED_UP, WORK, describe, serve, totals
from load import Load
from processes import BINARY

from client import Client

SHORT_PERIODS = {"retention.history": "15s", "gc.undelete_grace": "5s"}
OLDER_SETTINGS = SPED_UP | SHORT_PERIODS | {"flush.age": "4s", "gc.interval": "5s"}
# The newest level that the older build knows. It stays pinned, since the way back ends when the pin is removed.
NEWER_SETTINGS = OLDER_SETTINGS | {"wal.format_level": "16", "memory.limit": "512MiB"}
# Long enough for a flush while both builds serve.
MIXED_SECONDS = 5
WORK_SECONDS_MAX = 180


@pytest.fixture
def older_binary():
    script = Path(__file__).with_name("build-older")
    return os.environ.get("ELACSYM_TEST_OLDER_BIN") or subprocess.check_output([script], text=True)


def wait_for_maintenance(servers):
    """Returns the work of these servers, once they have written files of each kind and collected some."""
    earlier = totals(servers, WORK)
    deadline = time.monotonic() + WORK_SECONDS_MAX
    while True:
        work = totals(servers, WORK) - earlier
        if all(work[name] for name in ("flushes", "merges", "index builds", "collected objects")):
            return work
        assert time.monotonic() < deadline, f"the servers have only done this: {describe(work)}"
        time.sleep(2)


def replace_one_by_one(servers, client, start_server):
    successors = []
    for server in servers:
        successor = start_server()
        successors.append(successor)
        client.urls = [*client.urls, successor.url]
        assert totals([server], ALARMS).total() == 0
        server.stop()
        # Clients learn late that a server is gone.
        time.sleep(MIXED_SECONDS)
        client.urls = [url for url in client.urls if url != server.url]
    return successors


def checksums_of_undamaged_store(processes, binary, bucket):
    lines = processes.run([binary, "fsck", "--sum"], bucket.environment()).splitlines()
    assert "no damage" in lines, lines
    return [line for line in lines if line.startswith("sum ")]


def test_upgrade_and_downgrade_lose_nothing_and_fail_no_retried_request(processes, bucket, older_binary, seed, show):
    def start_older():
        return serve(processes, older_binary, bucket.environment(), OLDER_SETTINGS)

    def start_newer():
        return serve(processes, BINARY, bucket.environment(), NEWER_SETTINGS)

    servers = [start_older() for _ in range(3)]
    client = Client(servers)
    with Load(client, seed, deletion_seconds=12) as load:
        show(f"older build: {describe(wait_for_maintenance(servers))}")
        servers = replace_one_by_one(servers, client, start_newer)
        show(f"newer build: {describe(wait_for_maintenance(servers))}")
        servers = replace_one_by_one(servers, client, start_older)
        show(f"older build again: {describe(wait_for_maintenance(servers))}")
    show(f"requests in {load.seconds():.0f} s: {describe(load.counts())}")
    show(f"retries: {describe(Counter(status for status, _ in client.retries))}")

    assert load.failures == []
    assert client.retries, "no request has met a stopped server"
    load.check_every_server()
    assert totals(servers, ALARMS).total() == 0
    for server in servers:
        server.stop()
    older_sums = checksums_of_undamaged_store(processes, older_binary, bucket)
    assert older_sums == checksums_of_undamaged_store(processes, BINARY, bucket)
    assert len(older_sums) == 1 + len(load.quiet)
