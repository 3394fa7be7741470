"""The same calls give the same results in process and through the official client."""

import concurrent.futures
import copy
import datetime
import inspect
import itertools
import pickle
import uuid

import elacsym
import numpy as np
import pytest
import turbopuffer

# The client's models do not know our default tokenizer.
pytestmark = pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")

# Times, and counts of cache hits.
VARYING = {"performance", "created_at", "updated_at", "last_write_at", "request_id", "token"}
ROWS = [
    {
        "id": number,
        "vector": [number / 10, 1 - number / 10, 0.1],
        "title": title,
        "year": 1990 + number,
        "price": number + 0.1,
        "tags": ["old", f"shelf {number % 2}"],
        "is_lent": number % 3 == 0,
        "added": datetime.datetime(2024, 1, 1 + number, 12, 30, tzinfo=datetime.UTC),
        "copy": uuid.UUID(int=number),
        "note": None if number % 2 else "“naïve” 東京 🦀",
    }
    for number, title in enumerate(["rust in action", "the rust book", "gardens", "rust never sleeps", "sea", "hills"])
]
SCHEMA = {"title": {"type": "string", "full_text_search": True}, "added": "datetime", "copy": "uuid"}
NEAREST = {"rank_by": ("vector", "ANN", [0.2, 0.8, 0.1]), "limit": 3}
BY_WORDS = {"rank_by": ("title", "BM25", "rust"), "top_k": 3, "include_attributes": ["title"]}
EVERYTHING = {"rank_by": ("id", "asc"), "limit": 100, "include_attributes": True}


def plain(value):
    if hasattr(value, "to_dict"):
        value = value.to_dict(mode="json") if isinstance(value, turbopuffer.BaseModel) else value.to_dict()
    if isinstance(value, dict):
        return {name: plain(item) for name, item in value.items() if name not in VARYING}
    return [plain(item) for item in value] if isinstance(value, list) else value


@pytest.fixture
def clients(elacsym_server, db):
    clients = turbopuffer.Turbopuffer(base_url=elacsym_server.url, api_key="any", max_retries=0), db
    for client in clients:
        rows = [row | {"copy": str(row["copy"])} for row in ROWS] if client is not db else ROWS
        client.namespace("books").write(upsert_rows=rows, schema=SCHEMA, distance_metric="cosine_distance")
    return clients


CALLS = {
    "nearest": ("query", NEAREST),
    "everything": ("query", EVERYTHING),
    "words": ("query", BY_WORDS),
    "base64": ("query", NEAREST | {"include_attributes": ["vector"], "vector_encoding": "base64"}),
    "filter": ("query", EVERYTHING | {"filters": ("And", [("year", "Gte", 1992), ("tags", "Contains", "shelf 1")])}),
    "no filter": ("query", EVERYTHING | {"filters": None}),
    "date": ("query", EVERYTHING | {"filters": ("added", "Lt", ROWS[2]["added"])}),
    "no match": ("query", NEAREST | {"filters": ("year", "Lt", 0)}),
    "count": ("query", {"aggregate_by": {"n": ("Count",), "sum": ("Sum", "year")}}),
    "groups": ("query", {"aggregate_by": {"n": ("Count",)}, "group_by": ["is_lent"], "limit": 5}),
    "search": ("query", {"limit": 2, "extra_body": {"search": "rust -book"}}),
    "several": ("multi_query", {"queries": [NEAREST, BY_WORDS, {"aggregate_by": {"n": ("Count",)}}]}),
    "fused": ("multi_query", {"queries": [NEAREST, BY_WORDS], "rerank_by": ("RRF",)}),
    "schema": ("schema", {}),
    "new schema": ("update_schema", {"schema": {"note": {"type": "string", "filterable": False}}}),
    "metadata": ("metadata", {}),
    "read only": ("update_metadata", {"read_only": True}),
    "exists": ("exists", {}),
    "recall": ("recall", {"rank_by": NEAREST["rank_by"], "top_k": 2, "include_ground_truth": True}),
    "columns": ("write", {"upsert_columns": {"id": [7, 8], "vector": [[1, 0, 0], [0, 1, 0]], "year": [1, None]}}),
    "patch": ("write", {"patch_rows": [{"id": 2, "note": None, "year": 5}], "return_affected_ids": True}),
    "patch columns": ("write", {"patch_columns": {"id": [0, 99], "note": [None, "x"]}}),
    "patch by filter": ("write", {"patch_by_filter": {"filters": ("year", "Lt", 1992), "patch": {"price": 1.5}}}),
    "deletes": ("write", {"deletes": [1, 2], "delete_condition": ("is_lent", "Eq", False)}),
    "delete by filter": ("write", {"delete_by_filter": ("tags", "Contains", "shelf 0")}),
}


