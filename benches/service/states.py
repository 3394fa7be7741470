"""Queries that arrive at random, beside each kind of other work."""

import contextlib
import itertools
import re
import sys
import time
from collections.abc import Collection
from dataclasses import dataclass

import numpy as np
from vectors.report import table
from vectors.server import Server

from .arrivals import Sample, arrival_times, percentiles_ms, send_at, waits_of_slowest
from .deployment import Deployment, connected
from .neighbours import (
    STEADY_REQUESTS_PER_SECOND,
    STEADY_ROWS,
    HttpTarget,
    Neighbour,
    Reader,
    Work,
    Writers,
    beside,
    steady_writers,
)

STATES = ("exact", "export", "steady", "writers", "after", "writers-alone")
QUERIES_PER_SECOND = 100
CONNECTIONS = 256
RECOVERY_SECONDS = 20


@dataclass(frozen=True)
class Measurement:
    state: str
    samples: list[Sample]
    cores: float
    peak_mib: float
    work: Work | None


@dataclass(frozen=True)
class Summary:
    state: str
    p50_ms: float
    p90_ms: float
    p99_ms: float
    cores: float
    n_failed: int
    # Of the other work; 0 if there is none.
    rows_per_second: float
    other_p99_ms: float
    peak_mib: float
    waits_of_slowest_ms: dict[str, float]


@dataclass(frozen=True)
class Outcome:
    recall: float
    # The first has no other work.
    states: list[Summary]
    notes: list[str]


def observe(
    deployment: Deployment,
    server: Server,
    state: str,
    seconds: float,
    other: Neighbour | None,
    rate: int = QUERIES_PER_SECOND,
) -> Measurement:
    print(f"measuring {state}", file=sys.stderr)
    workload = deployment.workload
    count = round(seconds * rate)
    bodies = [query.body() for query in itertools.islice(workload.queries(state), count)]
    times = arrival_times(rate, count, workload.shape.seed)
    with contextlib.ExitStack() as stack:
        work = stack.enter_context(beside(workload.shape, other)) if other else None
        # Opened anew for each state, since a server closes idle connections.
        connections = stack.enter_context(connected(server, CONNECTIONS))
        cpu_before = server.cpu_seconds()
        samples = send_at(connections, bodies, times)
        cores = (server.cpu_seconds() - cpu_before) / times[-1]
    return Measurement(state, samples, cores, server.peak_mib(), work)


def counter(server: Server, name: str) -> int:
    server.client.reconnect()
    found = re.search(rf"^\w*{name} (\d+)$", server.client.exchange("GET", "/metrics", "").decode(), re.MULTILINE)
    if not found:
        raise LookupError(f"/metrics: expected {name}, found none")
    return int(found[1])


def index_builds(server: Server, work: Work) -> str:
    server.finish_index()
    names = ("seconds_count", "appends_total", "rows_total")
    n_builds, n_appends, n_rows = (counter(server, f"index_build_{name}") for name in names)
    return (
        f"The {work.rows:,} rows of the steady writes led to {n_builds} builds of a vector index, {n_appends} of them"
        f" appends, which indexed {n_rows:,} rows."
    )


def summary(one: Measurement) -> Summary:
    p50, p90, p99 = percentiles_ms(one.samples, 50, 90, 99)
    n_failed = sum(not sample.reply.is_success for sample in one.samples)
    rate = one.work.rows / one.work.seconds if one.work else 0
    other_p99 = 1e3 * float(np.percentile(one.work.request_seconds, 99)) if one.work else 0
    waits = dict(waits_of_slowest(one.samples))
    return Summary(one.state, p50, p90, p99, one.cores, n_failed, rate, other_p99, one.peak_mib, waits)


def line(one: Summary, settled: Summary) -> list[str]:
    figures = [one.p50_ms, one.p90_ms, one.p99_ms, one.p99_ms / settled.p99_ms, one.cores]
    others = [f"{figure:,.0f}" if figure else "" for figure in (one.rows_per_second, one.other_p99_ms, one.peak_mib)]
    waits = ", ".join(f"{name} {mean:.0f}" for name, mean in one.waits_of_slowest_ms.items())
    return [one.state, *(f"{figure:,.1f}" for figure in figures), str(one.n_failed), *others, waits]


def measure(deployment: Deployment, states: Collection[str], seconds: float) -> Outcome:
    shape = deployment.workload.shape
    notes = []
    with deployment.serve() as server:
        recall = deployment.recall(server)
        measurements = [observe(deployment, server, "nothing", seconds, None)]
        for kind in ("exact", "export"):
            if kind in states:
                measurements.append(observe(deployment, server, kind, seconds, Reader(server.port, kind)))
        if "steady" in states:
            # Until a tenth of the rows is replaced, and a tenth added.
            steady_seconds = max(seconds, shape.rows / 5 / (STEADY_ROWS * STEADY_REQUESTS_PER_SECOND))
            writers = steady_writers(HttpTarget(server.port), shape.rows)
            measurements.append(observe(deployment, server, "steady", steady_seconds, writers))
            notes.append(index_builds(server, measurements[-1].work or Work()))
    if "writers" in states:
        with deployment.serve() as server:
            writers = Writers(HttpTarget(server.port), shape.rows)
            measurements.append(observe(deployment, server, "writers", seconds, writers))
            if "after" in states:
                observe(deployment, server, "recovery", RECOVERY_SECONDS, None)
                measurements.append(observe(deployment, server, "after", seconds, None))
    if "writers-alone" in states:
        with deployment.serve() as server, beside(shape, Writers(HttpTarget(server.port), shape.rows)) as work:
            time.sleep(seconds)
        notes.append(f"Without queries, the writers reach {work.rows / work.seconds:,.0f} rows a second.")
    return Outcome(recall, [summary(one) for one in measurements], notes)


def describe(outcome: Outcome) -> str:
    head = ["queries beside", "p50 ms", "p90 ms", "p99 ms", "ratio of p99", "cores", "failed"]
    head += ["its rows a second", "its p99 ms", "peak MiB", "the slowest hundredth, mean ms"]
    lines = [line(one, outcome.states[0]) for one in outcome.states]
    notes = "\n".join([f"Recall@10 is {outcome.recall:.3f} before the writes.", *outcome.notes])
    return f"{table(head, lines, 1)}\n\n{notes}"
