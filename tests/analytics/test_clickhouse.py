"""ClickHouse reads namespaces through the catalog, attached as docs/analytics.md says."""

import json
import os
import subprocess
import uuid
from pathlib import Path

from guide import PRINTED_URL, blocks
from nodes import Node, Store

TOKEN = str(uuid.UUID(int=7))
SCHEMA = {"added": "datetime", "token": "uuid", "half": {"type": "[2]f16", "ann": True}}


def book(id):
    values = {"title": f"été {id}", "price": id + 0.5, "tags": ["a", "b"], "vector": [id, 1], "token": TOKEN}
    return {"id": id, "added": f"2024-01-0{id}T12:00:00Z", "half": [id, 0.5]} | values


def run(node, *statements):
    """Returns the rows of each statement."""
    (example,) = [block.text for block in blocks("docs/analytics.md") if "DataLakeCatalog" in block.text]
    script = example.replace(PRINTED_URL, node.url).replace("my-key", node.key)
    script += ";".join(["SET date_time_output_format = 'iso', session_timezone = 'UTC'", *statements])
    command = [os.environ["CLICKHOUSE_PYTHON"], Path(__file__).with_name("clickhouse.py")]
    # chDB reads only below its working directory.
    done = subprocess.run(command, input=script, cwd=node.folder, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()][-len(statements) :]


def test_clickhouse_reads_the_live_documents_through_the_catalog(processes, tmp_path):
    node = Node(processes, Store(tmp_path / "store"))
    rows = [book(id) | {"genre": "novel"} for id in (1, 2, 3)]
    node.send("books", schema=SCHEMA, distance_metric="cosine_distance", upsert_rows=rows)
    node.run("books", "snapshots", name="first")
    node.send("books", deletes=[2], upsert_rows=[book(4) | {"genre": "poetry", "pages": 80}])
    everything, filtered, halves = run(
        node,
        "SELECT * FROM elacsym.`default.books` ORDER BY id",
        "SELECT id FROM elacsym.`default.books` WHERE price > 2 ORDER BY id",
        "SELECT half FROM elacsym.`float16.books` WHERE id = 3",
    )
    expected = [rows[0] | {"pages": None}, rows[2] | {"pages": None}, book(4) | {"genre": "poetry", "pages": 80}]
    for row in expected:
        row["added"] = row["added"].replace("Z", ".000000Z")
        del row["half"]
    assert (everything, filtered, halves) == (expected, [{"id": 3}, {"id": 4}], [{"half": [3, 0.5]}])

    node.send("books", deletes=[1])
    assert run(node, "SELECT count() AS n FROM elacsym.`default.books`") == [[{"n": 2}]]
