"""Values of pandas, NumPy, Polars and Python keep their meaning, or are refused by name."""

import datetime
import decimal
import enum
import io
import uuid

import elacsym
import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest

EVERYTHING = {"rank_by": ("id", "asc"), "limit": 1000, "include_attributes": True}
METRIC = {"distance_metric": "euclidean_squared"}
TOKYO = datetime.timezone(datetime.timedelta(hours=9))
NOON_IN_TOKYO = datetime.datetime(2024, 1, 1, 12, tzinfo=TOKYO)
FIVE_IN_UTC = datetime.datetime(2024, 1, 1, 5, tzinfo=datetime.UTC)
DAY, AFTERNOON = datetime.date(2024, 1, 1), datetime.datetime(2024, 1, 2, 15, 30)
TOKEN = uuid.UUID(int=7)


class Colour(enum.StrEnum):
    RED = "red"


class Tensor:
    """An array as PyTorch has them. One with gradients gives NumPy nothing."""

    def __init__(self, array, has_gradients=False):
        self.array, self.has_gradients = np.asarray(array), has_gradients

    def __array__(self, dtype=None, copy=None):
        if self.has_gradients:
            raise RuntimeError("requires grad")
        return self.array

    def __len__(self):
        return len(self.array)

    def __iter__(self):
        return (Tensor(row, self.has_gradients) for row in self.array)

    def tolist(self):
        return self.array.tolist()


@pytest.fixture(scope="module")
def shared_database():
    with elacsym.open("memory://") as database:
        yield database


@pytest.fixture
def ns(shared_database):
    return shared_database.namespace(uuid.uuid4().hex)


def frame(values):
    column = pd.Series(values, dtype=object) if isinstance(values, list) else values
    return pd.DataFrame({"id": range(len(values)), "x": column})


def write(ns, table, **options):
    names = table.column_names if isinstance(table, pa.Table) else getattr(table, "columns", table)
    return ns.write(upsert_columns=table, **(METRIC if "vector" in names else {}), **options)


def load(ns, data, **options):
    return ns.load(data, **options)


CALLS = {
    "write": lambda ns, values, **options: write(ns, frame(values), **options),
    "load": lambda ns, values, **options: ns.load(frame(values), **options),
    "load of columns": lambda ns, values, **options: ns.load({"id": range(len(values)), "x": values}, **options),
}


def stored(ns, name="x"):
    values = [row.to_dict().get(name) for row in ns.query(**EVERYTHING, flatten=True).rows]
    return ns.schema()[name].type, values


def utc(*texts):
    return [text and f"{pd.Timestamp(text).isoformat()}.000000000Z" for text in texts]


MONTHS = pd.period_range("2024-01", periods=2, freq="M")
COLUMNS = {
    "periods": (MONTHS, "datetime", utc("2024-01", "2024-02")),
    "periods as categories": (pd.Categorical(MONTHS), "datetime", utc("2024-01", "2024-02")),
    "periods as objects": ([pd.Period("2024Q2"), pd.NaT], "datetime", utc("2024-04", None)),
    "date first": ([DAY, AFTERNOON, None], "datetime", utc(DAY, AFTERNOON, None)),
    "date last": ([pd.Timestamp(AFTERNOON), np.datetime64(DAY)], "datetime", utc(AFTERNOON, DAY)),
    "zones": ([NOON_IN_TOKYO, FIVE_IN_UTC], "datetime", utc("2024-01-01 03:00", "2024-01-01 05:00")),
    "dates in lists": ([[DAY], [AFTERNOON], None], "[]datetime", [utc(DAY), utc(AFTERNOON), None]),
    "text with NaN": (["a", np.nan, pd.NA, Colour.RED], "string", ["a", None, None, "red"]),
    "integers with NaN": ([2**53 + 1, np.nan], "int", [2**53 + 1, None]),
    "large integers": ([1, 2**63], "uint", [1, 2**63]),
    "floats of two widths": ([np.float32(4.7), 0.1, 1], "float", [4.7, 0.1, 1]),
    "decimals and floats": ([decimal.Decimal("0.25"), 0.1], "float", [0.25, 0.1]),
    "UUIDs": ([TOKEN, None], "uuid", [str(TOKEN), None]),
    "lists of any class": ([("a",), {"b"}, np.array(["c"]), []], "[]string", [["a"], ["b"], ["c"], []]),
    "tensors": ([Tensor([1.5]), Tensor([2.5], True)], "[]float", [[1.5], [2.5]]),
    "sparse": (pd.arrays.SparseArray([1.5, np.nan]), "float", [1.5, None]),
}


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("case", COLUMNS)
def test_column_keeps_its_meaning(ns, call, case):
    values, kind, expected = COLUMNS[case]
    CALLS[call](ns, values)
    assert stored(ns) == (kind, expected)


