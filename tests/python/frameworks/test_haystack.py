import asyncio
import copy
import dataclasses
import datetime
import math
import random

import elacsym
import pytest
from elacsym._frameworks import collection, metadata
from elacsym.haystack import (
    ElacsymBM25Retriever,
    ElacsymDocumentStore,
    ElacsymEmbeddingRetriever,
    ElacsymHybridRetriever,
)
from elacsym.haystack._documents import to_entry
from haystack import Document, Pipeline
from haystack.core.errors import SerializationError
from haystack.dataclasses import ByteStream, SparseEmbedding
from haystack.document_stores.errors import DocumentStoreError, DuplicateDocumentError
from haystack.document_stores.types import DuplicatePolicy
from haystack.errors import FilterError
from haystack.testing import document_store as suites
from haystack.testing import document_store_async as async_suites
from haystack.utils import Secret
from haystack.utils.filters import document_matches_filter


@pytest.fixture
def store(location, namespace_name):
    store = ElacsymDocumentStore(location, namespace_name)
    yield store
    store.close()


@pytest.fixture
def embedded(shared_server, namespace_name):
    return ElacsymDocumentStore(shared_server.database, namespace_name)


def by_id(documents):
    return sorted(documents, key=lambda document: document.id)


def ids(documents):
    return [document.id for document in documents]


def where(field, operator, value):
    return {"field": field, "operator": operator, "value": value}


class Suite:
    @pytest.fixture
    def document_store(self, store):
        return store

    @staticmethod
    def assert_documents_are_equal(received, expected):
        assert by_id(received) == by_id(expected)


class TestStore(
    Suite,
    suites.DocumentStoreBaseExtendedTests,
    suites.CountDocumentsByFilterTest,
    suites.CountUniqueMetadataByFilterTest,
    suites.GetMetadataFieldMinMaxTest,
    suites.GetMetadataFieldsInfoTest,
    suites.GetMetadataFieldUniqueValuesTest,
):
    def test_write_documents(self, document_store):
        assert document_store.write_documents([Document(id="1")]) == 1
        with pytest.raises(DuplicateDocumentError):
            document_store.write_documents([Document(id="2"), Document(id="1")])
        assert ids(document_store.filter_documents()) == ["1"]


class TestAsyncStore(
    Suite,
    async_suites.CountDocumentsAsyncTest,
    async_suites.CountDocumentsByFilterAsyncTest,
    async_suites.CountUniqueMetadataByFilterAsyncTest,
    async_suites.DeleteAllAsyncTest,
    async_suites.DeleteByFilterAsyncTest,
    async_suites.DeleteDocumentsAsyncTest,
    async_suites.FilterDocumentsAsyncTest,
    async_suites.GetMetadataFieldMinMaxAsyncTest,
    async_suites.GetMetadataFieldsInfoAsyncTest,
    async_suites.GetMetadataFieldUniqueValuesAsyncTest,
    async_suites.UpdateByFilterAsyncTest,
    async_suites.WriteDocumentsAsyncTest,
):
    @pytest.mark.asyncio
    async def test_write_documents_async(self, document_store):
        assert await document_store.write_documents_async([Document(id="1")]) == 1
        with pytest.raises(DuplicateDocumentError):
            await document_store.write_documents_async([Document(id="1")])


VALUES = [
    *(None, True, False, 0, -0.0, 1, 1.0, 1.5, -3, 2**53 - 1, 2**53, 2**53 + 1, -(2**53) - 1, -(2**70), 10**400, 1e300),
    *(math.inf, -math.inf, "", "1", "a", "é\n\0", "\ud800", "x" * 5000, "x" * 5001, [], [1], [1.0], ["a", None, [2]]),
    *({}, {"b": 1}, {"b": "2020-01-01", "c": {"d": None}}, {"b.c": 2}),
    *("2020-01-01", "2020-01-01T00:00:00", "2020-01-01T00:00:00.000001", "2020-01-01T02:00:00+02:00"),
    *("2020-01-01T00:00:00Z", "2019-12-31T23:00:00-05:00", "0001-01-01", "9999-12-31"),
]