@pytest.mark.parametrize("name", CALLS)
def test_call_gives_the_result_of_the_official_client(clients, name):
    method, arguments = CALLS[name]
    namespaces = [client.namespace("books") for client in clients]
    official, ours = (plain(getattr(ns, method)(**arguments)) for ns in namespaces)
    assert ours == official
    official, ours = (plain(ns.query(**EVERYTHING)) for ns in namespaces)
    assert ours == official


def test_query_takes_nothing_from_the_one_before(clients):
    filters = ["year", "Gte", 1992]
    queries = [
        NEAREST,
        NEAREST | {"rank_by": ("vector", "ANN", [1, 0, 0])},
        NEAREST | {"limit": 2},
        NEAREST | {"filters": filters},
        NEAREST | {"filters": filters, "rank_by": ("vector", "kNN", [0.5, 0, 1])},
        NEAREST | {"include_attributes": ["title"]},
        NEAREST | {"include_attributes": True},
        BY_WORDS,
    ]
    remote, local = (client.namespace("books") for client in clients)
    for before, query in itertools.product(queries, repeat=2):
        local.query(**before)
        # The same list with other contents.
        filters[2] = 1992 + (filters[2] + 1) % 3
        assert plain(local.query(**query)) == plain(remote.query(**query))


def outcome(namespace, arguments):
    try:
        return namespace.query(**arguments).rows
    except (elacsym.Error, TypeError) as error:
        return repr(error)


def outcome_on_a_new_thread(namespace, arguments):
    with concurrent.futures.ThreadPoolExecutor(1) as thread:
        return thread.submit(outcome, namespace, arguments).result()


def test_repeated_query_gives_the_rows_or_the_error_of_a_first_one(clients):
    books, shared = clients[1].namespace("books"), [0.5, 0.0, 1.0]
    floats = np.array([0.0, 1.0, 0.5])
    lists = [shared, [1, 0.5, 0], [True, 0.0, 1.0], [1.0, 0.0], [], [np.nan] * 3, [1.0] * 20_000]
    tuples = [(1.0, 0.0, 0.5), (1.0, "0", 0.5)]
    arrays = [floats, *map(floats.astype, ["f4", "f2", ">f4"]), floats[::-1], floats[None], floats[:0], np.ones(20_000)]
    others = [np.array([1, np.inf, 0], "f4"), np.ma.masked_equal(floats, 1), "AACAPwAAAAAAAAAA", None]
    vectors = [*lists, *tuples, *arrays, *others]
    query = {"rank_by": ("vector", "ANN", shared), "limit": 1}
    queries = [
        *(query | {"rank_by": ("vector", "ANN", vector)} for vector in vectors),
        *(query | {"limit": limit} for limit in (1.0, True, 2, np.int64(2), {"total": 1}, {"total": 2})),
        *(query | {"filters": ("year", "In", years)} for years in ([1992], [1992, 1993], [[1992]], list(range(1993)))),
        query | {"timeout": 60},
        query | {"extra_body": {"rank_by": ("vector", "ANN", floats)}},
        query | {"rank_by": ("vector", "ANN", floats), "extra_body": {"rank_by": query["rank_by"]}},
        *(
            {
                "rank_by": ("vector", "ANN", near),
                "limit": 1,
                "compute_attributes": {"far": ("vector", "VectorDist", far)},
            }
            for near, far in itertools.product([shared, [0.0, 1.0, 0.5]], repeat=2)
        ),
    ]
    expected = [outcome_on_a_new_thread(books, arguments) for arguments in queries]
    assert all(isinstance(rows, list) for rows in expected[-7:]), expected[-7:]
    for before in queries:
        for arguments, first_outcome in zip(queries, expected, strict=True):
            outcome(books, before)
            assert outcome(books, arguments) == first_outcome, (before, arguments)


def test_repeated_query_tells_dates_and_uuids_by_their_text(clients):
    notes = clients[1].namespace("notes")
    noon = datetime.datetime(2020, 1, 1, 12, tzinfo=datetime.UTC)
    same_instant = noon.astimezone(datetime.timezone(datetime.timedelta(hours=1)))
    values = [noon, same_instant, noon.date(), uuid.UUID(int=1), uuid.UUID(int=2)]
    rows = [{"id": index, "vector": [1, 0], "text": value} for index, value in enumerate(values)]
    notes.write(upsert_rows=rows, distance_metric="cosine_distance", schema={"text": "string"})
    for indexes in itertools.product(range(len(values)), repeat=2):
        for index in indexes:
            found = notes.query(rank_by=("vector", "ANN", [1.0, 0.0]), filters=("text", "Eq", values[index]), limit=9)
            assert [row.id for row in found.rows] == [index]


