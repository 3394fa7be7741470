"""Qdrant's client gets the same from both listeners as from its own local mode, and a collection is a namespace."""

import json
import uuid

import pytest
from node import Node
from processes import BINARY, http
from qdrant_client import QdrantClient
from qdrant_client import models as m

UUID = str(uuid.UUID(int=7))
PAYLOAD = {"id": None, "vector": {}, "$dist": [1, 1.5, "x", [True], {"a": []}], "large": 2**53 + 1, "a.b": ""}
RECENT = m.Filter(must=[m.FieldCondition(key="at", range=m.DatetimeRange(gt="2020-01-03T00:00:00Z"))])
both_listeners = pytest.mark.parametrize("is_grpc", [False, True], ids=["rest", "grpc"])


def fill(client):
    lists = m.MultiVectorConfig(comparator="max_sim")
    vectors = {
        "dense": m.VectorParams(size=2, distance="Cosine"),
        "far": m.VectorParams(size=2, distance="Euclid"),
        "tokens": m.VectorParams(size=2, distance="Dot", multivector_config=lists),
    }
    client.create_collection("books", vectors, {"words": m.SparseVectorParams(modifier="idf")})
    points = [
        m.PointStruct(
            id=number if number < 8 else UUID,
            vector={
                "dense": [1.0, number / 4],
                "far": [number, 2.0],
                "tokens": [[1.0, number / 8], [-number / 2, 1.0]],
                "words": m.SparseVector(indices=[number % 3, 50 + number % 2], values=[1 + number / 8, 0.25]),
            },
            payload={"n": number, "kind": f"k{number % 3}", "at": f"2020-01-0{number + 1}T00:00:00Z", "inner": PAYLOAD},
        )
        for number in range(9)
    ]
    client.upsert("books", points)


