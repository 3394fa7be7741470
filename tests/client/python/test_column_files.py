"""Parquet and Arrow files, as pyarrow, pandas, Polars and DuckDB write them, load with the values that those libraries
hold, and come back from an export in every format.

Run through `tests/client/run`.
"""

import base64
import datetime
import decimal
import io
import itertools
import json
import os
import pathlib
import random
import subprocess
import urllib.error
import urllib.parse
import urllib.request
import uuid

import duckdb
import pandas
import polars
import pyarrow
import pyarrow.csv
import pyarrow.feather
import pyarrow.parquet
from suite import equal, main

from server import Server

TABLES = 12
ROWS = 30


class Fixture:
    def __init__(self, folder: pathlib.Path):
        self.folder = folder
        self.server = Server(folder / "bucket")
        self.names = (f"n{number}" for number in itertools.count())

    def send(self, path, body=None):
        request = urllib.request.Request(self.server.url + path, body, {"content-type": "application/json"})
        try:
            with urllib.request.urlopen(request, timeout=60) as reply:
                return json.load(reply)
        except urllib.error.HTTPError as error:
            assert error.code == 400, error.read()
            return json.load(error)

    def load(self, file, **options):
        """Loads a file into a new namespace. Returns the report or the refusal, and the documents."""
        self.name = next(self.names)
        parameters = urllib.parse.urlencode({"format": "arrow", **options})
        report = self.send(f"/v1/namespaces/{self.name}/bulk?{parameters}", file)
        return report, (self.query() if report["status"] == "OK" else None)

    def query(self, **more):
        body = {"rank_by": ["id", "asc"], "limit": 1000, "include_attributes": True, **more}
        rows = self.send(f"/v2/namespaces/{self.name}/query", json.dumps(body).encode())["rows"]
        return [{name: value for name, value in row.items() if value is not None} for row in rows]

    def command(self, *arguments):
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.folder)}
        command = [os.environ["ELACSYM_BIN"], *arguments, "--url", self.server.url]
        done = subprocess.run(command, cwd=self.folder, env=environment, capture_output=True, text=True)
        assert done.returncode == 0, f"{arguments}: {done.stderr}"

    def contents(self):
        return self.send(f"/v2/namespaces/{self.name}/metadata")["schema"], self.query()

    def types(self):
        schema = self.send(f"/v1/namespaces/{self.name}/schema")
        return {name: attribute["type"] for name, attribute in schema.items()}


def written(write, table, **options):
    file = io.BytesIO()
    write(table, file, **options)
    return file.getvalue()


def parquet(table, **options):
    return written(pyarrow.parquet.write_table, table, **options)


def feather(table, **options):
    return written(pyarrow.feather.write_feather, table, **options)


def by_duckdb(fixture, query, table=None):
    path = fixture.folder / "duckdb.parquet"
    with duckdb.connect() as connection:
        if table is not None:
            connection.register("t", table)
        connection.sql(query).write_parquet(str(path))
    return path.read_bytes()


def files_of(fixture, table):
    frame = polars.from_arrow(table)
    yield "pyarrow, Parquet", parquet(table)
    yield "pyarrow, Feather", feather(table)
    yield "pyarrow, Feather with zstd", feather(table, compression="zstd", chunksize=7)
    # With NumPy's types, pandas would itself turn integers beside a null into floats.
    arrow_frame = table.to_pandas(types_mapper=pandas.ArrowDtype)
    yield "pandas, Parquet", written(pandas.DataFrame.to_parquet, arrow_frame)
    yield "pandas, Feather", written(pandas.DataFrame.to_feather, arrow_frame)
    yield "Polars, Parquet", written(polars.DataFrame.write_parquet, frame)
    yield "Polars, Arrow with LZ4", written(polars.DataFrame.write_ipc, frame, compression="lz4")
    yield "DuckDB, Parquet", by_duckdb(fixture, "FROM t", table)


def column(values, kind=None):
    return pyarrow.table({"id": range(len(values)), "c": pyarrow.array(values, kind)})


