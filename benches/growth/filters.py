"""A server's first query with a filter, on the flushed rows of the application's benchmark."""

import json
import shutil
import statistics
from collections.abc import Iterator
from dataclasses import astuple, replace
from functools import partial
from pathlib import Path

import numpy as np
from application.goals import HEAD, Target, cells
from application.kept import kept
from application.queries import Workload, recall, take
from application.rows import PASSAGE_BYTES, Rows, Shape, tenant_name
from application.store import Store
from vectors.datasets import Integers, Vectors, nearest
from vectors.processes import Build, folder_bytes, wait_idle
from vectors.remote import remote_copy
from vectors.report import table
from vectors.server import ADMIN

from . import goals
from .bench import Bench
from .scale import first_query

# Tenants with about 10, 4, 1.5, 0.4, 0.15 and 0.06 % of the rows.
TENANT_RANKS = (2, 4, 9, 24, 52, 110)
# The numbers of topics that a filter admits: those farthest from the query.
FAR_TOPICS = (1, 6)
TEXT_BYTES = 5 * PASSAGE_BYTES
LEGEND = """\
A new server's first query for ten rows with their text and tenant, on MinIO behind {delay:g} ms.
Means of {starts} starts, the recall included. The bounds are round trips, requests and MB."""


def filters_for(workload: Workload, vector: Vectors) -> Iterator[tuple[str, object, Integers]]:
    """Yields the name of each filter, the filter, and the rows that it matches."""
    yield "none", None, np.arange(workload.count)
    for tenant in map(tenant_name, TENANT_RANKS):
        if tenant in workload.places:
            yield tenant, ["tenant", "Eq", tenant], workload.places[tenant]
    for count in FAR_TOPICS:
        topics = np.argsort(workload.rows.centres @ vector)[:count]
        places = np.flatnonzero(np.isin(workload.columns["topic"], topics))
        yield f"the {count} farthest topics", ["topic", "In", topics.tolist()], places


def declare_tenant(source: Store, target: Store) -> Build:
    """Copies a store, declares its tenant attribute, and waits until the segments are reindexed."""
    shutil.copytree(source.folder, target.folder, dirs_exist_ok=True)
    with target.serve(target.folder, {}) as server:
        server.client.ask("POST", f"{ADMIN}/schema", json.dumps({"tenant": {"type": "string", "tenant": True}}))
        wait_idle(server.process, server.claimed)
        return Build("declared", server.cpu_seconds(), server.peak_mib(), folder_bytes(target.folder))


def loaded_application(bench: Bench, passages: Path, count: int) -> tuple[Workload, Store]:
    shape = Shape(passages, bench.rows.seed, TEXT_BYTES, "uuid")
    workload = Workload(Rows(shape), count)
    store = Store(bench.binary, bench.home / shape.name(count) / "elacsym-uuid-ids", bench.settings)
    kept(store.folder, partial(store.load, workload))
    return workload, store


def measure(bench: Bench, passages: Path, count: int) -> str:
    workload, store = loaded_application(bench, passages, count)
    declared = replace(store, folder=store.folder.with_name("elacsym-declared-tenant"))
    kept(declared.folder, partial(declare_tenant, store, declared))
    lines = [
        *lines_for(bench, workload, store, "", goals.FILTERED),
        *lines_for(bench, workload, declared, "tenant-", goals.DECLARED_TENANT),
    ]
    head = ["filter", "matches", "recall@10", "round trips", "requests", "MB", *HEAD]
    return f"{LEGEND.format(delay=1e3 * bench.delay_seconds, starts=bench.starts)}\n\n{table(head, lines, 1)}"


def lines_for(bench: Bench, workload: Workload, store: Store, prefix: str, target: Target) -> list[list[str]]:
    """Measures the filters whose names begin with `prefix`."""
    samples: dict[str, list[list[float]]] = {}
    with remote_copy(str(store.folder), bench.delay_seconds) as remote:
        for query in take(workload.stream("vector"), bench.starts):
            assert query.vector is not None
            for name, condition, places in filters_for(workload, query.vector):
                if not name.startswith(prefix):
                    continue
                body = json.loads(query.body()) | ({"filters": condition} if condition else {})
                reads, answer = first_query(bench, remote, json.dumps(body).encode())
                (truth,) = nearest(workload.columns["vector"], query.vector[None], [places])
                found = [row["id"] for row in json.loads(answer)["rows"]]
                hits = recall([found], [set(workload.columns["id"][truth])])
                samples.setdefault(name, []).append([len(places) / workload.count, hits, *astuple(reads)])
    lines = []
    for name, some in samples.items():
        share, hits, trips, requests, size = map(statistics.fmean, zip(*some, strict=True))
        figures = [f"{share:.2%}", goals.recall_cell(hits), f"{trips:.1f}", f"{requests:.0f}", f"{size / 1e6:.1f}"]
        label = f"{name}, declared" if prefix else name
        lines.append([label, *figures, *cells(target, [trips, requests, size / 1e6])])
    return lines
