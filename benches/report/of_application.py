"""The parts that `benches/application/` measures."""

import contextlib
from dataclasses import replace
from functools import cached_property

from application import cold, peers, tail, warm
from application.bench import Bench, Comparison
from application.cold import Cost
from application.kept import kept
from application.queries import Workload
from application.rows import PASSAGE_BYTES, Rows, Shape
from application.store import Store
from vectors.processes import Build, read_through

from .figures import KINDS
from .plan import Plan

# Builds run beside the cold states, and must not make a clean shutdown give up its flush.
LONG_GRACE = {"server.shutdown_grace": "5m"}


class Application:
    def __init__(self, plan: Plan) -> None:
        self.sizes, self.shape = plan.sizes, Shape(plan.folder, plan.sizes.seed, 5 * PASSAGE_BYTES, "uuid")
        name = self.shape.name(plan.sizes.rows)
        self.store, self.peers_home = Store(plan.binary, plan.own / name, {}), plan.home / name

    @cached_property
    def bench(self) -> Bench:
        sizes, rows = self.sizes, Rows(self.shape)
        # A small namespace stays mostly flushed.
        tail_rows = min(tail.full_rows(rows), sizes.rows)
        workload = Workload(rows, sizes.rows)
        return Bench(self.store, workload, list(KINDS), sizes.rounds, sizes.queries // sizes.rounds, tail_rows)

    def load(self) -> Build:
        return kept(self.store.folder, lambda: self.store.load(self.bench.workload))

    def build_peer(self, name: str) -> Build:
        folder = self.peers_home / name
        return kept(folder, lambda: peers.build(name, folder, self.bench.workload))

    def warm(self) -> list[Comparison]:
        self.load()
        with contextlib.ExitStack() as stack:
            opened = {}
            for name in peers.PEERS:
                self.build_peer(name)
                # Peers map their files, and would else pay for the pages that later builds have pushed out.
                read_through(self.peers_home / name)
                opened[name] = stack.enter_context(peers.opened(name, self.peers_home / name))
            return warm.compare(self.bench, opened)

    def tail(self) -> dict[str, object]:
        self.load()
        comparisons, left = tail.compare(self.bench)
        return {"unflushed_rows": left, "comparisons": comparisons}

    def cold(self, state: str) -> dict[str, Cost]:
        self.load()
        bench = replace(self.bench, store=replace(self.store, settings=LONG_GRACE))
        return cold.costs_in(state, bench, self.sizes.starts, self.sizes.delay_ms / 1e3)


def build_peers(plan: Plan) -> None:
    """In one process, since each would hold all the rows."""
    application = Application(plan)
    for name in peers.PEERS:
        application.build_peer(name)
