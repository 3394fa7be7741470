"""Arrays and tables go in and come out with their values."""

import datetime
import gzip

import elacsym
import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.dataset
import pyarrow.parquet as pq
import pytest

VECTORS = np.random.default_rng(1).standard_normal((300, 16), "float32")
EVERYTHING = {"rank_by": ("id", "asc"), "limit": 1000, "include_attributes": True}
COLUMNS = {
    "id": [1, 2, 3],
    "vector": VECTORS[:3].tolist(),
    "title": ["naïve", None, "a title of more than twelve bytes"],
    "count": [2**53 + 1, None, -1],
    "price": [0.1, 2.0, None],
    "tags": [["a", "b"], ["c"], None],
    "is_new": [True, None, False],
    "added": [datetime.datetime(2024, 1, day, tzinfo=datetime.UTC) for day in (1, 2, 3)],
}
TABLE = pa.table(COLUMNS)
TABLES = {
    "arrow": lambda: TABLE,
    "reader": lambda: TABLE.to_reader(1),
    "dataset": lambda: pyarrow.dataset.dataset(TABLE),
    "polars": lambda: pl.DataFrame(COLUMNS),
    "lazy polars": lambda: pl.LazyFrame(COLUMNS),
    "pandas": lambda: TABLE.to_pandas(types_mapper={pa.int64(): pd.Int64Dtype()}.get).set_axis([7, 5, 9]),
    "pandas by id": lambda: TABLE.to_pandas(types_mapper=pd.ArrowDtype).set_index("id"),
}


@pytest.mark.parametrize("call", ["upsert_columns", "upsert_rows", "load"])
@pytest.mark.parametrize("kind", TABLES)
def test_table_comes_back_with_its_values(ns, kind, call):
    if call == "load":
        assert ns.load(TABLES[kind]()).rows_upserted == 3
    else:
        assert ns.write(**{call: TABLES[kind]()}, distance_metric="cosine_distance").rows_upserted == 3
    response = ns.query(**EVERYTHING)
    assert response.to_arrow().to_pydict() == COLUMNS
    assert response.to_polars().to_dict(as_series=False) == COLUMNS
    assert response.to_pandas()["count"].tolist() == [2**53 + 1, pd.NA, -1]


def test_result_can_be_written_to_another_namespace(db, ns):
    ns.load(TABLE)
    response, copy = ns.query(**EVERYTHING), db.namespace("copy")
    copy.write(upsert_columns=response, distance_metric="cosine_distance")
    copy.write(upsert_rows=response.rows)
    assert copy.query(**EVERYTHING).rows == response.rows


def test_patch_from_a_table_removes_missing_values(ns):
    ns.load(TABLE)
    ns.write(patch_columns=pd.DataFrame({"id": [1, 2], "price": [None, 3.5]}))
    assert ns.query(**EVERYTHING).to_arrow().to_pydict() == COLUMNS | {"price": [None, 3.5, None]}


def test_empty_input_and_empty_result(ns):
    ns.load(TABLE)
    assert ns.write(upsert_columns=TABLE[:0]).rows_affected == 0
    for data in ([], TABLE[:0], VECTORS[:0], {}):
        assert ns.load(data).rows_upserted == 0
    assert ns.query(**EVERYTHING, filters=("id", "Eq", 9)).to_pandas()["id"].tolist() == []
    assert ns.query_many(VECTORS[:0], limit=1).to_numpy()[0].shape == (0, 0)


def test_aggregates_are_a_table(ns):
    ns.load(TABLE)
    groups = ns.query(aggregate_by={"n": ("Count",)}, group_by=["is_new"], limit=9)
    assert groups.to_arrow().to_pylist() == groups.aggregation_groups
    assert groups.rows is None


MATRICES = {
    "plain": lambda: VECTORS,
    "float64": lambda: VECTORS.astype("float64"),
    "column order": lambda: np.asfortranarray(VECTORS),
    "big-endian": lambda: VECTORS.astype(">f4"),
    "strided": lambda: np.repeat(VECTORS, 2, axis=1)[:, ::2],
}


@pytest.mark.parametrize("kind", MATRICES)
def test_matrix_is_read_whatever_its_layout(db, kind):
    matrix, ids = MATRICES[kind](), np.arange(300)
    loads = {
        "bare": lambda ns: ns.load(matrix),
        "parts": lambda ns: ns.load(iter(np.array_split(matrix, 3))),
        "columns": lambda ns: ns.load({"id": ids, "vector": matrix}),
        "write": lambda ns: ns.write(upsert_columns={"id": ids, "vector": matrix}, distance_metric="cosine_distance"),
        "rows": lambda ns: ns.load({"id": id, "vector": matrix[id]} for id in ids),
    }
    for name, load in loads.items():
        load(ns := db.namespace(name))
        table = ns.query(**EVERYTHING).to_arrow()
        assert table["id"].to_pylist() == ids.tolist()
        assert np.array_equal(table["vector"].to_pylist(), VECTORS), name
    assert ns.query_many(matrix[:5], limit=1).to_numpy()[0].tolist() == [[0], [1], [2], [3], [4]]