def test_query_reads_each_iterator_once(clients):
    books = clients[1].namespace("books")
    for ids in [1, 2], [1, 2], [3]:
        rows = books.query(rank_by=("vector", "ANN", iter([1, 0, 0])), filters=("id", "In", iter(ids)), limit=9).rows
        assert sorted(row.id for row in rows) == ids


def test_query_behaves_like_a_method_written_in_python(clients):
    books = clients[1].namespace("books")
    expected = books.query(**NEAREST).rows
    arguments = NEAREST | {"limit": 1, "timeout": 60, "extra_body": {"limit": 3}}
    assert copy.copy(books).query(**arguments).rows == expected
    assert arguments["limit"] == 1
    assert books.query(**NEAREST, timeout=None, extra_body=None).rows == expected
    assert list(inspect.signature(books.query).parameters) == ["timeout", "extra_body", "fields"]
    with pytest.raises(TypeError, match="only keyword arguments"):
        books.query(NEAREST)
    with pytest.raises(TypeError, match="`timeout`: expected seconds or None, found '1s'"):
        books.query(**NEAREST, timeout="1s")


@pytest.mark.parametrize("ids", [[0, 2**64 - 1], ["a", "東京 \\"], [str(uuid.UUID(int=n)) for n in (1, 2**127)]])
@pytest.mark.parametrize("scale", [1e-20, 1, 1e15])
def test_row_has_the_same_id_and_distance_with_and_without_attributes(ns, ids, scale):
    schema = {"id": "uuid"} if len(str(ids[0])) == 36 else {}
    columns = {"id": ids, "vector": [[0.1 * scale, 0], [0, 0.7 * scale]], "year": [1, 2]}
    ns.write(upsert_columns=columns, schema=schema, distance_metric="euclidean_squared")
    for rank_by in ("vector", "ANN", [0, 0]), ("id", "asc"):
        bare, full = (ns.query(rank_by=rank_by, limit=2, include_attributes=names).rows for names in ([], ["year"]))
        assert [row.to_dict() | {"year": year} for row, year in zip(bare, (1, 2), strict=True)] == [
            row.to_dict() for row in full
        ]
        assert {row.id for row in bare} == set(ids)


REFUSALS = {
    "cursor": ("query", NEAREST | {"extra_body": {"cursor": True}}),
    "dimensions": ("query", {"rank_by": ("vector", "ANN", [1, 2]), "limit": 1}),
    "operator": ("query", EVERYTHING | {"filters": ("year", "Like", 1)}),
    "unknown field": ("query", NEAREST | {"extra_body": {"limt": 1}}),
    "type": ("write", {"upsert_rows": [{"id": 9, "vector": [1, 0, 0], "year": "old"}]}),
    "no id": ("write", {"upsert_rows": [{"vector": [1, 0, 0]}]}),
    "same id": ("write", {"patch_rows": [{"id": 1, "year": 1}, {"id": 1, "year": 2}]}),
    "lengths": ("write", {"patch_columns": {"id": [1, 2], "year": [1]}}),
    "nothing": ("write", {}),
    "branch": ("branch_from", {"source_namespace": "missing"}),
}


@pytest.mark.parametrize("name", REFUSALS)
def test_refusal_raises_the_exception_of_the_official_client_and_changes_nothing(clients, name):
    method, arguments = REFUSALS[name]
    remote, local = (client.namespace("books") for client in clients)
    before = plain(local.query(**EVERYTHING))
    with pytest.raises(turbopuffer.APIStatusError) as official:
        getattr(remote, method)(**arguments)
    with pytest.raises(getattr(elacsym, official.type.__name__)) as ours:
        getattr(local, method)(**arguments)
    assert (ours.value.status_code, ours.value.type) == (official.value.status_code, official.value.body["type"])
    assert str(pickle.loads(pickle.dumps(ours.value))) == str(ours.value) != ""
    assert plain(local.query(**EVERYTHING)) == before


def test_results_have_the_attributes_of_the_official_models(clients):
    def observe(client):
        ns = client.namespace("books")
        response, metadata = ns.query(**BY_WORDS), ns.metadata()
        row, written = response.rows[0], ns.write(deletes=[5])
        client.namespace("copy").copy_from(source_namespace="books")
        client.namespace("branch").branch_from(source_namespace="books")
        client.namespace("copy").delete_all()
        return [
            (row.id, row.title, row["title"], row["$dist"], row.vector, "title" in row, "year" in row, row.model_extra),
            (row.model_dump(), getattr(row, "year", None), response.aggregations),
            (response.performance.approx_namespace_size, response.billing.billable_logical_bytes_returned),
            (metadata.schema_["title"].full_text_search["k1"], metadata.schema_["year"].type, metadata.index.status),
            (type(metadata.created_at), metadata.approx_row_count, metadata.pinning),
            (written.rows_affected, written.rows_deleted, written.rows_upserted, written.status),
            [summary.id for summary in client.namespaces(page_size=1)],
            (client.namespace("copy").exists(), ns.id, ns.hint_cache_warm().status),
            bool(ns.explain_query(**NEAREST).plan_text),
        ]

    official, ours = map(observe, clients)
    assert ours == official


