"""Measures what a namespace for each customer costs in requests to the store, at the prices of S3.

FOLDER is the set `passages-256` of docs/testing.md. A proxy in front of MinIO counts. Progress goes to standard error.
"""

import argparse
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from application.kept import kept
from application.queries import Workload
from application.rows import BLOCK_ROWS, FILES, PASSAGE_BYTES, Rows, Shape
from application.running import print_sections
from application.store import Store
from vectors import remote
from vectors.arguments import names, pair

from . import crowd, latency, new_server, traffic
from .bucket import bucket_of
from .workload import TEXT_BYTES, Tenants

STATES = ("queries", "writes", "first-query", "bytes", "large", "latency", "crowd")
DISK_CACHES = ("configured", "default", "none")


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tenants", description=__doc__)
    add = parser.add_argument
    add("server", metavar="SERVER", help="the release binary")
    add("folder", metavar="FOLDER", type=Path)
    for option, known in (("--states", STATES), ("--disk-caches", DISK_CACHES)):
        add(option, type=partial(names, known), default=list(known), help=f"some of {','.join(known)}")
    add("--seed", type=int, default=1, help="of the rows and the requests (%(default)s)")
    add("--namespaces", type=int, default=600, help="for queries and writes (%(default)s)")
    add("--largest-rows", type=int, default=30_000, help="of the largest among them (%(default)s)")
    add("--large-rows", type=int, default=600_000, help=f"of the large one, a multiple of {BLOCK_ROWS} (%(default)s)")
    add("--crowd", type=int, default=10_000, help="small namespaces on a server with little memory (%(default)s)")
    add("--keep", metavar="FOLDER", type=Path, help="keeps the large namespace there, as `application` does")
    add("--set", metavar="KEY=VALUE", type=pair, action="append", default=[], help="a setting for every server")
    given = parser.parse_intermixed_args()
    if min(given.namespaces, given.largest_rows, given.large_rows, given.crowd) < 1 or given.large_rows % BLOCK_ROWS:
        parser.error(f"expected positive counts, and --large-rows in multiples of {BLOCK_ROWS}")
    missing = [name for name in (given.server, *remote.PROGRAMS) if not shutil.which(name)]
    missing += [str(given.folder / name) for name in FILES if not (given.folder / name).exists()]
    if missing:
        parser.error(f"not found: {', '.join(missing)}")
    return given


def large_sections(given: argparse.Namespace, home: Path) -> Iterator[str]:
    rows = Rows(Shape(given.folder, given.seed, 5 * PASSAGE_BYTES, "uuid"))
    workload = Workload(rows, given.large_rows)
    store = Store(given.server, home / rows.shape.name(given.large_rows) / "elacsym-uuid-ids", dict(given.set))
    kept(store.folder, partial(store.load, workload))
    with bucket_of(given.server, store.settings, str(store.folder)) as bucket:
        if "large" in given.states:
            yield new_server.measure_first_searches(bucket, workload)
        if "latency" in given.states:
            yield latency.describe(latency.measure(bucket, workload))


def sections(given: argparse.Namespace, home: Path) -> Iterator[str]:
    states = set(given.states)
    tenants = Tenants(Rows(Shape(given.folder, given.seed, TEXT_BYTES, "uuid")), given.namespaces, given.largest_rows)
    yield f"Rows with a UUID, a vector and about {TEXT_BYTES} bytes of text; seed {given.seed}"
    new_bucket = partial(bucket_of, given.server, dict(given.set))
    if states & {"queries", "writes"}:
        with new_bucket() as bucket:
            yield traffic.describe_load(tenants, traffic.load(bucket, tenants))
            if "queries" in states:
                yield traffic.describe(
                    traffic.QUERIES_LEGEND, traffic.measure_queries(bucket, tenants, given.disk_caches)
                )
            if "writes" in states:
                yield traffic.describe(traffic.WRITES_LEGEND, traffic.measure_writes(bucket, tenants))
    if "first-query" in states:
        with new_bucket() as bucket:
            yield new_server.describe_first_query(new_server.measure_first_query(bucket, tenants))
    if "bytes" in states:
        with new_bucket() as bucket:
            yield new_server.measure_bytes(bucket, tenants)
    if states & {"large", "latency"}:
        yield from large_sections(given, home)
    if "crowd" in states:
        with new_bucket() as bucket:
            yield crowd.measure(bucket, tenants, given.crowd)


def main() -> None:
    given = parse()
    print_sections(partial(sections, given), given.keep)


if __name__ == "__main__":
    main()
