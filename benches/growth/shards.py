"""Three servers that divide the leaves of one tree: the bytes between them, and their CPU beside one server."""

import contextlib
import json
import os
import shutil
import tempfile
from collections.abc import Iterator, Sequence

import numpy as np
from application.goals import HEAD, cells
from fleet.cluster import free_port, metric
from fleet.shards import ALONE, is_warm
from vectors.datasets import K, Queries
from vectors.processes import wait_until
from vectors.proxy import Proxy
from vectors.report import table
from vectors.server import ADMIN, NAMESPACE, Server, bodies

from . import goals
from .bench import Bench
from .rows import Nearest
from .scale import CACHE_MIB, FULL_ROWS

SHARDS = 3
TOPICS_STEP = 4
LEGEND = """\
{shards} servers with a cache of {cache} each, on a local directory, beside one with as much as all. Every query is new.
Bytes are those of all calls between the servers in both directions, with the rerank and the pings."""


@contextlib.contextmanager
def sharded(bench: Bench, store: str, cache_mib: int) -> Iterator[tuple[list[Server], list[Proxy]]]:
    """Yields the servers, and the proxies through which they reach each other."""
    with contextlib.ExitStack() as stack:
        servers, links = [], []
        for port in (free_port() for _ in range(SHARDS)):
            links.append(stack.enter_context(contextlib.closing(Proxy(port, 0))))
            settings = {"cache.memory": f"{cache_mib}MiB", "fleet.advertise_port": str(links[-1].port)}
            servers.append(stack.enter_context(bench.serve(store, settings, port)))
        wait_until(lambda: all(metric(one, 'elacsym_fleet_servers{status="Connected"}') == SHARDS for one in servers))
        servers[0].client.reconnect()
        servers[0].client.ask("PATCH", f"{ADMIN}/metadata", json.dumps({"sharding": {"num_shards": SHARDS}}))
        yield servers, links


def ask(servers: Sequence[Server], requests: Sequence[bytes]) -> tuple[list[list[int]], float]:
    """Asks the first server. Returns the ids that each query found, and the CPU seconds of all servers for a query."""
    client = servers[0].client
    client.reconnect()
    cpu_before = sum(server.cpu_seconds() for server in servers)
    answers = [client.ask("POST", f"{NAMESPACE}/query", body) for body in requests]
    cpu = sum(server.cpu_seconds() for server in servers) - cpu_before
    return [[row["id"] for row in answer["rows"]] for answer in answers], cpu / len(requests)


def link_bytes(links: Sequence[Proxy]) -> int:
    return sum(exchange.size + exchange.request_size for link in links for exchange in list(link.exchanges))


def compare(
    servers: Sequence[Server], links: Sequence[Proxy], alone: Server, queries: Queries, row_filter: object
) -> list[str]:
    requests = bodies(queries.vectors, K, [row_filter] * len(queries) if row_filter else [])
    n_first = len(requests) // 2
    for some_servers in (servers, [alone]):
        ask(some_servers, requests[:n_first])
    calls = 'elacsym_fleet_calls_total{kind="leaves",result="ok"'
    bytes_before, calls_before = link_bytes(links), metric(servers[0], calls)
    found, cpu = ask(servers, requests[n_first:])
    kilobytes = (link_bytes(links) - bytes_before) / len(found) / 1e3
    n_calls = (metric(servers[0], calls) - calls_before) / len(found)
    expected, cpu_alone = ask([alone], requests[n_first:])
    n_equal = sum(ids == expected_ids for ids, expected_ids in zip(found, expected, strict=True))
    figures = [f"{n_calls:.1f}", f"{1e3 * cpu:.1f}", f"{cpu / cpu_alone:.2f}", f"{n_equal} of {len(found)}"]
    verdict = cells(goals.SHARD_KILOBYTES, [] if row_filter else [kilobytes])
    return [*figures, goals.recall_cell(queries[n_first:].recall(found)), f"{kilobytes:,.0f}", *verdict]


def measure(bench: Bench) -> str:
    rows = bench.rows
    folder, _ = bench.loaded(rows, "fresh")
    cache_mib = round(len(rows) / FULL_ROWS * CACHE_MIB)
    topics = list(range(0, len(rows.centres), TOPICS_STEP))
    is_match = np.isin(rows.topics, topics)
    kinds = [
        ("none", None, Nearest(rows, rows.queries).add(range(len(rows)))),
        (
            f"topics with {is_match.mean():.0%} of the rows",
            ["topic", "In", topics],
            Nearest(rows, rows.queries).add(range(len(rows)), is_match),
        ),
    ]
    with tempfile.TemporaryDirectory(dir=bench.home) as store:
        # No object is ever changed in place.
        shutil.copytree(folder, store, copy_function=os.link, dirs_exist_ok=True)
        with (
            sharded(bench, store, cache_mib) as (servers, links),
            bench.serve(folder, ALONE | {"cache.memory": f"{SHARDS * cache_mib}MiB"}) as alone,
        ):
            wait_until(lambda: all(map(is_warm, [*servers, alone])))
            lines = [[name, *compare(servers, links, alone, queries, one)] for name, one, queries in kinds]
    head = ["filter", "calls for leaves", "CPU ms", "x one server", "same ids", "recall@10", "kB", *HEAD]
    return f"{LEGEND.format(shards=SHARDS, cache=f'{cache_mib} MiB')}\n\n{table(head, lines, 1)}"
