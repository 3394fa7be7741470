"""Random writes and queries give the same rows and errors over HTTP and gRPC. Each draw returns both forms."""

import json
import random
import re

import grpc
import pytest
from clients import document, fields_json, row_json, value_json, value_message

WORDS = "harbour storm lighthouse sailor anchor morning evening island".split()


def draw_row(draw, id):
    row = {
        "year": draw.randrange(1900, 1910),
        "price": draw.random(),
        "genre": draw.choice(WORDS),
        "tags": draw.sample(WORDS, 2),
        "text": " ".join(draw.choices(WORDS, k=6)),
        "words": {word: draw.randrange(1, 9) / 4 for word in draw.sample(WORDS, 3)},
        "shop": {"floor": draw.randrange(3)},
    }
    return {"id": id, "vector": draw_vector(draw)} | {name: row[name] for name in row if draw.random() < 0.9}


def draw_vector(draw):
    return [draw.randrange(-64, 64) / 8 for _ in range(4)]


def constant(prefix, name):
    return prefix + re.sub("([A-Z])", r"_\1", name).upper()


def draw_filter(draw, depth=0):
    kind = draw.choice(["leaf"] * (2 + 3 * depth) + ["And", "Or", "Not"] + ["sql"] * (depth == 0))
    if kind == "sql":
        text = f"year >= {draw.randrange(1900, 1910)} AND shop.floor != 1"
        return text, {"sql": text}
    if kind == "Not":
        plain, typed = draw_filter(draw, depth + 1)
        return [kind, plain], {"negated": typed}
    if kind != "leaf":
        plain, typed = zip(*(draw_filter(draw, depth + 1) for _ in range(2)), strict=True)
        return [kind, plain], {"all" if kind == "And" else "any": {"filters": typed}}
    word, comparisons = draw.choice(WORDS), "Eq NotEq Lt Lte Gt Gte"
    attribute, operators, value, *options = draw.choice(
        [
            ("year", comparisons, draw.choice([None, "wrong", *range(1900, 1910)])),
            ("price", comparisons, draw.random()),
            ("id", "In NotIn", draw.sample(range(60), 9)),
            ("tags", "Contains NotContains AnyLt AnyLte AnyGt AnyGte", word),
            ("tags", "ContainsAny NotContainsAny", draw.sample(WORDS, 2)),
            ("genre", "Glob NotGlob IGlob NotIGlob Regex", word[:2] + "*"),
            ("text", "ContainsAllTokens ContainsAnyToken ContainsTokenSequence", f"{word} storm"),
            ("text", "ContainsAllTokens", word[:3], {"last_as_prefix": True}),
        ]
    )
    operator = draw.choice(operators.split())
    typed = {"attribute": attribute, "operator": constant("OPERATOR", operator), "value": value_message(value)}
    typed["options"] = {name: value_message(value) for entries in options for name, value in entries.items()}
    return [attribute, operator, value, *options], {"comparison": typed}


def draw_score(draw, depth=0):
    word, (condition, typed_condition) = draw.choice(WORDS), draw_filter(draw, 1)
    distance = {"dist": {"attribute": "year", "origin": {"int_value": 1905}}}
    curve, typed_curve = {"midpoint": 2, "exponent": 1.5}, {"midpoint": {"int_value": 2}, "exponent": 1.5}
    scores = [
        (["text", "BM25", word], {"bm25": {"attribute": "text", "text": word}}),
        (["words", "SparseKNN", {word: 0.5}], {"sparse_knn": {"attribute": "words", "weights": {word: 0.5}}}),
        (condition, {"filter": typed_condition}),
        (["Saturate", ["Attribute", "price"], curve], {"saturate": {"score": {"attribute": "price"}} | typed_curve}),
        (["Decay", ["Dist", ["Attribute", "year"], 1905], curve], {"decay": {"score": distance} | typed_curve}),
    ]
    if depth < 2:
        (first, typed_first), (second, typed_second) = draw_score(draw, depth + 1), draw_score(draw, depth + 1)
        scores += [
            (["Sum", [first, second]], {"sum": {"scores": [typed_first, typed_second]}}),
            (["Max", [0.25, first]], {"max": {"scores": [{"constant": 0.25}, typed_first]}}),
            (["Product", 2.5, first], {"product": {"weight": 2.5, "score": typed_first}}),
        ]
    return draw.choice(scores)