def same(value):
    return value, value


def shown(time):
    return time.isoformat(timespec="milliseconds") + "000000Z"


def draw_time(chance):
    time = datetime.datetime(1, 1, 1) + datetime.timedelta(milliseconds=chance.randrange(315_000_000_000_000))
    return time, shown(time)


def draw_date(chance):
    day = datetime.date.fromordinal(chance.randrange(1, 3_652_000))
    return day, shown(datetime.datetime.combine(day, datetime.time()))


def draw_clock(chance):
    clock = datetime.time(chance.randrange(24), chance.randrange(60), chance.choice([0, 10, 59]))
    return clock, clock.isoformat()


def draw_price(chance):
    price = decimal.Decimal(chance.randrange(-(10**9), 10**9)) / 100
    return price, float(price)


def draw_whole_decimal(chance):
    number = chance.randrange(-(2**63), 2**63)
    return decimal.Decimal(number), number


def draw_bytes(chance):
    value = chance.randbytes(chance.randrange(1, 20))
    return value, base64.b64encode(value).decode()


def draw_word(chance):
    return same(chance.choice(["", "007", "Zürich", "東京", "a,b", '"q"', "x" * 40]))


# An Arrow type, and what draws a value of it, beside the value that a query returns.
SCALARS = [
    (pyarrow.bool_(), lambda chance: same(chance.random() < 0.5)),
    (pyarrow.int16(), lambda chance: same(chance.randrange(-(2**15), 2**15))),
    (pyarrow.int64(), lambda chance: same(chance.randrange(-(2**63), 2**63))),
    (pyarrow.uint64(), lambda chance: same(chance.randrange(2**64))),
    (pyarrow.float32(), lambda chance: same(chance.randrange(10**6) / 1000)),
    (pyarrow.float64(), lambda chance: same(chance.uniform(-1e9, 1e9))),
    (pyarrow.decimal128(38, 18), draw_price),
    (pyarrow.decimal128(38, 0), draw_whole_decimal),
    (pyarrow.timestamp("us"), draw_time),
    (pyarrow.date32(), draw_date),
    (pyarrow.time64("us"), draw_clock),
    (pyarrow.string(), draw_word),
    (pyarrow.binary(), draw_bytes),
]


def draw_column(chance, name):
    """Returns an array, and the attributes that each of its rows must give."""
    (kind, draw), shape = chance.choice(SCALARS), chance.choice(["plain", "list", "struct", "messages"])
    cells, attributes = [], []
    for _ in range(ROWS):
        value, expected = draw(chance)
        if shape == "list":
            pairs = [draw(chance) for _ in range(chance.randrange(1, 5))]
            value, expected = [pair[0] for pair in pairs], [pair[1] for pair in pairs]
        elif shape == "struct":
            value = {"inner": {"v": value}}
        elif shape == "messages":
            value = expected = [{"role": draw_word(chance)[0], "n": n} for n in range(chance.randrange(1, 4))]
        is_null = chance.random() < 0.2
        cells.append(None if is_null else value)
        attributes.append({} if is_null else {f"{name}.inner.v" if shape == "struct" else name: expected})
    kinds = {
        "plain": kind,
        "list": pyarrow.list_(kind),
        "struct": pyarrow.struct({"inner": pyarrow.struct({"v": kind})}),
        "messages": pyarrow.list_(pyarrow.struct({"role": pyarrow.string(), "n": pyarrow.int32()})),
    }
    return pyarrow.array(cells, kinds[shape]), attributes


def tables_of_random_types_load_equal_value_by_value(fixture):
    for seed in range(TABLES):
        chance, arrays, expected = random.Random(seed), {"id": range(ROWS)}, [{"id": row} for row in range(ROWS)]
        for name in "abcdefgh":
            arrays[name], attributes = draw_column(chance, name)
            expected = [row | more for row, more in zip(expected, attributes, strict=True)]
        for writer, file in files_of(fixture, pyarrow.table(arrays)):
            report, rows = fixture.load(file)
            assert rows is not None, f"seed {seed}, {writer}: {report}"
            for row, expected_row in zip(rows, expected, strict=True):
                equal(row, expected_row, f"seed {seed}, {writer}")


