"""Measures the CPU of `elacsym import` and its server for a number of rows and for ten times as many, in every format.

With bad rows, every tenth has a value that its attribute does not take, and is skipped.
"""

import argparse
import csv
import importlib
import json
import resource
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
from vectors.processes import cpu_seconds
from vectors.report import table
from vectors.server import Server

Rows = Sequence[Mapping[str, Any]]
DIMENSIONS = 16
BAD_ROW_EVERY = 10


def make_rows(count: int, has_bad_rows: bool) -> Rows:
    def number(row: int) -> str:
        return "x" if has_bad_rows and row % BAD_ROW_EVERY == 0 else str(row % 997)

    return [{"id": row, "n": number(row), "title": f"item {row % 5003} of shelf {row % 89}"} for row in range(count)]


def make_vectors(rows: Rows) -> Any:
    vectors = np.random.default_rng(1).random((len(rows), DIMENSIONS), dtype=np.float32)
    vectors[[row["n"] == "x" for row in rows], 0] = np.nan
    return vectors


def write_csv(rows: Rows, path: Path) -> None:
    with path.open("w", newline="") as file:
        writer = csv.DictWriter(file, list(rows[0]), delimiter="," if path.suffix == ".csv" else "\t")
        writer.writeheader()
        writer.writerows(rows)


def write_columns(rows: Rows, path: Path) -> None:
    # By name, as pyarrow has no types for the checker.
    columns = importlib.import_module("pyarrow").Table.from_pylist(rows)
    if path.suffix == ".parquet":
        importlib.import_module("pyarrow.parquet").write_table(columns, path)
    else:
        importlib.import_module("pyarrow.feather").write_feather(columns, path)


def write_fvecs(rows: Rows, path: Path) -> None:
    lengths = np.full((len(rows), 1), DIMENSIONS, np.int32).view(np.float32)
    np.hstack([lengths, make_vectors(rows)]).tofile(path)


WRITERS: Mapping[str, Callable[[Rows, Path], object]] = {
    "csv": write_csv,
    "tsv": write_csv,
    "ndjson": lambda rows, path: path.write_text("\n".join(map(json.dumps, rows))),
    "json": lambda rows, path: path.write_text(json.dumps(rows)),
    "parquet": write_columns,
    "feather": write_columns,
    "npy": lambda rows, path: np.save(path, make_vectors(rows)),
    "fvecs": write_fvecs,
}


def command_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(binary: str, extension: str, rows: Rows) -> float:
    """Returns the CPU seconds until the rows are in segments."""
    with tempfile.TemporaryDirectory() as folder, Server(binary, f"{folder}/bucket") as server:
        path = Path(folder, f"rows.{extension}")
        WRITERS[extension](rows, path)
        command = [binary, "import", "--url", f"http://127.0.0.1:{server.port}", "--json", "--on-error", "skip"]
        if extension not in ("npy", "fvecs"):
            command += ["--schema", '{"n": "int"}']
        before = cpu_seconds(server.process) + command_seconds()
        report = json.loads(subprocess.check_output([*command, "rows", path]))
        server.client.reconnect()
        server.client.ask("POST", "/v1/namespaces/rows/flush")
        n_bad = sum(row["n"] == "x" for row in rows)
        assert (report["rows_upserted"], report["rows_failed"]) == (len(rows) - n_bad, n_bad), report
        return cpu_seconds(server.process) + command_seconds() - before


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", metavar="SERVER", help="the release binary")
    parser.add_argument("--rows", type=int, default=100_000, help="the rows of the smaller file (%(default)s)")
    given = parser.parse_args()
    lines = []
    for has_bad_rows in (False, True):
        sizes = [make_rows(count, has_bad_rows) for count in (given.rows, 10 * given.rows)]
        for extension in WRITERS:
            small, large = (measure(given.server, extension, rows) for rows in sizes)
            bad_rows = "a tenth" if has_bad_rows else "none"
            lines.append([extension, bad_rows, f"{small:.2f}", f"{large:.2f}", f"{large / small:.1f}"])
    print(table(["format", "bad rows", "CPU s", "for ten times the rows", "ratio"], lines, 2))


if __name__ == "__main__":
    main()