def field(name, plain, typed=None):
    return {name: plain}, {name: plain if typed is None else typed}


def merged(*pairs):
    return tuple(
        {name: value for fields in side for name, value in fields.items()} for side in zip(*pairs, strict=True)
    )


def maybe(draw, *pairs):
    return draw.choice(pairs) if draw.random() < 0.4 else ({}, {})


def draw_rows_query(draw):
    vector, (score, typed_score), key = draw_vector(draw), draw_score(draw), draw.choice(["id", "year", "genre"])
    search = {"query": f"{draw.choice(WORDS)} lighthuose", "operator": draw.choice(["and", "or"]), "fields": ["text^2"]}
    limit, per = draw.randrange(1, 30), {"attributes": ["genre"], "limit": 1}
    text = field("rank_by", ["text", "BM25", "storm"], {"score": {"bm25": {"attribute": "text", "text": "storm"}}})
    highlight = {"highlight": {"attribute": "text", "fragment_limit": 1}}
    ranking = [
        field("rank_by", ["vector", "ANN", vector], {"ann": {"vector": vector}}),
        field("rank_by", ["vector", "kNN", vector], {"knn": {"attribute": "vector", "vector": vector}}),
        field("rank_by", [key, "desc"], {"sort": {"keys": [{"attribute": key, "descending": True}]}}),
        field("rank_by", score, {"score": typed_score}),
        field("search", search),
        merged(
            text, field("compute_attributes", {"h": ["Highlight", "text", {"fragment_limit": 1}]}, {"h": highlight})
        ),
    ]
    distance = field(
        "compute_attributes", {"d": ["vector", "VectorDist", vector]}, {"d": {"vector_dist": {"vector": vector}}}
    )
    return merged(
        field("limit", limit),
        maybe(draw, field("offset", 3), ({"limit": {"total": limit, "per": per}}, {"limit_per": per})),
        maybe(draw, distance, field("compute_attributes", {"s": score}, {"s": {"score": typed_score}})),
        draw.choice(ranking),
        maybe(draw, field("filters", *draw_filter(draw))),
        maybe(draw, field("facets", [{"attribute": "tags", "limit": 3}, {"attribute": "year"}])),
        maybe(
            draw,
            field("include_attributes", ["shop", "vector"]),
            field("exclude_attributes", ["text"]),
            ({"include_attributes": True}, {"include_all_attributes": True}),
        ),
    )


def draw_aggregation(draw):
    function, attribute = draw.choice(["Sum", "Avg", "Min", "Max"]), draw.choice(["year", "shop.floor"])
    plain = {"n": ["Count"], "x": [function, attribute], "p": ["ApproxPercentile", "year", 0.5]}
    typed = {
        "n": {"function": "FUNCTION_COUNT"},
        "x": {"function": constant("FUNCTION", function), "attribute": attribute},
        "p": {"function": "FUNCTION_APPROX_PERCENTILE", "attribute": "year", "fraction": 0.5},
    }
    by_tag = field("group_by", [{"tag": ["ForEachUnique", "tags"]}], [{"attribute": "tags", "for_each_unique": "tag"}])
    groups = maybe(draw, by_tag, field("group_by", ["genre"], [{"attribute": "genre"}]))
    return merged(field("aggregate_by", plain, typed), groups, maybe(draw, field("filters", *draw_filter(draw))))


def draw_query(draw):
    options = maybe(draw, field("flatten", True), field("explain", True), field("consistency", {"level": "strong"}))
    plain, typed = draw.choice([draw_rows_query] * 4 + [draw_aggregation])(draw)
    if draw.random() < 0.75:
        return merged((plain, {"query": typed}), options)
    ranks, (second, typed_second) = {"rank_constant": 9, "weights": [1, 2]}, draw_rows_query(draw)
    by_rank = {"rerank_by": ["RRF", ranks], "limit": 7}, {"fusion": ranks | {"limit": 7}}
    fusion = maybe(draw, by_rank, field("fusion", {"alpha": 0.25}))
    return merged(field("queries", [plain, second], [typed, typed_second]), fusion, options)


