"""The calls of VecStore's gRPC clients."""

import pytest
from clients import Node, fails
from vecstore.vecstore_pb2 import NAMESPACE_READ_ONLY, HealthCheckResponse, QueryResult

METADATA = {
    "title": {"string_value": "red fox"},
    "price": {"number_value": 10},
    "new": {"bool_value": True},
    "tags": {"array_value": {"values": [{"string_value": "a"}]}},
    "shop": {"object_value": {"fields": {"floor": {"number_value": 1}}}},
}


def test_records_keep_their_typed_values_and_match_the_http_routes(server):
    def ids(method="Query", **fields):
        return [result.id for result in server.call(f"VecStore.{method}", {"vector": [1, 0], **fields}).results]

    assert server.call("VecStore.HealthCheck", {}).status == HealthCheckResponse.SERVING
    assert ids() == [] and not server.call("VecStore.Delete", {"id": "a"}).found
    server.post("/v1/upsert", {"id": "7", "vector": [1, 1], "metadata": {"price": 3}})
    assert server.call("VecStore.Upsert", {"id": "a", "vector": [1, 0], "metadata": METADATA}).success
    metadata = {"price": {"number_value": 9.99}, "title": {"string_value": "blue whale"}, "new": {"null_value": 0}}
    records = [{"id": "b", "vector": [0, 1], "metadata": metadata}, {"id": "c", "vector": [1]}]
    reply = server.call("VecStore.BatchUpsert", {"records": records})
    assert reply.inserted == 1 and reply.errors[0].startswith("c: ")
    results = list(server.call("VecStore.QueryStream", {"vector": [1, 0]}))
    assert results[0] == QueryResult(id="a", score=1, metadata=METADATA)
    expected = server.post("/v1/query", {"vector": [1, 0]})["results"]
    assert {row.id: row.score for row in results} == pytest.approx({row["id"]: row["score"] for row in expected})
    assert ids(filter="price < 10", limit=1) == ["7"] and ids(filter="title = 'blue whale'") == ["b"]
    assert ids("HybridQuery", text_query="whale", alpha=0.1, limit=1) == ["b"]

    server.call("VecStore.CreateSnapshot", {"name": "all"})
    assert server.call("VecStore.SoftDelete", {"id": "7"}).marked_deleted
    stats = server.call("VecStore.GetStats", {})
    assert (stats.total_vectors, stats.active_vectors, stats.deleted_vectors, stats.dimension) == (3, 2, 1, 2)
    assert server.call("VecStore.Compact", {}).removed_count == 1
    assert not server.call("VecStore.Restore", {"id": "7"}).found
    assert server.call("VecStore.Delete", {"id": "a"}).deleted and ids() == ["b"]
    assert [snapshot.name for snapshot in server.call("VecStore.ListSnapshots", {}).snapshots] == ["all"]
    assert server.call("VecStore.RestoreSnapshot", {"name": "all"}).vectors_restored == 3


def test_tenants_get_quotas_and_statuses(processes):
    server = Node(processes, "--dimension=2", "--set=server.vecstore_wrap_list=true")
    acme, record = {"namespace_id": "acme"}, {"namespace": "acme", "vector": [1, 0]}
    tenant = server.call("VecStoreAdmin.CreateNamespace", {"id": "acme", "name": "Acme", "quotas": {"max_vectors": 1}})
    assert (tenant.namespace.name, tenant.namespace.quotas.max_vectors) == ("Acme", 1)
    assert server.get("/admin/namespaces")["namespaces"][0]["created_at"] == tenant.namespace.created_at
    with fails("INVALID_ARGUMENT", "invalid_request", "--dimension"):
        server.call("VecStore.Upsert", record | {"id": "a", "vector": [1]})
    with fails("INVALID_ARGUMENT", "invalid_request", "one namespace"):
        server.call("VecStore.BatchUpsert", {"records": [record | {"id": "a"}, {"id": "b", "vector": [1, 0]}]})
    server.call("VecStore.Upsert", record | {"id": "a"})
    with fails("RESOURCE_EXHAUSTED", "quota_exceeded"):
        server.call("VecStore.Upsert", record | {"id": "b"})
    server.call("VecStoreAdmin.UpdateNamespaceQuotas", acme | {"quotas": {"max_vectors": 4}})
    server.call("VecStoreAdmin.UpdateNamespaceStatus", acme | {"status": NAMESPACE_READ_ONLY})
    stats = server.call("VecStoreAdmin.GetNamespaceStats", acme)
    assert (stats.quota_utilization, stats.status) == (0.25, NAMESPACE_READ_ONLY)
    lists = [server.call("VecStoreAdmin.ListNamespaces", {"status_filter": status}) for status in (None, 0, 2)]
    assert [len(page.namespaces) for page in lists] == [1, 0, 1]
    assert server.call("VecStoreAdmin.GetAggregateStats", {}).total_vectors == 1
    assert server.call("VecStoreAdmin.DeleteNamespace", acme).success
    with fails("NOT_FOUND", "namespace_not_found"):
        server.call("VecStoreAdmin.GetNamespace", acme)
