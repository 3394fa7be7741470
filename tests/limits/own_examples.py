"""Valid requests for the own HTTP API, VecStore's routes, the streams and the MCP tools."""

import json

from example import NAMESPACE, NEW_NAME, Example, Map, examples
from processes import ROOT
from rows import PLACE, SCHEMA, VECTOR, circle, content, document

ROW = document(content(20)) | {"about": Map(list=[Map(a=0)], note="some words")}
PATCH = {"id": "p1", "text": "slow red fox", "tags": ["blue"]}
SQL = "n > 0 OR tags CONTAINS 'blue'"
NEAREST = ("vector", "ANN", VECTOR)
WORDS = ("text", "BM25", "quick fox")
EDITS = {"max_edit_distance": [{"min_query_chars": 6, "distance": 1}]}
CONDITIONS = [
    ("n", "In", [50]),
    ("tags", "ContainsAny", ["blue"]),
    ("text", "Glob", "*a*z"),
    ("text", "Regex", "a*zz"),
    ("text", "Fuzzy", "lazy hound", EDITS),
    ("text", "ContainsAllTokens", "quick dog"),
    ("text", "ContainsTokenSequence", "brown quick"),
    ("about.list[].a", "Gt", 5),
    ("about.list[0].a", "NotIn", [0]),
    ("about.blob", "Regex", "x*y"),
    ("about.blob", "IGlob", "*x*y"),
    ("about.blob", "ContainsAnyToken", "lazy dog"),
    ("about.places", "GeoRadius", {"center": PLACE, "meters": 1.0}),
    ("about.places", "GeoPolygon", {"points": circle(4), "holes": [circle(3, 1.0)]}),
]
FILTERS = [SQL, *[("Or", [condition]) for condition in CONDITIONS]]
FILTER = ("And", [("n", "Gt", 0), ("about.list[].a", "Lt", 5)])
DECAY = ("Decay", ("Dist", ("Attribute", "about.places"), PLACE), {"midpoint": 1000})
RANKINGS = [
    NEAREST,
    WORDS,
    ("many", "kNN", [VECTOR]),
    ("sparse", "SparseKNN", Map(b=0.5)),
    ("Sum", [WORDS, ("Product", 2, ("tags", "Contains", "red"))]),
]
HIGHLIGHT = ("Highlight", "text", {"fragment_by": "word", "fragment_limit": 3})
PAGE = {"rank_by": ("id", "asc"), "limit": 10, "include_attributes": True}
QUERIES = [
    *[{"filters": filters, "limit": 10} for filters in FILTERS],
    *[{"rank_by": ranking, "filters": FILTER, "limit": 10, "include_attributes": ["about"]} for ranking in RANKINGS],
    PAGE | {"flatten": True},
    PAGE | {"since": {"seq": 0}, "rank_by": None},
    {"rank_by": WORDS, "limit": 5, "compute_attributes": Map(h=HIGHLIGHT)},
    {"rank_by": WORDS, "limit": 5, "compute_attributes": Map(s=WORDS), "explain": True},
    {"rank_by": NEAREST, "limit": 5, "rescore_by": ("Sum", [DECAY, WORDS]), "candidates": 20, "diversity": 0.5},
    PAGE | {"rank_by": NEAREST, "limit": {"total": 5, "per": {"attributes": ["n"], "limit": 1}}},
    PAGE | {"rank_by": NEAREST, "namespaces": [NAMESPACE]},
    {"search": {"query": 'quikc "brown fox" -dog', "fields": ["text"], "typos": True}, "facets": ["tags"], "limit": 5},
    {"aggregate_by": Map(c=("Count",), s=("Sum", "n")), "group_by": [Map(t=("ForEachUnique", "tags"))], "limit": 5},
    {"queries": [PAGE]},
    {"queries": [{"rank_by": ranking, "limit": 5} for ranking in (NEAREST, WORDS)], "rerank_by": ("RRF",)},
]
WRITES = [
    {"upsert_rows": [ROW], "upsert_condition": FILTER, "return_affected_ids": True},
    {"upsert_rows": [Map(id="p30", vector=VECTOR, extra="some words")]},
    {"upsert_columns": {"id": ("p30",), "vector": (VECTOR,), "tags": (["red"],)}},
    {"patch_rows": [PATCH], "patch_condition": FILTER},
    {"patch_by_filter": {"filters": FILTER, "patch": Map(note="some words")}},
    {"deletes": ["p1"], "delete_condition": FILTER},
    {"delete_by_filter": FILTER},
    {"schema": Map(added=SCHEMA["text"])},
]
BATCH = {"operations": [{"op": "upsert", "id": "p30", "vector": VECTOR}, {"op": "delete", "id": "p1"}]}
RECORD = {"id": "p30", "vector": VECTOR, "metadata": Map(note="some words", tags=["red"])}
SIMILAR = {"vector": VECTOR, "limit": 10, "filter": SQL, "namespace": NAMESPACE}
SELECTED = {"namespace": NAMESPACE}
QUOTAS = {"max_vectors": 100, "max_batch_size": 100}
V1 = "/v1/namespaces/{ns}"
V2 = "/v2/namespaces/{ns}"
IN_URL = "?namespace={ns}"