@pytest.mark.parametrize("call", CALLS)
def test_fields_of_dicts_are_columns_too(ns, call):
    CALLS[call](ns, [{"at": DAY, "page": 1}, {"at": AFTERNOON, "page": "iv"}, None], schema={"x.page": "string"})
    assert stored(ns, "x.at") == ("datetime", utc(DAY, AFTERNOON, None))
    assert stored(ns, "x.page") == ("string", ["1", "iv", None])


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize(
    ("values", "texts"),
    [
        (["A1", 17], ["A1", "17"]),
        ([17, "A1", None], ["17", "A1", None]),
        ([1.5, True], ["1.5", "true"]),
        ([AFTERNOON, 17], ["2024-01-02T15:30:00", "17"]),
        (["a", b"a"], ["a", "YQ=="]),
        ([[1], "a"], ["[1]", "a"]),
    ],
)
def test_values_of_mixed_kinds_are_refused_unless_declared_as_text(ns, call, values, texts):
    with pytest.raises(TypeError, match="column `x`: expected values of one kind.*declare it as `string`"):
        CALLS[call](ns, values)
    assert not ns.exists()
    CALLS[call](ns, values, schema={"x": {"type": "string"}})
    assert stored(ns) == ("string", texts)


@pytest.mark.parametrize("values", [["A1", 17], [object(), object()], [1j, 2j], [{1: 2}, {}], np.array([1j, 2j])])
def test_column_that_cannot_be_read_is_named_and_can_be_excluded(ns, values):
    for data in (frame(values), {"id": [0, 1], "x": values}):
        with pytest.raises(TypeError, match="`x`"):
            ns.load(data)
        report = ns.load(data, exclude="x")
        assert (report.rows_upserted, report.notes, list(ns.schema())) == (2, [], ["id"])


def test_options_name_fields_and_renamed_columns(ns):
    data = {"id": [1, 2], "meta": [{"raw": object(), "n": 1}] * 2, "code": ["A1", 17]}
    ns.load(data, exclude=["meta.raw"], map={"code": "sku"}, schema={"sku": "string"})
    assert (sorted(ns.schema()), stored(ns, "sku")[1]) == (["id", "meta.n", "sku"], ["A1", "17"])


TABLES = {
    "pandas": pd.DataFrame,
    "pandas with arrays": lambda columns: pd.DataFrame(columns | {"vector": list(np.array(columns["vector"], "f4"))}),
    "polars": pl.DataFrame,
    "arrow": pa.table,
}


@pytest.mark.parametrize("call", [write, load])
@pytest.mark.parametrize("kind", TABLES)
@pytest.mark.parametrize(
    "vectors",
    [[[1.0, np.nan, 2.0, 3.0]], [[1.0, None, 2.0, 3.0]], [[1.0, 2.0, 3.0, 4.0], [np.nan] * 4]],
)
def test_vector_with_nan_is_refused_with_its_row(ns, call, kind, vectors):
    row = len(vectors) - 1
    with pytest.raises(elacsym.BadRequestError, match=f"(row {row} |line {row + 1}).*vector.*NaN"):
        call(ns, TABLES[kind]({"id": list(range(len(vectors))), "vector": vectors}))


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ([["a"], ["b", None]], "`x`: expected a whole list"),
        ([{"sizes": [1]}, {"sizes": [2, np.nan]}], "`x.sizes`: expected a whole list"),
        ([decimal.Decimal("0.5"), decimal.Decimal("0.12345678901234567891")], "`x`: a float would round"),
    ],
)
def test_write_refuses_what_a_load_changes_with_a_note(ns, values, message):
    with pytest.raises(elacsym.BadRequestError, match=f"row 1 of the table: {message}"):
        write(ns, frame(values))
    assert not ns.exists()
    assert any("left out" in note or "rounded" in note for note in ns.load(frame(values)).notes)


