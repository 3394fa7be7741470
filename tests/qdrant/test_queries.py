"""Searches by examples, formulas, lookups and conditional upserts give the results of the client's local mode."""

import grpc
import pytest
from qdrant_client import QdrantClient
from qdrant_client import grpc as messages
from qdrant_client import models as m
from test_client import RECENT, both_listeners, fill, plain, rounded


def filled_clients(server, is_grpc):
    clients = server.client(is_grpc), QdrantClient(":memory:")
    for client in clients:
        fill(client)
    return clients


def scores(client, collection="books", **request):
    """The score of each point. The order of equal scores is left open, the order of the others is checked."""
    hits = client.query_points(collection, limit=20, **request).points
    assert hits, request
    if request.get("using") != "far":
        assert [hit.score for hit in hits] == sorted((hit.score for hit in hits), reverse=True), request
    return {hit.id: hit.score for hit in hits}


def searches_by_examples(vector):
    pairs = [m.ContextPair(positive=1, negative=6), m.ContextPair(positive=vector, negative=0)]
    for strategy in ("best_score", "sum_scores"):
        for positive, negative in [([1, vector], [6]), ([], [6, 2])]:
            yield m.RecommendQuery(recommend=m.RecommendInput(positive=positive, negative=negative, strategy=strategy))
    yield m.DiscoverQuery(discover=m.DiscoverInput(target=3, context=pairs))
    yield m.ContextQuery(context=pairs)


@both_listeners
def test_searches_by_examples_equal_the_local_mode(server, is_grpc):
    clients = filled_clients(server, is_grpc)
    for using, vector in [("dense", [1.0, 0.9]), ("far", [3.3, 1.0]), ("tokens", [[1.0, 0.4], [-1.3, 1.0]])]:
        for query in searches_by_examples(vector):
            found, expected = (scores(client, query=query, using=using) for client in clients)
            assert found == rounded(expected), (using, query)


@both_listeners
def test_searches_by_sparse_examples_equal_the_local_mode(server, is_grpc):
    clients = server.client(is_grpc), QdrantClient(":memory:")
    for client in clients:
        client.create_collection("books", {}, {"words": m.SparseVectorParams()})
        vectors = [m.SparseVector(indices=[id % 3, 50], values=[1 + id / 8, 2 - id / 5]) for id in range(9)]
        client.upsert("books", [m.PointStruct(id=id, vector={"words": vector}) for id, vector in enumerate(vectors)])
    vector = m.SparseVector(indices=[1, 50], values=[1.0, 0.3])
    average = m.RecommendQuery(recommend=m.RecommendInput(positive=[1, vector], negative=[6]))
    for query in [average, *searches_by_examples(vector)]:
        found, expected = (scores(client, query=query, using="words") for client in clients)
        assert found == rounded(expected), query


@both_listeners
def test_formulas_equal_the_local_mode(server, is_grpc):
    clients = filled_clients(server, is_grpc)
    for client in clients:
        for id in range(6):
            client.set_payload("books", {"place": {"lon": 13 + id / 1000, "lat": 52.0}, "stars": id / 2}, [id])
    origin = {"lon": 13.0, "lat": 52.0}
    distance = {"geo_distance": {"origin": origin, "to": "place"}}
    age = {"x": {"datetime_key": "at"}, "target": {"datetime": "2020-01-04T00:00:00Z"}, "scale": 200_000}
    for formula in [
        {"div": {"left": "$score", "right": {"sum": ["n", 1]}}},
        {"pow": {"base": "n", "exponent": 1.5}},
        {"sum": [{"neg": "n"}, {"abs": {"neg": "stars"}}, {"sqrt": "n"}, {"exp": "stars"}]},
        {"mult": [{"ln": {"sum": ["n", 2]}}, {"log10": {"sum": ["n", 2]}}]},
        {"gauss_decay": {"x": distance, "scale": 200}},
        {"exp_decay": age},
        {"lin_decay": {"x": "n", "target": 4, "scale": 2, "midpoint": 0.3}},
    ]:
        query = m.FormulaQuery(formula=formula, defaults={"stars": 0.25, "place": origin})
        prefetch = m.Prefetch(query=[1.0, 0.6], using="dense", limit=9)
        found, expected = (scores(client, query=query, prefetch=prefetch) for client in clients)
        assert found == rounded(expected), formula


@both_listeners
def test_lookups_in_another_collection_equal_the_local_mode(server, is_grpc):
    clients = filled_clients(server, is_grpc)
    for client in clients:
        client.create_collection("authors", m.VectorParams(size=2, distance="Dot"))
        authors = [m.PointStruct(id=id, vector=[1, id / 3], payload={"name": f"a{id}"}) for id in range(7)]
        client.upsert("authors", authors)
    location = m.LookupLocation(collection="books", vector="far")
    found, expected = (scores(client, "authors", query=7, lookup_from=location) for client in clients)
    assert found == rounded(expected)
    for lookup in ("authors", m.WithLookup(collection="authors", with_payload=["age"], with_vectors=True)):
        request = {"query": [1.0, 0.6], "using": "dense", "limit": 3, "with_lookup": lookup}
        found, expected = (client.query_points_groups("books", "n", **request) for client in clients)
        assert plain(found) == rounded(plain(expected))
        assert all(group.lookup.id == group.id for group in found.groups)


