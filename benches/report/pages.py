"""Rewrites the regions of the pages that lie between `<!-- report: NAME -->` and `<!-- end -->`."""

import posixpath
import re
from collections.abc import Callable, Collection
from pathlib import Path

from application.bench import Comparison, milliseconds, recall_text
from application.warm import OUR_WORDS

from . import operation_tables
from .charts import CHARTS, FOLDER
from .figures import COLD_STATES, KINDS, Figures, State, reworded
from .machine import IDLE_SHARE_MAX
from .markdown import table

REGION = re.compile(r"(?s)(<!-- report: ([a-z-]+) -->\n).*?(<!-- end -->)")
HEADLINE_KINDS = {"vector": "CPU of a vector query", "words": "CPU of a full-text query"}


def other_recall(equal: bool, recall: float | None) -> str:
    """Names the peer's recall if it had no setting with the one that was wanted of it."""
    return "" if equal else f" (at its recall of {recall_text(recall)})"


def relative(one: Comparison) -> str:
    if not one.other:
        return ""
    if one.other == OUR_WORDS:
        return f"{one.ratio():.2f} times BM25, above"
    return f"{one.ratio():.2f} times {one.other}{other_recall(one.equal, one.other_recall)}"


def headline(figures: Figures) -> list[str]:
    lines = []
    for one in figures.warm():
        if one.kind in HEADLINE_KINDS:
            recall = f", at a recall of {recall_text(one.recall)}" if one.recall else ""
            label = f"{HEADLINE_KINDS[one.kind]} among {figures.sizes.rows:,} rows{recall}"
            lines.append([label, f"{milliseconds(one.cpu_seconds)} ms", relative(one)])
    if contenders := operation_tables.contenders(figures):
        own, peer = contenders
        # Not the p99 at a fixed rate: if the peer cannot keep up, its p99 only says how long its queue has grown.
        label = f"Vector queries a second beside writes, among {figures.sizes.peer_rows:,} rows"
        label += f", at a recall of {recall_text(own.recall)}"
        ratio = own.most_queries / peer.most_queries
        decimals = 0 if ratio >= 10 else 2
        comparison = f"{ratio:.{decimals}f} times {peer.name}{other_recall(False, peer.recall)}"
        lines.append([label, f"{own.most_queries:,.0f}", comparison])
    return [table(["Warm server", "Elacsym", "Relative to a peer"], lines)]


def run(figures: Figures) -> list[str]:
    machine, timed = figures.machine, figures.timed().values()
    others = max((usage.other_share(machine.cores) for usage in timed), default=0)
    stolen = max((usage.stolen_share(machine.cores) for usage in timed), default=0)
    verdict = "" if others <= IDLE_SHARE_MAX else " **The cores were not idle.**"
    return [
        f"Measured on {machine.date} at commit `{machine.commit}`, on {machine.cores} cores ({machine.cpu}) with "
        f"{machine.memory_gib:.0f} GiB of memory.\nIn any timed part, other processes took at most "
        f"{100 * others:.1f} % of the cores, and the host withheld at most {100 * stolen:.1f} %.{verdict}"
    ]


def application(figures: Figures) -> list[str]:
    sizes, (unflushed, tail) = figures.sizes, figures.tail()
    lines = []
    for one in figures.warm():
        with_tail = f"{tail[one.kind].ratio():.2f}" if one.kind in tail else ""
        lines.append(
            [KINDS[one.kind], milliseconds(one.cpu_seconds), recall_text(one.recall), relative(one), with_tail]
        )
    head = ["query", "CPU, ms", "recall", "relative to", f"with {unflushed:,} unflushed rows, relative to none"]
    caption = f"{sizes.rows:,} rows from `--seed {sizes.seed}`; {sizes.queries:,} queries of each kind"
    return [f"{caption}, in {sizes.rounds} rounds:", table(head, lines)]


def state_cells(one: State) -> list[str]:
    ratio = f"{one.ratio:.2f}{other_recall(one.equal, one.peer_recall)}"
    return [milliseconds(one.cpu_seconds), recall_text(one.recall), ratio]


