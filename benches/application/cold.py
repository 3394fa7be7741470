"""The first query of a new server, on a remote store."""

import statistics
import time
from collections.abc import Callable, Collection
from dataclasses import astuple, dataclass

import numpy as np
from vectors.remote import Remote, remote_copy
from vectors.report import table
from vectors.server import NAMESPACE, Server
from vectors.states import NO_POLLING

from . import goals
from .asking import ask
from .bench import Bench
from .queries import Query, take
from .writers import blocks_of, write

UPDATES = 20
UPDATE_ROWS = 10
PAUSE_SECONDS = 60
LEGEND = """\
A new server's first query, on MinIO behind {delay:g} ms; means of {starts} starts. The proxy counts, and on a busy
machine may count a wave of requests twice: "reported" is the server's own count of round trips.
cold: flushed. cold-tail: after {tail:,} more rows and a clean shutdown.
cold-paused: the same rows, a minute's pause and a kill. cold-killed: after {updates} updates of {rows} rows and a kill.
The bounds are round trips and MB, for the later states those beyond the flushed one."""


@dataclass(frozen=True)
class Cost:
    round_trips: float
    requests: float
    megabytes: float
    reported_round_trips: float
    unflushed_rows: float


def leave_tail(bench: Bench, server: Server) -> None:
    write(server.port, bench.workload.rows, blocks_of(bench.workload.count, bench.tail_rows))


def leave_tail_and_pause(bench: Bench, server: Server) -> None:
    leave_tail(bench, server)
    time.sleep(PAUSE_SECONDS)
    server.process.kill()


def update_and_kill(bench: Bench, server: Server) -> None:
    workload = bench.workload
    random = np.random.default_rng(workload.rows.shape.seed)
    for places in random.choice(workload.count, (UPDATES, UPDATE_ROWS), replace=False):
        batch = {name: values[places] for name, values in workload.columns.items()}
        batch["at"] += workload.count
        server.client.exchange("POST", NAMESPACE, workload.rows.upsert(batch))
    server.process.kill()


# What a server does to the flushed rows before each state.
HISTORIES: dict[str, Callable[[Bench, Server], None] | None] = {
    "cold": None,
    "cold-tail": leave_tail,
    "cold-paused": leave_tail_and_pause,
    "cold-killed": update_and_kill,
}


def first_query(bench: Bench, remote: Remote, query: Query) -> Cost:
    # The check of the store at a start is a long chain of requests.
    with remote.proxy.without_delay():
        server = bench.store.serve(remote.url, remote.settings | NO_POLLING)
    with server:
        remote.proxy.reset()
        (reported,) = ask(server, [query]).performance
        reads = remote.proxy.reads()
        # Else it might tidy the store for the next one.
        server.process.kill()
    return Cost(
        reads.round_trips, reads.requests, reads.size / 1e6, reported["round_trips"], reported["unindexed_rows"]
    )


def costs_in(state: str, bench: Bench, starts: int, delay_seconds: float) -> dict[str, Cost]:
    costs = {}
    with remote_copy(str(bench.store.folder), delay_seconds) as remote:
        if history := HISTORIES[state]:
            with remote.proxy.without_delay(), bench.store.serve(remote.url, remote.settings) as server:
                history(bench, server)
        for kind, stream in bench.streams().items():
            if kind in goals.COLD:
                samples = [astuple(first_query(bench, remote, query)) for query in take(stream, starts)]
                costs[kind] = Cost(*map(statistics.fmean, zip(*samples, strict=True)))
    return costs


def measure(bench: Bench, states: Collection[str], starts: int, delay_seconds: float) -> str:
    # The others are compared with the flushed state.
    wanted = [state for state in HISTORIES if state == "cold" or state in states]
    costs = {state: costs_in(state, bench, starts, delay_seconds) for state in wanted}
    lines = [line(state, kind, cost, costs["cold"][kind]) for state in wanted for kind, cost in costs[state].items()]
    head = ["state", "kind", "unflushed", "round trips", "reported", "requests", "MB", "beyond flushed", *goals.HEAD]
    legend = LEGEND.format(
        delay=1e3 * delay_seconds, starts=starts, tail=bench.tail_rows, updates=UPDATES, rows=UPDATE_ROWS
    )
    return f"{legend}\n\n{table(head, lines, 2)}"


def line(state: str, kind: str, cost: Cost, flushed: Cost) -> list[str]:
    own = [state, kind, f"{cost.unflushed_rows:,.0f}", f"{cost.round_trips:.1f}", f"{cost.reported_round_trips:.1f}"]
    own += [f"{cost.requests:.0f}", f"{cost.megabytes:.2f}"]
    if state == "cold":
        return [*own, "", *goals.cells(goals.COLD[kind], [cost.round_trips, cost.megabytes])]
    # Rounded, since the difference of two means may miss a whole number by its last bit.
    extra = [round(cost.round_trips - flushed.round_trips, 6), cost.megabytes - flushed.megabytes]
    return [*own, ", ".join(f"{figure:+.1f}" for figure in extra), *goals.cells(goals.COLD_EXTRA[state], extra)]
