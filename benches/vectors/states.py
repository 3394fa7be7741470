"""Brings a server into each state, and measures it in turns with the peers."""

import contextlib
import itertools
import json
import os
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import numpy as np

from .datasets import Dataset, Integers, K, Queries
from .loading import BATCH, Batch, batch_of, load_in_bulk, written
from .processes import (
    IDLE_SHARE,
    PAUSE_SECONDS,
    Build,
    Process,
    cpu_seconds,
    disk_bytes,
    finish_index,
    folder_bytes,
    memory,
    timed,
    wait_idle,
)
from .program import Program
from .proxy import Reads
from .remote import Remote, remote_copy
from .report import WARM, Row, Sample, merged
from .server import ADMIN, FLUSH_BY_HAND, NAMESPACE, Server, bodies
from .yardstick import Yardstick

# The load and the warm state are always measured: the others need the index, and are compared with warm.
STATES = ("just-loaded", "cold", "cold-filter", "small-cache", "restart", "warm", "filters", "writes", "unflushed")
# Measured only on request. The first differs from warm only in a set larger than the cache. The others load the set
# again, and build its index ten times.
OPTIONAL_STATES = ("new-queries", "churn", "growth")
# More queries than start a merge of small segments, which takes at most so many bytes.
BYTES_PER_MERGING_QUERY = 16 << 10
MERGED_BYTES_MAX = 1 << 30
HISTORY_STEPS = 10
CHURN = "ten rounds that replace a tenth"
GROWTH = "growing tenfold"
FIRST_QUERIES = 200
BURST = 100
WARMUP_QUERIES = 5_000
SHARES = (0.5, 0.1, 0.01, 0.001)
COLD_SHARE = 0.1
# Queries differ severalfold in what they read, so each round starts several servers.
COLD_STARTS = 3
# An idle server would else look for new keys every second, which leaves no gap to count from behind a long delay.
NO_POLLING = {"auth.refresh": "1h"}
UNFLUSHED_ROWS = 20_000
WRITE_ROWS = 1_000
# A server refuses a smaller cache.
CACHE_BYTES_MIN = 16 << 20
# In a program's command, this stands for a .npy file of the rows.
BASE = "{base}"


@dataclass(frozen=True)
class Options:
    binary: str
    buckets: Path | None
    settings: Mapping[str, str]
    programs: Mapping[str, Sequence[str]]
    states: Collection[str]
    rounds: int
    delay_seconds: float
    patience_seconds: float


def over_http(server: Server, queries: Queries, include: Sequence[str] = ()) -> Sample:
    encoded = bodies(queries.vectors, K, queries.filters, include)
    requests = [("POST", f"{NAMESPACE}/query", body) for body in encoded]
    cpu, taken, texts = timed(server.client.exchange, requests, server.cpu_seconds)
    answers = [json.loads(text) for text in texts]
    recall = queries.recall([row["id"] for row in answer["rows"]] for answer in answers)
    counts = ("round_trips", "store_gets", "store_bytes")
    reads = Reads(*(statistics.fmean(answer["performance"][count] for answer in answers) for count in counts))
    return Sample(len(queries), cpu, statistics.fmean(taken), recall, reads)


def in_process(program: Program, queries: Queries) -> Sample:
    cpu, taken, found = program.ask(queries.vectors, K)
    return Sample(len(queries), cpu, float(taken.mean()), queries.recall(found))


