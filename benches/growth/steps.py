"""A namespace that grows from half of the rows to all in twentieths, and then loses whole topics."""

import json
import sys
import tempfile

import numpy as np
from application.goals import HEAD, cells
from vectors.report import table
from vectors.server import NAMESPACE, Server

from . import goals
from .bench import ROUNDS, Bench, add, ask, bytes_read, compare, settle, warm_up
from .rows import Nearest, Rows

STEPS = 10
# Each includes those before it. The last is past the quarter at which an index is trained again.
DELETED_SHARES = (0.1, 0.2, 0.35)
LEGEND = """\
Half of the rows are loaded, and the others follow in {steps} bulk loads, each with its merges and index builds.
"x load" is the CPU of a row relative to a load of all rows, which took {load:.0f} microseconds a row.
"x fresh" is the CPU of a warm query relative to a fresh load of as many rows. That is measured for half of the rows and
for all, and interpolated between."""


def measure(bench: Bench) -> str:
    rows = bench.rows
    folder, load = bench.loaded(rows, "fresh")
    ends = [len(rows) * (STEPS + step) // (2 * STEPS) for step in range(STEPS + 1)]
    row_bytes, load_cpu = rows.vectors[0].nbytes, load.cpu_seconds / len(rows)
    nearest, lines, costs, ratios = Nearest(rows, rows.queries), [], [], []
    with tempfile.TemporaryDirectory() as store, bench.serve(store) as server, bench.serve(folder) as fresh:
        for step, places in enumerate(map(range, [0, *ends], ends)):
            before = server.cpu_seconds(), bytes_read(server) if step else 0
            add(server, rows, places)
            cpu, read = server.cpu_seconds() - before[0], bytes_read(server) - before[1]
            costs.append((cpu / len(places) / load_cpu, read / len(places) / row_bytes))
            queries = nearest.add(places)
            for one in (server, fresh):
                warm_up(one, queries)
            query_cpu, ratio, recall = compare(server, fresh, [queries] * ROUNDS)
            ratios.append(ratio)
            over_fresh = ratio / ratios[0] ** (1 - step / STEPS)
            figures = [f"{costs[-1][0]:.2f}", f"{costs[-1][1]:.1f}", f"{1e6 * query_cpu:,.0f}", f"{over_fresh:.2f}"]
            lines.append(
                [f"{places.stop:,}", *figures, goals.recall_cell(recall), *cells(goals.STEP_QUERY, [over_fresh])]
            )
            print(*lines[-1], sep=" | ", file=sys.stderr, flush=True)
        deleted = delete_topics(server, rows)
    head = ["rows", "x load", "read / new vectors", "query, us", "x fresh", "recall@10", *HEAD]
    cpu, read = np.mean(costs[1:], axis=0).tolist()
    totals = [
        ["CPU a row, x load", f"{cpu:.2f}", *cells(goals.STEP_CPU, [cpu])],
        ["bytes read / new vectors", f"{read:.1f}", *cells(goals.STEP_BYTES, [read])],
    ]
    legend = LEGEND.format(steps=STEPS, load=1e6 * load_cpu)
    return "\n\n".join([legend, table(head, lines, 1), table(["all steps", "", *HEAD], totals, 1), deleted])


def delete_topics(server: Server, rows: Rows) -> str:
    """Deletes the topics that most queries are about. Asks those queries and, since they are few, deleted rows."""
    random = np.random.default_rng(rows.seed)
    query_topics, lines = rows.topics_of(rows.queries), []
    order = np.argsort(-np.bincount(query_topics, minlength=len(rows.centres)))
    shares = np.cumsum(np.bincount(rows.topics, minlength=len(order))[order]) / len(rows)
    for count in sorted({max(1, int(np.searchsorted(shares, share))) for share in DELETED_SHARES}):
        topics = order[:count]
        body = json.dumps(
            {"delete_by_filter": ["topic", "In", topics.tolist()], "delete_by_filter_allow_partial": True}
        )
        server.client.reconnect()
        while server.client.ask("POST", NAMESPACE, body).get("rows_remaining"):
            pass
        settle(server)
        own, is_deleted = rows.queries[np.isin(query_topics, topics)], np.isin(rows.topics, topics)
        places = np.sort(random.choice(np.flatnonzero(is_deleted), len(rows.queries) - len(own)))
        queries = Nearest(rows, np.vstack([own, rows.vectors[places]])).add(range(len(rows)), ~is_deleted)
        warm_up(server, queries)
        (cpu, recall), (_, own_recall) = ask(server, queries), ask(server, queries[: len(own)])
        figures = [f"{1e6 * cpu:,.0f}", goals.recall_cell(recall), str(len(own)), goals.recall_cell(own_recall)]
        lines.append([str(count), f"{shares[count - 1]:.0%}", *figures])
        print(*lines[-1], sep=" | ", file=sys.stderr, flush=True)
    head = ["deleted topics", "of the rows", "query, us", "recall@10", "the set's own queries", "their recall"]
    return table(head, lines, 1)
