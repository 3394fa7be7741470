"""Queries and writes that arrive at random, minute by minute. A minute stands for an hour."""

import collections
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from application import goals as targets
from service.arrivals import arrival_times, percentiles_ms
from vectors.report import table
from vectors.server import Server
from vectors.states import NO_POLLING

from . import bill, goals
from .bucket import DELAYS, Bucket, is_query, send, send_all
from .workload import WRITE_ROWS, Request, Tenants, flush, search

MINUTE_SECONDS = 60
MINUTES = 3
QUERY_RATE = 25
WRITE_RATE = 5
CONNECTIONS = 64
LOAD_BATCH_ROWS = 2_000
IDLE_SECONDS = 10
# A server with default settings flushes a tail of so many writes within the hour.
FLUSH_PAYS_WRITES = 24
SETTINGS = {
    "cache.memory": "128MiB",
    "retention.history": f"{MINUTE_SECONDS}s",
    "gc.claim_grace": f"{MINUTE_SECONDS}s",
    "maintenance.interval": f"{MINUTE_SECONDS}s",
    "gc.interval": "15s",
    "background.idle": f"{IDLE_SECONDS}s",
}
WRITES = "writes"
HEAD = ["", "minute", *bill.HEAD, "CPU ms", "p50 ms", "p99 ms", *targets.HEAD]
QUERIES_LEGEND = f"""\
{QUERY_RATE} strong hybrid queries a second on a new server with {SETTINGS["cache.memory"]} of memory cache,
on {DELAYS}.
All that the server asks of the store is divided among the queries. The least possible is one GET."""
WRITES_LEGEND = f"""\
The same with {WRITE_RATE} writes a second of {WRITE_ROWS} rows each, divided among the writes. The least possible is
$7. The waits are those of the queries. Unless `flush.age` is set, the tails start at random lengths, and each minute
those of {FLUSH_PAYS_WRITES} writes are flushed, as a server does each hour."""


@dataclass(frozen=True)
class Minute:
    """The bill and the CPU of one operation, and the waits of the queries."""

    # The kind of disk cache, or `WRITES`.
    label: str
    minute: int
    bill: bill.Bill
    cpu_ms: float
    p50_ms: float
    p99_ms: float


def load(bucket: Bucket, tenants: Tenants) -> bill.Bill:
    """Returns the bill for one namespace."""
    writes = (
        tenants.write(name, min(LOAD_BATCH_ROWS, n_rows - start))
        for name, n_rows in tenants.sizes.items()
        for start in range(0, n_rows, LOAD_BATCH_ROWS)
    )
    proxy = bucket.remote.proxy
    with bucket.serve(NO_POLLING) as server, proxy.without_delay():
        proxy.reset()
        send_all(server, writes, n_connections=2)
        send_all(server, map(flush, tenants.sizes), n_connections=2)
        bucket.wait_until_quiet()
        return bill.bill_of(proxy.exchanges, len(tenants.sizes))


def describe_load(tenants: Tenants, each: bill.Bill) -> str:
    heading = f"{len(tenants.sizes):,} namespaces with {sum(tenants.sizes.values()):,} rows"
    return f"{heading}\n\n{table(['', *bill.HEAD, ''], [['a namespace, loaded and flushed', *each.cells(), '']], 1)}"


def run_minute(
    bucket: Bucket, server: Server, label: str, number: int, requests: list[Request], n_operations: int, seed: int
) -> Minute:
    """Spreads the requests over a minute."""
    times = arrival_times(len(requests) / MINUTE_SECONDS, len(requests), seed)
    n_earlier = len(bucket.remote.proxy.exchanges)
    earlier_cpu_seconds = server.cpu_seconds()
    samples = send(server, requests, times, CONNECTIONS)
    cpu_ms = 1e3 * (server.cpu_seconds() - earlier_cpu_seconds) / n_operations
    p50, p99 = percentiles_ms(list(filter(is_query, samples)), 50, 99)
    each = bill.bill_of(bucket.remote.proxy.exchanges[n_earlier:], n_operations)
    minute = Minute(label, number, each, cpu_ms, p50, p99)
    print(*line(minute), sep=" | ", file=sys.stderr)
    return minute


def line(one: Minute) -> list[str]:
    target = goals.WRITES if one.label == WRITES else goals.QUERIES.get(one.label)
    verdict = targets.cells(target if one.minute == MINUTES else None, [one.bill.dollars])
    figures = [f"{figure:,.1f}" for figure in (one.cpu_ms, one.p50_ms, one.p99_ms)]
    label = "a write and five queries" if one.label == WRITES else f"disk cache: {one.label}"
    return [label, str(one.minute), *one.bill.cells(), *figures, *verdict]


def describe(legend: str, minutes: list[Minute]) -> str:
    return f"{legend}\n\n{table(HEAD, [line(one) for one in minutes], 1)}"


def queries_of_a_minute(tenants: Tenants) -> list[Request]:
    return [search(tenants.draw_name(), tenants.query()) for _ in range(QUERY_RATE * MINUTE_SECONDS)]


def query_minutes(bucket: Bucket, tenants: Tenants, disk_cache: str, settings: Mapping[str, str]) -> Iterator[Minute]:
    with bucket.serve({**SETTINGS, **settings}) as server:
        for minute in range(1, MINUTES + 1):
            requests = queries_of_a_minute(tenants)
            seed = tenants.draw.getrandbits(32)
            yield run_minute(bucket, server, disk_cache, minute, requests, len(requests), seed)


def measure_queries(bucket: Bucket, tenants: Tenants, disk_caches: list[str]) -> list[Minute]:
    with tempfile.TemporaryDirectory() as folder:
        settings = {
            "configured": {"cache.disk_path": folder, "cache.disk_size": "4GiB"},
            "default": {},
            "none": {"cache.disk_size": "0B"},
        }
        return [one for name in disk_caches for one in query_minutes(bucket, tenants, name, settings[name])]


def start_tails(bucket: Bucket, server: Server, tenants: Tenants) -> collections.Counter[str]:
    """Leaves the namespaces as a server that has run for long would. Returns the writes in each tail."""
    n_writes = collections.Counter({name: tenants.draw.randrange(FLUSH_PAYS_WRITES) for name in tenants.sizes})
    names = list(n_writes.elements())
    tenants.draw.shuffle(names)
    with bucket.remote.proxy.without_delay():
        send_all(server, map(tenants.write, names))
        # The server has closed and reopened each namespace.
        time.sleep(3 * IDLE_SECONDS)
        send_all(server, (search(name, tenants.query()) for name in tenants.sizes), n_connections=2)
    return n_writes


def measure_writes(bucket: Bucket, tenants: Tenants) -> list[Minute]:
    flushes_by_age = "flush.age" in bucket.settings
    minutes = []
    with bucket.serve(SETTINGS) as server:
        n_writes: collections.Counter[str] = collections.Counter()
        if not flushes_by_age:
            n_writes = start_tails(bucket, server, tenants)
        for minute in range(1, MINUTES + 1):
            names = [tenants.draw_name() for _ in range(WRITE_RATE * MINUTE_SECONDS)]
            requests = queries_of_a_minute(tenants) + [tenants.write(name) for name in names]
            for name, count in list(n_writes.items()):
                if count >= FLUSH_PAYS_WRITES:
                    requests.append(flush(name))
                    n_writes[name] = 0
            if not flushes_by_age:
                n_writes.update(names)
            tenants.draw.shuffle(requests)
            seed = tenants.draw.getrandbits(32)
            minutes.append(run_minute(bucket, server, WRITES, minute, requests, len(names), seed))
    return minutes
