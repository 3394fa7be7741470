"""Keys, quotas and bad requests, on both listeners."""

import json
import random

import grpc
import pytest
from node import Node
from processes import OPERATOR_KEY, WITH_KEYS
from qdrant_client import grpc as pb
from qdrant_client import models as m
from qdrant_client.http.exceptions import UnexpectedResponse

pytestmark = pytest.mark.filterwarnings("ignore:Api key is used")
both_listeners = pytest.mark.parametrize("is_grpc", [False, True], ids=["rest", "grpc"])
PARAMS = m.VectorParams(size=2, distance="Dot")
ALL = m.Filter()
SPARSE_NAME = m.SparseVectorNameConfig(sparse=m.SparseVectorConfig())
ALIAS = m.CreateAliasOperation(create_alias=m.CreateAlias(collection_name="books", alias_name="books-now"))
CALLS = {
    "read": [
        lambda c: c.collection_exists("books"),
        lambda c: c.get_collection("books"),
        lambda c: c.get_collection_aliases("books"),
        lambda c: c.retrieve("books", [1]),
        lambda c: c.scroll("books"),
        lambda c: c.count("books"),
        lambda c: c.facet("books", "team"),
        lambda c: c.query_points("books", [1, 0]),
        lambda c: c.query_batch_points("books", [m.QueryRequest(query=[1, 0])]),
        lambda c: c.query_points_groups("books", "team", query=[1, 0]),
    ],
    "write": [
        lambda c: c.upsert("books", [m.PointStruct(id=1, vector=[1, 0])]),
        lambda c: c.update_vectors("books", [m.PointVectors(id=1, vector=[0, 1])]),
        lambda c: c.delete_vectors("books", [""], [1]),
        lambda c: c.set_payload("books", {"a": 1}, ALL),
        lambda c: c.overwrite_payload("books", {"a": 1}, ALL),
        lambda c: c.delete_payload("books", ["a"], ALL),
        lambda c: c.clear_payload("books", ALL),
        lambda c: c.batch_update_points("books", [m.DeleteOperation(delete=m.PointIdsList(points=[2]))]),
        lambda c: c.delete("books", [3]),
        lambda c: c.create_payload_index("books", "a", "keyword"),
        lambda c: c.delete_payload_index("books", "a"),
        lambda c: c.create_vector_name("books", "words", SPARSE_NAME),
        lambda c: c.delete_vector_name("books", "words"),
        lambda c: c.update_collection("books", metadata={"a": 1}),
        lambda c: c.create_collection("books-new", PARAMS),
    ],
    "manage": [lambda c: c.update_collection_aliases([ALIAS]), lambda c: c.delete_collection("books")],
}


def fill(server):
    server.call("PUT", "", {"vectors": {"size": 2, "distance": "Dot"}})
    points = [{"id": id, "vector": [id, 1], "payload": {"team": f"t{id % 2}"}} for id in range(6)]
    server.call("PUT", "/points", {"points": points})


def is_allowed(call, client):
    try:
        call(client)
    except UnexpectedResponse as error:
        assert error.status_code in (401, 403), error
        return False
    except grpc.RpcError as error:
        assert error.code().name in ("UNAUTHENTICATED", "PERMISSION_DENIED"), error
        return False
    return True


@both_listeners
def test_each_call_needs_its_role_in_its_collection(processes, is_grpc):
    server = Node(processes, WITH_KEYS)
    fill(server)
    for key, actions in [
        (None, ""),
        ("wrong", ""),
        (server.new_key("other", "admin", "other*"), ""),
        (server.new_key("reader", "read", "books*"), "read"),
        (server.new_key("writer", "write", "books*"), "read write"),
        (server.new_key("admin", "admin", "books*"), "read write manage"),
    ]:
        if "manage" in actions:
            server.send("DELETE", "/collections/books-new")
        client = server.client(is_grpc, key)
        for action, calls in CALLS.items():
            assert [is_allowed(call, client) for call in calls] == [action in actions] * len(calls), (actions, action)


@both_listeners
def test_key_sees_neither_other_collections_nor_points_outside_its_filter(processes, is_grpc):
    server = Node(processes, WITH_KEYS)
    fill(server)
    server.client(is_grpc, OPERATOR_KEY).create_collection("secret", PARAMS)
    client = server.client(is_grpc, server.new_key("team", "read", "books", filter="payload.team = 't1'"))
    assert [collection.name for collection in client.get_collections().collections] == ["books"]
    assert not is_allowed(
        lambda c: c.query_points("books", 1, lookup_from=m.LookupLocation(collection="secret")), client
    )
    assert not is_allowed(lambda c: c.query_points_groups("books", "team", with_lookup="secret"), client)
    for points in [
        client.scroll("books")[0],
        client.retrieve("books", range(6)),
        client.query_points("books", [-1, 0]).points,
    ]:
        assert [point.id for point in points] == [1, 3, 5]
    assert (client.count("books").count, [hit.value for hit in client.facet("books", "team").hits]) == (3, ["t1"])
    with pytest.raises(Exception, match="No point with id 2"):
        client.query_points("books", 2)