def test_second_matrix_does_not_replace_the_first(ns):
    first, second = np.array_split(VECTORS, 2)
    for _ in range(2):
        ns.load(first)
    with pytest.raises(elacsym.BadRequestError, match="row_offset"):
        ns.load(second)
    ns.load(second, row_offset=len(first))
    table = ns.query(**EVERYTHING).to_arrow()
    assert table["id"].to_pylist() == list(range(300))
    assert np.array_equal(table["vector"].to_pylist(), VECTORS)


def test_many_queries_equal_single_ones(ns):
    ns.load({"id": np.arange(300), "vector": VECTORS, "shelf": np.arange(300) % 3}, distance_metric="euclidean_squared")
    options = {"limit": 5, "filters": ("shelf", "Eq", 1)}
    responses = ns.query_many(VECTORS[:40], **options)
    assert [one.rows for one in responses] == [
        ns.query(rank_by=("vector", "ANN", vector), **options).rows for vector in VECTORS[:40]
    ]
    ids, distances = responses.to_numpy()
    exact = ((VECTORS[:40, None] - VECTORS[None, 1::3]) ** 2).sum(2)
    assert np.array_equal(ids, exact.argsort()[:, :5] * 3 + 1)
    assert np.allclose(distances, np.sort(exact)[:, :5], atol=1e-4)
    assert responses.to_pandas()["$query"].tolist() == np.repeat(range(40), 5).tolist()
    with pytest.raises(elacsym.BadRequestError, match="query 1"):
        ns.query_many([VECTORS[0], VECTORS[1, :4]], limit=1)
    with pytest.raises(TypeError, match="one vector"):
        ns.query_many(VECTORS[0], limit=1)


def test_chunks_may_differ_in_their_types(ns):
    chunks = [pd.DataFrame({"n": [None, None]}), pd.DataFrame({"n": [1, 2]}), pd.DataFrame({"n": [2.5]})]
    assert ns.load(chunks, number_rows=True).rows_upserted == 5
    assert ns.query(**EVERYTHING).to_arrow().to_pydict() == {"id": [1, 2, 3, 4, 5], "n": [None, None, 1, 2, 2.5]}


def test_files_are_loaded_by_their_names(db, tmp_path):
    pq.write_table(TABLE.select(["id", "title"]), tmp_path / "books.parquet")
    text = "isbn;title\n1;naïve\n2;\n3;a title of more than twelve bytes\n"
    (tmp_path / "books.csv.gz").write_bytes(gzip.compress(text.encode("utf-8-sig")))
    db.namespace("a").load(tmp_path / "books.parquet")
    db.namespace("b").load(str(tmp_path / "books.csv.gz"), id="isbn")
    for name in "ab":
        assert db.namespace(name).query(**EVERYTHING).to_arrow()["title"].to_pylist() == COLUMNS["title"]
        assert [row.id for row in db.namespace(name).query(search="twelve", limit=5).rows] == [3]


@pytest.mark.parametrize(
    ("data", "options", "exception", "message"),
    [
        ("missing.csv", {}, FileNotFoundError, "missing.csv"),
        (".", {}, IsADirectoryError, "pyarrow.dataset"),
        (__file__, {}, elacsym.BadRequestError, "Chunker"),
        (b"id\n1\n", {}, TypeError, "found bytes"),
        (VECTORS[0], {}, TypeError, "one vector in each row"),
        ({"id": 1}, {}, TypeError, "rows in a list"),
        ({"id": [1], "vector": VECTORS}, {}, ValueError, "equal length"),
        (pd.DataFrame({"isbn": [1]}), {}, elacsym.BadRequestError, "id"),
        (np.full((2, 8), np.nan), {}, elacsym.BadRequestError, "vector"),
        (np.ma.masked_less(VECTORS[:1], 0), {}, ValueError, "masked"),
        ([{"id": 1, "price": np.nan}], {}, elacsym.BadRequestError, "line 1.*`price`: found NaN"),
        (TABLE, {"metric": "cosine"}, elacsym.BadRequestError, "distance_metric"),
    ],
)
def test_wrong_input_of_a_load_is_named(ns, data, options, exception, message):
    with pytest.raises(exception, match=message):
        ns.load(data, **options)
    assert not ns.exists()


def test_failing_source_does_not_pass_for_a_whole_file(ns):
    def rows():
        yield from ({"id": id} for id in range(1000))
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        ns.load(rows())
    assert ns.load([{"id": 1}, {"id": -1}], on_error="skip").errors[0].line == 2


def test_load_shows_progress_only_to_a_person(ns, capsys):
    ns.load(VECTORS)
    assert capsys.readouterr().err == ""
    ns.load(VECTORS, progress=True)
    assert capsys.readouterr().err.endswith("\rloading `books`: 300 of 300 rows, 0 MB\n")
