"""Oversized, malformed and abandoned gRPC messages."""

import gzip
import math
import random
import socket
import struct
import urllib.parse
from pathlib import Path

import grpc
import h2.config
import h2.connection
import h2.events
import pytest
from clients import BY_ID, Node, document, fails
from elacsym.v1.query_pb2 import QueryRequest
from elacsym.v1.search_pb2 import WriteRequest
from processes import eventually, http

BOOKS = {"namespace": "books"}
WRITE = WriteRequest(**BOOKS, upsert_rows=[document(1, tags=["a"], shop={"floor": 1.5})]).SerializeToString()


def framed(message, flag=0, length=None):
    return struct.pack(">BI", flag, len(message) if length is None else length) + message


def nested(number, contents):
    length, prefix = len(contents), bytes([number << 3 | 2])
    while length > 127:
        prefix, length = prefix + bytes([length & 127 | 128]), length >> 7
    return prefix + bytes([length]) + contents


class RawCall:
    """A call in plain HTTP/2, which can break the rules that a gRPC library keeps."""

    def __init__(self, server, pieces, ends=True, method="Write", headers=()):
        host, port = server.address.split(":")
        self.socket = socket.create_connection((host, int(port)), timeout=60)
        self.connection = h2.connection.H2Connection(h2.config.H2Configuration(header_encoding="ascii"))
        self.connection.initiate_connection()
        start = {
            ":method": "POST",
            ":scheme": "http",
            ":authority": host,
            ":path": f"/elacsym.v1.SearchService/{method}",
        }
        self.connection.send_headers(1, [*start.items(), ("content-type", "application/grpc"), *dict(headers).items()])
        for piece in pieces:
            self.connection.send_data(1, piece)
        if ends:
            self.connection.end_stream(1)
        self.socket.sendall(self.connection.data_to_send())

    def outcome(self):
        headers = {}
        with self.socket:
            while data := self.socket.recv(1 << 16):
                for event in self.connection.receive_data(data):
                    headers.update(getattr(event, "headers", ()))
                    if isinstance(event, h2.events.StreamEnded):
                        message = urllib.parse.unquote(headers.get("grpc-message", ""))
                        return int(headers.get("grpc-status", headers[":status"])), message
        raise AssertionError("the connection was closed without a status")


