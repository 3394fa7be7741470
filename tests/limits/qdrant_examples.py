"""Valid requests for Qdrant's REST and gRPC. The two share what has the same form."""

from example import NAMESPACE, NEW_NAME, Map, examples
from rows import COLLECTION, DENSE, PLACE, VECTOR, circle, text_index

CONDITIONS = [
    {"key": "tags", "match": {"any": ["blue"]}},
    {"key": "tags", "match": {"value": "light blue"}},
    {"key": "text", "match": {"text": "lazy dog"}},
    {"key": "text", "match": {"phrase": "brown quick"}},
    {"key": "blob", "match": {"text": "lazy dog"}},
    {"key": "list[].a", "values_count": {"lt": 0}},
    {"key": "places", "geo_polygon": {"exterior": {"points": circle(4)}, "interiors": [{"points": circle(3, 1.0)}]}},
    {
        "nested": {
            "key": "list",
            "filter": {"must_not": [{"key": "a", "range": {"gt": 5.0}}], "must": [{"is_empty": {"key": "a"}}]},
        }
    },
    {"has_id": [50]},
]
FILTERS = [
    *[{"should": [condition]} for condition in CONDITIONS],
    {"min_should": {"conditions": CONDITIONS[:3], "min_count": 2}},
]
FILTER = {"must": [{"key": "list[].a", "range": {"lt": 5.0}}]}
SPARSE = {"indices": (1, 2), "values": (0.5, 0.5)}
PATHS = ["list[].b"]
PAYLOAD = Map(note="some words", list=[Map(a=0)])
VECTORS = {"dense": VECTOR, "many": [VECTOR], "sparse": SPARSE}
NEAREST = {"query": {"nearest": VECTOR}, "using": "dense", "limit": 10}
PAIRS = [{"positive": 1, "negative": 2}]
GROUPING = {"group_by": "tags", "group_size": 2, "limit": 10, "with_payload": True}
LOOKUP = {"group_by": "n", "group_size": 1, "with_lookup": {"collection": NAMESPACE, "with_payload": PATHS}}
TERMS = ["n", {"geo_distance": {"origin": PLACE, "to": "home"}}, CONDITIONS[5]]
DEFAULTS = Map(home=PLACE, n=[0])
QUERIES = [
    NEAREST | {"filter": FILTER, "with_payload": True},
    NEAREST | {"query": {"nearest": [VECTOR]}, "using": "many"},
    NEAREST | {"query": {"nearest": 3}, "using": "sparse"},
    *[
        {"query": {"recommend": {"positive": [1], "negative": [[VECTOR]], "strategy": strategy}}, "using": "many"}
        for strategy in ("best_score", "sum_scores")
    ],
    {"query": {"recommend": {"positive": [1], "strategy": "average_vector"}}, "using": "many"},
    {"query": {"recommend": {"positive": [3], "negative": [SPARSE], "strategy": "average_vector"}}, "using": "sparse"},
    {"prefetch": [NEAREST], "query": {"fusion": "rrf"}, "limit": 10},
    {"prefetch": [NEAREST], "query": {"nearest": [VECTOR]}, "using": "many"},
    {"query": {"order_by": {"key": "list[].a"}}, "limit": 10},
    {"query": {"sample": "random"}, "limit": 10, "with_payload": PATHS},
]
MMR = {"nearest": [VECTOR], "mmr": {"diversity": 0.5, "candidates_limit": 10}}
SEARCH = {"vector": {"name": "dense", "vector": VECTOR}, "filter": FILTER, "limit": 10, "with_payload": True}
RECOMMEND = {"positive": [1], "negative": [2], "using": "dense", "limit": 10, "with_payload": True}
MATRIX = {"sample": 5, "limit": 3, "using": "many", "filter": FILTER}
SCROLLS = [
    {"limit": 10, "with_payload": PATHS},
    {"limit": 10, "with_payload": {"exclude": PATHS}},
    {"limit": 10, "filter": FILTER, "order_by": {"key": "n"}},
]
COUNTS = [{"filter": filters} for filters in FILTERS]
FACETS = [{"key": key, "limit": 10, "filter": FILTER} for key in ("tags", "list[].a")]
UPSERT = {"points": [{"id": 20, "vector": VECTORS, "payload": PAYLOAD}], "update_filter": FILTER}
EDITS = [{"payload": PAYLOAD, "key": "list[]"}, {"payload": PAYLOAD}]
ALIASES = {"actions": [{"create_alias": {"collection_name": NAMESPACE, "alias_name": NEW_NAME}}]}
ONE = "/collections/{ns}"
POINTS = f"{ONE}/points"

