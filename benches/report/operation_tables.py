"""The tables of latency, other work, memory and the bill. A part that failed gives no table."""

from service import memory, peer, states
from tenants import latency
from tenants.bill import Bill
from tenants.traffic import MINUTES

from .figures import KINDS, Figures
from .markdown import table

NEIGHBOURS = {
    "nothing": "nothing",
    "exact": "one client that runs exact searches",
    "export": "one client that exports pages of 5,000 rows with vectors",
    "steady": "writes of 500 rows a second, half of them replacements",
    "writers": "four clients that write at full speed",
    "after": "nothing, from 20 seconds after those four clients have stopped",
}
STORE_NAMES = {"directory": "a local directory", "minio": "MinIO"}


def ms(wait: float) -> str:
    return f"{wait:.1f}" if wait < 10 else f"{wait:,.0f}"


def latencies(figures: Figures) -> list[str]:
    if not (part := figures.part("latency", None)):
        return []
    kinds = [latency.KindLatency(**one) for one in part["kinds"]]
    head = ["query", "first query of a new server"]
    head += [f"{state}, {rank}" for state in ("warm", "warm beside writes", "eventual") for rank in ("p50", "p99")]
    lines = [
        [KINDS[one.kind], *map(ms, [one.first_query_ms, *one.strong_ms, *one.beside_writes_ms, *one.eventual_ms])]
        for one in kinds
    ]
    p50, p99 = map(ms, part["write_ms"])
    n_requests = max(one.requests_per_strong_query for one in kinds)
    return [
        f"Milliseconds, among {figures.sizes.rows:,} rows:",
        table(head, lines),
        f"A write of {latency.WRITE_ROWS} rows was acknowledged after {p50} ms at p50, and {p99} ms at p99.\n"
        f"Warm strong queries made at most {n_requests:.2f} requests to the store on average. "
        f"The server's memory peaked at {part['peak_mib']:,.0f} MiB.",
    ]


def other_work(figures: Figures) -> list[str]:
    blocks = []
    for store, name in STORE_NAMES.items():
        if not (part := figures.part(f"service-{store}", None)):
            continue
        lines = []
        for one in (states.Summary(**one) for one in part["states"]):
            rate = f"{one.rows_per_second:,.0f}" if one.rows_per_second else ""
            counts = [str(one.n_failed), rate, f"{one.peak_mib:,.0f}"]
            lines.append([NEIGHBOURS[one.state], ms(one.p50_ms), ms(one.p99_ms), *counts])
        head = [
            "other work",
            "p50, ms",
            "p99, ms",
            "failed queries",
            "rows written a second",
            "peak memory, MiB",
        ]
        caption = (
            f"{figures.sizes.service_rows:,} rows on {name}, with a recall of {part['recall']:.3f} before the writes:"
        )
        blocks += [caption, table(head, lines)]
    return blocks


def contenders(figures: Figures) -> list[peer.Contender]:
    return [peer.Contender(**one) for one in figures.part("service-postgres", [])]


def pgvector(figures: Figures) -> list[str]:
    if not (both := contenders(figures)):
        return []
    lines = [
        ["recall before the writes", *(f"{one.recall:.3f}" for one in both)],
        ["p50 at 100 queries a second, ms", *(ms(one.p50_ms) for one in both)],
        ["p99 at 100 queries a second, ms", *(ms(one.p99_ms) for one in both)],
        ["rows written a second beside those queries", *(f"{one.rows_per_second:,.0f}" for one in both)],
        ["queries a second from eight clients at full speed", *(f"{one.most_queries:,.0f}" for one in both)],
        ["rows written a second beside those clients", *(f"{one.rows_beside_most_queries:,.0f}" for one in both)],
    ]
    head = [f"Among {figures.sizes.peer_rows:,} rows", *(f"{one.name} ({one.note})" for one in both)]
    return [table(head, lines)]


def memory_limits(figures: Figures) -> list[str]:
    lines = []
    for one in (memory.Outcome(**one) for one in figures.part("service-limits", [])):
        counts = [one.limit_mib, one.peak_mib, one.written_rows + one.loaded_rows, one.n_lost_rows]
        queries = [ms(one.p50_ms), ms(one.p99_ms), str(one.n_failed)]
        lines.append([*(f"{count:,.0f}" for count in counts), f"{one.longest_write_seconds:.1f}", *queries])
    head = ["limit, MiB", "peak memory, MiB", "rows written", "acknowledged rows lost", "longest write, s"]
    head += ["small queries: p50, ms", "p99, ms", "failed"]
    return [f"{figures.sizes.limit_seconds} seconds under each limit:", table(head, lines)] if lines else []


def bills(figures: Figures) -> list[str]:
    if not (part := figures.part("bill", None)):
        return []
    minutes = {(one["label"], one["minute"]): one for one in (*part["queries"], *part["writes"])}
    operations = {
        "a query, in a new server's first minute": minutes["default", 1],
        "a query, in the third minute": minutes["default", MINUTES],
        "a query, in the third minute without a disk cache": minutes["none", MINUTES],
        "a write of five rows plus five queries, with flushes and garbage collection": minutes["writes", MINUTES],
        "a new server's first query in a namespace of 1,000 rows": part["first_query"],
        "a new namespace, loaded and flushed": {"bill": part["creation"]},
    }
    lines = []
    for label, one in operations.items():
        each = Bill(**one["bill"])
        counts = [f"{count:,.2f}" for count in (each.gets, each.lists, each.puts, each.dollars)]
        lines.append([label, *counts, *(ms(one[rank]) if rank in one else "" for rank in ("p50_ms", "p99_ms"))])
    head = ["operation", "GETs", "LISTs", "PUTs", "$ for a million operations", "queries: p50, ms", "p99, ms"]
    sizes = figures.sizes
    caption = f"{sizes.namespaces:,} namespaces, of which the n-th largest has {sizes.largest_rows:,} / n rows:"
    return [caption, table(head, lines)]