READS = {
    f"POST {V2}/query": QUERIES,
    f"POST {V2}/explain_query": QUERIES[::4],
    f"POST {V1}/query/estimate": QUERIES[::2],
    f"POST {V1}/_debug/recall": [{"num": 2, "top_k": 5, "filters": FILTER, "include_ground_truth": True}],
    **{f"POST {path}": [SIMILAR] for path in ("/query", "/v1/query", "/v1/query-estimate", "/v1/query-explain")},
    "POST /v1/hybrid-query": [SIMILAR | {"text_query": "quick fox"}],
    "POST /mcp": [{"jsonrpc": "2.0", "id": 1, "method": "ping", "params": {"_meta": Map(note=["some words"])}}],
    f"POST {V1}/undo": [{"since": {"seq": 1}, "dry_run": True}],
    f"GET /v1/stats{IN_URL}": [None],
}
CHANGES = {
    f"POST {V2}": WRITES,
    f"PUT {V1}-new": [{"schema": Map(id="uint", added=SCHEMA["text"])}],
    f"POST {V2}-new/async": [{"source_namespace": NAMESPACE}],
    f"POST {V1}/batch": [BATCH],
    f"POST {V1}/schema": [Map(added=SCHEMA["text"])],
    f"PUT {V1}/documents/{{id}}": [Map(vector=VECTOR, text="some words", about=[Map(a=0)])],
    f"PATCH {V1}/documents/{{id}}": [Map(text="some words", tags=["blue"])],
    f"PUT {V1}/documents/{{id}}/ttl": [{"ttl_seconds": 100}],
    f"PUT {V1}/config/compaction": [{"max_segments": 8, "min_deleted_records": 10}],
    f"PUT {V1}/config/synonyms": [{"synonyms": [["quick", "very fast"], {"from": ["fox"], "to": ["red dog"]}]}],
    f"PATCH {V1}/metadata": [{"read_only": True}],
    f"POST {V1}/erase": [{"ids": ["p1"], "dry_run": True}, {"filters": FILTER, "dry_run": True}],
    f"POST {V1}/snapshots": [{"name": NEW_NAME}],
    f"POST {V1}/backups": [{"name": NEW_NAME}],
    "PUT /v1/aliases/{name}-new": [SELECTED],
    "POST /v1/admin/keys": [
        {"name": NEW_NAME, "role": "read", "namespaces": ["a*"], "filter": FILTER, "hidden_attributes": ["tags"]}
    ],
    "POST /v1/upsert": [RECORD | SELECTED],
    "POST /v1/batch-upsert": [{"records": [RECORD]} | SELECTED],
    f"POST /v1/batch-execute{IN_URL}": [BATCH],
    **{f"POST {path}{IN_URL}": [None] for path in ("/v1/compact", "/v1/soft-delete/{id}", "/v1/restore/{id}")},
    f"DELETE /v1/delete/{{id}}{IN_URL}": [None],
    **{
        f"POST {prefix}/admin/namespaces": [{"id": NEW_NAME, "name": "a b", "quotas": QUOTAS}] for prefix in ("", "/v1")
    },
}
DEPENDENT = [
    Example("http", f"POST {V1}/merge", {"from": NEW_NAME}, needs="branch"),
    Example("http", f"POST {V1}/snapshots/{{name}}/restore", {"target": NEW_NAME}, needs="snapshot"),
    Example("http", f"POST {V1}/backups/{{name}}/restore", {"target": NEW_NAME}, needs="backup"),
    Example("http", f"GET {V1}-new/branch", needs="branch"),
    Example("http", "GET /v1/aliases/{name}-new", needs="alias"),
    Example("http", "DELETE /v1/aliases/{name}-new", needs="alias"),
    Example("http", "PUT /v1/admin/keys/{name}/quotas", {"max_namespaces": 5}, needs="key"),
    Example("http", "POST /v1/admin/keys/{name}/rotate", {"grace_seconds": 5}, needs="key"),
    *[
        Example("http", f"PUT {prefix}/admin/namespaces/{{ns}}/{part}", body)
        for prefix in ("", "/v1")
        for part, body in (("quotas", QUOTAS), ("status", {"status": "active"}))
    ],
]
# The server has no model, no operation is under way, and no record has the name of its namespace.
REFUSED = [
    Example("http", f"DELETE /v1/vectors/{{ns}}{IN_URL}", refusal=404),
    Example("http", f"PUT {V1}/embeddings/{{name}}", {"model": "absent", "source": "text", "dims": 2}, refusal=400),
    Example("http", f"PATCH {V1}/embeddings/{{name}}", {"primary": True}, refusal=404),
    Example("http", f"DELETE {V1}/embeddings/{{name}}", refusal=404),
    Example("http", f"POST {V1}/embeddings/{{name}}/compare", {"queries": ["quick fox"], "limit": 5}, refusal=404),
    Example("http", f"GET {V1}/model-input", {"model": "absent"}, is_read=True, refusal=400),
    Example("http", f"GET {V1}/operations/{{token}}", is_read=True, refusal=404),
]
STREAMS = [
    *examples("events", {f"POST {V2}/query": [PAGE, {"queries": [PAGE]}]}, is_read=True),
    Example("websocket", f"GET {V1}/query/stream", PAGE | {"filters": FILTER}, is_read=True),
    Example("websocket", "GET /ws/query-stream", SIMILAR, is_read=True),
    *examples("ndjson", {f"POST {V1}/bulk": [[ROW], [Map(id="p30", vector=VECTOR, extra=Map(a=1))]]}),
    Example("table", f"POST {V1}/bulk", [Map(id="p30", vector="[1,2]", text="some words")]),
]
READ_TOOLS = {
    "list_namespaces": [{"prefix": "by"}],
    "describe_namespace": [SELECTED],
    "undo": [SELECTED | {"seq": 1, "dry_run": True}],
    "search": [
        SELECTED | {"query": "quick fox", "filter": SQL, "facets": ["tags"], "attributes": ["text"], "limit": 5},
        SELECTED | {"similar_to": ["p1"], "diversity": 0.5, "offset": 1},
    ],
    "get_documents": [SELECTED | {"ids": ["p1", "p2", "p4"], "attributes": ["about", "text"], "text_offset": 1}],
    "aggregate": [SELECTED | {"query": "quick fox", "filter": SQL, "group_by": ["tags"], "limit": 5}],
}
WRITE_TOOLS = {
    "write_documents": [SELECTED | {"upserts": [ROW], "patches": [PATCH], "deletes": ["p2"]}],
    "branch": [SELECTED | {"name": NEW_NAME}],
}
TOOLS = [
    *examples("mcp", READ_TOOLS, is_read=True),
    *examples("mcp", WRITE_TOOLS),
]
WRITTEN = [*examples("http", READS, is_read=True), *examples("http", CHANGES), *DEPENDENT, *REFUSED, *STREAMS, *TOOLS]

PARAMETERS = {"page_size": 10, "pageSize": 10, "limit": 10, "prefix": "by"}
NEEDS = {
    "/admin/keys/{name}": "key",
    "/backups/{name}": "backup",
    "/documents/{id}/restore": "soft deletion",
    "/snapshots/{name}": "snapshot",
    "/undelete": "deletion",
}


def operations():
    paths = json.loads((ROOT / "docs/openapi.json").read_text())["paths"]
    return {f"{method.upper()} {path}": operation for path in paths for method, operation in paths[path].items()}


def template(route):
    return route.split("?")[0].replace("}-new", "}")


def derived_examples():
    """The routes that require no body need no example by hand."""
    written = {template(example.route) for example in WRITTEN}
    for route, operation in operations().items():
        if route not in written and not operation.get("requestBody", {}).get("required"):
            names = [parameter["name"] for parameter in operation.get("parameters", [])]
            parameters = {name: PARAMETERS[name] for name in names if name in PARAMETERS}
            needs = next((needs for part, needs in NEEDS.items() if part in route), None)
            yield Example("http", route, parameters or None, is_read=route.startswith("GET") and not needs, needs=needs)


EXAMPLES = [*WRITTEN, *derived_examples()]
