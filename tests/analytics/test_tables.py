"""Tables as readers see them: edge cases, statistics, older formats and unsigned values."""

import datetime
import io
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import duckdb
import numpy as np
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from nodes import TABLES, Node, Store
from pyiceberg.exceptions import BadRequestError
from pyiceberg.expressions import EqualTo, GreaterThan, IsNull, LessThan
from readers import Export, Readers


def test_table_without_documents_is_empty(node, readers):
    node.call("PUT", "/v1/namespaces/notes", {"schema": {"id": "string", "title": "string"}})
    Export(node, "notes").check(readers.from_catalog("notes"))
    node.send("notes", upsert_rows=[{"id": "a"}])
    node.run("notes", "flush")
    node.send("notes", deletes=["a"])
    export = Export(node, "notes")
    assert not export.rows
    export.check(readers.from_catalog("notes"))


def test_table_shows_unflushed_writes_of_another_server_and_names_their_position(processes, store, node, readers):
    seq = Node(processes, store).send("notes", upsert_rows=[{"id": 1, "title": "a"}])["seq"]
    Export(node, "notes").check(readers.from_catalog("notes"))
    position = int(readers.catalog.load_table("default.notes").current_snapshot().summary["elacsym.seq"])
    assert position >= seq
    node.send("notes", deletes=[1])
    query = {"as_of": {"seq": position}, "rank_by": ["id", "asc"], "limit": 10}
    assert node.post("/v2/namespaces/notes/query", query)["rows"] == [{"id": 1}]


def test_each_reader_can_be_the_first_to_load_unflushed_writes(node, readers):
    counts = [
        lambda: readers.sql.sql("SELECT count(*) FROM elacsym.default.notes").fetchall()[0][0],
        lambda: len(readers.catalog.load_table("default.notes").scan().to_arrow()),
        lambda: len(readers.polars("default.notes", catalog=readers.catalog).collect()),
    ]
    for n, count in enumerate(counts * 2, 1):
        node.send("notes", upsert_rows=[{"id": n}])
        assert count() == n


def test_tables_loaded_during_writes_and_merges_are_states_of_the_namespace(processes, store, node, readers):
    other_node, n_commits = Node(processes, store), 40

    def write():
        for n in range(1, n_commits + 1):
            other_node.send("queue", upsert_rows=[{"id": n}, {"id": 0, "last": n}], deletes=[n - 3] if n > 3 else [])
            if n % 8 == 0:
                other_node.run("queue", "compact")

    node.send("queue", upsert_rows=[{"id": 0, "last": 0}])
    with ThreadPoolExecutor(1) as pool:
        writing, tables = pool.submit(write), {}
        while not tables or not writing.done():
            table = readers.catalog.load_table("default.queue")
            tables[int(table.properties["elacsym.seq"])] = table
        writing.result()
    for seq, table in tables.items():
        query = {"as_of": {"seq": seq}, "rank_by": ["id", "asc"], "limit": 10, "include_attributes": True}
        rows = [{"last": None} | row for row in node.post("/v2/namespaces/queue/query", query)["rows"]]
        assert table.scan().to_arrow().sort_by("id").to_pylist() == rows


def test_export_without_a_server_adds_no_data_file(node, readers):
    node.send("notes", upsert_rows=[{"id": id, "title": f"note {id}"} for id in range(9)])
    node.run("notes", "flush")
    node.send("notes", deletes=[4])
    export = Export(node, "notes")
    node.stop()
    data_files = node.store.sizes(".parquet")
    export.check(readers.from_location(node.location("notes", direct=True)))
    assert node.store.sizes(".parquet") == data_files


def measurement(id):
    return {
        "id": id,
        "count": id - 15,
        "size": id * 2**57,
        "price": id / 4 - 3,
        "name": f"é{id:02}" + "z" * 200,
        "day": datetime.datetime(1969, 12, 15) + datetime.timedelta(days=id),
        "token": uuid.UUID(int=id << 123),
        "is_late": id >= 20,
        "note": None if id == 25 else "text",
    }


