"""The calls of `elacsym.v1`, also beside restarts, other servers and quotas."""

import gzip
import json
import threading

import grpc
import pytest
from clients import BY_ID, Node, document, fails, row_json
from collector import Collector
from elacsym.v1.query_pb2 import Change
from google.protobuf.json_format import MessageToDict
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import HealthStub
from grpc_status import rpc_status
from processes import WITH_KEYS, eventually

BOOKS = {"namespace": "books"}


def upsert(server, *documents, **options):
    return server.call("Write", BOOKS | {"upsert_rows": documents}, **options)


def assert_mirrors(message, reply):
    """Checks that every field of a message has the value that the HTTP API gives it."""
    for field in message.DESCRIPTOR.fields:
        value = getattr(message, field.name)
        if field.has_presence and not message.HasField(field.name):
            assert reply.get(field.name) is None, field.name
        elif not field.message_type and value == []:
            # Protobuf cannot tell an empty list from an absent one.
            assert reply.get(field.name, []) == [], field.name
        elif not field.message_type:
            assert value == reply.get(field.name, False if value is False else None), field.name
        elif field.has_presence:
            assert_mirrors(value, reply[field.name])
        else:
            for pair in zip(value, reply[field.name], strict=True):
                assert_mirrors(*pair)


def test_every_type_of_value_comes_back_after_a_kill_and_after_a_flush(processes, server):
    row = {
        "id": "é-1",
        "vector": [0.5, -2.0],
        "flag": False,
        "low": -(2**63),
        "high": 2**64 - 1,
        "price": 0.1,
        "text": "",
        "at": "2024-03-02T00:00:00.000000000Z",
        "owner": "0e9b0f0a-6f3b-4c5e-9d51-0c1f1a2b3c4d",
        "blob": b"\0\xff",
        "tags": ["a", "b"],
        "words": {"sea": 0.5},
        "address": {"city": "Oslo", "place": {"floor": 3}},
        "parts": [{"n": 1}, {"n": 2}],
    }
    types = {"high": "uint", "at": "datetime", "owner": "uuid", "blob": "bytes", "words": "{}f16", "image": "[1]f32"}
    message = document(**row)
    message["attributes"]["image"] = {"vector_value": {"values": [3]}}
    schema = {name: {"type": kind} for name, kind in types.items()}
    server.call("Write", BOOKS | {"upsert_rows": [message], "schema": schema, "distance_metric": 3})
    server.process.kill()
    server = Node(processes)
    for _ in range(2):
        assert server.documents("books") == [row | {"image": [3]}]
        assert row_json(server.call("GetDocument", BOOKS | {"id": {"text": "é-1"}})) == row | {"image": [3]}
        server.call("Admin.Flush", BOOKS)
    description = server.call("DescribeNamespace", BOOKS)
    assert {name: description.schema[name].type for name in types} == types
    assert (description.approx_row_count, description.distance_metric) == (1, 3)


def test_single_documents_and_batches_report_each_failed_operation(server):
    server.call("PutDocument", BOOKS | {"document": document(1, [1, 0], a=1, b=2)})
    server.call("PatchDocument", BOOKS | {"document": document(1, a=None, c=3)})
    assert server.documents("books") == [{"id": 1, "vector": [1, 0], "b": 2, "c": 3}]
    operations = [{"upsert": document(2, [0, 1])}, {"soft_delete": {"number": 1}}, {"restore": {"number": 9}}]
    reply = server.call("Batch", BOOKS | {"operations": operations})
    assert (reply.succeeded, reply.failed) == (2, 1)
    assert [(error.index, error.type) for error in reply.errors] == [(2, "document_not_found")]
    server.call("DeleteDocument", BOOKS | {"id": {"number": 2}})
    for method in ("GetDocument", "DeleteDocument"):
        with fails("NOT_FOUND", "document_not_found"):
            server.call(method, BOOKS | {"id": {"number": 2}})
    metrics = server.metrics()
    assert [metrics[f'elacsym_document_operations_total{{result="{result}"}}'] for result in ("ok", "failed")] == [5, 2]
    assert metrics['elacsym_errors_total{route="/elacsym.v1.SearchService/GetDocument",type="document_not_found"}'] == 1


def test_idempotency_key_applies_a_write_once_across_servers(processes, server):
    first = upsert(server, document(1, a=1, b=2), idempotency_key="k")
    other = Node(processes)
    upsert(other, document(1, a=5))
    assert upsert(other, document(1, b=2, a=1), idempotency_key="k", compression=grpc.Compression.Gzip) == first
    with fails("INVALID_ARGUMENT", "idempotency_key_reused"):
        upsert(other, document(2), idempotency_key="k")
    assert server.documents("books") == [{"id": 1, "a": 5}]


def test_namespace_in_metadata_must_agree_with_the_message(server):
    server.call("Write", {"upsert_rows": [document(1)]}, elacsym_namespace="books")
    with fails("INVALID_ARGUMENT", "invalid_request", "expected `books`"):
        upsert(server, document(2), elacsym_namespace="films")
    with fails("INVALID_ARGUMENT", "invalid_request", "no namespace"):
        server.call("Write", {"upsert_rows": [document(3)]})
    assert server.documents("books") == [{"id": 1}]


