"""Measures three servers on MinIO behind a delay, through HAProxy with the shipped configuration."""

import argparse
import shutil
import signal
import sys
from pathlib import Path

from vectors.remote import PROGRAMS

from . import shards, soak, status, writes


def main() -> None:
    parser = argparse.ArgumentParser(prog="fleet", description=__doc__)
    parser.add_argument("server", help="the release binary")
    runs = parser.add_subparsers(dest="run", required=True)
    runs.add_parser("writes", help="one namespace through one server and through three")
    runs.add_parser("status", help="the CPU of servers that only keep and report their status")
    runs.add_parser("queries", help="random queries, sharded and not").add_argument("--count", type=int, default=10_000)
    caches = runs.add_parser("caches", help="three small caches beside one large one")
    caches.add_argument("folder", type=Path, help="a set of vectors")
    caches.add_argument("--bucket", help="its bucket, as `vectors --buckets` has kept it")
    caches.add_argument("--share", type=float, default=1 / 3, help="a small cache over the size of the files")
    runs.add_parser("soak", help="kills, pauses and partitions").add_argument("--seconds", type=float, default=1_800)
    given = parser.parse_args()
    if missing := [name for name in (given.server, "haproxy", *PROGRAMS) if not shutil.which(name)]:
        parser.error(f"not found: {', '.join(missing)}")
    # Unwinds, so that the servers are stopped and the folders removed.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    match given.run:
        case "writes":
            writes.measure(given.server)
        case "status":
            status.measure(given.server)
        case "queries":
            shards.compare_queries(given.server, given.count)
        case "caches":
            shards.compare_caches(given.server, given.folder, given.bucket, given.share)
        case "soak":
            soak.run(given.server, given.seconds)


main()
