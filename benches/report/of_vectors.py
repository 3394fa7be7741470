"""The parts that `benches/vectors/` measures."""

import contextlib
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from application.kept import kept
from vectors import datasets
from vectors.datasets import Dataset
from vectors.peers import PEERS, Peer
from vectors.processes import Build, folder_bytes, read_through
from vectors.remote import remote_copy
from vectors.report import merged
from vectors.server import Server
from vectors.states import CHURN, COLD_SHARE, GROWTH, Options, Run
from vectors.yardstick import Yardstick

from .figures import FirstQuery, State
from .plan import Plan

# How each store for the states after many writes gets its rows. The first is what the others are compared with.
HISTORIES = {"fresh": Run.fill, "churn": Run.churn, "growth": Run.grow}
# Replaced files would else fill the disk.
NO_HISTORY = {"retention.history": "0s", "gc.interval": "10s"}
# A finished store has no work to wait for.
FINISHED_PATIENCE_SECONDS = 1


class Passages:
    def __init__(self, plan: Plan, stack: contextlib.ExitStack) -> None:
        """The stack ends the peer, which keeps its index in memory."""
        self.plan, self.sizes, self.stack = plan, plan.sizes, stack

    @cached_property
    def dataset(self) -> Dataset:
        return datasets.read(self.plan.folder, self.sizes.vector_queries).first(self.sizes.vector_rows)

    @cached_property
    def history_dataset(self) -> Dataset:
        return replace(self.dataset, kinds=self.dataset.kinds[:1]).first(self.sizes.history_rows)

    @cached_property
    def faiss(self) -> Yardstick:
        peer = Peer(PEERS["faiss"], self.stack.enter_context(tempfile.TemporaryDirectory()), self.dataset.base, {})
        self.stack.callback(peer.stop)
        return Yardstick(peer, self.dataset.kinds, self.sizes.vector_rounds)

    def run(
        self,
        dataset: Dataset,
        store: str = "passages",
        yardsticks: Sequence[Yardstick] = (),
        patience: float = FINISHED_PATIENCE_SECONDS,
        settings: Mapping[str, str] | None = None,
    ) -> Run:
        sizes, home = self.sizes, self.plan.own / f"{self.plan.folder.name}-{len(dataset.base)}-rows"
        delay = sizes.delay_ms / 1e3
        options = Options(self.plan.binary, home, settings or {}, {}, (), sizes.vector_rounds, delay, patience)
        scratch = Path(self.stack.enter_context(tempfile.TemporaryDirectory()))
        return Run(options, replace(dataset, name=store), yardsticks, scratch)

    def loaded(self, yardsticks: Sequence[Yardstick] = (), kinds: int = 1) -> Run:
        """Only the warm state has the time for the second kind of query."""
        self.load()
        run = self.run(replace(self.dataset, kinds=self.dataset.kinds[:kinds]), yardsticks=yardsticks)
        # Else a state would depend on what the page cache happens to hold.
        read_through(run.store)
        return run

    def load(self) -> Build:
        run = self.run(self.dataset, patience=self.sizes.patience)

        def fill() -> Build:
            run.load()
            return run.builds[0]

        return kept(Path(run.store), fill)

    def builds(self) -> dict[str, object]:
        rows, dimensions = self.dataset.base.shape
        return {"rows": rows, "dimensions": dimensions, "elacsym": self.load(), "faiss": self.faiss.peer.build}

    def merge(self) -> dict[str, int]:
        """Lets queries start their merges now, so that none falls into a round."""
        self.load()
        run = self.run(self.dataset, patience=self.sizes.patience)
        with run.serve() as server:
            run.ask_until_merged(server)
            return {"segments": server.stats()["segments"]["count"]}

    def history(self, name: str) -> Path:
        """Returns a store that one of the histories has led to."""
        run = self.run(self.history_dataset, name, patience=self.sizes.patience, settings=NO_HISTORY)

        def fill() -> Build:
            with run.serve() as server:
                HISTORIES[name](run, server)
                run.wait_for_maintenance(server)
                run.ask_until_merged(server)
                run.settle(server)
                return Build(name, server.cpu_seconds(), server.peak_mib(), folder_bytes(run.store))

        kept(Path(run.store), fill)
        return Path(run.store)

    def cold(self) -> list[FirstQuery]:
        run = self.loaded()
        with remote_copy(run.store, run.options.delay_seconds) as remote:
            for share in (1, COLD_SHARE):
                run.cold(remote, share)
        firsts = []
        for row in run.rows.values():
            mean, reported = merged(row.samples), merged(row.reported).reads
            assert mean.reads and reported
            counts = (mean.reads.round_trips, mean.reads.requests, mean.reads.size / 1e6, reported.round_trips)
            firsts.append(FirstQuery(row.state, mean.count, mean.recall, *counts))
        return firsts

    def warm(self) -> list[State]:
        run = self.loaded([self.faiss], kinds=2)
        with settled(run) as server:
            run.warm(server)
        return states(run)

    def filters(self, warm_recall: float) -> list[State]:
        run = self.loaded([self.faiss])
        with settled(run) as server:
            run.filters(server)
        return states(run, warm_recall)

    def caches(self, warm_recall: float) -> list[State]:
        run = self.loaded([self.faiss])
        run.small_cache()
        run.restart()
        return states(run, warm_recall)

    def just_loaded(self, warm_recall: float) -> list[State]:
        run = self.run(
            replace(self.dataset, kinds=self.dataset.kinds[:1]), yardsticks=[self.faiss], patience=self.sizes.patience
        )
        for number in range(self.sizes.vector_rounds):
            run.just_loaded(number)
        return states(run, warm_recall)

    def writes(self) -> list[State]:
        run = self.loaded()
        with settled(run) as server:
            for state in (run.unflushed, run.writes):
                with run.serve_copy() as copy:
                    state(server, copy)
        return states(run)

    def histories(self) -> list[State]:
        stores = {name: self.history(name) for name in HISTORIES}
        run = self.run(self.history_dataset)
        with settled(run, stores["fresh"]) as fresh:
            for name, title in (("churn", CHURN), ("growth", GROWTH)):
                with settled(run, stores[name]) as server:
                    run.after_history(fresh, server, title)
        return states(run)


@contextlib.contextmanager
def settled(run: Run, store: Path | None = None) -> Iterator[Server]:
    with run.serve(url=str(store or "")) as server:
        run.settle(server)
        yield server


def states(run: Run, warm_recall: float = 1) -> list[State]:
    """Compares each row with the peer if the run has one, and else with the fresh load."""
    found = []
    for row in run.rows.values():
        own = (row.state, row.kind, len(run.dataset.base), [one.cpu_seconds for one in row.samples])
        recall = merged(row.samples).recall
        if run.yardsticks:
            ratio, match = row.over_peer(run.yardsticks[0], warm_recall)
            found.append(State(*own, recall, ratio, row.note, match.setting, match.recall, match.equal))
        else:
            found.append(State(*own, recall, row.over_baseline(), row.note))
    return found


def build_history(plan: Plan, name: str) -> None:
    with contextlib.ExitStack() as stack:
        # Several of these run at once, so none keeps more rows than it needs.
        rows = min(plan.sizes.vector_rows, plan.sizes.history_rows)
        Passages(replace(plan, sizes=replace(plan.sizes, vector_rows=rows)), stack).history(name)
