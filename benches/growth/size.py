"""All rows beside a tenth of them: the load within a memory limit, warm queries, and a server's first query."""

import contextlib
import statistics
from pathlib import Path

from application.goals import HEAD, cells
from vectors.datasets import K, Queries
from vectors.remote import remote_copy
from vectors.report import table
from vectors.server import Server, bodies

from . import goals
from .bench import ROUNDS, Bench, ask, warm_up
from .rows import Nearest, Rows
from .scale import first_query

LOAD_SETTINGS = {"memory.limit": "2GiB", "cache.memory": "0B"}
# The leaves of fifty million rows of 64 dimensions are resident in this much.
WARM_SETTINGS = {"cache.memory": "12GiB"}
# Searches find more than their target, so this one gives a recall a little above 0.95.
LOW_TARGET = 0.935


def load_figures(bench: Bench, rows: Rows) -> tuple[Path, dict[str, str]]:
    folder, load = bench.loaded(rows, "limited", LOAD_SETTINGS)
    return folder, {
        "load and index: CPU, s": f"{load.cpu_seconds:,.0f}",
        f"peak memory with a limit of {LOAD_SETTINGS['memory.limit']}, MiB": f"{load.peak_mib:,.0f}",
        "stored, GB": f"{load.stored_bytes / 1e9:.1f}",
    }


def first_query_figures(bench: Bench, folder: Path) -> dict[str, str]:
    with remote_copy(str(folder), bench.delay_seconds) as remote:
        firsts = [first_query(bench, remote, body)[0] for body in bodies(bench.rows.queries[: bench.starts], K)]
    return {
        "a first query: round trips": f"{statistics.fmean(one.round_trips for one in firsts):.1f}",
        "a first query: requests": f"{statistics.fmean(one.requests for one in firsts):,.0f}",
        "a first query: MB": f"{statistics.fmean(one.size for one in firsts) / 1e6:.1f}",
    }


def warm_costs(sizes: list[tuple[Server, Queries]], target_recall: float | None) -> list[tuple[float, float]]:
    """Asks the servers in turns, since a shared machine drifts. Returns the CPU seconds and the recall of each."""
    rounds = [[ask(server, queries, target_recall) for server, queries in sizes] for _ in range(ROUNDS)]
    return [(statistics.median(cpu for cpu, _ in own), own[-1][1]) for own in zip(*rounds, strict=True)]


def measure(bench: Bench) -> str:
    all_rows = [bench.rows.fewer(10), bench.rows]
    folders, columns = zip(*(load_figures(bench, rows) for rows in all_rows), strict=True)
    ratio_lines = []
    with contextlib.ExitStack() as stack:
        sizes = []
        for rows, folder in zip(all_rows, folders, strict=True):
            queries = Nearest(rows, rows.queries).add(range(len(rows)))
            sizes.append((stack.enter_context(bench.serve(folder, WARM_SETTINGS)), queries))
            warm_up(*sizes[-1])
        for name, target_recall in (("a warm query", None), (f"with a `target_recall` of {LOW_TARGET}", LOW_TARGET)):
            costs = warm_costs(sizes, target_recall)
            for column, (cpu, recall) in zip(columns, costs, strict=True):
                column[f"{name}: CPU, us"] = f"{1e6 * cpu:,.0f}"
                column[f"{name}: recall@10"] = f"{recall:.3f}"
            ratio = costs[1][0] / costs[0][0]
            ratio_lines.append([name, f"{ratio:.2f}", *cells(None if target_recall else goals.WARM_QUERY, [ratio])])
    for column, folder in zip(columns, folders, strict=True):
        column.update(first_query_figures(bench, folder))
    lines = [[name, *(column[name] for column in columns)] for name in columns[0]]
    figures = table(["rows", *(f"{len(rows):,}" for rows in all_rows)], lines, 1)
    return f"{figures}\n\n{table(['CPU relative to a tenth of the rows', '', *HEAD], ratio_lines, 1)}"
