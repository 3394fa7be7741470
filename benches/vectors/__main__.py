"""Measures vector search in each state of a server, beside its peers.

A FOLDER has `base.npy`, `queries.npy` and the nearest rows of each query, `truth.npy` or `gt.npy`; each may be gzipped.
With `short.npy` and `short_truth.npy` it has a second kind of query. Progress goes to standard error.
"""

import argparse
import contextlib
import importlib.util
import shlex
import shutil
import signal
import sys
import tempfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from . import datasets, remote
from .arguments import names, pair
from .peers import PEERS, Library, Peer
from .report import LEGEND, build_table, query_table
from .states import BASE, OPTIONAL_STATES, STATES, Options, Run
from .yardstick import Yardstick

ROTATED_DIMENSIONS = 1536


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="vectors", description=__doc__)
    add = parser.add_argument
    add("server", metavar="SERVER", help="the release binary")
    add("folders", metavar="FOLDER", nargs="+", type=Path)
    states = f"some of {','.join(STATES)} (default) and {','.join(OPTIONAL_STATES)}; load and warm always run"
    add("--states", type=partial(names, STATES + OPTIONAL_STATES), default=list(STATES), help=states)
    add("--peers", type=partial(names, PEERS), default=list(PEERS), help=f"some of {','.join(PEERS)}; none: --peers=")
    program = (
        "a contender in process, which speaks the protocol of benches/support/pipe.rs and gets a bucket and a "
        f"namespace; {BASE} in the command stands for a .npy file of the rows; may be repeated"
    )
    add("--program", metavar="NAME=COMMAND", type=pair, action="append", default=[], help=program)
    add("--set", metavar="KEY=VALUE", type=pair, action="append", default=[], help="a setting for every server")
    add("--buckets", metavar="FOLDER", type=Path, help="keeps each set's bucket there, or skips the load if it is")
    add("--rotate", action="store_true", help=f"take half of the rows, rotated into {ROTATED_DIMENSIONS} dimensions")
    add("--queries", type=int, default=1000, help="the most of each kind (%(default)s)")
    add("--rounds", type=int, default=3, help="turns in each state (%(default)s)")
    # Time to open all connections of a wave through the proxy: else its first answers would count as a round trip.
    add("--delay-ms", type=float, default=300, help="added to each request to the remote store (%(default)s)")
    add("--patience", type=float, default=12, help="idle seconds after which an index is finished (%(default)s)")
    given = parser.parse_intermixed_args()
    if not 0 < given.rounds < given.queries:
        parser.error(f"expected 0 < rounds < queries, found {given.rounds} and {given.queries}")
    # Checked now, since a run may reach the part that needs them only after an hour.
    programs = [given.server, *(shlex.split(command)[0] for _, command in given.program)]
    if {"cold", "cold-filter"} & set(given.states):
        programs += remote.PROGRAMS
    packages = ["pyarrow", *(PEERS[name].package for name in given.peers)]
    missing = [name for name in programs if not shutil.which(name)]
    missing += [name for name in packages if not importlib.util.find_spec(name)]
    missing += [str(folder) for folder in given.folders if not folder.is_dir()]
    if missing:
        parser.error(f"not found: {', '.join(missing)}")
    return given


def bench(options: Options, dataset: datasets.Dataset, libraries: Sequence[Library]) -> None:
    with contextlib.ExitStack() as stack:
        yardsticks = []
        # Built first, so that they can take their turns from the load on.
        for library in libraries:
            print(f"building {library.name}", file=sys.stderr)
            peer = Peer(library, stack.enter_context(tempfile.TemporaryDirectory()), dataset.base, {})
            stack.callback(peer.stop)
            yardsticks.append(Yardstick(peer, dataset.kinds, options.rounds))
        run = Run(options, dataset, yardsticks, Path(stack.enter_context(tempfile.TemporaryDirectory())))
        run.measure()
        rows, dimensions = dataset.base.shape
        print(
            f"{dataset.name}: {rows:,} x {dimensions:,}, {dataset.metric}; "
            f"the remote store adds {1e3 * options.delay_seconds:g} ms a request",
            query_table(list(run.rows.values()), yardsticks),
            LEGEND,
            build_table(run.builds, [one.peer.build for one in yardsticks], dataset.base.nbytes),
            sep="\n\n",
            flush=True,
        )


def main() -> None:
    given = parse()
    # Unwinds, so that the servers are stopped and the folders removed.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    options = Options(
        binary=given.server,
        buckets=given.buckets,
        settings=dict(given.set),
        programs={name: shlex.split(command) for name, command in given.program},
        states=given.states,
        rounds=given.rounds,
        delay_seconds=given.delay_ms / 1e3,
        patience_seconds=given.patience,
    )
    for folder in given.folders:
        dataset = datasets.read(folder, given.queries)
        if given.rotate:
            dataset = dataset.rotated(ROTATED_DIMENSIONS)
        bench(options, dataset, [PEERS[name] for name in given.peers])


if __name__ == "__main__":
    main()
