"""Writes to a namespace with an embedding over gRPC and MCP, and through another server."""

import asyncio

import pytest
from clients import Node, document, fails
from collector import Collector, attributes
from processes import eventually
from provider import Provider, vector_of
from test_fleet import BOOKS, calls, start
from test_mcp import call, connect

SCHEMA = {"text": {"type": "string", "embed": "topics"}}


@pytest.fixture
def provider():
    with Provider() as provider:
        yield provider
        provider.shutdown()


def embedded_texts(server):
    rows = server.documents("books")
    assert [row["embed_text"] for row in rows] == [vector_of(row["text"]) for row in rows]
    return [row["text"] for row in rows]


def test_writes_over_grpc_and_mcp_are_embedded(processes, provider):
    server = Node(processes, "--set=server.mcp=read_write", environment=provider.settings())
    server.post(BOOKS, {"schema": SCHEMA, "upsert_rows": [{"id": 1, "text": "boat"}]})
    write = {"namespace": "books", "upsert_rows": [document(2, text="hill")], "patch_rows": [document(1, text="sea")]}
    provider.statuses[:] = [500]
    with fails("UNAVAILABLE", "model_unavailable"):
        server.call("Write", write)
    assert embedded_texts(server) == ["boat"]
    server.call("Write", write | {"schema": {"text": {"type": "string", "filterable": True}}})
    assert "embed_text" in server.call("DescribeNamespace", {"namespace": "books"}).schema

    async def write_by_tool():
        async with connect(server) as client:
            upserts = [{"id": 3, "text": "cake"}]
            await call(client, "write_documents", namespace="books", upserts=upserts, searchable=["text"])

    asyncio.run(write_by_tool())
    assert embedded_texts(server) == ["sea", "hill", "cake"]


def test_forwarded_write_is_embedded_once_and_traced(processes, provider):
    with Collector() as collector:
        tracing = collector.settings() | {"OTEL_BSP_SCHEDULE_DELAY": "50", "OTEL_TRACES_SAMPLER": "always_on"}
        servers = start(processes, size=2, environment=provider.settings() | tracing)
        servers[0].post(BOOKS, {"create_namespace": True, "schema": {"id": "uint"}})
        texts, n_calls = ["boat", "hill", "cake", "sea"], calls(servers, "write")
        for number, (server, text) in enumerate(zip(servers * 2, texts, strict=True)):
            written = server.post(BOOKS, {"schema": SCHEMA, "upsert_rows": [{"id": number, "text": text}]})
            assert written["performance"]["embedding_tokens"] == 1
        assert (provider.texts, embedded_texts(servers[0])) == (texts, texts)
        assert calls(servers, "write") == n_calls + 2

        # Both servers end an embedding, so one of them forwards that.
        for server, name in zip(servers, ["title", "note"], strict=True):
            server.post(BOOKS, {"schema": {name: SCHEMA["text"]}})
            server.post(BOOKS, {"schema": {name: {"type": "string", "embed": None}}})
            assert "embed" not in server.get("/v1/namespaces/books/schema")[name]
        assert calls(servers, "write") == n_calls + 4

        span = eventually(lambda: collector.named("embed"))[0]
        assert attributes(span) == {"elacsym.model": "topics", "elacsym.texts": 1}
        eventually(lambda: span.span_id in [child.parent_span_id for child in collector.named("model.call")])
