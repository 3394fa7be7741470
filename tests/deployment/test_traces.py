"""Traces as a collector receives them. A server that stops sends its last spans, so that no test waits for a batch."""

import json
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from collector import attributes
from processes import eventually

MEMORY = {"ELACSYM_STORAGE__URL": "memory://"}
CALLER = "00f067aa0ba902b7"
PROTOCOLS = ["http/protobuf", "grpc"]


def parent(n, flags="01"):
    return f"00-{n:032x}-{CALLER}-{flags}"


def trace(n):
    return n.to_bytes(16, "big")


def linked(span):
    return {link.span_id for link in span.links}


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_write_and_query_spans_are_exported_under_the_callers_span(processes, store, collector, protocol):
    variables = {
        "OTEL_EXPORTER_OTLP_HEADERS": "x-team=search",
        "OTEL_EXPORTER_OTLP_COMPRESSION": "gzip",
        "OTEL_RESOURCE_ATTRIBUTES": "zone=b",
    }
    server = processes.serve(store.settings | collector.settings(protocol) | variables)
    server.write(*range(3_000), traceparent=parent(1))
    server.operate("flush")
    server.nearest(traceparent=parent(2))
    server.stop()
    assert collector.paths(trace(1)) >= {"/parse", "/admission", "/write/commit/store.create", "/encode"}
    assert collector.paths(trace(2)) >= {
        "/parse",
        "/admission",
        "/log.check/store.get_range",
        "/plan",
        "/search/search.segment/store.get_range",
        "/search/search.clusters",
        "/encode",
    }
    (root,) = collector.named("POST /v2/namespaces/{ns}/query")
    assert root.parent_span_id.hex() == CALLER
    assert attributes(root).items() >= {"db.namespace": "books", "http.response.status_code": 200}.items()
    assert collector.resource.items() >= {"service.name": "elacsym", "zone": "b"}.items()
    assert collector.headers["x-team"] == "search"
    sent = {headers["traceparent"] for _, _, headers in store.seen if "traceparent" in headers}
    answered = {
        f"00-{span.trace_id.hex()}-{span.span_id.hex()}-01"
        for span in collector.spans
        if "elacsym.outcome" in attributes(span)
    }
    assert answered and answered <= sent


def test_sampled_writes_are_linked_to_their_commit_flush_and_compaction(processes, store, collector):
    server = processes.serve(store.settings | collector.settings() | {"OTEL_TRACES_SAMPLER": "parentbased_always_off"})
    server.write(0)
    server.operate("flush")
    store.quirk = lambda request: time.sleep(0.5 * ("/wal/" in request.path and request.is_create))
    with ThreadPoolExecutor(6) as pool:
        list(pool.map(lambda n: server.write(n, traceparent=parent(n)), range(1, 7)))
    store.quirk = lambda request: None
    server.operate("compact")
    server.stop()
    writes, commits, (flush,), (merge,) = map(collector.named, ["write", "commit", "flush", "merge"])
    assert len(commits) < len(writes) == 6
    for write in writes:
        assert sum(commit.parent_span_id == write.span_id or commit.span_id in linked(write) for commit in commits) == 1
    assert linked(flush) == {commit.span_id for commit in commits}
    assert linked(merge) == {flush.span_id}
    assert "/store.create" in collector.paths(flush.trace_id) & collector.paths(merge.trace_id)


def test_commit_and_its_replay_on_another_server_share_a_seq_attribute(processes, collector):
    reader, writer = (processes.serve(collector.settings()) for _ in range(2))
    writer.write(1)
    assert reader.ids() == [1]
    seq = writer.write(2)["seq"]
    assert reader.ids() == [1, 2]
    assert reader.metrics()["elacsym_replication_lag_seconds_count"] >= 1
    reader.stop()
    writer.stop()
    assert {span.name for span in collector.spans if attributes(span).get("elacsym.seq") == seq} == {
        "commit",
        "log.replay",
    }


def test_unsampled_trace_is_logged_only_and_a_malformed_parent_starts_a_new_one(processes, collector):
    server = processes.serve(
        MEMORY | collector.settings() | {"ELACSYM_LOG__FORMAT": "json", "ELACSYM_LOG__LEVEL": "elacsym=debug"}
    )
    server.write(1, traceparent=parent(1, "00"))
    server.query(traceparent="00-nonsense")
    server.metrics()
    server.stop()
    (new,) = {span.trace_id for span in collector.spans}
    lines = [json.loads(line) for line in server.log().splitlines() if line.startswith("{")]
    assert [line.get("trace_id") for line in lines if line["message"] == "request"] == [trace(1).hex(), new.hex(), None]


@pytest.mark.parametrize(
    "name, value, warns",
    [
        ("OTEL_SDK_DISABLED", "TRUE", False),
        ("OTEL_TRACES_EXPORTER", "none", False),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "thrift", True),
    ],
)
def test_server_runs_without_traces_where_they_are_off_or_misconfigured(processes, collector, name, value, warns):
    server = processes.serve(MEMORY | collector.settings() | {name: value})
    server.write(1, traceparent=parent(1))
    server.stop()
    assert not collector.spans
    assert (name in server.log()) == warns


def test_server_says_that_it_sends_no_metrics_by_otlp(processes, collector):
    server = processes.serve(MEMORY | collector.settings() | {"OTEL_METRICS_EXPORTER": "otlp"})
    server.stop()
    assert "`prometheus` receiver" in server.log()


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("hangs", [False, True])
def test_dead_or_hung_collector_fails_no_request(processes, protocol, hangs):
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        if hangs:
            dead.listen()
        variables = {
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{dead.getsockname()[1]}",
            "OTEL_EXPORTER_OTLP_PROTOCOL": protocol,
            "OTEL_EXPORTER_OTLP_TIMEOUT": "600000" if hangs else "100",
            "OTEL_BSP_MAX_QUEUE_SIZE": "16",
        }
        server = processes.serve(MEMORY | variables)
        for n in range(50):
            server.write(n)
        assert server.ids() == list(range(50))
        if not hangs:
            eventually(lambda: server.metrics()['elacsym_trace_spans_total{outcome="failed"}'])
        server.stop()
        assert hangs or server.log().count("spans are dropped") == 1
        assert "panicked" not in server.log()
