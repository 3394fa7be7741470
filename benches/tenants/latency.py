"""The time that a client waits for each kind of query, and for a write, on a store that is about as slow as S3."""

import json
import statistics
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from application.asking import ask, warm_up
from application.queries import Query, Workload, take
from application.rows import BLOCK_ROWS
from service.arrivals import Sample, arrival_times, percentiles_ms
from vectors.report import table
from vectors.server import NAMESPACE, Server

from . import bill
from .bucket import DELAYS, Bucket, is_query, send
from .new_server import QUIET
from .workload import Request

KINDS = ("vector", "medium-tenant", "words", "both", "search-box", "by-id")
STARTS = 5
QUERY_RATE = 50
WRITE_RATE = 10
WRITE_ROWS = 50
SECONDS = 10
CONNECTIONS = 64


@dataclass(frozen=True)
class KindLatency:
    """Each list has the p50 and the p99, in milliseconds."""

    kind: str
    first_query_ms: float
    strong_ms: list[float]
    eventual_ms: list[float]
    beside_writes_ms: list[float]
    requests_per_strong_query: float


@dataclass(frozen=True)
class Latencies:
    kinds: list[KindLatency]
    write_ms: list[float]
    peak_mib: float


def first_query_ms(bucket: Bucket, query: Query) -> float:
    with bucket.serve(QUIET) as server:
        bucket.remote.proxy.reset()
        (seconds,) = ask(server, [query]).wall_seconds
        server.process.kill()
    return 1e3 * seconds


def writes(workload: Workload) -> Iterator[Request]:
    number = workload.count // BLOCK_ROWS
    while True:
        block = workload.rows.block(number)
        for start in range(0, BLOCK_ROWS, WRITE_ROWS):
            batch = {name: values[start : start + WRITE_ROWS] for name, values in block.items()}
            yield Request(NAMESPACE, workload.rows.upsert(batch))
        number += 1


def queries(stream: Iterator[Query]) -> list[Request]:
    return [Request(f"{NAMESPACE}/query", query.body()) for query in take(stream, QUERY_RATE * SECONDS)]


def eventual(request: Request) -> Request:
    body = json.loads(request.body) | {"consistency": {"level": "eventual"}}
    return replace(request, body=json.dumps(body).encode())


def send_at_random(server: Server, requests: Sequence[Request], seed: int) -> list[Sample]:
    return send(server, requests, arrival_times(len(requests) / SECONDS, len(requests), seed), CONNECTIONS)


def interleaved(searches: Sequence[Request], upserts: Iterator[Request]) -> Iterator[Request]:
    for number, search in enumerate(searches):
        if number % (QUERY_RATE // WRITE_RATE) == 0:
            yield next(upserts)
        yield search


def measure(bucket: Bucket, workload: Workload) -> Latencies:
    streams = {kind: workload.stream(kind) for kind in KINDS}
    seed = workload.rows.shape.seed
    proxy = bucket.remote.proxy
    print("measuring first queries", file=sys.stderr)
    first_ms = {kind: [first_query_ms(bucket, query) for query in take(streams[kind], STARTS)] for kind in KINDS}
    kinds = []
    with bucket.serve(QUIET) as server:
        with proxy.without_delay():
            warm_up(server, streams)
        for kind, stream in streams.items():
            print(f"measuring warm queries: {kind}", file=sys.stderr)
            n_earlier = len(proxy.exchanges)
            strong = send_at_random(server, queries(stream), seed)
            n_requests = bill.bill_of(proxy.exchanges[n_earlier:], len(strong)).requests
            stale = send_at_random(server, [eventual(request) for request in queries(stream)], seed)
            waits_ms = [percentiles_ms(samples, 50, 99) for samples in (strong, stale)]
            kinds.append(KindLatency(kind, statistics.median(first_ms[kind]), waits_ms[0], waits_ms[1], [], n_requests))
        # Last, since the writes leave unflushed rows.
        upserts = writes(workload)
        write_samples = []
        for one in kinds:
            samples = send_at_random(server, list(interleaved(queries(streams[one.kind]), upserts)), seed)
            one.beside_writes_ms.extend(percentiles_ms(list(filter(is_query, samples)), 50, 99))
            write_samples += [sample for sample in samples if not is_query(sample)]
        peak_mib = server.peak_mib()
        server.process.kill()
    return Latencies(kinds, percentiles_ms(write_samples, 50, 99), peak_mib)


def describe(latencies: Latencies) -> str:
    head = ["kind", "first query"]
    head += [f"{state} {rank}" for state in ("strong", "eventual", "beside writes") for rank in ("p50", "p99")]
    lines = []
    for one in latencies.kinds:
        waits_ms = [one.first_query_ms, *one.strong_ms, *one.eventual_ms, *one.beside_writes_ms]
        lines.append([one.kind, *(f"{wait:,.1f}" for wait in waits_ms), f"{one.requests_per_strong_query:.2f}"])
    p50, p99 = latencies.write_ms
    return (
        f"Milliseconds on {DELAYS}, at {QUERY_RATE} queries a second.\n\n"
        f"{table([*head, 'requests of a strong query'], lines, 1)}\n\n"
        f"A write of {WRITE_ROWS} rows takes {p50:.0f} ms at p50, and {p99:.0f} ms at p99. "
        f"The server's memory peaked at {latencies.peak_mib:,.0f} MiB."
    )
