"""A warm server with a full tail of unflushed rows, in turns with one that has none."""

from vectors.report import table
from vectors.server import FLUSH_BY_HAND

from . import goals, turns
from .bench import Bench, Comparison, milliseconds, recall_text
from .queries import Workload
from .rows import BLOCK_ROWS, Rows
from .store import NO_MERGES
from .writers import blocks_of, write

# A little less than the default of `flush.size`.
TAIL_BYTES = 60_000_000


def full_rows(rows: Rows) -> int:
    return int(TAIL_BYTES / rows.row_bytes()) // BLOCK_ROWS * BLOCK_ROWS


def compare(bench: Bench) -> tuple[list[Comparison], int]:
    """Also returns the number of rows that were still unflushed in the end."""
    rows, count = bench.workload.rows, bench.workload.count
    with bench.store.serve_copy(NO_MERGES) as flushed, bench.store.serve_copy(NO_MERGES | FLUSH_BY_HAND) as with_tail:
        write(with_tail.port, rows, blocks_of(count, bench.tail_rows))
        comparisons = turns.compare(bench, with_tail, Workload(rows, count + bench.tail_rows), flushed, "flushed")
        with_tail.client.reconnect()
        return comparisons, with_tail.stats()["tail"]["rows"]


def measure(bench: Bench) -> str:
    comparisons, left = compare(bench)
    head = ["kind", "queries", "CPU ms", "recall@10", "flushed, ms", "ratio", *goals.HEAD]
    legend = f"Warm, after {bench.tail_rows:,} more rows, of which {left:,} were still unflushed in the end."
    return f"{legend}\n\n{table(head, [line(one) for one in comparisons], 1)}"


def line(one: Comparison) -> list[str]:
    own = [one.kind, str(one.queries), milliseconds(one.cpu_seconds), recall_text(one.recall)]
    return [*own, milliseconds(one.other_cpu_seconds), f"{one.ratio():.2f}", *goals.cells(goals.TAIL, [one.ratio()])]