def test_filters_skip_files_by_their_statistics(node, readers):
    schema = {"size": "uint", "price": "float", "day": "datetime", "token": "uuid"}
    for first in (0, 10, 20):
        rows = [measurement(id) for id in range(first, first + 10)]
        rows = [row | {"day": row["day"].isoformat(), "token": str(row["token"])} for row in rows]
        node.send("samples", schema=schema, upsert_rows=rows)
        node.run("samples", "flush")
    node.send("samples", deletes=[0, 13, 29])
    table = readers.catalog.load_table("default.samples")
    live_rows = [measurement(id) for id in range(30) if id not in (0, 13, 29)]

    def check(expression, sql, parameters, predicate, ids):
        assert sorted(table.scan(expression).to_arrow()["id"].to_pylist()) == ids, expression
        found = readers.sql.execute(f"SELECT id FROM elacsym.default.samples WHERE {sql} ORDER BY id", parameters)
        assert [id for (id,) in found.fetchall()] == ids, expression
        assert sorted(readers.polars(table).filter(predicate).collect()["id"]) == ids, expression
        return len(table.scan(expression).plan_files())

    for column in ("id", "count", "size", "price", "name", "day", "token"):
        for id in (9, 10):
            value = measurement(id)[column]
            literal = value.bytes if column == "token" else value
            assert check(EqualTo(column, value), f"{column} = ?", [value], pl.col(column) == literal, [id]) == 1
        if column != "token":
            value, later_ids = measurement(20)[column], list(range(21, 29))
            assert check(GreaterThan(column, value), f"{column} > ?", [value], pl.col(column) > value, later_ids) == 1
            value = measurement(3)[column]
            assert check(LessThan(column, value), f"{column} < ?", [value], pl.col(column) < value, [1, 2]) == 1
    assert check(EqualTo("is_late", True), "is_late", [], pl.col("is_late"), list(range(20, 29))) == 1
    assert check(IsNull("note"), "note IS NULL", [], pl.col("note").is_null(), [25]) == 1

    # Readers may answer these from the metadata, whose bounds cover deleted rows and cut long texts.
    for column in ("id", "name"):
        expected = (len(live_rows), live_rows[0][column], live_rows[-1][column])
        totals = f"SELECT count(*), min({column}), max({column}) FROM elacsym.default.samples"
        assert readers.sql.sql(totals).fetchall() == [expected]
        totals = pl.len(), pl.min(column).alias("min"), pl.max(column).alias("max")
        assert readers.polars(table).select(totals).collect().row(0) == expected

    assert [len(task.delete_files) for task in table.scan().plan_files()] == [1, 1, 1]
    for task in table.scan("id >= 10").plan_files():
        table.io.delete(task.file.file_path)
    assert check(LessThan("count", -12), "count < -12", [], pl.col("count") < -12, [1, 2]) == 1


def test_older_segments_are_refused_until_they_are_rewritten(processes, store):
    store.copy_from(Path(__file__).parents[1] / "golden/namespace/v1/arrow-dialect")
    node = Node(processes, store)
    readers, export = Readers(node), Export(node, "notes")
    with pytest.raises(BadRequestError, match="elacsym export notes --format iceberg --rewrite"):
        readers.catalog.load_table("default.notes")
    assert "--rewrite" in node.command("export", "notes", "--format=iceberg", status=1).stderr
    assert not store.sizes("/iceberg/")
    done = node.command("export", "notes", "--format=iceberg", "--rewrite")
    assert done.stderr.splitlines() == [f"rewriting segments of `notes`: {n} left" for n in (3, 2, 1)]
    export.check(readers.from_location(done.stdout.strip()))
    table = readers.catalog.load_table("default.notes")
    assert list(table.refs()) == ["main"]
    assert "older format" in table.properties["elacsym.omitted-tag.old"]


@pytest.mark.parametrize("column, value", [("id", 2**63), ("size", 2**64 - 1), ("sizes", [1, 2**63])])
def test_unsigned_values_from_2_to_the_63_show_only_as_signed(node, readers, column, value):
    largest = {"id": 2**63 - 1, "size": 2**63 - 1, "sizes": [2**63 - 1]}
    node.send("files", schema={"size": "uint", "sizes": "[]uint"}, upsert_rows=[largest])
    assert readers.catalog.load_table("default.files").scan().to_arrow().to_pylist() == [largest]
    large = {"id": 1, "size": 1} | {column: value}
    node.send("files", upsert_rows=[large, {"id": 2, "size": 2}])
    with pytest.raises(BadRequestError, match=f"column `{column}`.*`signed.files`"):
        readers.catalog.load_table("default.files")
    assert "--signed" in node.command("export", "files", "--format=iceberg", status=1).stderr
    Export(node, "files").check(readers.from_catalog("files", "signed"))
    if column != "sizes":
        assert len(readers.catalog.load_table("signed.files").scan(f"{column} < 0").to_arrow()) == 1
        assert readers.sql.sql(f"SELECT {column} FROM elacsym.signed.files WHERE {column} < 0").fetchall() == [
            (value - 2**64,)
        ]
    node.send("files", deletes=[large["id"]])
    node.run("files", "compact")
    Export(node, "files").check(readers.from_catalog("files"))


