"""Measures what a vector index costs as its namespace grows, and what a query costs under a filter.

FOLDER has `base.npy`, rows of unit length in the order in which they arrive, and `queries.npy`; `make_set.py` makes
one. With `--keep`, a load continues after an interruption. Progress goes to standard error.
"""

import argparse
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from application import rows as passages
from application.running import print_sections
from vectors import remote
from vectors.arguments import names, pair

from . import filters, indexers, scale, shards, size, steps, warm_filters
from .bench import Bench
from .rows import FILES, Rows

STATES = ("steps", "scale", "size", "shards", "indexers", "filters", "warm-filters")


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="growth", description=__doc__)
    add = parser.add_argument
    add("server", metavar="SERVER", help="the release binary")
    add("folder", metavar="FOLDER", type=Path)
    add("--rows", type=int, help="taken evenly from the set (default: all)")
    add("--seed", type=int, default=1, help="of the rows that are taken, and of the topics (%(default)s)")
    add("--states", type=partial(names, STATES), default=list(STATES), help=f"some of {','.join(STATES)}")
    add("--passages", metavar="FOLDER", type=Path, help="the set `passages-256`, which the filters need")
    add("--passage-rows", type=int, default=600_000, help="its rows (%(default)s)")
    add("--keep", metavar="FOLDER", type=Path, help="keeps the loaded stores there, or uses those it has")
    add("--set", metavar="KEY=VALUE", type=pair, action="append", default=[], help="a setting for every server")
    add("--queries", type=int, default=500, help="in a warm state (%(default)s)")
    add("--starts", type=int, default=5, help="new servers for each kind of first query (%(default)s)")
    add("--delay-ms", type=float, default=300, help="added to each request to the remote store (%(default)s)")
    given = parser.parse_intermixed_args()
    if {"filters", "warm-filters"} & set(given.states) and not given.passages:
        parser.error("expected --passages, or --states without filters and warm-filters")
    # Checked now, since a run may reach the part that needs them only after an hour.
    programs = [given.server, *(remote.PROGRAMS if {"scale", "size", "filters"} & set(given.states) else ())]
    files = [given.folder / name for name in FILES]
    files += [given.passages / name for name in passages.FILES if given.passages]
    missing = [name for name in programs if not shutil.which(name)] + [str(one) for one in files if not one.exists()]
    if missing:
        parser.error(f"not found: {', '.join(missing)}")
    return given


def sections(given: argparse.Namespace, home: Path) -> Iterator[str]:
    rows = Rows(given.folder, given.rows, given.queries, given.seed)
    bench = Bench(given.server, home, rows, dict(given.set), given.starts, given.delay_ms / 1e3)
    yield f"{len(rows):,} rows of {rows.vectors.shape[1]} x {rows.vectors.dtype}, seed {given.seed}"
    modules = {"steps": steps, "scale": scale, "size": size, "shards": shards, "indexers": indexers}
    for state, module in modules.items():
        if state in given.states:
            yield module.measure(bench)
    if "filters" in given.states:
        yield filters.measure(bench, given.passages, given.passage_rows)
    if "warm-filters" in given.states:
        yield warm_filters.measure(bench, given.passages, given.passage_rows)


def main() -> None:
    given = parse()
    print_sections(partial(sections, given), given.keep)


if __name__ == "__main__":
    main()