class Run:
    """The measurements of one set, with its files in a folder."""

    def __init__(self, options: Options, dataset: Dataset, yardsticks: Sequence[Yardstick], folder: Path) -> None:
        self.options, self.dataset, self.yardsticks, self.folder = options, dataset, yardsticks, folder
        self.store = str((options.buckets or folder).resolve() / dataset.name.replace(", ", "-"))
        self.random = np.random.default_rng(3)
        self.rows: dict[tuple[str, str], Row] = {}
        self.builds: list[Build] = []
        self.without_turns: list[Row] = []

    def measure(self) -> None:
        wanted = self.options.states
        if "just-loaded" in wanted:
            for number in range(self.options.rounds):
                self.just_loaded(number)
        if not Path(self.store).exists():
            self.load()
        if "cold" in wanted or "cold-filter" in wanted:
            with remote_copy(self.store, self.options.delay_seconds) as remote:
                if "cold" in wanted:
                    self.cold(remote, 1)
                if "cold-filter" in wanted:
                    self.cold(remote, COLD_SHARE)
        if "small-cache" in wanted:
            self.small_cache()
        if "new-queries" in wanted:
            self.new_queries()
        if "restart" in wanted:
            self.restart()
        with self.serve() as server:
            self.ask_until_merged(server)
            self.settle(server)
            self.warm(server)
            if "filters" in wanted:
                self.filters(server)
            if "churn" in wanted:
                self.history(server, CHURN, self.churn)
            if "growth" in wanted:
                self.history(server, GROWTH, self.grow)
            if "writes" in wanted:
                with self.serve_copy() as copy:
                    self.writes(server, copy)
            if "unflushed" in wanted:
                with self.serve_copy() as copy:
                    self.unflushed(server, copy)

    def serve(self, settings: Mapping[str, str] | None = None, url: str = "") -> Server:
        return Server(self.options.binary, url or self.store, {**self.options.settings, **(settings or {})})

    @contextlib.contextmanager
    def serve_copy(self) -> Iterator[Server]:
        """Starts a warm server on a copy of the store, for a state that writes."""
        with tempfile.TemporaryDirectory(dir=self.folder) as store:
            shutil.copytree(self.store, store, dirs_exist_ok=True)
            # Else the kernel writes the copy out during the rounds.
            os.sync()
            # At many dimensions, the unflushed rows would else start a flush.
            with self.serve(FLUSH_BY_HAND, store) as server:
                self.settle(server)
                yield server

    def record(self, state: str, kind: str, process: Process, sample: Sample) -> Row:
        row = self.rows.setdefault((state, kind), Row(state, kind))
        row.samples.append(sample)
        row.peak_mib = max(row.peak_mib, memory(process.pid, "VmHWM"))
        self.without_turns.append(row)
        print(f"{state}, {kind}: {1e6 * sample.cpu_seconds:,.0f} us, recall {sample.recall:.3f}", file=sys.stderr)
        return row

    def baseline(self, fresh_server: Server, server: Server, queries: Queries) -> Sample:
        """Asks the fresh load, and leaves the other server connected for its turn."""
        fresh_server.client.reconnect()
        sample = over_http(fresh_server, queries)
        server.client.reconnect()
        return sample

    def end_round(self) -> None:
        """Gives each peer its turn."""
        turns = {yardstick.name: yardstick.turn() for yardstick in self.yardsticks}
        for row in self.without_turns:
            row.turns.append(turns)
        self.without_turns.clear()

    def rounds(self, server: Server) -> Iterator[int]:
        """Numbers the rounds on one server, with the peers' turns between them."""
        for number in range(self.options.rounds):
            server.client.reconnect()
            yield number
            self.end_round()

    def bursts(self, ask: Callable[[Queries], Sample]) -> Callable[[], int]:
        """Makes a function that asks the next few queries, of each kind in turn."""
        kinds = self.dataset.kinds
        parts = itertools.cycle([one[at : at + BURST] for one in kinds for at in range(0, len(one), BURST)])
        return lambda: ask(next(parts)).count

    def settle(self, server: Server) -> tuple[int, float]:
        server.client.reconnect()
        burst = self.bursts(partial(over_http, server))
        return finish_index(server.process, burst, self.options.patience_seconds, server.claimed)

    def wait_for_maintenance(self, server: Server) -> None:
        """Waits, without a query, until the server has flushed, merged and indexed all that it means to."""
        while True:
            wait_idle(server.process, server.claimed)
            before = server.cpu_seconds()
            time.sleep(self.options.patience_seconds)
            if server.cpu_seconds() - before < IDLE_SHARE * self.options.patience_seconds and not server.claimed():
                return

    def fill(self, server: Server) -> None:
        load_in_bulk(server.client, self.dataset.base, self.dataset.attributes, self.dataset.metric)
        server.client.ask("POST", f"{ADMIN}/flush")

    def just_loaded(self, number: int) -> None:
        """Loads a store of its own, and leaves it before its index is finished."""
        with tempfile.TemporaryDirectory(dir=self.folder) as store, self.serve(url=store) as server:
            self.fill(server)
            self.first_queries(server, "a load", number)
            deadline = time.monotonic() + self.options.patience_seconds
            while not (is_busy := server.claimed()) and time.monotonic() < deadline:
                time.sleep(PAUSE_SECONDS)
            if is_busy:
                self.first_queries(server, "the start of merges or the build, their CPU included", number)

    def load(self) -> None:
        with self.serve() as server:
            self.fill(server)
            loading, loading_peak = server.cpu_seconds(), server.peak_mib()
            self.wait_for_maintenance(server)
            first = self.first_queries(server, "a load, once it is indexed", 0)
            asked, each = self.settle(server)
            # Queries may be what starts the build. All that they cost beyond a warm query is charged to it.
            cpu = max(loading, server.cpu_seconds() - (first + asked) * each)
            peak, segments = server.peak_mib(), server.stats()["segments"]
        live = segments["document_bytes"] + segments["index_bytes"]
        self.builds += [
            Build("Elacsym", cpu, peak, live, "bytes of live segments and indexes, as reported"),
            Build("Elacsym, the load alone", loading, loading_peak),
            Build("Elacsym, the whole bucket", cpu, peak, folder_bytes(self.store), "with what history still keeps"),
        ]

    def first_queries(self, server: Server, after: str, number: int) -> int:
        """Asks the kinds by turns, so that they share the slow start and the work it sets off. Returns how many."""
        kinds = self.dataset.kinds
        samples: dict[str, list[Sample]] = {queries.kind: [] for queries in kinds}
        each, step = FIRST_QUERIES // len(kinds), 10
        server.client.reconnect()
        before = server.cpu_seconds()
        for start, queries in itertools.product(range(number * each, (number + 1) * each, step), kinds):
            at = start % len(queries)
            sample = over_http(server, queries[at : at + step])
            # Background work goes on while the client reads the answers.
            now = server.cpu_seconds()
            samples[queries.kind].append(replace(sample, cpu_seconds=(now - before) / sample.count))
            before = now
        for kind, some in samples.items():
            self.record(f"the first {FIRST_QUERIES} after {after}", kind, server.process, merged(some))
        self.end_round()
        return sum(sample.count for some in samples.values() for sample in some)

    def cold(self, remote: Remote, share: float) -> None:
        state = "first query, remote store"
        kinds = [queries[: self.options.rounds * COLD_STARTS] for queries in self.dataset.kinds]
        if share < 1:
            state = f"the same, {100 * share:g} % filter and attributes"
            kinds = [self.dataset.filtered(queries, share, self.random) for queries in kinds]
        for first in range(0, self.options.rounds * COLD_STARTS, COLD_STARTS):
            for number, queries in itertools.product(range(first, first + COLD_STARTS), kinds):
                # The check of the store at a start is a long chain of requests.
                with remote.proxy.without_delay():
                    server = self.serve(remote.settings | NO_POLLING, remote.url)
                with server:
                    remote.proxy.reset()
                    sample = over_http(server, queries[number : number + 1], ["stock"] if share < 1 else [])
                    row = self.record(state, queries.kind, server.process, replace(sample, reads=remote.proxy.reads()))
                row.reported.append(sample)
                own = merged(row.reported).reads
                assert own
                row.note = f"reported: {own.round_trips:.1f}, {own.requests:.1f}, {own.size / 1e6:.2f}"
            self.end_round()

    def small_cache(self) -> None:
        size = max(CACHE_BYTES_MIN, self.dataset.base.nbytes // 8)
        state = "a cache of an eighth" if size > CACHE_BYTES_MIN else f"the smallest cache, {size >> 20} MiB"
        with self.serve({"cache.memory": f"{size}B"}) as server:
            # No query is asked twice: the second time would find its blocks in the cache.
            parts = self.options.rounds + 1
            for queries in self.dataset.kinds:
                over_http(server, queries[parts - 1 :: parts])
            wait_idle(server.process, server.claimed)
            from_disk: dict[str, list[float]] = {queries.kind: [] for queries in self.dataset.kinds}
            for number in self.rounds(server):
                for queries in self.dataset.kinds:
                    before = disk_bytes(server.process)
                    sample = over_http(server, queries[number::parts])
                    from_disk[queries.kind].append((disk_bytes(server.process) - before) / sample.count)
                    row = self.record(state, queries.kind, server.process, sample)
                    row.note = f"{statistics.median(from_disk[queries.kind]) / 1e3:,.0f} kB not in the page cache"

    def restart(self) -> None:
        for number in range(self.options.rounds):
            with self.serve() as server:
                self.first_queries(server, "a restart", number)

    def new_queries(self) -> None:
        """Warms a server with rows of the set, then asks each query once: none finds its own reads in the cache."""
        rows = self.random.integers(len(self.dataset.base), size=WARMUP_QUERIES)
        with self.serve() as server:
            for some in np.array_split(rows, WARMUP_QUERIES // BURST):
                server.client.reconnect()
                over_http(server, Queries("rows", self.dataset.base[some], some[:, None]))
                wait_idle(server.process, server.claimed)
            for number in self.rounds(server):
                for queries in self.dataset.kinds:
                    sample = over_http(server, queries[number :: self.options.rounds])
                    self.record("warm, each query for the first time", queries.kind, server.process, sample)

    def start(self, name: str, command: Sequence[str], stack: contextlib.ExitStack) -> Program:
        """Starts a program, and waits for its index."""
        base = self.folder / "base.npy"
        if any(BASE in word for word in command) and not base.exists():
            np.save(base, self.dataset.base)
        program = Program([word.replace(BASE, str(base)) for word in command], self.store)
        stack.callback(program.stop)
        burst = self.bursts(partial(in_process, program))
        asked, each = finish_index(program.process, burst, self.options.patience_seconds)
        cpu, peak = cpu_seconds(program.process) - asked * each, memory(program.process.pid, "VmHWM")
        self.builds.append(
            Build(f"{name}, in process", max(0, cpu), peak, note="from its start, on the finished bucket")
        )
        return program

    def warm(self, server: Server) -> None:
        with contextlib.ExitStack() as stack:
            programs = {name: self.start(name, command, stack) for name, command in self.options.programs.items()}
            for _ in self.rounds(server):
                for queries in self.dataset.kinds:
                    self.record(WARM, queries.kind, server.process, over_http(server, queries))
                for (name, program), queries in itertools.product(programs.items(), self.dataset.kinds):
                    self.record(f"warm, {name} in process", queries.kind, program.process, in_process(program, queries))

    def filters(self, server: Server) -> None:
        # No filter is used twice: a server may keep an index for one that repeats.
        parts = self.options.rounds + 1
        for share in SHARES:
            kinds = [self.dataset.filtered(queries, share, self.random) for queries in self.dataset.kinds]
            server.client.reconnect()
            for queries in kinds:
                over_http(server, queries[parts - 1 :: parts])
            wait_idle(server.process, server.claimed)
            for number in self.rounds(server):
                for queries in kinds:
                    sample = over_http(server, queries[number::parts])
                    self.record(
                        f"warm, a new {100 * share:g} % filter each query", queries.kind, server.process, sample
                    )

    def history(self, fresh_server: Server, name: str, write_all: Callable[[Server], None]) -> None:
        """Lets writes alone lead to the set, in a store of its own, and measures it in turns with the fresh load."""
        with tempfile.TemporaryDirectory(dir=self.folder) as store, self.serve(url=store) as server:
            write_all(server)
            self.ask_until_merged(server)
            self.settle(server)
            self.after_history(fresh_server, server, name)

    def after_history(self, fresh_server: Server, server: Server, name: str) -> None:
        for _ in self.rounds(server):
            for queries in self.dataset.kinds:
                baseline = self.baseline(fresh_server, server, queries)
                row = self.record(f"warm, after {name}", queries.kind, server.process, over_http(server, queries))
                row.baselines.append(baseline)
                row.note = f"{server.stats()['tail']['rows']:,} rows unflushed"

    def ask_until_merged(self, server: Server) -> None:
        """Many queries without a write start merges of the small segments, which would fall into the rounds."""
        burst, segments = self.bursts(partial(over_http, server)), None
        while segments != (segments := server.stats()["segments"]["count"]):
            server.client.reconnect()
            for _ in range(min(self.dataset.base.nbytes, MERGED_BYTES_MAX) // BYTES_PER_MERGING_QUERY // BURST):
                burst()
            self.wait_for_maintenance(server)

    def upsert(self, server: Server, ids: Integers) -> None:
        """Writes rows of the set, and waits for the work that follows."""
        server.client.reconnect()
        for start in range(0, len(ids), BATCH):
            some = ids[start : start + BATCH]
            columns = {name: values[some] for name, values in self.dataset.attributes.items()}
            batch: Batch = {"id": some, "vector": self.dataset.base[some], **columns}
            server.client.exchange("POST", NAMESPACE, written(batch, self.dataset.metric))
        self.wait_for_maintenance(server)

    def churn(self, server: Server) -> None:
        """Starts from other vectors, each between two rows of the set, so that old centroids fit the new rows badly."""
        base = self.dataset.base
        mixtures = (base[self.random.permutation(len(base))] + base) / np.float32(2)
        load_in_bulk(server.client, mixtures, self.dataset.attributes, self.dataset.metric)
        self.wait_for_maintenance(server)
        for ids in np.array_split(self.random.permutation(len(base)), HISTORY_STEPS):
            self.upsert(server, ids)

    def grow(self, server: Server) -> None:
        rows = len(self.dataset.base)
        ends = np.geomspace(rows // 10, rows, HISTORY_STEPS + 1).round().astype(np.int64)
        for start, end in itertools.pairwise([0, *ends]):
            self.upsert(server, np.arange(start, end))

    def rewritten_rows(self) -> int:
        # A small set stays mostly flushed.
        return min(UNFLUSHED_ROWS, len(self.dataset.base) // 5)

    def rewrite(self, server: Server, start: int, end: int, namespace: str = NAMESPACE) -> None:
        """Writes rows again as they are, which keeps the true neighbours."""
        batch = batch_of(self.dataset.base, self.dataset.attributes, start, end)
        server.client.exchange("POST", namespace, written(batch, self.dataset.metric))

    def writes(self, fresh_server: Server, server: Server) -> None:
        # A core that has waited for the disk is slower for a while, whichever namespace was written.
        states = {
            "warm, a write before each query": NAMESPACE,
            "the same, written to another namespace": f"{NAMESPACE}-other",
        }
        ids = {state: itertools.cycle(range(self.rewritten_rows())) for state in states}
        totals: dict[tuple[str, str], list[float]] = {}
        for _ in self.rounds(server):
            for queries, (state, namespace) in itertools.product(self.dataset.kinds, states.items()):
                baseline = self.baseline(fresh_server, server, queries)
                samples, before = [], server.cpu_seconds()
                for at, written_id in zip(range(len(queries)), ids[state], strict=False):
                    self.rewrite(server, written_id, written_id + 1, namespace)
                    samples.append(over_http(server, queries[at : at + 1]))
                # Shows work that is moved out of the query, into the write or the background.
                with_write = totals.setdefault((state, queries.kind), [])
                with_write.append((server.cpu_seconds() - before) / len(queries))
                row = self.record(state, queries.kind, server.process, merged(samples))
                row.baselines.append(baseline)
                row.note = f"{1e6 * statistics.median(with_write):,.0f} us with the write"

    def unflushed(self, fresh_server: Server, server: Server) -> None:
        count = self.rewritten_rows()
        server.client.reconnect()
        for start in range(0, count, WRITE_ROWS):
            self.rewrite(server, start, min(start + WRITE_ROWS, count))
        self.bursts(partial(over_http, server))()
        wait_idle(server.process, server.claimed)
        for _ in self.rounds(server):
            for queries in self.dataset.kinds:
                baseline = self.baseline(fresh_server, server, queries)
                row = self.record(
                    f"warm, {count:,} unflushed rows", queries.kind, server.process, over_http(server, queries)
                )
                row.baselines.append(baseline)
                if (left := server.stats()["tail"]["rows"]) < count:
                    row.note = f"the server flushed: only {left:,} were left"