def exports_of_random_tables_import_as_the_same_namespace(fixture):
    for seed in range(TABLES):
        chance, arrays = random.Random(seed), {"id": range(ROWS)}
        for name in "abcdefgh":
            arrays[name], _ = draw_column(chance, name)
        arrays["vector"] = [[chance.random() for _ in range(3)] for _ in range(ROWS)]
        metric = ["euclidean_squared", "cosine_distance"][seed % 2]
        fixture.load(parquet(pyarrow.table(arrays)), distance_metric=metric)
        if seed % 3 == 0:
            row = {"id": ROWS, "vector": [1, 2, 3], "later": [0.5, 1], "when": "=1+1", "none": []}
            write = {"upsert_rows": [row], "schema": {"later": {"type": "[2]f16", "ann": True}, "none": "[]int"}}
            equal(fixture.send(f"/v2/namespaces/{fixture.name}", json.dumps(write).encode()).get("error"), None)
        source, (schema, rows) = fixture.name, fixture.contents()
        for extension in ("ndjson", "json", "csv", "tsv", "parquet"):
            fixture.name = f"{source}-{extension}"
            fixture.command("export", source, "-o", f"export.{extension}")
            fixture.command("import", fixture.name, f"export.{extension}")
            copied_schema, copied_rows = fixture.contents()
            equal(copied_schema, schema, f"seed {seed}, {extension}")
            for copied_row, row in zip(copied_rows, rows, strict=True):
                equal(copied_row, row, f"seed {seed}, {extension}")


def frames_with_the_default_types_load_from_each_format_of_each_library(fixture):
    times = [datetime.datetime(2024, 2, 29, 1, 2, 3), datetime.datetime(1999, 12, 31)]
    values = {"id": [7, 9], "n": [-1, 2**60], "x": [0.1, None], "ok": [True, False], "text": ['a,"b"\nc', "東京"]}
    values |= {"kind": ["u", "v"], "at": times}
    expected = [{name: cells[row] for name, cells in values.items() if cells[row] is not None} for row in (0, 1)]
    expected = [row | {"at": shown(row["at"])} for row in expected]
    frame, other_frame = pandas.DataFrame(values).astype({"kind": "category"}), polars.DataFrame(values)
    writers = {
        "pandas.parquet": frame.to_parquet,
        "indexed.parquet": frame.set_index("id").to_parquet,
        "pandas.feather": frame.to_feather,
        "pandas.csv": frame.set_index("id").to_csv,
        "polars.csv": other_frame.write_csv,
        "pyarrow.csv": lambda path: pyarrow.csv.write_csv(pyarrow.table(values), path),
        "duckdb.csv": lambda path: duckdb.from_arrow(pyarrow.table(values)).write_csv(path),
    }
    for fixture.name, write in writers.items():
        write(str(fixture.folder / fixture.name))
        fixture.command("import", "--namespace", fixture.name, fixture.name)
        equal(fixture.query(), expected, fixture.name)


def spark_timestamps_keep_dates_far_from_today(fixture):
    times = [datetime.datetime(9999, 12, 31), datetime.datetime(1, 1, 1), datetime.datetime(2024, 2, 29, 1, 2, 3, 4000)]
    table = pyarrow.table({"id": range(3), "n": [{"a": 1}] * 3, "at": times, "all": [[time] for time in times]})
    for stores_schema in (True, False):
        _, rows = fixture.load(parquet(table, use_deprecated_int96_timestamps=True, store_schema=stores_schema))
        equal([(row["at"], row["all"]) for row in rows], [(shown(time), [shown(time)]) for time in times])