def test_documents_come_back_unchanged(store):
    names = ["", "id", "vector", "$dist", "a.b", "a/b", "名" * 2000]
    documents = [
        *(Document(id=f"value-{number}", meta={"a": value}) for number, value in enumerate(VALUES)),
        *(Document(id=id, content="") for id in ("~", "é" * 33, "x" * 64, "x" * 65, "x" * 9000, "7", "\ud800")),
        Document(id=collection.row_id("x" * 65), meta=dict.fromkeys(names, 1)),
        Document(id="blob", blob=ByteStream(bytes(range(256)), {"page": [1]}, "image/png"), score=0.25),
        Document(id="empty", blob=ByteStream(b""), embedding=[], sparse_embedding=SparseEmbedding([], [])),
        Document(id="sparse", content="a \ud800 b", sparse_embedding=SparseEmbedding([7, 2], [0.1, -1e-9])),
        Document(id="float64", embedding=[0.1, 1 / 3]),
        Document(id="float32", embedding=[0.10000000149011612, 3.0]),
        Document(id="zero", embedding=[0.0, 0.0]),
    ]
    assert store.write_documents(documents) == len(documents)
    stored = by_id(store.filter_documents())
    assert stored == by_id(documents)
    # Equality takes 1, 1.0 and True for the same.
    assert [repr(document.meta) for document in stored] == [repr(document.meta) for document in by_id(documents)]
    for name in set(names) - {"a.b"}:
        assert store.count_documents_by_filter(where(f"meta.{name}", "==", 1)) == 1
    store.delete_documents(ids(documents) * 2)
    assert store.count_documents() == 0


def test_metadata_outside_json_is_converted_or_refused(embedded):
    embedded.write_documents([Document(id="1", meta={"range": (0, 4), "on": datetime.date(2020, 1, 2), "x": math.nan})])
    [document] = embedded.filter_documents(where("meta.on", ">", datetime.datetime(2020, 1, 1)))
    assert repr(document.meta) == "{'range': [0, 4], 'on': '2020-01-02', 'x': nan}"
    assert embedded.filter_documents(where("meta.x", "<", 1)) == []
    with pytest.raises(ValueError, match="metadata of `2`"):
        embedded.write_documents([Document(id="2", meta={"x": object()})])


def random_filter(rng, depth):
    if depth and rng.random() < 0.6:
        conditions = [random_filter(rng, depth - 1) for _ in range(rng.randrange(4))]
        return {"operator": rng.choice(["AND", "OR", "NOT"]), "conditions": conditions}
    field = rng.choice(["meta.any", "any", "meta.any.b", "meta.number", "meta.date", "meta.absent"])
    operator = rng.choice(["==", "!=", "in", "not in", ">", ">=", "<", "<="])
    pool = {"meta.number": NUMBERS, "meta.date": DATES}.get(field, VALUES)
    return where(field, operator, rng.sample(pool, rng.randrange(4)) if "in" in operator else rng.choice(pool))


NUMBERS = [None, *(value for value in VALUES if isinstance(value, int | float))]
DATES = [None, *(value for value in VALUES if metadata.parse_date(value))]


@pytest.mark.parametrize("is_flushed", [False, True])
def test_filters_agree_with_haystack_or_are_refused(embedded, shared_server, namespace_name, is_flushed):
    documents = [
        Document(id=f"{n:02}", meta={"any": value, "number": NUMBERS[n % len(NUMBERS)], "date": DATES[n % len(DATES)]})
        for n, value in enumerate(VALUES)
    ]
    embedded.write_documents(documents)
    if is_flushed:
        shared_server.database.namespace(namespace_name).flush()

    def check(filters):
        found = ids(embedded.filter_documents(filters))
        for document in documents:
            try:
                is_match = document_matches_filter(filters, document)
            except (FilterError, TypeError, OverflowError):
                continue
            assert (document.id in found) == is_match, (filters, document.meta)

    for field, pool in ("number", NUMBERS), ("date", DATES):
        for value in pool:
            for operator in ">", ">=", "<", "<=":
                check(where(field, operator, value))
    for value in VALUES:
        check(where("any", "==", value))
    rng, refused = random.Random(is_flushed), 0
    for _ in range(80):
        try:
            check(random_filter(rng, 2))
        except FilterError:
            refused += 1
    assert 0 < refused < 40