def test_attributes_of_16_bit_floats_are_left_out_by_name(node, readers):
    sparse = {"type": "{}f16", "sparse_knn": {"distance_metric": "dot_product"}}
    schema, row = {"half": {"type": "[2]f16", "ann": True}, "terms": sparse}, {"half": [1, 2], "terms": {"a": 1}}
    node.send("notes", schema=schema, distance_metric="dot_product", upsert_rows=[{"id": 1} | row])
    table = readers.catalog.load_table("default.notes")
    assert table.scan().to_arrow().to_pylist() == [{"id": 1}]
    advice = node.command("export", "notes", "--format=iceberg").stderr
    for name in row:
        assert "`float16`" in table.properties[f"elacsym.omitted-column.{name}"]
        assert f"left out `{name}`" in advice


@pytest.mark.parametrize("change", ["widened", "added again"])
def test_tag_is_omitted_with_its_reason_if_a_column_has_changed_since(node, readers, change):
    node.send("items", upsert_rows=[{"id": 1, "price": 1}, {"id": 2}, {"id": 3, "price": 4}])
    node.run("items", "snapshots", name="before")
    if change == "added again":
        node.send("items", schema={"price": {"drop": True}})
    node.send("items", schema={"price": "float" if change == "widened" else "int"})
    table = readers.catalog.load_table("default.items")
    assert list(table.refs()) == ["main"]
    assert "`price`" in table.properties["elacsym.omitted-tag.before"]


def test_loading_a_table_with_a_percent_deleted_writes_under_a_byte_a_row(node, readers, n_rows):
    rng, file = np.random.default_rng(1), io.BytesIO()
    pq.write_table(pa.table({"id": np.arange(n_rows), "year": rng.integers(1900, 2030, n_rows)}), file)
    headers = {"content-type": "application/vnd.apache.parquet"}
    node.call("POST", "/v1/namespaces/events/bulk", file.getvalue(), headers=headers)
    node.run("events", "flush")
    deleted_ids = rng.choice(n_rows, n_rows // 100, replace=False)
    node.send("events", deletes=deleted_ids.tolist())
    before = node.store.sizes()
    for label in ("first", "second"):
        start = time.perf_counter()
        node.call("GET", f"{TABLES}/events")
        seconds, after = time.perf_counter() - start, node.store.sizes()
        written = {path: size for path, size in after.items() if before.get(path) != size and "/ns/" in path}
        print(f"{n_rows} rows, {label} load: {seconds:.3f} s, {sum(written.values())} bytes in {len(written)} objects")
        assert 0 < sum(written.values()) < n_rows if label == "first" else not written
        before = after
    live_ids = np.setdiff1d(np.arange(n_rows), deleted_ids)
    for reader, read in readers.from_catalog("events").items():
        assert np.array_equal(np.sort(read()["id"]), live_ids), reader


def test_column_names_that_readers_cannot_keep(node, readers):
    node.send("cases", upsert_rows=[{"id": 1, "Title": "a", "title": "b"}])
    reads = readers.from_catalog("cases")
    with pytest.raises(duckdb.CatalogException, match='"title" already exists'):
        reads.pop("duckdb")()
    Export(node, "cases").check(reads)
    rows = readers.from_location(node.location("cases"))["duckdb"]().to_pylist()
    assert rows == [{"id": 1, "Title": "a", "title_1": "b"}]

    node.send("parts", upsert_rows=[{"id": 1, "tags": ["a"], "tags.element": 1}])
    reads = readers.from_location(node.location("parts"))
    Export(node, "parts").check({"duckdb": reads.pop("duckdb")})
    for read in reads.values():
        with pytest.raises(Exception, match="multiple fields for name tags.element"):
            read()


def test_only_duckdb_reads_a_directory_with_a_number_sign(processes, tmp_path):
    node = Node(processes, Store(tmp_path / "a#b"))
    node.send("notes", upsert_rows=[{"id": 1}])
    reads = Readers(node).from_location(node.location("notes"))
    Export(node, "notes").check({"duckdb": reads.pop("duckdb")})
    for read in reads.values():
        with pytest.raises(FileNotFoundError):
            read()
