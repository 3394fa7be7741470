"""Queries and writes that arrive at random, minute by minute. A minute stands for an hour."""

import collections
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping

from application import goals as targets
from application.goals import Target
from service.arrivals import arrival_times, percentiles_ms
from vectors.report import table
from vectors.server import Server
from vectors.states import NO_POLLING

from . import bill, goals
from .bucket import DELAYS, Bucket, send, send_all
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
HEAD = ["", "minute", *bill.HEAD, "CPU ms", "p50 ms", "p99 ms", *targets.HEAD]
QUERIES_LEGEND = f"""\
{QUERY_RATE} strong hybrid queries a second on a new server with {SETTINGS["cache.memory"]} of memory cache,
on {DELAYS}.
All that the server asks of the store is divided among the queries. The least possible is one GET."""
WRITES_LEGEND = f"""\
The same with {WRITE_RATE} writes a second of {WRITE_ROWS} rows each, divided among the writes. The least possible is
$7. The waits are those of the queries. Unless `flush.age` is set, the tails start at random lengths, and each minute
those of {FLUSH_PAYS_WRITES} writes are flushed, as a server does each hour."""


def load(bucket: Bucket, tenants: Tenants) -> str:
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
        each = bill.bill_of(proxy.exchanges, len(tenants.sizes))
    heading = f"{len(tenants.sizes):,} namespaces with {sum(tenants.sizes.values()):,} rows"
    return f"{heading}\n\n{table(['', *bill.HEAD, ''], [['a namespace, loaded and flushed', *each.cells(), '']], 1)}"


def run_minute(
    bucket: Bucket, server: Server, requests: list[Request], n_operations: int, seed: int
) -> tuple[bill.Bill, list[str]]:
    """Spreads the requests over a minute. Returns the bill and the CPU of an operation, and the queries' waits."""
    times = arrival_times(len(requests) / MINUTE_SECONDS, len(requests), seed)
    n_earlier = len(bucket.remote.proxy.exchanges)
    earlier_cpu_seconds = server.cpu_seconds()
    samples = send(server, requests, times, CONNECTIONS)
    cpu_ms = 1e3 * (server.cpu_seconds() - earlier_cpu_seconds) / n_operations
    waits_ms = percentiles_ms([sample for sample in samples if b'"rows":[' in sample.reply.body], 50, 99)
    each = bill.bill_of(bucket.remote.proxy.exchanges[n_earlier:], n_operations)
    return each, [f"{figure:,.1f}" for figure in (cpu_ms, *waits_ms)]


def line(label: str, minute: int, each: bill.Bill, figures: list[str], target: Target | None) -> list[str]:
    verdict = targets.cells(target if minute == MINUTES else None, [each.dollars])
    cells = [label, str(minute), *each.cells(), *figures, *verdict]
    print(*cells, sep=" | ", file=sys.stderr)
    return cells


def queries_of_a_minute(tenants: Tenants) -> list[Request]:
    return [search(tenants.draw_name(), tenants.query()) for _ in range(QUERY_RATE * MINUTE_SECONDS)]


def query_lines(bucket: Bucket, tenants: Tenants, disk_cache: str, settings: Mapping[str, str]) -> Iterator[list[str]]:
    with bucket.serve({**SETTINGS, **settings}) as server:
        for minute in range(1, MINUTES + 1):
            requests = queries_of_a_minute(tenants)
            each, figures = run_minute(bucket, server, requests, len(requests), tenants.draw.getrandbits(32))
            yield line(f"disk cache: {disk_cache}", minute, each, figures, goals.QUERIES.get(disk_cache))


def measure_queries(bucket: Bucket, tenants: Tenants, disk_caches: list[str]) -> str:
    with tempfile.TemporaryDirectory() as folder:
        settings = {
            "configured": {"cache.disk_path": folder, "cache.disk_size": "4GiB"},
            "default": {},
            "none": {"cache.disk_size": "0B"},
        }
        lines = [cells for name in disk_caches for cells in query_lines(bucket, tenants, name, settings[name])]
    return f"{QUERIES_LEGEND}\n\n{table(HEAD, lines, 1)}"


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


def measure_writes(bucket: Bucket, tenants: Tenants) -> str:
    flushes_by_age = "flush.age" in bucket.settings
    lines = []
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
            each, figures = run_minute(bucket, server, requests, len(names), tenants.draw.getrandbits(32))
            lines.append(line("a write and five queries", minute, each, figures, goals.WRITES))
    return f"{WRITES_LEGEND}\n\n{table(HEAD, lines, 1)}"
