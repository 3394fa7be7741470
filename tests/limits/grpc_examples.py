"""Valid requests for each gRPC method. The descriptors give the requests that have only names."""

import re

import qdrant_examples
from example import NAMESPACE, NEW_NAME, Example, Map
from messages import METHODS
from own_examples import QUOTAS, RECORD, SQL
from rows import VECTOR
from transports import STANDARD_METHODS

DOCUMENT = {"id": "p30", "vector": VECTOR, "attributes": Map(text="some words", tags=["red"], about=Map(a=[Map(b=0)]))}
COMPARISONS = [
    {"attribute": "about.list[].a", "operator": "operator_lt", "value": 5},
    {"attribute": "tags", "operator": "operator_contains_any", "value": ["red"]},
]
FILTER = {"all": COMPARISONS}
WORDS = {"bm25": {"attribute": "text", "text": "quick fox"}}
NEAREST = {"rank_by": {"ann": {"attribute": "vector", "vector": VECTOR}}, "limit": 10, "include_all_attributes": True}
QUERIES = [
    {"query": NEAREST | {"filters": FILTER}},
    {"query": {"rank_by": {"score": {"sum": [WORDS]}}, "limit": 5, "compute_attributes": Map(s={"score": WORDS})}},
    {"query": {"search": {"query": "quick fox"}, "facets": [{"attribute": "tags"}], "filters": SQL, "limit": 5}},
    {"queries": [NEAREST]},
]
SCHEMA = Map(added={"type": "string", "full_text_search": {"stemming": True}})
SIMILAR = {"vector": VECTOR, "limit": 10, "filter": SQL}
OWN = "/elacsym.v1.SearchService/"
ADMIN = "/elacsym.v1.AdminService/"
VECSTORE = "/vecstore.VecStoreService/"
VECSTORE_ADMIN = "/vecstore.VecStoreAdminService/"
QDRANT = qdrant_examples.GRPC_READS | qdrant_examples.GRPC_CHANGES
BODIES = {
    **{f"/qdrant.{method}": bodies for method, bodies in QDRANT.items()},
    **{OWN + method: QUERIES for method in ("Query", "StreamQuery", "Estimate", "Explain")},
    OWN + "FollowChanges": [{"query": {"filters": FILTER, "limit": 10}, "since": {"seq": 0}}],
    OWN + "Write": [
        {"upsert_rows": [DOCUMENT], "deletes": ["p2"], "schema": SCHEMA, "upsert_condition": FILTER},
        {"patch_by_filter": {"filters": FILTER, "patch": Map(note="some words")}},
    ],
    OWN + "Batch": [{"operations": [{"upsert": DOCUMENT}, {"delete": "p1"}]}],
    OWN + "BulkLoad": [{"options": {"schema": SCHEMA}, "documents": [DOCUMENT]}],
    OWN + "PutDocument": [{"document": DOCUMENT}],
    OWN + "PatchDocument": [{"document": {"id": "p1", "attributes": DOCUMENT["attributes"]}}],
    ADMIN + "CreateNamespace": [{"namespace": NEW_NAME, "name": "a b", "quotas": QUOTAS}],
    ADMIN + "UpdateNamespaceQuotas": [{"quotas": QUOTAS, "remove": ["max_dimension"]}],
    ADMIN + "UpdateNamespaceStatus": [{"status": "active"}],
    ADMIN + "CreateKey": [{"role": "read", "namespaces": ["a*"], "filter": FILTER, "hidden_attributes": ["tags"]}],
    **{ADMIN + method: [{"name": NEW_NAME}] for method in ("PutAlias", "GetAlias", "DeleteAlias")},
    ADMIN + "Branch": [{"namespace": NEW_NAME, "source": NAMESPACE}],
    VECSTORE + "Upsert": [RECORD],
    VECSTORE + "BatchUpsert": [{"records": [RECORD]}],
    VECSTORE + "Query": [SIMILAR],
    VECSTORE + "QueryStream": [SIMILAR],
    VECSTORE + "HybridQuery": [SIMILAR | {"text_query": "quick fox"}],
    VECSTORE_ADMIN + "CreateNamespace": [{"id": NEW_NAME, "quotas": QUOTAS, "metadata": Map(note="some words")}],
    VECSTORE_ADMIN + "UpdateNamespaceQuotas": [{"quotas": QUOTAS}],
}
USUAL_FIELDS = {
    **dict.fromkeys(("namespace", "namespace_id", "collection_name", "name"), NAMESPACE),
    "id": "p1",
    "page_size": 10,
    "wait": True,
}
NEEDS = {
    r"/(Rotate|Revoke)Key": "key",
    r"/(Get|Delete)Alias": "alias",
    r"AdminService/(Restore|Delete)Snapshot": "snapshot",
    r"VecStoreService/RestoreSnapshot": "default snapshot",
}
READS = (
    r"/(Get|List|Describe|Health|Estimate|Explain|Follow|Scroll|Count|Facet|Search[^S]|Search$|Recommend)|Query|Exists"
)


def method_examples(route, method):
    fields = method.input_type.fields
    usual = {field.name: USUAL_FIELDS[field.name] for field in fields if field.name in USUAL_FIELDS}
    needs = next((needs for pattern, needs in NEEDS.items() if re.search(pattern, route)), None)
    is_read = bool(re.search(READS, route)) and not needs
    for body in BODIES.get(route, [{}]):
        yield Example("grpc", route, usual | body, is_read, needs)


EXAMPLES = [
    *[example for route, method in METHODS.items() for example in method_examples(route, method)],
    *[Example("grpc", route, "elacsym.v1.SearchService", is_read=True) for route in STANDARD_METHODS],
]
