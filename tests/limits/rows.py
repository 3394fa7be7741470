"""The rows that examples read and change, as a namespace of the own API and as a collection of Qdrant's."""

import math

from example import NAMESPACE, Map
from inflate import word
from watch import BYSTANDER

VECTOR = (1.0, 0.5)
PLACE = {"lat": 10.0, "lon": 10.0}
WRITE = "POST /v2/namespaces/{ns}"
FLUSH = "POST /v1/namespaces/{ns}/flush"
UPSERT = "PUT /collections/{ns}/points"
SCHEMA = {
    "text": {"type": "string", "full_text_search": True, "regex": True, "glob": True, "fuzzy": True},
    "about": "json",
    "many": {"type": "[][2]f32", "ann": {"late_interaction": False}},
    "sparse": {"type": "{}f16", "sparse_knn": {"distance_metric": "dot_product"}},
}
DENSE = {"size": 2, "distance": "Dot"}
COLLECTION = {
    "vectors": Map(dense=DENSE, many=DENSE | {"multivector_config": {"comparator": "max_sim"}}),
    "sparse_vectors": Map(sparse={}),
}
# What must exist before an example, under the name of its namespace.
PREPARATIONS = {
    "alias": ("PUT /v1/aliases/{name}-new", {"namespace": NAMESPACE}),
    "backup": ("POST /v1/namespaces/{ns}/backups", {"name": NAMESPACE}),
    "branch": ("POST /v2/namespaces/{ns}-new", {"branch_from_namespace": NAMESPACE}),
    "deletion": ("DELETE /v2/namespaces/{ns}", None),
    "default snapshot": ("POST /v1/namespaces/default/snapshots", {"name": NAMESPACE}),
    "key": ("POST /v1/admin/keys", {"name": NAMESPACE, "role": "write", "namespaces": [NAMESPACE + "*"]}),
    "snapshot": ("POST /v1/namespaces/{ns}/snapshots", {"name": NAMESPACE}),
    "soft deletion": ("POST /v1/namespaces/{ns}/documents/{id}/soft-delete", None),
}


def circle(count, radius=5.0):
    """A closed line around `PLACE`."""
    angles = [2 * math.pi * (number % count) / count for number in range(count + 1)]
    return [{"lat": round(10 + radius * math.sin(at), 5), "lon": round(10 + radius * math.cos(at), 5)} for at in angles]


def content(number):
    return {
        "n": number,
        "text": "quick brown fox",
        "tags": ["red", "green"],
        "list": [{"a": 0}],
        "places": [PLACE],
        "many": [VECTOR],
        "sparse": [1, 2],
    }


def contents(random=None, n_more_lists=0):
    """Twelve rows. With a generator, the first four are each large in another way, and more may have a long list."""
    rows = [content(number) for number in range(1, 13)]
    if random:
        rows[0] |= {"list": [{"a": 0}] * 20_000, "many": [VECTOR] * random.randint(10_000, 20_000)}
        rows[1] |= {"tags": [word(number) for number in range(random.randint(100, 1_000))], "blob": "x" * 2_000_000}
        rows[2] |= {"places": circle(random.randint(5_000, 10_000), 6.0), "sparse": list(range(4_000))}
        rows[3] |= {"text": " ".join(["quick brown", *(word(random.randrange(5_000)) for _ in range(40_000))])}
    for row in rows[4 : 4 + n_more_lists]:
        row["list"] = rows[0]["list"]
    return rows


def document(row):
    about = Map({key: row[key] for key in ("list", "places", "blob") if key in row})
    sparse = Map({word(index): 0.5 for index in row["sparse"]})
    plain = {key: row[key] for key in ("n", "text", "tags", "many")}
    return {"id": f"p{row['n']}", "vector": VECTOR, "about": about, "sparse": sparse} | plain


def point(row):
    sparse = {"indices": tuple(row["sparse"]), "values": (0.5,) * len(row["sparse"])}
    payload = Map({key: value for key, value in row.items() if key not in ("many", "sparse")})
    return {"id": row["n"], "vector": {"dense": VECTOR, "many": row["many"], "sparse": sparse}, "payload": payload}


def text_index(stop_words):
    schema = {"type": "text", "phrase_matching": True, "stopwords": {"custom": stop_words}}
    return {"field_name": "text", "field_schema": schema}


def load_bystander(node):
    schema = {"text": {"type": "string", "full_text_search": True}}
    node.prepare("http", WRITE, {"upsert_rows": [{"id": 1, "text": "calm"}], "schema": schema}, BYSTANDER)


def load_namespace(node, name, rows):
    # Together, large rows would pass the limit of a parsed request.
    for row in rows:
        write = {"upsert_rows": [document(row)], "schema": SCHEMA, "distance_metric": "cosine_distance"}
        node.prepare("http", WRITE, write, name)
    node.prepare("http", FLUSH, None, name)


def load_collection(node, name, rows, n_stop_words):
    stop_words = ["z" + word(number) for number in range(n_stop_words)]
    node.prepare("qdrant", "PUT /collections/{ns}", COLLECTION, name)
    node.prepare("qdrant", "PUT /collections/{ns}/index", text_index(stop_words), name)
    for row in rows:
        node.prepare("qdrant", UPSERT, {"points": [point(row)]}, name)
    node.prepare("http", FLUSH, None, name)
