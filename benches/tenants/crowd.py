"""Very many small namespaces on one server with little memory."""

import itertools
import sys
import time
from collections.abc import Iterable
from dataclasses import replace

from vectors.report import table
from vectors.server import Server

from . import bill
from .bucket import Bucket, send_all
from .workload import WRITE_ROWS, Request, Tenants, search

MEMORY_LIMIT = "1GiB"
FIRST_ROWS = 100
# Namespaces share their first rows, which would else take longer to make than to write.
DISTINCT_BODIES = 50


def step(bucket: Bucket, server: Server, label: str, requests: Iterable[Request], count: int) -> list[str]:
    n_earlier = len(bucket.remote.proxy.exchanges)
    earlier_cpu_seconds = server.cpu_seconds()
    began = time.monotonic()
    send_all(server, requests)
    rate = count / (time.monotonic() - began)
    cpu_ms = 1e3 * (server.cpu_seconds() - earlier_cpu_seconds) / count
    each = bill.bill_of(bucket.remote.proxy.exchanges[n_earlier:], count)
    cells = [label, *each.cells(), f"{cpu_ms:.1f}", f"{rate:,.0f}", f"{server.peak_mib():,.0f}", ""]
    print(*cells, sep=" | ", file=sys.stderr)
    return cells


def measure(bucket: Bucket, tenants: Tenants, n_namespaces: int) -> str:
    names = [f"small-{number}" for number in range(n_namespaces)]
    first_writes = itertools.cycle([tenants.write("", FIRST_ROWS) for _ in range(DISTINCT_BODIES)])
    creations = (replace(write, path=write.path + name) for name, write in zip(names, first_writes, strict=False))

    def queries() -> Iterable[Request]:
        return (search(name, tenants.query()) for name in tenants.draw.sample(names, len(names)))

    settings = {"memory.limit": MEMORY_LIMIT}
    with bucket.remote.proxy.without_delay():
        with bucket.serve(settings) as server:
            lines = [step(bucket, server, f"created with {FIRST_ROWS} rows", creations, n_namespaces)]
            lines.append(step(bucket, server, f"a write of {WRITE_ROWS} rows", map(tenants.write, names), n_namespaces))
            lines.append(step(bucket, server, "a hybrid query", queries(), n_namespaces))
            server.process.kill()
        with bucket.serve(settings) as server:
            lines.append(step(bucket, server, "the same on a new server", queries(), n_namespaces))
    legend = (
        f"{n_namespaces:,} namespaces on one server with a memory limit of {MEMORY_LIMIT}, on MinIO without a delay."
    )
    return f"{legend}\n\n{table(['each namespace', *bill.HEAD, 'CPU ms', 'a second', 'peak MiB', ''], lines, 1)}"