def test_streamed_query_splits_a_result_that_is_too_large_for_a_default_client(server):
    upsert(server, *(document(id, text="x" * 4_000) for id in range(1_200)))
    messages = list(server.call("StreamQuery", BOOKS | {"queries": [BY_ID | {"limit": 2}, BY_ID]}))
    rows = [(result.query, row.id.number) for message in messages for result in message.results for row in result.rows]
    assert rows == [(0, 0), (0, 1), *((1, id) for id in range(1_200))]
    assert [message.HasField("performance") for message in messages] == [False] * 6 + [True]


def test_compaction_purges_soft_deleted_documents_only_on_request(server):
    upsert(server, document(1), document(2))
    server.call("Batch", BOOKS | {"operations": [{"soft_delete": {"number": 1}}]})
    assert server.call("Admin.Compact", BOOKS).purged_count == 0
    assert server.call("Admin.PurgeAndCompact", BOOKS).purged_count == 1


def test_cursor_pages_through_one_state_despite_later_writes_and_a_compaction(server):
    upsert(server, *(document(id) for id in range(5)))
    ids, cursor = [], ""
    while cursor is not None:
        page = server.call("Query", BOOKS | {"query": BY_ID | {"limit": 2}, "cursor": cursor})
        ids += [row.id.number for row in page.results[0].rows]
        cursor = page.next_cursor or None
        server.call("Write", BOOKS | {"deletes": [{"number": 4}]})
        server.call("Admin.Compact", BOOKS)
    assert ids == list(range(5))


def test_change_feed_follows_another_server_and_resumes_after_a_shutdown(processes, server):
    def next_changes(feed):
        page = next(page for page in feed if page.results[0].rows)
        return [(row.id.number, Change.Name(row.change)) for row in page.results[0].rows], page.next_since

    other = Node(processes)
    feed = server.call("FollowChanges", BOOKS | {"since": {"seq": upsert(other, document(1)).seq}})
    health = HealthStub(server.channel).Watch(HealthCheckRequest(service="elacsym.v1.SearchService"))
    assert next(health).status == HealthCheckResponse.SERVING
    upsert(other, document(1, a=1), document(2))
    changes, position = next_changes(feed)
    assert changes == [(1, "CHANGE_CHANGED"), (2, "CHANGE_ADDED")]
    server.stop()
    assert [response.status for response in health] == [HealthCheckResponse.NOT_SERVING]
    with fails("UNAVAILABLE", "unavailable", "resume"):
        list(feed)
    other.call("Write", BOOKS | {"deletes": [{"number": 1}]})
    assert next_changes(other.call("FollowChanges", BOOKS | {"since": position}))[0] == [(1, "CHANGE_LEFT")]


def test_feed_frees_its_quota_when_cancelled_and_ends_when_its_key_is_revoked(processes):
    server = Node(processes, WITH_KEYS, "--set=quota.servers=1")
    server.call("Admin.CreateNamespace", BOOKS | {"quotas": {"max_concurrent_queries": 1}})
    request = BOOKS | {"since": {"seq": upsert(server, document(1)).seq}}
    reader = server.with_new_key("reader", "read")
    feed = reader.call("FollowChanges", request)
    next(feed)
    with fails("RESOURCE_EXHAUSTED", "too_many_queries") as caught:
        server.documents("books")
    info, retry = ErrorInfo(), RetryInfo()
    for detail in rpc_status.from_call(caught.value).details:
        assert detail.Unpack(info) or detail.Unpack(retry)
    assert info.reason == "too_many_queries" and retry.retry_delay.ToMilliseconds() > 0
    feed.cancel()
    eventually(server.ids)
    feed = reader.call("FollowChanges", request)
    next(feed)
    server.call("Admin.RevokeKey", {"name": "reader"})
    with fails("UNAUTHENTICATED", "unauthenticated"):
        list(feed)


def test_bulk_load_takes_a_compressed_file_cut_anywhere(server):
    data = gzip.compress("".join(["number,name\n", *(f"{n},né {n}\n" for n in range(500))]).encode())
    options = {"format": "csv", "compression": "gzip", "parameters": [{"name": "id", "value": "number"}]}
    pieces = [BOOKS | {"options": options}, *({"data": data[at : at + 97]} for at in range(0, len(data), 97))]
    assert server.call("BulkLoad", pieces, idempotency_key="k").rows_upserted == 500
    assert server.call("BulkLoad", pieces, idempotency_key="k").rows_repeated == 500
    assert server.documents("books") == [{"id": n, "name": f"né {n}"} for n in range(500)]


def test_bulk_load_of_documents_stores_what_a_write_does(server):
    rows = [{"id": n, "vector": [n, 0.5], "metadata": {"n": n}, "day": "2024-03-02", "code": "007"} for n in range(9)]
    assert server.call("BulkLoad", [BOOKS | {"documents": [document(**row)]} for row in rows]).rows_upserted == 9
    assert server.documents("books") == rows


