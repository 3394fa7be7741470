"""Measures queries that arrive at random beside writes, exports and exact searches, and beside PostgreSQL.

FOLDER is the set `passages-256` of docs/testing.md, with `base.npy` and the text of each row in `passages.txt`.
Progress goes to standard error.
"""

import argparse
import importlib.util
import os
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from application.rows import FILES
from application.running import print_sections
from vectors import remote
from vectors.arguments import names, pair

from . import memory, peer, states
from .deployment import STORES, Deployment, loaded_deployment
from .workload import BATCH_ROWS, DIMENSIONS, Shape


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="service", description=__doc__)
    add = parser.add_argument
    add("server", metavar="SERVER", help="the release binary")
    add("folder", metavar="FOLDER", type=Path)
    add("--rows", type=int, default=200_000, help=f"a multiple of {BATCH_ROWS} (%(default)s)")
    add("--seed", type=int, default=1, help="of the rows, the queries and their arrivals (%(default)s)")
    add("--store", choices=STORES, default=STORES[0], help="(%(default)s)")
    known = states.STATES
    add("--states", type=partial(names, known), default=known, help=f"some of {','.join(known)}; none: --states=")
    add("--seconds", type=float, default=30, help="of queries in each state (%(default)s)")
    add("--limits", metavar="MIB", type=int, nargs="+", default=[], help="memory limits to hold under all work at once")
    add("--limit-seconds", type=float, default=300, help="under each of them (%(default)s)")
    add("--postgres", metavar="FOLDER", type=Path, help="the programs of a PostgreSQL with pgvector, to compare with")
    add("--peer-rows", type=int, default=50_000, help="the rows of both sides in that comparison (%(default)s)")
    add("--keep", metavar="FOLDER", type=Path, help="keeps the loaded stores there, or uses those it has")
    add("--set", metavar="KEY=VALUE", type=pair, action="append", default=[], help="a setting for measured servers")
    given = parser.parse_intermixed_args()
    for count in (given.rows, given.peer_rows):
        if count <= 0 or count % BATCH_ROWS:
            parser.error(f"expected rows in multiples of {BATCH_ROWS}, found {count}")
    if given.seconds < 1:
        parser.error(f"expected a second or more, found {given.seconds}")
    if "after" in given.states and "writers" not in given.states:
        parser.error("the state `after` follows `writers`: add that state")
    programs = [given.server, *(remote.PROGRAMS if given.store == "minio" else ())]
    programs += [str(given.postgres / "initdb")] if given.postgres else []
    missing = [name for name in programs if not shutil.which(name)]
    missing += ["psycopg"] if given.postgres and not importlib.util.find_spec("psycopg") else []
    missing += [str(given.folder / name) for name in FILES if not (given.folder / name).exists()]
    if missing:
        parser.error(f"not found: {', '.join(missing)}")
    return given


def deployment_of(given: argparse.Namespace, home: Path, n_rows: int) -> Deployment:
    shape = Shape(given.folder, given.seed, n_rows)
    return loaded_deployment(given.server, home, shape, given.store, dict(given.set))


def sections(given: argparse.Namespace, home: Path) -> Iterator[str]:
    if given.states:
        yield f"{given.rows:,} rows of {DIMENSIONS:,} dimensions, seed {given.seed}, store: {given.store}"
        yield states.describe(states.measure(deployment_of(given, home, given.rows), given.states, given.seconds))
    if given.limits:
        deployment = deployment_of(given, home, given.rows)
        yield memory.describe(memory.measure_limit(deployment, limit, given.limit_seconds) for limit in given.limits)
    if given.postgres:
        deployment = deployment_of(given, home, given.peer_rows)
        yield peer.describe(peer.measure(deployment, given.postgres.resolve(), given.seconds), given.peer_rows)


def main() -> None:
    given = parse()
    # For the neighbours, whose idle threads would spin on the server's cores.
    os.environ["OPENBLAS_NUM_THREADS"] = "1"
    print_sections(partial(sections, given), given.keep)


if __name__ == "__main__":
    main()