def rounded(value):
    if isinstance(value, dict):
        return {key: rounded(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [rounded(item) for item in value]
    return pytest.approx(value, abs=1e-4) if isinstance(value, float) else value


def plain(value):
    """A reply without the fields that the local mode lacks."""
    if hasattr(value, "model_dump"):
        return plain(value.model_dump())
    if isinstance(value, dict):
        return {key: plain(inner) for key, inner in value.items() if key not in ("version", "order_value")}
    return [plain(item) for item in value] if isinstance(value, list | tuple) else value


def reads(client):
    words = m.SparseVector(indices=[1, 50], values=[1.0, 2.0])
    dense = m.Prefetch(query=[1.0, 0.6], using="dense", limit=5)
    boost = m.SumExpression(sum=["$score", m.MultExpression(mult=[0.5, "n"]), RECENT])
    for request in [
        {"query": [1.0, 0.6], "using": "dense", "query_filter": RECENT, "with_vectors": True},
        {"query": [2.2, 0.0], "using": "far", "score_threshold": 3.0, "offset": 1, "with_payload": ["kind"]},
        # Close to the scores 2.973 and 0.957, on either side.
        *({"query": [2.2, 0.0], "using": "far", "score_threshold": limit} for limit in (2.97, 2.98)),
        *({"query": [1.0, 0.6], "using": "dense", "score_threshold": limit} for limit in (0.95, 0.96)),
        {"query": [[1.0, 0.5], [-1.0, 1.0]], "using": "tokens", "with_vectors": ["tokens"]},
        {"query": words, "using": "words", "limit": 3},
        {"query": 2, "using": "dense", "limit": 3},
        {"query": m.FusionQuery(fusion="dbsf"), "prefetch": [dense, m.Prefetch(query=words, using="words", limit=3)]},
        {"query": m.FormulaQuery(formula=boost), "prefetch": dense},
        {"query": m.NearestQuery(nearest=[1.0, 0.6], mmr=m.Mmr(candidates_limit=9)), "using": "dense", "limit": 3},
        {
            "query": m.RecommendQuery(recommend=m.RecommendInput(positive=[1, [1.0, 3.0]], negative=[4])),
            "using": "dense",
        },
    ]:
        yield client.query_points("books", **request)
    yield client.query_points_groups("books", "kind", query=[1.0, 0.6], using="dense", limit=2, group_size=2)
    yield client.scroll("books", limit=5, offset=3)
    yield client.scroll("books", limit=3, order_by=m.OrderBy(key="n", direction="desc", start_from=5))
    yield client.scroll("books", limit=3, order_by=m.OrderBy(key="n", direction="desc"))
    yield client.scroll("books", limit=99, order_by="n")
    yield client.retrieve("books", [1, 99, UUID], with_payload=m.PayloadSelectorExclude(exclude=["inner"]))
    yield client.count("books", RECENT)
    yield client.facet("books", "kind")


def change(client):
    client.set_payload("books", {"x": 1}, RECENT, key="extra.inner")
    client.batch_update_points(
        "books",
        [
            m.SetPayloadOperation(set_payload=m.SetPayload(payload={"kind": "k1"}, points=[0])),
            m.DeletePayloadOperation(delete_payload=m.DeletePayload(keys=["inner"], points=[3, 5])),
            m.DeleteVectorsOperation(delete_vectors=m.DeleteVectors(points=[6], vector=["far"])),
            m.UpdateVectorsOperation(
                update_vectors=m.UpdateVectors(points=[m.PointVectors(id=5, vector={"far": [0, 0]})])
            ),
        ],
    )


@both_listeners
def test_replies_equal_the_local_mode_before_and_after_changes_and_a_flush(server, is_grpc):
    clients = server.client(is_grpc), QdrantClient(":memory:")
    for step in (fill, change, None):
        for client in clients if step else ():
            step(client)
        if not step:
            server.operate("flush")
        for number, (found, expected) in enumerate(zip(*map(reads, clients), strict=True)):
            assert plain(found) == rounded(plain(expected)), (step, number)


@both_listeners
def test_settings_indexes_and_aliases_outlast_a_kill(processes, server, is_grpc):
    client = server.client(is_grpc)
    params = m.VectorParams(size=3, distance="Manhattan", on_disk=True)
    client.create_collection("books", params, hnsw_config=m.HnswConfigDiff(m=4), metadata={"owner": "a"})
    index = m.KeywordIndexParams(type="keyword", is_tenant=True)
    first, second = (client.create_payload_index("books", "tenant", index).operation_id for _ in range(2))
    assert first == second
    client.upsert("books", m.Batch(ids=[1], vectors=[[1, 2, 3]], payloads=[{"tenant": "t"}]))
    alias = m.CreateAlias(collection_name="books", alias_name="current")
    client.update_collection_aliases([m.CreateAliasOperation(create_alias=alias)])
    server.kill()
    client = Node(processes).client(is_grpc)
    info = client.get_collection("current")
    assert (info.config.params.vectors, info.config.hnsw_config.m, info.config.metadata) == (params, 4, {"owner": "a"})
    assert (info.points_count, info.payload_schema["tenant"].params) == (1, index)
    assert [point.score for point in client.query_points("current", [0, 0, 0]).points] == [6]
    assert [collection.name for collection in client.get_collections().collections] == ["books"]
    with pytest.raises(Exception, match="already exists"):
        client.create_collection("books", params)
    assert client.delete_collection("books")
    assert (client.collection_exists("books"), client.get_aliases().aliases) == (False, [])
    with pytest.raises(Exception, match="Not found: Collection `books` doesn"):
        client.count("books")


def test_collection_has_branches_snapshots_and_queries_of_the_other_api(server):
    client = server.client(False)
    fill(client)
    before = client.scroll("books", with_vectors=True)
    server.post("/v1/namespaces/books/snapshots", {"name": "full"})
    server.post("/v2/namespaces/branch", {"branch_from_namespace": "books"})
    client.delete("books", RECENT)
    assert (client.count("books").count, client.scroll("branch", with_vectors=True)) == (3, before)
    server.post("/v1/namespaces/books/snapshots/full/restore", {})
    assert client.scroll("books", with_vectors=True) == before
    query = {"filters": "payload.n = 2", "limit": 9, "include_attributes": ["payload"]}
    assert [row["payload"]["inner"] for row in server.post("/v2/namespaces/books/query", query)["rows"]] == [PAYLOAD]


def test_namespace_of_the_other_api_is_neither_changed_nor_deleted(server):
    server.write(1)
    for method, path, body in [("DELETE", "", None), ("POST", "/points/delete", {"filter": {}})]:
        status, reply = server.send(method, f"/collections/books{path}", body)
        assert status == 400 and "not created as a collection" in reply["status"]["error"]
    assert server.ids() == [1]


def test_older_search_route_returns_a_bare_list(server):
    fill(server.client(False))
    found = server.call("POST", "/points/search", {"vector": {"name": "far", "vector": [2, 2]}, "limit": 1})
    assert [(point["id"], point["score"]) for point in found] == [(2, 0)]


def test_order_takes_each_value_of_a_list_from_its_start(server):
    server.call("PUT", "", {})
    payloads = [{"n": [1, 9]}, {"n": [2, 8]}, {"n": 5}, {"n": [6, 4]}, {"n": "7"}]
    server.call("PUT", "/points", {"batch": {"ids": [*range(5)], "vectors": {}, "payloads": payloads}})
    for order, expected in [
        ({"start_from": 3}, [(3, 4), (2, 5), (3, 6)]),
        ({"direction": "desc"}, [(0, 9), (1, 8), (3, 6)]),
    ]:
        found = server.call("POST", "/points/scroll", {"order_by": {"key": "n"} | order, "limit": 3})["points"]
        assert [(point["id"], point["order_value"]) for point in found] == expected


@both_listeners
def test_distance_matrix_equals_the_local_mode(server, is_grpc):
    clients = server.client(is_grpc), QdrantClient(":memory:")
    for client in clients:
        client.create_collection("books", m.VectorParams(size=2, distance="Euclid"))
        client.upsert("books", [m.PointStruct(id=id, vector=[id**2, id], payload={"n": id}) for id in range(9)])
    for method in ("search_matrix_pairs", "search_matrix_offsets"):
        found, expected = (getattr(client, method)("books", RECENT, limit=2, sample=99) for client in clients)
        assert plain(found) == rounded(plain(expected))
    assert len(clients[0].search_matrix_offsets("books", sample=4).ids) == 4
    assert clients[0].search_matrix_offsets("books", m.Filter(must=m.HasIdCondition(has_id=[1]))).ids == []


@both_listeners
@pytest.mark.parametrize("distance", ["Dot", "Cosine", "Euclid"])
def test_relevance_feedback_equals_the_local_mode(server, is_grpc, distance):
    clients = server.client(is_grpc), QdrantClient(":memory:")
    feedback = [{"example": example, "score": score} for example, score in [(1, 0.9), ([2.0, -1.0], 0.2), (5, 0.2)]]
    request = {"target": [1.0, 0.5], "feedback": feedback, "strategy": {"naive": {"a": 0.5, "b": 2, "c": 1.5}}}
    for client in clients:
        client.create_collection("books", m.VectorParams(size=2, distance=distance))
        client.upsert("books", [m.PointStruct(id=id, vector=[id**2 / 9, 3 - id]) for id in range(9)])
    query = m.RelevanceFeedbackQuery(relevance_feedback=request)
    found, expected = (
        [[hit.id, hit.score] for hit in client.query_points("books", query).points] for client in clients
    )
    # Under a distance, the local mode of this release has the right scores in the wrong order.
    assert found == rounded(sorted(expected, key=lambda hit: -hit[1]))


def test_search_by_examples_that_would_ignore_idf_is_refused(server):
    server.call("PUT", "", {"sparse_vectors": {"words": {"modifier": "idf"}}})
    query = {"recommend": {"positive": [{"indices": [1], "values": [1]}], "strategy": "best_score"}}
    status, reply = server.send("POST", "/collections/books/points/query", {"query": query, "using": "words"})
    assert status == 400 and "average_vector" in reply["status"]["error"]


@both_listeners
def test_replies_have_the_form_that_the_request_chose(server, is_grpc):
    client, vectors = server.client(is_grpc), {"": m.VectorParams(size=2, distance="Dot")}
    client.create_collection("books", vectors)
    assert client.get_collection("books").config.params.vectors == vectors
    for id, (wait, status) in enumerate([(True, "completed"), (False, "acknowledged")]):
        upsert = m.UpsertOperation(upsert=m.PointsList(points=[m.PointStruct(id=id, vector=[1, 2])]))
        [reply] = client.batch_update_points("books", [upsert], wait=wait)
        assert (reply.status, client.count("books").count) == (status, id + 1)
        assert client.create_payload_index("books", "n", "integer", wait=wait).status == status


@both_listeners
def test_settings_of_the_newest_client_are_accepted_and_shown(server, is_grpc):
    client = server.client(is_grpc)
    vectors = m.VectorParams(size=2, distance="Dot", datatype="turbo4", memory="cold")
    hnsw = {"memory": "pinned", "indexing_algorithm": "hnsw", "indexing_effort": "xhigh"}
    client.create_collection(
        "books",
        vectors,
        hnsw_config=m.HnswConfigDiff(**hnsw),
        strict_mode_config=m.StrictModeConfig(enabled=True, unindexed_filtering_retrieve=False),
        payload=m.PayloadStorageParams(memory="cached"),
        id_tracker=m.IdTrackerParams(memory="cold"),
        rescoring_strategy="by_shard",
    )
    indexes = {
        "kind": m.KeywordIndexParams(type="keyword", prefix=True, memory="cold"),
        "text": m.TextIndexParams(type="text", tokenizer="word", stemmer={"type": "none"}, scoring={"type": "bm25"}),
    }
    for name, params in indexes.items():
        client.create_payload_index("books", name, params)
    for reader in (server.client(False), server.client(True)):
        shown = reader.get_collection("books")
        assert (shown.config.params.vectors, shown.config.params.payload.memory) == (vectors, "cached")
        assert shown.config.hnsw_config.model_dump().items() >= hnsw.items()
        assert {name: index.params for name, index in shown.payload_schema.items()} == indexes
    kinds = ["novel", "note", "poem"]
    client.upsert("books", [m.PointStruct(id=id, vector=[id, 1], payload={"kind": kinds[id]}) for id in range(3)])
    prefix = m.Filter(must=[m.FieldCondition(key="kind", match=m.MatchPrefix(prefix="no"))])
    params = m.SearchParams(idf="global", max_sparse_dims=4)
    request = m.QueryRequest(query=[1, 0], filter=prefix, params=params, with_prefetch_scores=False)
    [found] = client.query_batch_points("books", [request])
    assert [hit.id for hit in found.points] == [1, 0]


def test_collection_is_searched_by_the_command_and_by_mcp_and_has_backups_and_a_table(processes, server):
    server.call("PUT", "", {"vectors": {"size": 2, "distance": "Dot"}})
    texts = ["A calm sea", "A storm at sea", "The desert"]
    points = [{"id": id, "vector": [id, 1], "payload": {"page": {"text": text}}} for id, text in enumerate(texts)]
    server.call("PUT", "/points", {"points": points})
    lines = processes.run([BINARY, "query", "books", "sea storm", "--url", server.url]).splitlines()
    assert [json.loads(line)["payload"]["page"]["text"] for line in lines] == [texts[1], texts[0]]
    params = {"name": "search", "arguments": {"namespace": "books", "query": "payload.page.text:desert"}}
    message = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}
    reply = json.dumps(server.post("/mcp", message, accept="application/json, text/event-stream"))
    assert texts[2] in reply and texts[0] not in reply
    status, table = http(f"{server.url}/iceberg/v1/namespaces/default/tables/books")
    assert status == 200, table
    assert {field["name"] for field in json.loads(table)["metadata"]["schemas"][-1]["fields"]} >= {"id", "payload"}
    processes.run([BINARY, "backup", "create", "books", "nightly", "--url", server.url])
    before = server.call("POST", "/points/scroll", {"with_vector": True})
    server.call("DELETE", "")
    processes.run([BINARY, "restore", "books", "nightly", "--url", server.url])
    assert server.call("POST", "/points/scroll", {"with_vector": True}) == before