REST_READS = {
    **{
        f"GET {path}": [None] for path in ("/", "/healthz", "/livez", "/readyz", "/cluster", "/aliases", "/collections")
    },
    **{f"GET {ONE}{path}": [None] for path in ("", "/exists", "/aliases", "/points/{item}")},
    f"POST {ONE}/facet": FACETS,
    f"POST {POINTS}": [{"ids": [1, 2], "with_payload": True, "with_vector": ["many"]}],
    f"POST {POINTS}/scroll": SCROLLS,
    f"POST {POINTS}/count": COUNTS,
    f"POST {POINTS}/query": [
        *QUERIES,
        {"query": MMR, "using": "many"},
        {"query": {"discover": {"target": 3, "context": PAIRS}}, "using": "many"},
        {"query": {"context": PAIRS}, "using": "many"},
        {"prefetch": [NEAREST], "query": {"formula": {"sum": TERMS}, "defaults": DEFAULTS}},
    ],
    f"POST {POINTS}/query/batch": [{"searches": QUERIES[:1]}],
    f"POST {POINTS}/query/groups": [NEAREST | GROUPING, NEAREST | LOOKUP],
    f"POST {POINTS}/search": [SEARCH],
    f"POST {POINTS}/search/batch": [{"searches": [SEARCH]}],
    f"POST {POINTS}/search/groups": [SEARCH | GROUPING, SEARCH | LOOKUP],
    f"POST {POINTS}/search/matrix/pairs": [MATRIX],
    f"POST {POINTS}/search/matrix/offsets": [MATRIX],
    f"POST {POINTS}/recommend": [RECOMMEND],
    f"POST {POINTS}/recommend/batch": [{"searches": [RECOMMEND]}],
    f"POST {POINTS}/recommend/groups": [RECOMMEND | GROUPING],
}
REST_CHANGES = {
    "POST /collections/aliases": [ALIASES],
    f"PUT {ONE}-new": [COLLECTION | {"metadata": PAYLOAD}],
    f"PATCH {ONE}": [{"metadata": PAYLOAD}],
    f"DELETE {ONE}": [None],
    f"PUT {ONE}/index": [text_index(["the"]) | {"field_name": "blob"}],
    f"DELETE {ONE}/index/{{item}}": [None],
    f"PUT {ONE}/vectors/{{item}}": [{"dense": DENSE}],
    f"DELETE {ONE}/vectors/{{item}}": [None],
    f"PUT {POINTS}": [UPSERT],
    f"POST {POINTS}/batch": [{"operations": [{"upsert": UPSERT}, {"set_payload": EDITS[1] | {"points": [1]}}]}],
    f"POST {POINTS}/delete": [{"points": [1]}, {"filter": FILTER}],
    f"POST {POINTS}/payload": [edit | {"points": [1]} for edit in EDITS],
    f"PUT {POINTS}/payload": [{"payload": PAYLOAD, "filter": FILTER}],
    f"POST {POINTS}/payload/delete": [{"keys": PATHS, "points": [1]}],
    f"POST {POINTS}/payload/clear": [{"points": [1]}],
    f"PUT {POINTS}/vectors": [{"points": [{"id": 1, "vector": VECTORS}]}],
    f"POST {POINTS}/vectors/delete": [{"vector": ["many"], "points": [1]}],
}
EXAMPLES = [*examples("qdrant", REST_READS, is_read=True), *examples("qdrant", REST_CHANGES)]

GRPC_SEARCH = SEARCH | {"vector": VECTOR, "vector_name": "dense"}
GRPC_VECTORS = {"vectors": {"vectors": VECTORS | {"many": {"multi_dense": [VECTOR]}, "sparse": {"sparse": SPARSE}}}}
GRPC_POINTS = [{"id": 20, "vectors": GRPC_VECTORS, "payload": PAYLOAD}]
FORMULA = {"expression": {"sum": TERMS}, "defaults": DEFAULTS}
NAMED = {"collection_name": NAMESPACE}
# `grpc_examples.py` adds the name of the collection, and the methods that need nothing else.
GRPC_READS = {
    "Points/Get": [{"ids": [1, 2], "with_payload": True, "with_vectors": ["many"]}],
    "Points/Scroll": SCROLLS,
    "Points/Count": COUNTS,
    "Points/Facet": FACETS,
    "Points/Query": [
        *QUERIES,
        {"query": {"nearest_with_mmr": MMR}, "using": "many"},
        {"prefetch": [NEAREST], "query": {"formula": FORMULA}},
    ],
    "Points/QueryBatch": [{"query_points": [QUERIES[0] | NAMED]}],
    "Points/QueryGroups": [NEAREST | GROUPING, NEAREST | LOOKUP],
    "Points/Search": [GRPC_SEARCH],
    "Points/SearchBatch": [{"search_points": [GRPC_SEARCH | NAMED]}],
    "Points/SearchGroups": [GRPC_SEARCH | GROUPING],
    "Points/SearchMatrixPairs": [MATRIX],
    "Points/SearchMatrixOffsets": [MATRIX],
    "Points/Recommend": [RECOMMEND],
    "Points/RecommendBatch": [{"recommend_points": [RECOMMEND | NAMED]}],
    "Points/RecommendGroups": [RECOMMEND | GROUPING],
}
GRPC_CHANGES = {
    "Collections/Create": [
        {"collection_name": NEW_NAME, "vectors_config": {"params_map": Map(dense=DENSE)}, "metadata": PAYLOAD}
    ],
    "Collections/Update": [{"metadata": PAYLOAD}],
    "Collections/UpdateAliases": [ALIASES],
    "Points/Upsert": [{"points": GRPC_POINTS, "update_filter": FILTER}],
    "Points/Delete": [{"points": [1]}],
    "Points/UpdateVectors": [{"points": [{"id": 1, "vectors": GRPC_VECTORS}]}],
    "Points/DeleteVectors": [{"vectors": ["many"], "points_selector": [1]}],
    "Points/SetPayload": [edit | {"points_selector": [1]} for edit in EDITS],
    "Points/OverwritePayload": [{"payload": PAYLOAD, "points_selector": FILTER}],
    "Points/DeletePayload": [{"keys": PATHS, "points_selector": [1]}],
    "Points/ClearPayload": [{"points": [1]}],
    "Points/UpdateBatch": [{"operations": [{"upsert": {"points": GRPC_POINTS}}]}],
    "Points/CreateFieldIndex": [
        {
            "field_name": "blob",
            "field_type": "field_type_text",
            "field_index_params": {"text_index_params": {"tokenizer": "word", "stopwords": {"custom": ["the"]}}},
        }
    ],
    "Points/DeleteFieldIndex": [{"field_name": "text"}],
    "Points/CreateVectorName": [{"vector_name": "added", "dense_config": DENSE}],
    "Points/DeleteVectorName": [{"vector_name": "sparse"}],
}