@pytest.mark.parametrize(
    ("second", "text"),
    [
        ({"data": b"{}"}, "options.format"),
        ({"namespace": "films"}, "first message"),
        ({"options": {}}, "first message"),
    ],
)
def test_bulk_load_names_the_fault_of_a_later_message(server, second, text):
    with fails("INVALID_ARGUMENT", "invalid_request", text):
        server.call("BulkLoad", [BOOKS | {"documents": [document(1)]}, second])


def test_cancelled_bulk_load_does_not_store_its_cut_row(server):
    def pieces():
        yield BOOKS | {"options": {"format": "csv"}, "data": b"id,price\n2,12"}
        cancelled.wait()

    upsert(server, document(1, price=1))
    cancelled = threading.Event()
    load = server.stub("BulkLoad").future(pieces())
    eventually(lambda: server.metrics()["elacsym_http_inflight_requests"] == 2)
    load.cancel()
    eventually(lambda: server.metrics()["elacsym_http_inflight_requests"] == 1)
    cancelled.set()
    assert server.ids() == [1]


def test_administrative_responses_have_the_values_of_the_http_api(processes):
    server = Node(processes, WITH_KEYS, "--set=quota.servers=1")
    server.call("Admin.CreateNamespace", BOOKS | {"name": "Books", "quotas": {"tier": "pro", "max_vectors": 2}})
    with fails("ALREADY_EXISTS", "namespace_exists"):
        server.call("Admin.CreateNamespace", BOOKS)
    upsert(server, document(1, a=1), document(2, a=2))
    with fails("RESOURCE_EXHAUSTED", "quota_exceeded"):
        upsert(server, document(3))
    change = {"quotas": {"max_vectors": 8}, "remove": ["max_requests_per_second"]}
    quotas = server.call("Admin.UpdateNamespaceQuotas", BOOKS | change).quotas
    assert quotas.max_vectors == 8 and quotas.max_dimension and not quotas.HasField("max_requests_per_second")
    server.call("Admin.CreateSnapshot", BOOKS | {"name": "first"})
    key = {"name": "k", "role": "read", "namespaces": ["books"], "filter": {"sql": "a = 2"}, "ttl_seconds": 600}
    server.call("Admin.CreateKey", key)
    assert server.with_key(server.call("Admin.RotateKey", {"name": "k"}).key).ids() == [2]
    for method, request, path in [
        ("Admin.GetNamespace", BOOKS, "admin/namespaces/books"),
        ("Admin.GetNamespaceStats", BOOKS, "admin/namespaces/books/stats"),
        ("Admin.ListNamespaces", {}, "admin/namespaces"),
        ("Admin.GetTotals", {}, "admin/stats"),
        ("Admin.ListKeys", {}, "admin/keys"),
        ("Admin.ListSnapshots", BOOKS, "namespaces/books/snapshots"),
        ("ListNamespaces", {}, "namespaces"),
    ]:
        assert_mirrors(server.call(method, request), server.get(f"/v1/{path}"))
    query, body = BOOKS | {"query": {"filters": {"sql": "a = 1"}, "limit": 5}}, {"filters": "a = 1", "limit": 5}
    assert_mirrors(server.call("Estimate", query), server.post("/v1/namespaces/books/query/estimate", body))
    assert_mirrors(server.call("Explain", query), server.post("/v2/namespaces/books/explain_query", body))
    assert "query is empty" in json.dumps(MessageToDict(server.call("Estimate", BOOKS)))

    upsert(server, document(3))
    server.call("Admin.Branch", {"namespace": "draft", "source": "books"})
    server.call("Admin.RestoreSnapshot", BOOKS | {"name": "first"})
    assert (server.ids(), len(server.documents("draft"))) == ([1, 2], 3)
    server.call("Admin.UpdateNamespaceStatus", BOOKS | {"status": "read_only"})
    with fails("PERMISSION_DENIED", "namespace_read_only"):
        upsert(server, document(3))
    server.call("Admin.DeleteNamespace", BOOKS)
    assert [namespace.id for namespace in server.call("ListNamespaces", {}).namespaces] == ["draft"]
    assert any("AdminService/DeleteNamespace" in line and "books" in line for line in server.log().splitlines())


def test_spans_of_a_call_are_exported_under_the_callers_span(processes):
    trace, caller = "ab" * 16, "cd" * 8
    with Collector() as collector:
        server = Node(processes, environment=collector.settings())
        server.call("Write", BOOKS | {"upsert_rows": [document(1)]}, traceparent=f"00-{trace}-{caller}-01")
        server.stop()
    (root,) = (span for span in collector.spans if span.parent_span_id.hex() == caller)
    assert root.name.endswith("elacsym.v1.SearchService/Write")
    assert "/write/commit/store.create" in collector.paths(bytes.fromhex(trace))