def test_responses_can_be_pickled(clients):
    ns = clients[1].namespace("books")
    for response in (ns.query(**BY_WORDS), ns.multi_query(queries=[NEAREST]), ns.metadata()):
        assert pickle.loads(pickle.dumps(response)) == response


def test_numpy_values_are_written_and_filtered_like_plain_ones(ns):
    row = {"id": np.uint64(2**63), "vector": np.array([1, 2], "float16"), "n": np.int32(3), "x": np.float32(0.1)}
    row |= {"is_new": np.True_, "name": np.str_("a"), "day": np.datetime64("2024-05-06T07:08:09.123456789")}
    ns.write(upsert_rows=[row], schema={"day": "datetime"}, distance_metric="euclidean_squared")
    query = np.array([9, 1, 9, 2.0])[1::2]
    rows = ns.query(
        rank_by=("vector", "ANN", query), filters=("n", "In", np.arange(5)), limit=np.int64(1), include_attributes=True
    ).rows
    expected = {"id": 2**63, "$dist": 0, "vector": [1, 2], "n": 3, "x": 0.1, "is_new": True, "name": "a"}
    assert rows[0].to_dict() == expected | {"day": "2024-05-06T07:08:09.123000000Z"}


@pytest.mark.parametrize(
    ("value", "exception", "message"),
    [
        (float("nan"), elacsym.BadRequestError, "use None"),
        (2**64, elacsym.BadRequestError, "64 bits"),
        (object(), TypeError, "found object"),
        (1j, TypeError, "found complex"),
        ({1: 2}, TypeError, "a str as a key"),
        (np.timedelta64(1, "s"), TypeError, "found timedelta64"),
    ],
)
def test_value_without_a_meaning_is_refused(ns, value, exception, message):
    with pytest.raises(exception, match=message):
        ns.write(upsert_rows=[{"id": 1, "value": value}])
    assert not ns.exists()


def test_text_is_not_taken_for_a_list_of_its_characters(ns):
    ns.write(upsert_columns={"id": iter("abc")})
    for fields in ({"deletes": "abc"}, {"upsert_columns": {"id": "xy"}}, {"patch_columns": {"id": ["a"], "note": "x"}}):
        with pytest.raises(TypeError, match="found str"):
            ns.write(**fields)
    assert [row.to_dict() for row in ns.query(**EVERYTHING).rows] == [{"id": id} for id in "abc"]


def test_list_that_contains_itself_is_refused(ns):
    items = []
    items.append(items)
    with pytest.raises(elacsym.BadRequestError, match="nested"):
        ns.write(upsert_rows=[{"id": 1, "items": items}])


@pytest.mark.parametrize("name", ["../x", "a/b", "a?b", "a b"])
def test_name_of_a_namespace_stays_a_name(db, name):
    for call in (lambda ns: ns.metadata(), lambda ns: ns.write(deletes=[1]), lambda ns: ns.query(**EVERYTHING)):
        with pytest.raises(elacsym.BadRequestError) as refusal:
            call(db.namespace(name))
        assert refusal.value.type == "invalid_namespace_name"


def test_idempotency_key_commits_once(ns):
    first = ns.write(upsert_rows=[{"id": 1, "n": 1}], idempotency_key="k")
    ns.write(patch_rows=[{"id": 1, "n": 2}])
    assert ns.write(upsert_rows=[{"id": 1, "n": 1}], idempotency_key="k").seq == first.seq
    with pytest.raises(elacsym.APIStatusError, match="used before"):
        ns.write(upsert_rows=[{"id": 1, "n": 3}], idempotency_key="k")
    assert ns.query(**EVERYTHING).rows[0].n == 2


def test_wrong_setting_and_closed_database_are_named(tmp_path):
    with pytest.raises(elacsym.BadRequestError, match="cache.memory"):
        elacsym.open(tmp_path, {"cache": {"memroy": "1GiB"}})
    with elacsym.open(tmp_path / "données #1 100%") as db:
        ns = db.namespace("books")
        ns.write(upsert_rows=[{"id": 1}])
        response = ns.query(**EVERYTHING)
    assert [path.name for path in tmp_path.iterdir()] == ["données #1 100%"]
    assert response.rows[0].id == 1
    with pytest.raises(elacsym.ClosedError):
        ns.query(**EVERYTHING)
    db.close()