def test_filter_is_refused_only_if_a_document_depends_on_it(store):
    store.write_documents([Document(id="1", meta={"year": 2020, "ok": True}), Document(id="2", meta={"year": "2021"})])
    recent = where("meta.year", ">", 2000)
    for call in store.filter_documents, store.delete_by_filter, store.count_documents_by_filter:
        with pytest.raises(FilterError, match="`2`"):
            call({"operator": "NOT", "conditions": [recent]})
    assert ids(store.filter_documents({"operator": "AND", "conditions": [recent, where("ok", "==", True)]})) == ["1"]


def test_booleans_are_neither_counted_as_numbers_nor_ordered_with_texts(embedded):
    values = [True, 1, 1.0, False, 0, 0, "unknown"]
    embedded.write_documents([Document(id=str(n), meta={"v": value}) for n, value in enumerate(values)])
    assert embedded.count_unique_metadata_by_filter({}, ["v"]) == {"v": 6}
    assert embedded.get_metadata_field_unique_values("v")[1] == 6
    with pytest.raises(FilterError, match="`6`"):
        embedded.filter_documents(where("meta.v", ">", False))


def test_fields_outside_meta_are_compared_or_refused(embedded):
    embedded.write_documents([Document(id="a" * 99, content="x" * 9000, embedding=[1.0]), Document(id="b")])
    assert ids(embedded.filter_documents(where("id", "in", ["a" * 99, 5]))) == ["a" * 99]
    assert ids(embedded.filter_documents(where("content", "!=", "x" * 9000))) == ["b"]
    assert ids(embedded.filter_documents(where("embedding", "==", None))) == ["b"]
    for filters in where("id", ">", 1), where("embedding", "==", [1.0]), where("author.name", "==", "x"), {}:
        with pytest.raises(FilterError):
            embedded.delete_by_filter(filters)


def test_metadata_beyond_the_index_is_kept_and_not_filtered(embedded):
    keys = {f"key{number}": number for number in range(4200)}
    documents = [Document(id="map", meta={"map": keys}), Document(id="wide", meta=keys)]
    embedded.write_documents(documents)
    assert embedded.filter_documents() == documents
    assert ids(embedded.filter_documents(where("meta.key4000", "==", 4000))) == ["wide"]
    assert len(embedded._collection.schema()) < 20
    for field in "meta.map.key5", "meta.key4199":
        with pytest.raises(FilterError):
            embedded.filter_documents(where(field, "!=", 5))


def write_with_columns(store, documents):
    """Writes rows as the store did before format level 13."""
    collection = store._collection
    types = {"text": "string", "number": "float", "clock": "int", "instant": "int", "digest": "string"}
    schema = {name: options for name, options in collection._fixed_schema.items() if name not in ("keys", "unindexed")}
    schema["columns"], rows = "[]string", []
    for document in documents:
        row = collection._to_row(to_entry(document, True), {})
        keys = row.pop("keys")
        del row["unindexed"]
        schema |= {key: types[key.partition(":")[0]] for key in keys}
        times = {key: int(value[1:]) - 2**63 for key, value in keys.items() if schema[key] == "int"}
        rows.append(row | keys | times | {"columns": list(keys)})
    collection.connection.write(upsert_rows=rows, schema=schema)