def draw_write(draw):
    ids, (condition, typed_condition) = draw.sample(range(60), 12), draw_filter(draw)
    rows, patch = [draw_row(draw, id) for id in ids[2:]], {"year": 1901, "genre": None}
    newer = {"comparison": {"attribute": "year", "operator": "OPERATOR_LT", "ref_new": "year"}}
    typed_patch = {"filters": typed_condition, "patch": document(0, **patch)["attributes"]}
    return merged(
        field("upsert_rows", rows, [document(**row) for row in rows]),
        field("patch_rows", [{"id": ids[0]} | patch], [document(ids[0], **patch)]),
        field("deletes", [ids[1]], [{"number": ids[1]}]),
        field("return_affected_ids", True),
        maybe(draw, field("upsert_condition", ["year", "Lt", {"$ref_new": "year"}], newer)),
        maybe(
            draw,
            *(
                field(name, condition, typed_condition)
                for name in ("patch_condition", "delete_condition", "delete_by_filter")
            ),
            field("patch_by_filter", {"filters": condition, "patch": patch}, typed_patch),
        ),
    )


def result_json(result):
    def full_row(row):
        explanations = [fields_json(explanation.fields) for explanation in row.explanations]
        return row_json(row) | ({"$dist": row.dist} if row.HasField("dist") else {}) | {"$explain": explanations}

    def facet(values):
        counts = [{"value": value_json(entry.value), "count": entry.count} for entry in values.values]
        return {"values": counts, "missing": values.missing, "distinct": values.distinct}

    corrections = {entry.word: list(entry.replacements) for entry in result.search.corrections}
    search = {"understood": result.search.understood, "fields": list(result.search.fields), "corrections": corrections}
    return {
        "rows": [full_row(row) for row in result.rows],
        "aggregations": fields_json(result.aggregations),
        "aggregation_groups": [fields_json(group.fields) for group in result.aggregation_groups],
        "total": result.total if result.HasField("total") else None,
        "facets": {name: facet(values) for name, values in result.facets.items()},
        "search": search if result.HasField("search") else None,
    }


def normalized(value, number):
    """Leaves out empty fields, which protobuf cannot tell from absent ones."""
    if isinstance(value, dict):
        names = value.keys() - {"billing", "performance"}
        return {name: normalized(value[name], number) for name in names if value[name] not in (None, [], {})}
    if isinstance(value, list):
        return [normalized(item, number) for item in value]
    return number(value) if isinstance(value, float) else value


def send_both(server, path, method, plain, typed):
    """Returns both responses, or nothing if both are the same error."""
    status, text = server.http("POST", f"/v2/namespaces/plain{path}", plain)
    reply = json.loads(text)
    try:
        message = server.call(method, typed | {"namespace": "typed"})
    except grpc.RpcError as error:
        assert (error.code().name, error.details()) == ("INVALID_ARGUMENT", reply.get("error")), plain
        assert dict(error.trailing_metadata())["elacsym-error-type"] == reply["type"]
        return None
    assert status == 200, (plain, reply)
    return reply, message


@pytest.mark.parametrize("seed", range(2))
def test_random_requests_give_the_same_rows_and_errors_over_http_and_grpc(server, seed):
    draw, n_answered = random.Random(seed), 0
    schema = {
        "text": {"type": "string", "full_text_search": {"stemming": True}},
        "genre": {"type": "string", "regex": True, "filterable": True},
    }
    sparse = {"type": "{}f16", "sparse_knn": {"distance_metric": "dot_product"}}
    rows = [draw_row(draw, id) for id in range(60)]
    first = merged(
        field("schema", schema | {"words": sparse}, schema | {"words": {"type": "{}f16"}}),
        field("distance_metric", "euclidean_squared", "DISTANCE_METRIC_EUCLIDEAN_SQUARED"),
        field("upsert_rows", rows, [document(**row) for row in rows]),
    )
    assert send_both(server, "", "Write", *first)
    for step in range(25):
        if answers := send_both(server, "", "Write", *draw_write(draw)):
            for name in ("upserted", "patched", "deleted"):
                assert getattr(answers[1], f"rows_{name}") == answers[0][f"rows_{name}"]
                assert [id.number for id in getattr(answers[1], f"{name}_ids")] == answers[0].get(f"{name}_ids", [])
        for namespace in ("plain", "typed") if step % 6 == 5 else ():
            server.call("Admin.Compact", {"namespace": namespace})
        for plain, typed in (draw_query(draw) for _ in range(20)):
            if answers := send_both(server, "/query", "Query", plain, typed):
                expected = normalized(answers[0].get("results", [answers[0]]), pytest.approx)
                assert normalized([result_json(result) for result in answers[1].results], float) == expected, plain
                n_answered += 1
    assert 300 < n_answered < 490
