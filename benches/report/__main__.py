"""Measures the figures of docs/performance.md in one run, and writes its tables and charts, and those of the README.

FOLDER is the set `passages-256` of docs/testing.md. At the default sizes, a run needs more than an hour of two idle
cores, 16 GiB of memory and 25 GB of disk. Progress goes to standard error.
"""

import argparse
import importlib.util
import json
import shutil
import sys
from collections.abc import Iterator
from dataclasses import asdict, fields
from functools import partial
from pathlib import Path

from application import peers
from application.rows import BLOCK_ROWS, FILES
from application.running import print_sections
from vectors import remote
from vectors.states import COLD_STARTS

from . import charts, pages, schedule
from .figures import Figures
from .journal import Journal
from .plan import Plan, Sizes

RAW = "docs/performance.json"
HELP = {
    "seed": "of the application's rows and queries",
    "rows": f"of the application, a multiple of {BLOCK_ROWS}",
    "queries": "of each of its kinds, in a warm state",
    "rounds": "turns that share those queries",
    "starts": "new servers for each kind of its first queries",
    "vector_rows": "the most passages for the states of vector search",
    "vector_queries": "in each round of those states",
    "vector_rounds": f"turns in each of those states, and {COLD_STARTS} times as many starts",
    "history_rows": "the most passages for churn and growth",
    "delay_ms": "added to each request to the remote store",
    "patience": "idle seconds after which an index is finished",
    "service_rows": "for queries beside other work, and under a memory limit",
    "peer_rows": "for the comparison with pgvector",
    "seconds": "of queries beside each kind of other work",
    "limit_seconds": "under each memory limit",
    "namespaces": "for the bill",
    "largest_rows": "of the largest among those namespaces",
}


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="report", description=__doc__)
    add = parser.add_argument
    add("server", metavar="SERVER", nargs="?", help="the release binary")
    add("folder", metavar="FOLDER", nargs="?", type=Path)
    add("--postgres", metavar="FOLDER", type=Path, help="the programs of a PostgreSQL with pgvector")
    add("--draw", action="store_true", help=f"measures nothing, and draws from {RAW}")
    add("--keep", metavar="FOLDER", type=Path, help="keeps the stores and each finished part there, or continues")
    add("--into", metavar="FOLDER", type=Path, default=Path(__file__).parents[2], help="a copy of the repository")
    for size in fields(Sizes):
        option = f"--{size.name.replace('_', '-')}"
        add(option, metavar="N", type=int, default=size.default, help=f"{HELP[size.name]} (%(default)s)")
    given = parser.parse_intermixed_args()
    given.sizes = Sizes(**{size.name: getattr(given, size.name) for size in fields(Sizes)})
    # Checked now, since a run reaches what needs them only after minutes.
    missing, packages, files = pages.missing_regions(given.into), ["matplotlib"], [given.into / RAW]
    if not given.draw:
        if not given.folder or not given.postgres:
            parser.error("expected SERVER, FOLDER and --postgres, or else --draw")
        if any(size < 1 for name, size in asdict(given.sizes).items() if name != "seed") or given.rows % BLOCK_ROWS:
            parser.error(f"expected sizes of 1 or more, and rows in multiples of {BLOCK_ROWS}")
        if given.queries < given.rounds or given.vector_queries < COLD_STARTS * given.vector_rounds:
            parser.error(f"expected a query for each round, and {COLD_STARTS} vector queries for each of theirs")
        missing += [
            name for name in (given.server, *remote.PROGRAMS, f"{given.postgres}/initdb") if not shutil.which(name)
        ]
        packages += ["pyarrow", "faiss", "psycopg", *(peer.package for peer in peers.PEERS.values())]
        files = [given.folder / name for name in (*FILES, "queries.npy", "truth.npy")]
    missing += [name for name in packages if not importlib.util.find_spec(name)]
    missing += [str(path) for path in files if not path.exists()]
    if missing:
        parser.error(f"not found: {', '.join(missing)}")
    return given


def draw(root: Path) -> None:
    figures = Figures(root / RAW)
    drawn = charts.draw(root, figures)
    for page in pages.PAGES:
        pages.rewrite(root, page, figures, drawn)


def report(given: argparse.Namespace, home: Path) -> Iterator[str]:
    binary = shutil.which(given.server) or given.server
    plan = Plan(binary, given.folder.resolve(), home, given.postgres.resolve(), given.sizes)
    journal = Journal(plan.parts)
    yield from schedule.measure(plan, journal)
    # Five digits are more than any of the figures repeats.
    raw = json.dumps({"sizes": asdict(plan.sizes), "parts": journal.parts()})
    rounded = json.loads(raw, parse_float=lambda text: float(f"{float(text):.5g}"))
    (given.into / RAW).write_text(json.dumps(rounded, indent=1) + "\n")
    draw(given.into)
    yield pages.run(Figures(given.into / RAW))[0]
    if journal.failed:
        sys.exit(f"report: the pages lack {', '.join(journal.failed)}; with --keep, the same command continues")


def main() -> None:
    given = parse()
    if given.draw:
        draw(given.into)
    else:
        print_sections(partial(report, given), given.keep)


if __name__ == "__main__":
    main()