@both_listeners
def test_order_by_time_equals_the_local_mode(server, is_grpc):
    clients = filled_clients(server, is_grpc)
    clients[0].create_payload_index("books", "at", "datetime")
    for order in ({"direction": "desc"}, {"start_from": "2020-01-04T12:00:00Z"}):
        found, expected = (client.scroll("books", order_by=m.OrderBy(key="at", **order), limit=4) for client in clients)
        assert plain(found) == plain(expected)


@both_listeners
@pytest.mark.parametrize("mode", ["insert_only", "update_only", "upsert"])
@pytest.mark.parametrize("condition", [None, RECENT], ids=["all", "recent"])
def test_conditional_upserts_equal_the_local_mode(server, is_grpc, mode, condition):
    clients = filled_clients(server, is_grpc)
    points = [m.PointStruct(id=id, vector={"far": [0.0, 1.0]}, payload={"new": True}) for id in (1, 5, 20)]
    for client in clients:
        client.upsert("books", points, update_mode=m.UpdateMode(mode), update_filter=condition)
    found, expected = (client.retrieve("books", [1, 5, 20], with_vectors=["far"]) for client in clients)
    assert plain(found) == rounded(plain(expected))


@both_listeners
def test_alias_is_renamed_and_deleted_without_its_collection(server, is_grpc):
    client = server.client(is_grpc)
    fill(client)
    create = m.CreateAliasOperation(create_alias=m.CreateAlias(collection_name="books", alias_name="old"))
    rename = m.RenameAliasOperation(rename_alias=m.RenameAlias(old_alias_name="old", new_alias_name="new"))
    client.update_collection_aliases([create])
    client.update_collection_aliases([rename])
    assert [alias.alias_name for alias in client.get_collection_aliases("books").aliases] == ["new"]
    assert client.count("new").count == 9
    with pytest.raises(Exception, match="old"):
        client.update_collection_aliases([rename])
    client.update_collection_aliases([m.DeleteAliasOperation(delete_alias=m.DeleteAlias(alias_name="new"))])
    assert (client.get_aliases().aliases, client.count("books").count) == ([], 9)


def test_older_searches_over_grpc_equal_the_query_api(server):
    client = server.client(True)
    fill(client)
    common = {"collection_name": "books", "limit": 3}
    search = messages.SearchPoints(vector=[1.0, 0.6], vector_name="dense", **common)
    ids = {"positive": [messages.PointId(num=1)], "negative": [messages.PointId(num=6)]}
    recommend = messages.RecommendPoints(using="dense", **ids, **common)
    by_examples = m.RecommendQuery(recommend=m.RecommendInput(positive=[1], negative=[6]))
    points = client.grpc_points
    searches = messages.SearchBatchPoints(collection_name="books", search_points=[search])
    recommendations = messages.RecommendBatchPoints(collection_name="books", recommend_points=[recommend])
    for replies, query in [
        ([points.Search(search), *points.SearchBatch(searches).result], [1.0, 0.6]),
        ([points.Recommend(recommend), *points.RecommendBatch(recommendations).result], by_examples),
    ]:
        expected = [[hit.id, hit.score] for hit in client.query_points("books", query, "dense", limit=3).points]
        assert [[[hit.id.num, hit.score] for hit in reply.result] for reply in replies] == rounded([expected] * 2)
    with pytest.raises(grpc.RpcError) as refusal:
        points.Discover(messages.DiscoverPoints(**common))
    assert refusal.value.code() == grpc.StatusCode.UNIMPLEMENTED


def test_unsupported_features_are_refused_by_name_and_change_nothing(server):
    fill(server.client(False))
    before = server.call("GET", "")
    words = {"query": {"indices": [1], "values": [1]}, "using": "words"}
    for method, path, body, subject in [
        ("PUT", "other", {"sharding_method": "custom"}, "sharding_method"),
        ("PUT", "other", {"strict_mode_config": {"enabled": True, "max_query_limit": 5}}, "strict mode"),
        ("PATCH", "books", {"strict_mode_config": {"enabled": True, "max_query_limit": 5}}, "strict mode"),
        ("POST", "books/points/scroll", {"shard_key": "a"}, "shard"),
        ("POST", "books/points/delete", {"points": [1], "shard_key": "a"}, "shard"),
        ("POST", "books/points/query", words | {"params": {"idf": {"corpus": {}}}}, "idf"),
        ("POST", "books/points/query", words | {"with_prefetch_scores": True}, "with_prefetch_scores"),
        ("PUT", "books/index", {"field_name": "a[].b", "field_schema": {"type": "integer", "nested": "a"}}, "nested"),
        ("DELETE", "books/vectors/dense", None, "dense vector"),
    ]:
        status, reply = server.send(method, f"/collections/{path}", body)
        assert status == 400 and subject in reply["status"]["error"], (path, reply)
    assert server.call("GET", "") == before
    assert server.send("GET", "/collections/other")[0] == 404