@pytest.mark.parametrize(("kind", "expected"), [("string", "0.12345678901234567891"), ("float", 0.12345678901234568)])
def test_write_takes_long_decimals_as_their_declared_type(ns, kind, expected):
    write(ns, pa.table({"id": [1], "x": [decimal.Decimal("0.12345678901234567891")]}), schema={"x": kind})
    assert stored(ns) == (kind, [expected])


@pytest.mark.parametrize("call", [write, load])
def test_each_named_level_of_an_index_is_a_column(ns, call):
    parts = {"en": pd.DataFrame({"id": [1]}), "de": pd.DataFrame({"id": [2]})}
    call(ns, pd.concat(parts, names=["lang"]))
    assert (sorted(ns.schema()), stored(ns, "lang")[1]) == (["id", "lang"], ["en", "de"])
    table = pd.DataFrame({"id": [1, 2], "lang": ["fr", "it"]})
    call(ns, table.set_index(["id", "lang"]).assign(id=[1, 2]))
    assert stored(ns, "lang")[1] == ["fr", "it"]
    with pytest.raises(ValueError, match="both named `lang`"):
        call(ns, table.set_index("lang").assign(lang="es"))


@pytest.mark.parametrize("nested", [False, True])
@pytest.mark.parametrize("n_without", [0, 300])
def test_dates_in_the_rows_of_a_load_are_datetimes(ns, n_without, nested):
    rows = [{"id": id} for id in range(n_without)] + [
        {"id": 900, "at": FIVE_IN_UTC, "days": [DAY], "meta": {"month": MONTHS[0]}, "old": np.datetime64(DAY)},
        {"id": 901, "at": NOON_IN_TOKYO, "code": DAY, "hidden": DAY},
        {"id": -1},
    ]
    options = {"schema": {"code": "string"}, "map": {"old": "new"}, "exclude": "hidden", "on_error": "skip"}
    report = ns.load(rows, nested=nested, idempotency_key="once", **options)
    assert [error.line for error in report.errors] == [n_without + 3]
    dates = dict.fromkeys(["at", "meta.month", "new"], "datetime") | {"days": "[]datetime"}
    assert {name: attribute.type for name, attribute in ns.schema().items()} == dates | {"id": "uint", "code": "string"}
    ordered = ns.query(rank_by=("at", "asc"), filters=("id", "Gte", 900), limit=2)
    assert [row.id for row in ordered.rows] == [901, 900]
    assert ns.load(rows, nested=nested, idempotency_key="once", **options).rows_repeated == n_without + 2


def test_long_text_after_the_first_date_of_a_load_is_stored(ns):
    rows = [{"id": id, "body": "short"} for id in range(300)]
    rows += [{"id": 300, "at": DAY}, {"id": 301, "body": "long " * 1000}]
    assert ns.load(rows).rows_upserted == 302
    assert ns.schema()["body"].filterable is False


def test_underscore_id_beside_an_id_can_be_excluded(ns):
    data = {"id": [0, 1], "_id": [object(), object()]}
    for table in (data, pd.DataFrame(data)):
        assert (ns.load(table, exclude="_id").rows_upserted, list(ns.schema())) == (2, ["id"])


@pytest.mark.parametrize("kind", ["string", "datetime"])
def test_dates_in_rows_leave_an_existing_attribute_as_it_is(ns, kind):
    ns.write(upsert_rows=[{"id": 1}], schema={"at": {"type": kind, "filterable": False}})
    ns.load([{"id": 2, "at": DAY}])
    assert (ns.schema()["at"].type, ns.schema()["at"].filterable) == (kind, False)


def test_column_without_values_in_the_first_chunk_gets_its_type_later(ns):
    ns.load(pd.read_csv(io.StringIO("id,x\n1,\n2,\n3,late\n"), chunksize=2))
    assert stored(ns) == ("string", [None, None, "late"])


FLOAT32_COLUMNS = {
    "numpy": lambda numbers: np.array(numbers, "float32"),
    "big-endian": lambda numbers: np.array(numbers, ">f4"),
    "pandas": lambda numbers: pd.Series(numbers, dtype="float32"),
    "polars": lambda numbers: pl.Series(numbers, dtype=pl.Float32),
    "arrow": lambda numbers: pa.array(numbers, pa.float32()),
    "tensor": lambda numbers: Tensor(np.array(numbers, "float32")),
}