def peak_mib(server):
    return int(Path(f"/proc/{server.process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024


def test_broken_framing_gets_a_status_with_its_cause_and_writes_nothing(processes):
    server = Node(processes, "--set=server.max_body_size=1MiB")
    compressed = {"headers": {"grpc-encoding": "gzip"}}
    for body, options, code, text in [
        (b"", {}, 3, "found none"),
        (framed(WRITE) * 2, {}, 3, "found several"),
        (framed(WRITE)[:3], {}, 3, "truncated"),
        (framed(WRITE)[:-1], {}, 3, "truncated"),
        (framed(WRITE[:-1]), {}, 3, "field 2 is truncated"),
        (framed(WRITE + b"\xf8\x01\x01"), {}, 3, "unknown field number 31"),
        (framed(nested(1, b"\xff")), {}, 3, "UTF-8"),
        (framed(WRITE, flag=1), {}, 3, "grpc-encoding"),
        (framed(WRITE, flag=1), compressed, 3, "not gzip"),
        (framed(gzip.compress(bytes(8 << 20)), flag=1), compressed, 8, "at most 1048576 bytes"),
        (framed(b"", length=2**32 - 1), {"ends": False}, 8, "at most 1048576 bytes"),
        (framed(WRITE), {"headers": {"grpc-encoding": "snappy"}}, 12, "expected gzip"),
        (framed(WRITE), {"method": "Wirte"}, 12, "no such method"),
        (framed(WRITE), {"headers": {"origin": "https://example.com"}}, 415, ""),
    ]:
        found = RawCall(server, [body], **options).outcome()
        assert found[0] == code and text in found[1], (text, found)
    assert "this port serves gRPC" in http(f"http://{server.address}/ready")[1]
    assert not server.call("ListNamespaces", {}).namespaces
    assert RawCall(server, [bytes([byte]) for byte in framed(WRITE)]).outcome() == (0, "")


def test_messages_that_expand_or_nest_without_end_are_refused_in_bounded_memory(server):
    before, deep_filter = peak_mib(server), b""
    for method, number in [("Write", 2), ("Query", 3), ("VecStore.BatchUpsert", 1)]:
        with fails("RESOURCE_EXHAUSTED", "too_large", "once parsed"):
            server.call(method, nested(number, b"") * 1_000_000)
    for depth in range(1, 5_001):
        deep_filter = nested(5, deep_filter or nested(3, b""))
        if depth in (90, 5_000):
            with pytest.raises(grpc.RpcError, match="(?s)INVALID_ARGUMENT.*levels"):
                server.call("Write", WRITE + nested(10, deep_filter))
    assert peak_mib(server) - before < 64


def test_abandoned_calls_end_at_a_deadline_and_hold_no_memory_for_their_announced_size(processes):
    server = Node(processes, "--set=server.request_timeout=3s")
    before, start = peak_mib(server), [framed(WRITE, length=200 << 20)]
    calls = [RawCall(server, start, ends=False) for _ in range(50)]
    server.call("Write", WRITE)
    for method in ("Write", "BulkLoad"):
        code, text = RawCall(server, start, False, method, {"grpc-timeout": "50m"}).outcome()
        assert code == 4 and "50 ms" in text
    feed = framed(QueryRequest(**BOOKS, since={"seq": 0}).SerializeToString())
    assert RawCall(server, [feed], True, "FollowChanges", {"grpc-timeout": "1S"}).outcome()[0] == 4
    RawCall(server, start, False, "BulkLoad").socket.close()
    assert {call.outcome()[0] for call in calls} == {4}
    eventually(lambda: server.metrics()["elacsym_http_inflight_requests"] == 1, seconds=10)
    assert peak_mib(server) - before < 64


def test_values_that_json_cannot_express_are_refused(server):
    server.call("PutDocument", BOOKS | {"document": document(1, [1, 0])})
    for method, request, text in [
        ("Write", {"upsert_rows": [document(2, [math.nan, 0])]}, "`upsert_rows[0]`: `vector`"),
        ("Write", {"upsert_rows": [document(2, [1, 0], price=[math.inf])]}, "`price`"),
        ("Write", {"upsert_rows": [{"vector": [1, 0]}]}, "`id` is not set"),
        ("Write", {"upsert_rows": [document(2) | {"attributes": {"id": {"int_value": 3}}}]}, "duplicate"),
        ("Write", {"deletes": [{"number": 1}], "delete_condition": {}}, "`Filter.kind` is not set"),
        ("Write", {"deletes": [{"number": 1}], "distance_metric": 9}, "unknown value 9"),
        ("Query", {"query": {"rank_by": {"ann": {"vector": [math.nan, 0]}}, "limit": 1}}, "finite"),
        ("Query", {"query": BY_ID, "target_recall": math.nan}, "finite"),
        ("Admin.UpdateNamespaceQuotas", {"quotas": {"max_query_cost": math.nan}}, "finite"),
    ]:
        with pytest.raises(grpc.RpcError, match="INVALID_ARGUMENT") as caught:
            server.call(method, BOOKS | request)
        assert text in caught.value.details()
    assert server.ids() == [1]


def test_mutated_messages_never_cause_a_server_error(server):
    draw, query = random.Random(1), QueryRequest(**BOOKS, query=BY_ID | {"filters": {"sql": "id > 0"}})
    server.call("Write", WRITE)
    for method, message in [("Write", WRITE), ("Query", query.SerializeToString())] * 500:
        at = draw.randrange(len(message))
        try:
            server.call(method, message[:at] + draw.randbytes(1) + message[at + draw.randrange(3) :])
        except grpc.RpcError as error:
            assert error.code().name in ("INVALID_ARGUMENT", "NOT_FOUND"), error.details()
