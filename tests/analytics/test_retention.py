"""The files of a table while the namespace moves on."""

import pyarrow as pa
import pytest
from nodes import NO_HISTORY, Node
from readers import Export, Readers, quote

SEGMENTS, SEGMENT_ROWS = 6, 500


def fill(node):
    for first in range(0, SEGMENTS * SEGMENT_ROWS, SEGMENT_ROWS):
        rows = [{"id": id, "edition": 1} for id in range(first, first + SEGMENT_ROWS)]
        node.send("books", upsert_rows=rows, deletes=[first - 1] if first else [])
        node.run("books", "flush")


def replace_all_files(node):
    for edition in (2, 3):
        node.send("books", upsert_rows=[{"id": id, "edition": edition} for id in range(0, 900, 3)])
        node.run("books", "compact")
        node.command("gc", *node.settings, direct=True)


def test_scans_finish_across_compaction_and_collection(node, readers):
    fill(node)
    export, location = Export(node, "books"), node.location("books")
    table = readers.catalog.load_table("default.books")
    scans = {
        "pyiceberg": iter(table.scan().to_arrow_batch_reader()),
        "duckdb": iter(readers.sql.cursor().sql(f"FROM iceberg_scan({quote(location)})").to_arrow_reader(100)),
        "polars": (frame.to_arrow() for frame in readers.polars(table).collect_batches(chunk_size=100)),
    }
    first_batches = {reader: next(scan) for reader, scan in scans.items()}
    replace_all_files(node)
    assert node.call("GET", "/v1/namespaces/books/stats")["segments"]["count"] == 1
    for reader, scan in scans.items():
        export.check_table(reader, pa.concat_tables(map(pa.table, [first_batches[reader], *scan])))
    # A reader may have fetched everything ahead, so each starts once more.
    export.check(readers.from_location(location))


def test_metadata_is_collected_with_its_manifest_or_its_named_snapshot(processes, store):
    node = Node(processes, store, *NO_HISTORY)
    readers = Readers(node)
    fill(node)
    node.run("books", "snapshots", name="first")
    tagged_export = Export(node, "books")
    node.send("books", deletes=[7])
    forgotten_table = readers.catalog.load_table("default.books")
    assert "iceberg" not in node.command("fsck", direct=True).stdout

    replace_all_files(node)
    assert not store.sizes(".metadata.json")
    assert len(store.sizes(".list.avro")) == 1
    with pytest.raises(FileNotFoundError):
        forgotten_table.scan().to_arrow()
    tagged_export.check(readers.from_catalog("books", tag="first"))
    assert "iceberg" not in node.command("fsck", direct=True).stdout

    node.call("DELETE", "/v1/namespaces/books/snapshots/first")
    orphans = [line for line in node.command("fsck", direct=True).stdout.splitlines() if "/iceberg/" in line]
    assert orphans and all("orphan" in line for line in orphans)
    replace_all_files(node)
    assert not store.sizes("/iceberg/")
    assert "iceberg" not in node.command("fsck", direct=True).stdout