@pytest.mark.parametrize("kind", FLOAT32_COLUMNS)
def test_32_bit_floats_find_themselves(ns, kind):
    column = FLOAT32_COLUMNS[kind]
    lists = [np.array([4.7], "float32"), np.array([4.7] * 8, "float32"), [0.5]]
    write(ns, {"id": [1, 2, 3], "x": column([4.7, 4.7, 0.5]), "list": lists}, schema={"list": "[]float"})
    assert stored(ns) == ("float", [4.7, 4.7, 0.5])
    assert stored(ns, "list")[1][0] == [4.7]
    for operand in (column([4.7]), column([4.7] + [9.1] * 20)):
        for name, operator, ids in [
            ("x", "In", [1, 2]),
            ("x", "NotIn", [3]),
            ("list", "ContainsAny", [1, 2]),
            ("list", "NotContainsAny", [3]),
        ]:
            assert [row.id for row in ns.query(**EVERYTHING, filters=(name, operator, operand)).rows] == ids
    assert ns.write(delete_by_filter=("x", "In", column([4.7]))).rows_deleted == 2


@pytest.mark.parametrize("make", [pd.DataFrame, pl.DataFrame, pl.LazyFrame, pa.table, pa.record_batch])
def test_table_of_numbers_is_no_matrix(ns, make):
    matrix = np.arange(9.0).reshape(3, 3)
    ns.load(matrix, **METRIC)
    table = make(dict(zip("abc", matrix.T, strict=True)))
    for call in (
        lambda: ns.query_many(table, limit=1),
        lambda: write(ns, {"id": [0, 1, 2], "vector": table}),
        lambda: ns.load({"id": [0, 1, 2], "vector": table}),
    ):
        with pytest.raises(TypeError, match="found a table"):
            call()


@pytest.mark.parametrize("make", [pd.Series, pl.Series, pa.array, Tensor])
def test_column_of_vectors_is_a_batch_of_queries(ns, make):
    matrix = np.arange(9.0).reshape(3, 3)
    ns.load(matrix, **METRIC)
    assert ns.query_many(make(matrix.tolist()), limit=1).to_numpy()[0].tolist() == [[0], [1], [2]]


@pytest.mark.parametrize("has_gradients", [False, True])
def test_tensors_are_read_like_arrays(db, has_gradients):
    matrix = np.random.default_rng(1).standard_normal((3, 8), "float32")
    ids, vectors = Tensor([0, 1, 2]), Tensor(matrix, has_gradients)
    calls = {
        "bare": lambda ns: ns.load(vectors),
        "parts": lambda ns: ns.load(Tensor(part, has_gradients) for part in np.array_split(matrix, 2)),
        "columns": lambda ns: ns.load({"id": ids, "vector": vectors}),
        "cells": lambda ns: ns.load({"id": list(ids), "vector": list(vectors)}),
        "rows": lambda ns: ns.load({"id": id, "vector": vector} for id, vector in zip(ids, vectors, strict=True)),
        "write": lambda ns: write(ns, {"id": ids, "vector": vectors}),
    }
    for name, call in calls.items():
        call(ns := db.namespace(name))
        assert np.array_equal(ns.query(**EVERYTHING).to_arrow()["vector"].to_pylist(), matrix), name


@pytest.mark.parametrize("change", ["grows", "shrinks"])
def test_dict_that_changes_while_it_is_read_raises_an_ordinary_exception(ns, capfd, change):
    class Meddler:
        def tolist(self):
            row.update(late=1) if change == "grows" else row.pop("last")
            return [1]

    row = {"id": 1, "x": Meddler(), "last": 1}
    with pytest.raises(RuntimeError, match="changed its size while its value `x` was read"):
        ns.write(upsert_rows=[row])
    assert (ns.exists(), capfd.readouterr().err) == (False, "")


def test_json_keeps_the_types_of_its_values(ns):
    value = {"a": [1, 2.5], "b": None, "c": {}, "d": [{"e": "1"}, True]}
    ns.write(upsert_rows=[{"id": 1, "x": value}, {"id": 2, "x": {"a": "text"}}], schema={"x": "json"})
    assert repr([row["x"] for row in ns.query(**EVERYTHING).rows]) == repr([value, {"a": "text"}])
