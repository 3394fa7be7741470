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


def test_grpc_queries_with_models_a_ranking_stage_and_an_alias_equal_those_over_http(processes, provider):
    server = Node(processes, "--set=auth.refresh_ms=100", environment=provider.settings())
    schema = {"text": SCHEMA["text"] | {"full_text_search": True}}
    for name, texts in [("books", ["boat", "sea boat", "hill", "cake"]), ("shared", ["sea", "hill cake"])]:
        rows = [{"id": id, "text": text, "shelf": id // 2} for id, text in enumerate(texts)]
        server.post(f"/v2/namespaces/{name}", {"schema": schema, "upsert_rows": rows})
    assert server.call("Admin.PutAlias", {"name": "live", "namespace": "books"}).namespace == "books"
    assert [alias.name for alias in server.call("Admin.ListAliases", {}).aliases] == ["live"]

    page, per = {"limit": 5, "include_attributes": ["text", "shelf"]}, {"attributes": ["shelf"], "limit": 1}
    near, near_json = {"attribute": "text", "embed": {"text": "sea"}}, ["text", "ANN", ["Embed", "sea"]]
    by_meaning, by_meaning_json = page | {"rank_by": {"ann": near}}, page | {"rank_by": near_json}
    shelf = {"max": {"scores": [{"constant": 0}, {"attribute": "shelf"}]}}
    shelf_json = ["Max", [0, ["Attribute", "shelf"]]]
    stage = {"max_distance": 0.9, "candidates": 5, "min_score": 0.1}
    rerank = {"model": "ranker", "attribute": "text", "query": "cake"}
    search = {"search": {"query": "boat", "semantic": 0.4}}
    for message, body in [
        ({"query": by_meaning, "namespaces": ["shared"]}, by_meaning_json | {"namespaces": ["shared"]}),
        ({"query": by_meaning, "rerank": rerank}, by_meaning_json | {"rerank_by": rerank}),
        ({"query": page | search | {"ranking": {"diversity": {"weight": 0.9}}}}, page | search | {"diversity": 0.9}),
        (
            {"query": page | {"rank_by": {"ann": {"attribute": "text", "rows": [{"number": 0}]}}}},
            page | {"rank_by": ["text", "ANN", ["Rows", 0]]},
        ),
        (
            {"query": page | {"rank_by": {"score": {"sum": {"scores": [{"ann": near}, shelf]}}}, "ranking": stage}},
            page | {"rank_by": ["Sum", [near_json, shelf_json]]} | stage,
        ),
        (
            {"query": by_meaning | {"ranking": {"rescore_by": {"sum": {"scores": [{"relevance": {}}, shelf]}}}}},
            by_meaning_json | {"rescore_by": ["Sum", [["Relevance"], shelf_json]]},
        ),
        (
            {"queries": [by_meaning] * 2, "fusion": {"limit": 5, "limit_per": per}},
            {"queries": [by_meaning_json] * 2, "rerank_by": ["RRF"], "limit": {"total": 5, "per": per}},
        ),
    ]:
        (result,) = server.call("Query", message | {"namespace": "live"}).results
        response = server.post(f"{BOOKS}/query", body)
        expected = response.get("results", [response])[0]["rows"]
        assert len(expected) > 1, body
        assert [(row.id.number, row.namespace, row.dist) for row in result.rows] == [
            (row["id"], row.get("$namespace", ""), pytest.approx(row["$dist"], abs=1e-6)) for row in expected
        ], body
    with fails("INVALID_ARGUMENT", "invalid_request", "found several"):
        server.call("Query", {"namespace": "live", "query": page | {"rank_by": {"ann": near | {"vector": [1]}}}})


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
