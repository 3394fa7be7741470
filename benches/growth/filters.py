"""A server's first query with a filter, on the flushed rows of the application's benchmark."""

import json
import statistics
from collections.abc import Iterator
from dataclasses import astuple
from functools import partial
from pathlib import Path

import numpy as np
from application.goals import HEAD, cells
from application.kept import kept
from application.queries import Workload, recall, take
from application.rows import PASSAGE_BYTES, Rows, Shape, tenant_name
from application.store import Store
from vectors.datasets import Integers, Vectors, nearest
from vectors.remote import remote_copy
from vectors.report import table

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


def measure(bench: Bench, passages: Path, count: int) -> str:
    shape = Shape(passages, bench.rows.seed, TEXT_BYTES, "uuid")
    workload = Workload(Rows(shape), count)
    store = Store(bench.binary, bench.home / shape.name(count) / "elacsym-uuid-ids", bench.settings)
    kept(store.folder, partial(store.load, workload))
    samples: dict[str, list[list[float]]] = {}
    with remote_copy(str(store.folder), bench.delay_seconds) as remote:
        for query in take(workload.stream("vector"), bench.starts):
            assert query.vector is not None
            for name, condition, places in filters_for(workload, query.vector):
                body = json.loads(query.body()) | ({"filters": condition} if condition else {})
                reads, answer = first_query(bench, remote, json.dumps(body).encode())
                (truth,) = nearest(workload.columns["vector"], query.vector[None], [places])
                found = [row["id"] for row in json.loads(answer)["rows"]]
                hits = recall([found], [set(workload.columns["id"][truth])])
                samples.setdefault(name, []).append([len(places) / count, hits, *astuple(reads)])
    lines = []
    for name, some in samples.items():
        share, hits, trips, requests, size = map(statistics.fmean, zip(*some, strict=True))
        figures = [f"{share:.2%}", goals.recall_cell(hits), f"{trips:.1f}", f"{requests:.0f}", f"{size / 1e6:.1f}"]
        lines.append([name, *figures, *cells(goals.FILTERED, [trips, requests, size / 1e6])])
    head = ["filter", "matches", "recall@10", "round trips", "requests", "MB", *HEAD]
    return f"{LEGEND.format(delay=1e3 * bench.delay_seconds, starts=bench.starts)}\n\n{table(head, lines, 1)}"
