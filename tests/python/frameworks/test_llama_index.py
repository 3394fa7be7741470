import random

import pytest
from elacsym._frameworks import collection
from elacsym.llama_index import ElacsymVectorStore
from llama_index.core import MockEmbedding, StorageContext, VectorStoreIndex
from llama_index.core.schema import (
    Document,
    ImageNode,
    IndexNode,
    MediaResource,
    Node,
    NodeRelationship,
    RelatedNodeInfo,
    TextNode,
)
from llama_index.core.vector_stores.types import FilterOperator, MetadataFilter, MetadataFilters, VectorStoreQuery
from llama_index.core.vector_stores.utils import build_metadata_filter_fn


@pytest.fixture
def store(location, namespace_name):
    store = ElacsymVectorStore(location, namespace_name)
    yield store
    store.close()


@pytest.fixture
def embedded(shared_server, namespace_name):
    return ElacsymVectorStore(shared_server.database, namespace_name)


def book(id, text, embedding, source, **metadata):
    relationships = {NodeRelationship.SOURCE: RelatedNodeInfo(node_id=source)}
    return TextNode(id_=id, text=text, embedding=embedding, metadata=metadata, relationships=relationships)


LONG_ID = "shelf/" * 1000
BOOKS = [
    book("sea", "A storm at sea", [1.0, 0.0], "first", year=1951, tags=["sea", "storm"]),
    book("desert", "A storm in the desert", [0.0, 1.0], "first", year=1965, tags=["storm"]),
    book("calm", "The calm sea", [0.75, 1.0], LONG_ID, year=1902),
]


def where(key, operator, value):
    return MetadataFilters(filters=[MetadataFilter(key=key, operator=operator, value=value)])


def ids(nodes):
    return {node.node_id for node in nodes}


def search(store, **fields):
    return store.query(VectorStoreQuery(**{"similarity_top_k": 10, "query_embedding": [1.0, 0.0], **fields}))


def test_nodes_come_back_unchanged(store, monkeypatch):
    monkeypatch.setattr(collection, "PAGE_ROWS", 2)
    nodes = [
        *BOOKS,
        TextNode(id_=LONG_ID, text="", metadata={"year": "old", "doc_id": 7, "a.b": {"c": [None, 1.0, 2**70]}}),
        ImageNode(id_="image", text="A map", image="bWFw", image_mimetype="image/png"),
        IndexNode(id_="index", text="More", index_id="other"),
        Node(id_="node", text_resource=MediaResource(text="Plain")),
        Node(id_="bare"),
        Document(id_="document", text="Whole", metadata={"pages": 3}),
    ]
    node_ids = store.add(nodes)
    assert node_ids == [node.node_id for node in nodes]
    assert store.get_nodes([*node_ids, "absent"]) == nodes
    assert ids(store.get_nodes()) == set(node_ids)
    assert store.get_nodes([]) == []
    assert set(search(store, mode="text_search", query_str="plain whole map").ids) == {"node", "document", "image"}


def test_empty_store_has_no_results(store):
    for mode in "default", "sparse", "hybrid":
        assert search(store, mode=mode, query_str="sea", filters=where("year", ">", 1)).nodes == []
    store.delete("first")
    store.delete_nodes(["sea"])
    store.clear()
    assert store.add([]) == store.get_nodes() == []


def test_modes_rank_by_embedding_words_or_both(store):
    store.add(BOOKS)
    result = search(store)
    assert (result.ids, result.similarities) == (["sea", "calm", "desert"], pytest.approx([1, 0.6, 0], abs=1e-5))
    assert result.nodes[0].text == "A storm at sea"
    for mode in "text_search", "sparse":
        result = search(store, mode=mode, query_str="calm sea")
        assert result.ids == ["calm", "sea"] and result.similarities[0] > result.similarities[1] > 0
    for alpha, best in (None, "desert"), (0.9, "sea"), (0.1, "desert"), (1, "sea"), (0, "desert"):
        result = search(store, mode="hybrid", query_str="desert", alpha=alpha)
        assert (result.ids[0], result.similarities) == (best, sorted(result.similarities, reverse=True))
    result = search(store, mode="hybrid", query_str="desert", similarity_top_k=1, sparse_top_k=1, hybrid_top_k=5)
    assert set(result.ids) == {"sea", "desert"}
    for fields in {"mode": "mmr"}, {"mode": "hybrid"}, {"query_embedding": None}:
        with pytest.raises(ValueError):
            search(store, **fields)


def test_ids_and_filters_narrow_a_query(store):
    store.add(BOOKS)
    assert search(store, doc_ids=[LONG_ID]).ids == ["calm"]
    assert search(store, doc_ids=[]).ids == []
    assert search(store, node_ids=[]).ids == ["sea", "calm", "desert"]
    assert search(store, node_ids=["calm", "desert"], doc_ids=["first"]).ids == ["desert"]
    assert search(store, mode="hybrid", query_str="sea", filters=where("year", ">", 1960)).ids == ["desert"]
    assert search(store, filters=where("ref_doc_id", "==", LONG_ID)).ids == ["calm"]