def test_rows_with_a_column_for_each_key_are_filtered_and_updated_beside_newer_ones(store):
    metas = [{"year": 1950, "at": "2020-01-01T00:00:00Z"}, {"year": 1990, "by": {"name": "Ann"}}, {}]
    documents = [Document(id=f"{age}{n}", meta=meta) for age in ("a", "b") for n, meta in enumerate(metas)]
    filters = [where("meta.year", operator, 1960) for operator in ("<", ">=", "!=")]
    filters += [where("meta.at", "<", "2021-01-01"), where("meta.by.name", "in", ["Ann"]), where("meta.new", "!=", 1)]

    def check(documents):
        assert store.filter_documents() == documents
        for one in filters:
            expected = [document for document in documents if document_matches_filter(one, document)]
            assert store.filter_documents(one) == expected, one

    write_with_columns(store, documents[:3])
    check(documents[:3])
    assert store.update_by_filter(where("meta.year", "==", 1990), {"year": 1900}) == 1
    documents[1] = Document(id="a1", meta=metas[1] | {"year": 1900})
    store.write_documents(documents[3:])
    check(documents)


def test_document_newer_than_the_schema_is_not_deleted_by_a_negation(embedded, monkeypatch):
    write_with_columns(embedded, [Document(id="old")])
    schema = embedded._collection.schema()
    embedded.write_documents([Document(id="new", meta={"keep": "yes"})])
    monkeypatch.setattr(embedded._collection, "schema", lambda: schema)
    assert embedded.delete_by_filter(where("meta.keep", "!=", "yes")) == 1
    assert ids(embedded.filter_documents()) == ["new"]


def test_results_span_pages_and_writes_span_batches(store, monkeypatch):
    monkeypatch.setattr(collection, "PAGE_ROWS", 7)
    monkeypatch.setattr(collection, "BATCH_ROWS", 11)
    monkeypatch.setattr(collection, "GROUPS_MAX", 1)
    documents = [Document(id=f"{number:02}", meta={"n": number}) for number in range(30)]
    assert store.write_documents(documents) == 30
    assert store.filter_documents() == documents
    assert store.update_by_filter(where("n", ">=", 5), {"n": "many"}) == 25
    assert store.get_metadata_field_unique_values("n") == ([0, 1, 2, 3, 4, "many"], 6)
    assert store.count_documents_by_filter(where("n", "==", 9)) == 0
    assert store.get_metadata_fields_info() == {"n": {"type": "mixed"}}


def test_repeated_ids_in_one_write_follow_the_policy(embedded):
    twice = [Document(id="1", content="first"), Document(id="1", content="last")]
    with pytest.raises(DuplicateDocumentError):
        embedded.write_documents(twice, DuplicatePolicy.FAIL)
    assert embedded.write_documents(twice, DuplicatePolicy.SKIP) == 1
    assert embedded.filter_documents() == twice[:1]
    embedded.write_documents(twice, DuplicatePolicy.OVERWRITE)
    assert embedded.filter_documents() == twice[1:]


def before_first_call(monkeypatch, target, name, action):
    original = getattr(target, name)

    def intercept(*arguments, **options):
        monkeypatch.setattr(target, name, original)
        action()
        return original(*arguments, **options)

    monkeypatch.setattr(target, name, intercept)


def test_insert_keeps_a_concurrent_document(store, monkeypatch):
    theirs = Document(id="1", content="theirs")
    before_first_call(monkeypatch, store._collection, "write", lambda: store.write_documents([theirs]))
    with pytest.raises(DuplicateDocumentError):
        store.write_documents([Document(id="1", content="ours")])
    assert store.filter_documents() == [theirs]


def test_update_keeps_concurrent_changes(store, monkeypatch):
    documents = [Document(id=id, content=id, embedding=[0.1], meta={"state": "draft"}) for id in "abc"]
    store.write_documents(documents)

    def interfere():
        store.update_by_filter(where("id", "==", "a"), {"seen": True})
        store.update_by_filter(where("id", "==", "b"), {"state": "gone"})

    before_first_call(monkeypatch, store._collection, "patch", interfere)
    assert store.update_by_filter(where("state", "==", "draft"), {"state": "done"}) == 2
    metas = [{"state": "done", "seen": True}, {"state": "gone"}, {"state": "done"}]
    assert store.filter_documents() == [dataclasses.replace(d, meta=m) for d, m in zip(documents, metas, strict=True)]