def vectors(figures: Figures) -> list[str]:
    lines = [[one.label(), *state_cells(one)] for one in figures.beside_faiss()]
    caption = f"{figures.sizes.vector_rounds} rounds of up to {figures.sizes.vector_queries:,} queries:"
    return [caption, table(["state", "CPU, ms", "recall", "relative to FAISS"], lines)]


def after_writes(figures: Figures) -> list[str]:
    lines = [[one.label(), f"{one.rows:,}", *state_cells(one)] for one in figures.after_writes()]
    return [table(["state", "rows", "CPU, ms", "recall", "relative to the fresh load"], lines)]


def first_queries(figures: Figures) -> list[str]:
    sizes, cold = figures.sizes, figures.cold()
    lines = []
    for kind, label in KINDS.items():
        if costs := [costs[kind] for costs in cold.values() if kind in costs]:
            pairs = [(one.reported_round_trips, one.megabytes) for one in costs]
            lines.append(
                [label, *(f"{n_trips:.1f} round trips, {n_megabytes:.1f} MB" for n_trips, n_megabytes in pairs)]
            )
    caption = f"The application's rows, with a delay of {sizes.delay_ms} ms; means of {sizes.starts} starts:"
    blocks = [caption, table(["query", *(COLD_STATES[state] for state in cold)], lines)]
    if firsts := figures.cold_vectors():
        lines = []
        for one in firsts:
            counts = [f"{one.reported_round_trips:.1f}", f"{one.requests:.0f}", f"{one.megabytes:.1f}"]
            lines.append([reworded(one.state), *counts, recall_text(one.recall)])
        head = ["query", "round trips", "requests", "MB", "recall"]
        blocks += [f"Among the vectors alone; means of {firsts[0].starts} starts:", table(head, lines)]
    return blocks


def loading(figures: Figures) -> list[str]:
    lines = []
    for label, one in figures.builds().items():
        stored = f"{one.stored_bytes / 1e6:,.0f}" if one.stored_bytes else ""
        lines.append([label, f"{one.cpu_seconds:,.0f}", f"{one.peak_mib:,.0f}", stored])
    return [table(["load", "CPU, s", "peak memory, MiB", "stored, MB"], lines)]


Blocks = Callable[[Figures], list[str]]
# For each page its regions, each with its text and perhaps a chart.
PAGES: dict[str, dict[str, tuple[Blocks, str | None]]] = {
    "README.md": {"headline": (headline, None)},
    "docs/performance.md": {
        "run": (run, None),
        "latency": (operation_tables.latencies, None),
        "other-work": (operation_tables.other_work, None),
        "pgvector": (operation_tables.pgvector, None),
        "memory": (operation_tables.memory_limits, None),
        "bill": (operation_tables.bills, None),
        "application": (application, "warm-queries"),
        "vectors": (vectors, "vector-states"),
        "after-writes": (after_writes, None),
        "first-queries": (first_queries, "first-queries"),
        "loading": (loading, None),
    },
}


def missing_regions(root: Path) -> list[str]:
    missing = []
    for page, regions in PAGES.items():
        text = (root / page).read_text() if (root / page).exists() else ""
        found = {region[2] for region in REGION.finditer(text)}
        missing += [f"the region '{name}' of {root / page}" for name in regions if name not in found]
    return missing


def rewrite(root: Path, page: str, figures: Figures, drawn: Collection[str]) -> None:
    def filled(region: re.Match[str]) -> str:
        write, chart = PAGES[page][region[2]]
        blocks = write(figures)
        if chart and chart in drawn:
            target = posixpath.relpath(f"{FOLDER}/{chart}.svg", posixpath.dirname(page) or ".")
            blocks.append(f"![{CHARTS[chart].description}]({target})")
        # Markdown takes all up to an empty line for part of the comment.
        return region[1] + "".join(f"\n{block}\n" for block in blocks) + f"\n{region[3]}"

    (root / page).write_text(REGION.sub(filled, (root / page).read_text()))