def test_deletes_take_only_their_nodes(store):
    for delete, left in [
        (lambda: store.delete("first"), {"calm"}),
        (lambda: store.delete(LONG_ID), {"sea", "desert"}),
        (lambda: store.delete_nodes([]), {"sea", "desert", "calm"}),
        (lambda: store.delete_nodes(["sea", "absent"]), {"desert", "calm"}),
        (lambda: store.delete_nodes(["sea", "calm"], where("tags", "contains", "storm")), {"desert", "calm"}),
        (store.clear, set()),
    ]:
        store.add(BOOKS)
        delete()
        assert ids(store.get_nodes()) == left
    with pytest.raises(ValueError, match="clear"):
        store.delete_nodes(filters=MetadataFilters(filters=[MetadataFilters(filters=[])]))


NUMBERS = [0, 1, 1.0, 1.5, -3, 2**53, 2**53 + 1, -(2**70)]
TEXTS = ["", "a", "A", "ab", "a.b", "a\nb", "É [x]*", "é", "1", "a-b #c ~&", "😀\\"]
LISTS = [[], ["a"], ["a", "ab"], [1, 2], [1.5], [""]]
POOLS = {
    "number": [None, True, *NUMBERS],
    "text": [None, *TEXTS],
    "list": [None, *LISTS, {"a": 1}],
    "any": [None, *NUMBERS, *TEXTS, *LISTS, "a" * 5000],
}


def matches(filters, metadata):
    """LlamaIndex's own evaluation, which lacks nested conditions."""
    if isinstance(filters, MetadataFilter):
        return build_metadata_filter_fn(lambda _: metadata, MetadataFilters(filters=[filters]))("")
    outcomes = [matches(part, metadata) for part in filters.filters]
    return not outcomes or {"and": all(outcomes), "or": any(outcomes), "not": not any(outcomes)}[filters.condition]


def random_filters(rng, depth):
    parts = [
        random_filters(rng, depth - 1)
        if depth and rng.random() < 0.4
        else MetadataFilter(
            key=rng.choice([*POOLS, "absent"]),
            operator=rng.choice(list(FilterOperator)),
            value=rng.choice(rng.choice([NUMBERS, TEXTS, LISTS, [None]])),
        )
        for _ in range(rng.randrange(3))
    ]
    return MetadataFilters(filters=parts, condition=rng.choice(["and", "or", "not"]))


@pytest.mark.parametrize("is_flushed", [False, True])
def test_filters_agree_with_llama_index_or_are_refused(embedded, shared_server, namespace_name, is_flushed):
    metadata = [{key: pool[n % len(pool)] for key, pool in POOLS.items()} for n in range(len(POOLS["any"]))]
    nodes = [TextNode(id_=str(n), metadata=fields) for n, fields in enumerate(metadata)]
    embedded.add(nodes)
    if is_flushed:
        shared_server.database.namespace(namespace_name).flush()

    def check(filters):
        found = ids(embedded.get_nodes(filters=filters))
        for node in nodes:
            try:
                is_match = matches(filters, node.metadata)
            except TypeError:
                continue
            assert (node.node_id in found) == is_match, (filters, node.metadata)

    for key, operators, values in [
        ("number", ["==", ">", "<="], NUMBERS),
        ("text", ["!=", "<", ">=", "contains", "text_match", "text_match_insensitive"], TEXTS),
        ("list", ["==", "any", "all"], LISTS),
        ("any", ["in", "nin", "is_empty"], LISTS),
    ]:
        for operator in operators:
            for value in values:
                check(where(key, operator, value))
    rng, refused = random.Random(is_flushed), 0
    for _ in range(90):
        try:
            check(random_filters(rng, 2))
        except ValueError:
            refused += 1
    assert 0 < refused < 60


def test_substring_of_a_long_text_is_refused(embedded):
    embedded.add([TextNode(id_="long", metadata={"summary": "sea " * 2000})])
    for operator in "text_match", "contains":
        with pytest.raises(ValueError, match="`long`"):
            embedded.get_nodes(filters=where("summary", operator, "sea"))


@pytest.mark.asyncio
async def test_async_methods_do_the_same(store):
    assert await store.async_add(BOOKS) == ["sea", "desert", "calm"]
    assert (await store.aquery(VectorStoreQuery(query_embedding=[0.0, 1.0]))).ids == ["desert"]
    await store.adelete(LONG_ID)
    await store.adelete_nodes(["sea"])
    assert await store.aget_nodes() == [BOOKS[1]]
    await store.aclear()
    assert await store.aget_nodes() == []


def test_index_is_opened_again_from_its_directory(tmp_path):
    model, store = MockEmbedding(embed_dim=4), ElacsymVectorStore(tmp_path)
    documents = [Document(id_="first", text="A storm at sea"), Document(id_="second", text="The calm sea")]
    VectorStoreIndex.from_documents(documents, StorageContext.from_defaults(vector_store=store), embed_model=model)
    store.close()
    store = ElacsymVectorStore(tmp_path)
    index = VectorStoreIndex.from_vector_store(store, embed_model=model)
    index.delete_ref_doc("first")
    assert [result.text for result in index.as_retriever().retrieve("sea")] == ["The calm sea"]
    store.close()


def test_key_is_not_serialized(shared_server):
    store = ElacsymVectorStore(shared_server.url, api_key="hidden-key")
    assert "hidden-key" not in store.to_json() + repr(store)
    assert store.client.api_key == "hidden-key"
    store.close()