def test_update_is_split_if_its_documents_are_too_large(embedded, monkeypatch):
    embedded.write_documents([Document(id=id) for id in "abcde"])
    write = embedded._collection.connection.write

    def write_few(**body):
        if len(body["patch_rows"]) > 2:
            raise elacsym.APIStatusError(413, {})
        return write(**body)

    monkeypatch.setattr(embedded._collection.connection, "write", write_few)
    assert embedded.update_by_filter(where("seen", "==", None), {"seen": True}) == 5
    assert copy.deepcopy(embedded).count_documents_by_filter(where("seen", "==", True)) == 5


def test_embedding_of_another_length_needs_a_new_namespace(store):
    store.write_documents([Document(id="1", embedding=[1.0])])
    with pytest.raises(DocumentStoreError):
        store.write_documents([Document(id="2", embedding=[1.0, 2.0])])
    store.delete_all_documents(recreate_index=True)
    assert store.write_documents([Document(id="2", embedding=[1.0, 2.0])]) == 1


def test_namespace_of_another_program_is_left_alone(embedded, shared_server, namespace_name):
    shared_server.database.namespace(namespace_name).write(upsert_rows=[{"id": "1"}])
    for call in embedded.filter_documents, embedded.delete_all_documents:
        with pytest.raises(ValueError, match="not written by this store"):
            call()


BOOKS = [
    Document(id="sea", content="A storm at sea", embedding=[1.0, 0.0], meta={"year": 1951, "lang": "en"}),
    Document(id="desert", content="A storm in the desert", embedding=[0.0, 2.0], meta={"year": 1965, "lang": "en"}),
    Document(id="calm", content="The calm sea", embedding=[0.8, 0.6], meta={"year": 1902, "lang": "en"}),
    Document(id="plain", content="Storm", meta={"year": 1999, "lang": "de"}),
]


@pytest.mark.parametrize(
    ("metric", "scores"),
    [("cosine_distance", [1, 0.8, 0]), ("dot_product", [2, 1.6, 0]), ("euclidean_squared", [1 / 2, 1 / 2.8, 1 / 9])],
)
def test_nearer_embeddings_score_higher(shared_server, namespace_name, metric, scores):
    store = ElacsymDocumentStore(shared_server.database, namespace_name, distance_metric=metric)
    store.write_documents(BOOKS)
    found = ElacsymEmbeddingRetriever(store, return_embedding=True).run([2.0, 0.0])["documents"]
    assert [document.score for document in found] == pytest.approx(scores, abs=1e-5)
    assert [dataclasses.replace(document, score=None) for document in found] == [BOOKS[0], BOOKS[2], BOOKS[1]]


def test_store_with_another_metric_is_refused(embedded, shared_server, namespace_name):
    embedded.write_documents(BOOKS)
    other = ElacsymDocumentStore(shared_server.database, namespace_name, distance_metric="dot_product")
    with pytest.raises(DocumentStoreError):
        ElacsymEmbeddingRetriever(other).run([1.0, 0.0])


def test_retrievers_work_before_there_are_documents_or_embeddings(store):
    for expected in [], ["plain"]:
        assert ElacsymEmbeddingRetriever(store).run([1.0, 0.0])["documents"] == []
        assert ids(ElacsymBM25Retriever(store).run("storm")["documents"]) == expected
        assert ids(ElacsymHybridRetriever(store).run("storm", [1.0, 0.0])["documents"]) == expected
        store.write_documents(BOOKS[3:], DuplicatePolicy.SKIP)