@both_listeners
def test_hidden_path_into_a_list_hides_the_payload(processes, is_grpc):
    server = Node(processes, WITH_KEYS)
    fill(server)
    server.call("POST", "/points/payload", {"points": [1], "payload": {"pets": [{"chip": "secret"}]}})
    client = server.client(is_grpc, server.new_key("vet", "read", "books", hidden_attributes=["payload.pets[].chip"]))
    for points in [
        client.scroll("books")[0],
        client.retrieve("books", range(6)),
        client.query_points("books", [1, 0]).points,
    ]:
        assert [point.payload or {} for point in points] == [{}] * 6
    assert client.facet("books", "pets[].chip").hits == []
    has_chip = m.Filter(must=m.FieldCondition(key="pets[].chip", match=m.MatchValue(value="secret")))
    assert server.client(is_grpc, OPERATOR_KEY).count("books", has_chip).count == 1
    with pytest.raises(Exception, match="payload"):
        client.count("books", has_chip)


def test_quotas_limit_batches_and_results(server):
    server.post("/v1/admin/namespaces", {"id": "books", "quotas": {"max_batch_size": 6, "max_results_per_query": 4}})
    fill(server)
    for path, body in [
        ("PUT points", {"points": [{"id": id, "vector": [1, 1]} for id in range(7)]}),
        ("POST points/scroll", {"limit": 5}),
        ("POST points/query", {"query": [1, 0], "limit": 5}),
        ("POST points", {"ids": [1, 2, 3, 4, 5]}),
    ]:
        method, route = path.split()
        status, reply = server.send(method, f"/collections/books/{route}", body)
        assert status == 429 and "limit exceeded" in reply["status"]["error"], reply
    assert server.call("POST", "/facet", {"key": "team", "limit": 2})["hits"][0]["count"] == 3


@both_listeners
def test_batches_count_in_the_quotas_of_batch_size_and_rate(server, is_grpc):
    server.post("/v1/admin/namespaces", {"id": "books", "quotas": {"max_batch_size": 6, "max_requests_per_second": 50}})
    fill(server)
    client = server.client(is_grpc)
    deletions = [m.DeleteOperation(delete=m.PointIdsList(points=[id])) for id in range(7)]
    with pytest.raises(Exception, match="Batch size limit exceeded: 7 / 6"):
        client.batch_update_points("books", deletions)
    with pytest.raises(Exception, match="counts as 501 requests"):
        client.batch_update_points("books", [m.DeleteOperation(delete=m.FilterSelector(filter=ALL))] * 501)
    with pytest.raises(Exception, match="counts as 501 requests"):
        client.query_batch_points("books", [m.QueryRequest(query=[1, 0])] * 501)
    assert client.count("books").count == 6


def test_grpc_upsert_of_thousands_of_points_with_small_nested_payloads_is_accepted(server):
    fill(server)
    client = server.client(is_grpc=True)
    payload = {"page_content": "some text", "metadata": {"source": "a.txt", "page": 1}}
    client.upsert("books", [m.PointStruct(id=id, vector=[0.5, 1], payload=payload) for id in range(8_000)])
    assert client.count("books").count == 8_000


def test_bad_rest_requests_are_refused_and_delete_nothing(server):
    fill(server)
    deep = {}
    for _ in range(40):
        deep = {"must": [deep]}
    many = [{"key": "team", "match": {"value": number}} for number in range(300)]
    for body, cause in [
        (b"{", "JSON"),
        (b'{"filter": ' + b"[" * 100_000, ""),
        (b"[]", "expected a map"),
        ({}, "`points`, `filter`"),
        ({"filter": None}, "`points`, `filter`"),
        ({"filter": deep}, "levels"),
        ({"filter": {"min_should": {"conditions": many, "min_count": 150}}}, "at most"),
        ({"filter": {"mus": []}}, "unknown field `mus`"),
        ({"filter": {"must": {"key": "team"}}}, "beside `key`"),
        ({"filter": {"must": {"key": "team", "range": {"below": 1}}}}, "unknown field `below`"),
        ({"filter": {"must": {"key": "team", "match": {"value": 1.5}}}}, "use `range`"),
        ({"filter": {"must": {"key": "a..b", "match": {"value": 1}}}}, "invalid path"),
        ({"filter": {}, "shard_key": "a"}, "shard_key"),
        ({"points": [1, -1]}, "unsigned integer or a UUID"),
    ]:
        status, reply = server.send("POST", "/collections/books/points/delete", body)
        assert status in (400, 422) and cause in reply["status"]["error"], (reply, str(body)[:200])
    everything = json.dumps({"filter": {}}).encode()
    assert server.send("POST", "/collections/books/points/delete", everything, origin="http://other.example")[0] == 403
    assert server.send("POST", "/collections/books/points/delete", b"", **{"content-length": str(1 << 40)})[0] == 413
    assert server.call("POST", "/points/count")["count"] == 6


