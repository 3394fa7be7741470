"""Measures what an application pays, which upserts rows with UUIDs, texts and tenants, and wants their text back.

FOLDER is the set `passages-256` of docs/testing.md, with `base.npy` and the text of each row in `passages.txt`.
Progress goes to standard error.
"""

import argparse
import contextlib
import importlib.util
import shutil
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from vectors import remote
from vectors.arguments import names, pair
from vectors.processes import Build
from vectors.report import table

from . import cold, goals, peers, tail, turns, warm
from .bench import Bench
from .kept import kept
from .queries import KINDS, Workload
from .rows import BLOCK_ROWS, FILES, ID_PREFIXES, PASSAGE_BYTES, Rows, Shape
from .running import print_sections
from .store import Store

STATES = ("warm", "tail", *cold.HISTORIES)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="application", description=__doc__)
    add = parser.add_argument
    add("server", metavar="SERVER", help="the release binary")
    add("folder", metavar="FOLDER", type=Path)
    add("--rows", type=int, default=600_000, help=f"a multiple of {BLOCK_ROWS} (%(default)s)")
    add("--seed", type=int, default=1, help="of the rows and the queries (%(default)s)")
    add("--text-bytes", type=int, default=5 * PASSAGE_BYTES, help="about the length of a text (%(default)s)")
    add("--ids", choices=ID_PREFIXES, default="uuid", help="their type (%(default)s)")
    for option, known in (("--states", STATES), ("--kinds", KINDS), ("--peers", tuple(peers.PEERS))):
        add(option, type=partial(names, known), default=list(known), help=f"some of {','.join(known)}; none: {option}=")
    add(
        "--keep", metavar="FOLDER", type=Path, help="keeps the store and the peers' indexes there, or uses those it has"
    )
    add("--store", metavar="NAME", default="elacsym", help="tells the kept stores of several binaries apart")
    add("--against", metavar="SERVER", help="another binary, which takes turns with this one on a copy of its store")
    add("--reload", action="store_true", help="loads Elacsym again, even if its store is kept")
    add("--set", metavar="KEY=VALUE", type=pair, action="append", default=[], help="a setting for every server")
    add("--queries", type=int, default=300, help="of each kind, in a warm state (%(default)s)")
    add("--rounds", type=int, default=5, help="turns that share those queries (%(default)s)")
    add("--tail-rows", type=int, help="unflushed rows (default: nearly as many as start a flush)")
    add("--starts", type=int, default=3, help="new servers for each kind of first query (%(default)s)")
    add("--delay-ms", type=float, default=300, help="added to each request to the remote store (%(default)s)")
    given = parser.parse_intermixed_args()
    if not 0 < given.rounds <= given.queries or given.starts < 1 or given.text_bytes < PASSAGE_BYTES:
        parser.error(f"expected 0 < rounds <= queries, a start or more, and texts of {PASSAGE_BYTES} bytes or more")
    for count in (given.rows, given.tail_rows):
        if count is not None and (count <= 0 or count % BLOCK_ROWS):
            parser.error(f"expected rows in multiples of {BLOCK_ROWS}, found {count}")
    if not given.kinds:
        parser.error("expected some kinds, found none")
    used = {peers.PEER_OF.get(kind) for kind in given.kinds if "warm" in given.states}
    given.peers = [name for name in given.peers if name in used]
    # Checked now, since a run may reach the part that needs them only after an hour.
    programs = [given.server, given.against or given.server]
    programs += remote.PROGRAMS if cold.HISTORIES.keys() & given.states else ()
    missing = [name for name in programs if not shutil.which(name)]
    missing += [name for name in given.peers if not importlib.util.find_spec(peers.PEERS[name].package)]
    missing += [str(given.folder / name) for name in FILES if not (given.folder / name).exists()]
    if missing:
        parser.error(f"not found: {', '.join(missing)}")
    return given


def stored(builds: Sequence[Build]) -> str:
    head = ["to the finished index", "CPU s", "peak MiB", "stored MB", ""]
    lines = [
        [one.name, f"{one.cpu_seconds:.1f}", f"{one.peak_mib:,.0f}", f"{one.stored_bytes / 1e6:,.1f}", one.note]
        for one in builds
    ]
    return f"The load, in the run that made it. {goals.STORED}\n\n{table(head, lines, 1)}"


def sections(given: argparse.Namespace, home: Path) -> Iterator[str]:
    rows = Rows(Shape(given.folder, given.seed, given.text_bytes, given.ids))
    workload = Workload(rows, given.rows)
    yield f"{given.rows:,} rows, texts of about {given.text_bytes:,} bytes, {given.ids} ids, seed {given.seed}"

    folder = home / rows.shape.name(given.rows)
    store = Store(given.server, folder / f"{given.store}-{given.ids}-ids", dict(given.set))
    builds = [kept(store.folder, partial(store.load, workload), given.reload)]
    builds += [kept(folder / name, partial(peers.build, name, folder / name, workload)) for name in given.peers]
    yield stored(builds)

    tail_rows = given.tail_rows or tail.full_rows(rows)
    bench = Bench(store, workload, given.kinds, given.rounds, given.queries // given.rounds, tail_rows)
    if "warm" in given.states:
        with contextlib.ExitStack() as stack:
            opened = {name: stack.enter_context(peers.opened(name, folder / name)) for name in given.peers}
            yield warm.measure(bench, opened)
    if given.against:
        yield turns.beside_build(bench, given.against)
    if "tail" in given.states:
        yield tail.measure(bench)
    if cold.HISTORIES.keys() & given.states and goals.COLD.keys() & given.kinds:
        yield cold.measure(bench, given.states, given.starts, given.delay_ms / 1e3)


def main() -> None:
    given = parse()
    print_sections(partial(sections, given), given.keep)


if __name__ == "__main__":
    main()