def test_hybrid_retriever_weighs_both_rankings(store):
    store.write_documents(BOOKS)
    for alpha, best in (None, "desert"), (0.9, "sea"), (0.1, "desert"), (1, "sea"), (0, "desert"):
        found = ElacsymHybridRetriever(store, alpha=alpha).run("desert", [1.0, 0.0])["documents"]
        scores = [document.score for document in found]
        assert (found[0].id, scores) == (best, sorted(scores, reverse=True))
    assert len(ElacsymHybridRetriever(store).run("", [1.0, 0.0], top_k=2)["documents"]) == 2


@pytest.mark.parametrize(
    ("policy", "expected"), [("replace", {"sea", "desert", "plain"}), ("merge", {"sea", "desert"})]
)
def test_filter_policy_combines_filters(embedded, policy, expected):
    embedded.write_documents(BOOKS)
    retriever = ElacsymBM25Retriever(embedded, filters=where("lang", "==", "en"), filter_policy=policy)
    assert set(ids(retriever.run("storm sea", where("year", ">", 1950))["documents"])) == expected


@pytest.mark.parametrize("is_http", [False, True])
def test_pipeline_survives_yaml(is_http, shared_server, namespace_name, tmp_path, monkeypatch):
    monkeypatch.setenv("ELACSYM_API_KEY", "hidden-key")
    location = shared_server.url if is_http else tmp_path
    store = ElacsymDocumentStore(location, namespace_name, full_text_search={"stemming": True})
    store.write_documents(BOOKS)
    pipeline = Pipeline()
    pipeline.add_component("near", ElacsymEmbeddingRetriever(store, top_k=1))
    pipeline.add_component(
        "words", ElacsymBM25Retriever(store, filters=where("year", "<", 1960), filter_policy="merge")
    )
    pipeline.add_component("both", ElacsymHybridRetriever(store, top_k=2, alpha=0.7, candidates=3))
    text = pipeline.dumps()
    loaded = Pipeline.loads(text, allowed_modules=["elacsym.haystack"])
    assert "hidden-key" not in text and loaded.dumps() == text
    inputs = {"query": "storms", "query_embedding": [0.0, 1.0]}
    result = loaded.run(inputs)
    assert result == pipeline.run(inputs) == asyncio.run(loaded.run_async(inputs))
    found = {name: ids(output["documents"]) for name, output in result.items()}
    assert found == {"near": ["desert"], "words": ["sea"], "both": ["desert", "calm"]}
    for each in store, *(component.document_store for _, component in loaded.walk()):
        each.close()


def test_serialized_store_has_no_secret(tmp_path, monkeypatch):
    monkeypatch.setenv("BUCKET_KEY", "hidden-key")
    settings = {"storage": {"secret_access_key": Secret.from_env_var("BUCKET_KEY"), "region": "north"}}
    data = ElacsymDocumentStore(tmp_path, settings=settings).to_dict()
    assert "hidden-key" not in repr(data) and ElacsymDocumentStore.from_dict(data).settings == settings
    with elacsym.open("memory://") as database:
        for store in (
            ElacsymDocumentStore(tmp_path, settings={"storage.secret_access_key": "hidden-key"}),
            ElacsymDocumentStore(tmp_path, settings={"models": [{"api_key": "hidden-key"}]}),
            ElacsymDocumentStore("http://user:hidden-key@127.0.0.1:1"),
            ElacsymDocumentStore("http://127.0.0.1:1", api_key=Secret.from_token("hidden-key")),
            ElacsymDocumentStore(database),
        ):
            with pytest.raises((SerializationError, ValueError)) as raised:
                store.to_dict()
            assert "hidden-key" not in str(raised.value)


def test_settings_for_turbopuffer_itself_are_ignored(shared_server, namespace_name, monkeypatch):
    monkeypatch.setenv("TURBOPUFFER_API_KEY", "not-for-this-server")
    monkeypatch.setenv("TURBOPUFFER_REGION", "elsewhere")
    store = ElacsymDocumentStore(shared_server.url, namespace_name)
    assert store.count_documents() == 0
    assert store._collection.connection.client.api_key != "not-for-this-server"
    store.close()