def parquet_loads_all_rows_whatever_count_its_footer_declares(fixture):
    file = parquet(column([7, 8, 9]))
    # In Thrift: the next field, a 64-bit 3, and then a list of one struct, the row group.
    count_and_groups = b"\x16\x06\x19\x1c"
    equal(file.count(count_and_groups), 1)
    for declared in (0, 1, 50):
        _, rows = fixture.load(file.replace(count_and_groups, bytes([0x16, 2 * declared, 0x19, 0x1C])))
        equal([row["c"] for row in rows], [7, 8, 9])


def uuids_of_duckdb_load_as_ids_and_attributes(fixture):
    file = by_duckdb(fixture, "SELECT uuid() AS id, uuid() AS owner FROM range(5)")
    _, rows = fixture.load(file)
    stored = pyarrow.parquet.read_table(io.BytesIO(file)).to_pylist()

    def text(value):
        return str(value if isinstance(value, uuid.UUID) else uuid.UUID(bytes=value))

    equal({row["id"]: row["owner"] for row in rows}, {text(row["id"]): text(row["owner"]) for row in stored})
    equal(fixture.types(), {"id": "uuid", "owner": "uuid"})


def maps_load_as_objects_or_as_declared_sparse_vectors(fixture):
    table = column([[("a", 0.5), ("b", 2.0)], None, [("b", 1.0)]], pyarrow.map_(pyarrow.string(), pyarrow.float64()))
    expected = [{"id": 0, "c": {"a": 0.5, "b": 2.0}}, {"id": 1}, {"id": 2, "c": {"b": 1.0}}]
    sparse = json.dumps({"c": {"type": "{}f16", "sparse_knn": {"distance_metric": "dot_product"}}})
    for file in (parquet(table), feather(table), by_duckdb(fixture, "FROM t", table)):
        _, rows = fixture.load(file)
        equal(rows[0], expected[0])
        equal([row["id"] for row in fixture.query(filters=["c.b", "Eq", 1])], [2])
        equal(fixture.load(file, schema=sparse)[1], expected)


def values_that_lose_something_are_named_in_a_note(fixture):
    long_decimal = decimal.Decimal("12345678901234567.89")
    for table, expected, note in [
        (column([[1, None, 3]]), [1, 3], "nulls inside lists"),
        (column([long_decimal]), float(long_decimal), "rounded"),
        (column([datetime.datetime(1969, 12, 31, 23, 59, 59, 999_999)]), "1969-12-31T23:59:59.999000000Z", "cut to"),
        (column([datetime.timedelta(minutes=1, milliseconds=500)]), 60.5, "seconds"),
    ]:
        for file in (parquet(table), feather(table)):
            report, rows = fixture.load(file)
            equal(rows[0]["c"], expected)
            assert any(text.startswith("`c`") and note in text for text in report["notes"]), report
    report, rows = fixture.load(parquet(column([long_decimal])), schema='{"c": "string"}')
    equal((rows[0]["c"], report["notes"]), (str(long_decimal), []))


def values_that_cannot_be_kept_are_refused_with_the_cause(fixture):
    for file, cause in [
        (parquet(column([decimal.Decimal(10**30)])), "declare it as"),
        (parquet(column([[[1], [2]]])), "attribute `c`"),
        (feather(column([2**62], pyarrow.timestamp("s"))), "attribute `c`"),
        (feather(column([(1, 2, 3)], pyarrow.month_day_nano_interval())), "found Interval"),
        (parquet(column([1]), compression="brotli"), "found brotli"),
    ]:
        report, _ = fixture.load(file)
        assert cause in report.get("error", ""), report


TESTS = [
    tables_of_random_types_load_equal_value_by_value,
    exports_of_random_tables_import_as_the_same_namespace,
    frames_with_the_default_types_load_from_each_format_of_each_library,
    spark_timestamps_keep_dates_far_from_today,
    parquet_loads_all_rows_whatever_count_its_footer_declares,
    uuids_of_duckdb_load_as_ids_and_attributes,
    maps_load_as_objects_or_as_declared_sparse_vectors,
    values_that_lose_something_are_named_in_a_note,
    values_that_cannot_be_kept_are_refused_with_the_cause,
]


if __name__ == "__main__":
    main(TESTS, Fixture)