def delimited(number, contents):
    length, size = bytearray(), len(contents)
    while size >= 128:
        length.append(size & 127 | 128)
        size >>= 7
    return bytes([number << 3 | 2, *length, size]) + contents


def test_bad_grpc_messages_are_refused_and_delete_nothing(processes):
    server = Node(processes, "--set=server.max_inflight_body_size=64MiB", "--set=server.max_body_size=8MiB")
    fill(server)
    channel = grpc.insecure_channel(f"127.0.0.1:{server.grpc_port}")
    deep = b""
    for _ in range(1_000):
        deep = delimited(2, delimited(4, deep))
    not_a_number = pb.Condition(field=pb.FieldCondition(key="team", range=pb.Range(lt=float("nan"))))
    many_integers = delimited(2, delimited(1, delimited(2, delimited(6, delimited(1, bytes(3_000_000))))))
    for filter, code, cause in [
        (deep, "INVALID_ARGUMENT", "levels of nesting"),
        (delimited(9, b""), "INVALID_ARGUMENT", "field number 9"),
        (delimited(2, b""), "INVALID_ARGUMENT", "found none"),
        (delimited(2, delimited(4, b"") + delimited(3, b"")), "INVALID_ARGUMENT", "excludes"),
        (delimited(2, not_a_number.SerializeToString()), "INVALID_ARGUMENT", "NaN"),
        (b"\x12\x05a", "INVALID_ARGUMENT", "truncated"),
        (many_integers, "RESOURCE_EXHAUSTED", "memory"),
    ]:
        with pytest.raises(grpc.RpcError) as caught:
            channel.unary_unary("/qdrant.Points/Delete")(delimited(1, b"books") + delimited(3, delimited(2, filter)))
        assert caught.value.code().name == code and cause in caught.value.details(), caught.value
    with pytest.raises(grpc.RpcError, match="does not serve"):
        channel.unary_unary("/qdrant.Snapshots/List")(b"")
    assert server.call("POST", "/points/count")["count"] == 6


def test_damaged_grpc_messages_never_fail_the_server(server):
    fill(server)
    condition = pb.Condition(field=pb.FieldCondition(key="team", match=pb.Match(keyword="t1")))
    query = pb.Query(nearest=pb.VectorInput(dense=pb.DenseVector(data=[1, 0])))
    prefetch = pb.PrefetchQuery(query=query, filter=pb.Filter(must=[condition]), limit=3)
    message = pb.QueryPoints(collection_name="books", prefetch=[prefetch], query=query, limit=2).SerializeToString()
    call = grpc.insecure_channel(f"127.0.0.1:{server.grpc_port}").unary_unary("/qdrant.Points/Query")
    assert [point.id.num for point in pb.QueryResponse.FromString(call(message)).result] == [5, 3]
    draws = random.Random(1)
    for _ in range(1_000):
        damaged = bytearray(message)
        damaged[draws.randrange(len(damaged))] = draws.randrange(256)
        try:
            call(bytes(damaged))
        except grpc.RpcError as error:
            assert error.code().name in ("INVALID_ARGUMENT", "NOT_FOUND"), error


def nested(n_levels, inner, wrap):
    for _ in range(n_levels):
        inner = wrap(inner)
    return inner


def test_deepest_requests_are_served_and_deeper_ones_refused(server):
    fill(server)
    leaf = {"key": "team", "match": {"value": "t1"}}
    for wrap in [
        lambda inner: {"must_not": [inner, leaf], "should": [leaf]},
        lambda inner: {"must": {"nested": {"key": "a", "filter": inner}}},
    ]:
        filters = [nested(n_levels, {"must": leaf}, wrap) for n_levels in range(1, 40)]
        statuses = [server.send("POST", "/collections/books/points/count", {"filter": f})[0] for f in filters]
        assert statuses == sorted(statuses) and {*statuses} == {200, 400}
    formulas = [{"query": {"formula": nested(n, 1, lambda inner: {"neg": inner})}, "prefetch": {}} for n in (31, 120)]
    stages = [nested(n, {}, lambda inner: {"query": [1, 0], "prefetch": inner}) for n in (16, 120)]
    statuses = [server.send("POST", "/collections/books/points/query", body)[0] for body in formulas + stages]
    assert statuses == [200, 400, 200, 400]
    points = [[{"id": 1, "vector": {}, "payload": nested(n, 1, lambda inner: {"a": inner})}] for n in (100, 101)]
    assert [server.send("PUT", "/collections/books/points", {"points": point})[0] for point in points] == [200, 400]
    assert server.call("GET", "/points/1")["payload"] == points[0][0]["payload"]
    call = grpc.insecure_channel(f"127.0.0.1:{server.grpc_port}").unary_unary("/qdrant.Points/Scroll")
    assert call(pb.ScrollPoints(collection_name="books").SerializeToString()).count(b"\x0a\x01a") == 100
