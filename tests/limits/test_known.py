"""Small requests that once ended the server, blocked all its connections, or went on computing after their timeout."""

import json

import grpc_examples
import own_examples
import pytest
from example import NAMESPACE, Example
from inflate import word
from node import IS_PROMPT, LONG_TIMEOUT_SECONDS, SHORT_TIMEOUT_SECONDS
from rows import COLLECTION, UPSERT, VECTOR, circle, content, load_namespace, text_index
from watch import watch

QUERY = "POST /collections/{ns}/points/query"
GROUPS = "POST /collections/{ns}/points/query/groups"
SCROLL = "POST /collections/{ns}/points/scroll"
COUNT = "POST /collections/{ns}/points/count"
OBJECTS = {"l": [{"a": 0}] * 20_000, "g": 1}
NEAREST = {"query": VECTOR, "using": "dense"}


def one_point(payload, **vectors):
    return [{"id": 1, "vector": {"dense": VECTOR} | vectors, "payload": payload}]


def read(route, body):
    return Example("qdrant", route, body, is_read=True)


def paths(count):
    return [f"l[].b{number}" for number in range(count)]


def formula_with_a_long_default():
    query = {"formula": {"sum": ["a"] * 250}, "defaults": {"a": [0] * 300_000}}
    return one_point({"a": 1}), read(QUERY, {"prefetch": NEAREST, "query": query}), {200}


def min_should_of_long_texts():
    conditions = [{"key": "a", "match": {"value": word(number) + "x" * 150_000}} for number in range(36)]
    body = {"filter": {"min_should": {"conditions": conditions, "min_count": 18}}}
    return one_point({"a": 1}), read(COUNT, body), {200, 413}


def text_conditions_with_many_stop_words():
    conditions = [{"key": "text", "match": {"text": word(number)}} for number in range(3_000)]
    return one_point({"text": "fox"}), read(COUNT, {"filter": {"should": conditions}}), {200, 413}


def groups_that_repeat_a_large_point():
    payload = {"tags": [word(number) for number in range(100)], "rest": "x" * 2_000_000} | OBJECTS
    body = NEAREST | {"group_by": "tags", "limit": 100, "group_size": 1, "with_payload": True}
    return one_point(payload), read(GROUPS, body), {200, 413}


def payload_set_in_each_element():
    body = {"points": [1], "key": "l[]", "payload": {"b": "x" * 100_000}}
    return one_point(OBJECTS), Example("qdrant", "POST /collections/{ns}/points/payload", body), {400, 413}


def scroll_of_many_small_objects():
    # An unoptimized build would take minutes to index so many values. Nested objects take the same memory with fewer.
    nested = {"l": [json.loads('{"a":' * 20 + "0" + "}" * 20)] * 1_000}
    count = 160 if IS_PROMPT else 64
    points = [{"id": number, "vector": {}, "payload": OBJECTS if IS_PROMPT else nested} for number in range(count)]
    return points, read(SCROLL, {"limit": count}), {200, 413}


def lookup_of_many_paths():
    lookup = {"collection": NAMESPACE, "with_payload": paths(100_000)}
    return one_point(OBJECTS), read(GROUPS, NEAREST | {"group_by": "g", "with_lookup": lookup}), {200}


def deletion_of_many_paths():
    body = {"points": [1], "keys": paths(50_000)}
    return one_point(OBJECTS), Example("qdrant", "POST /collections/{ns}/points/payload/delete", body), {200}


def average_of_long_lists_of_vectors():
    body = {"query": {"recommend": {"positive": [1] * 256, "strategy": "average_vector"}}, "using": "many"}
    return one_point({}, many=[VECTOR] * 20_000), read(QUERY, body), {200, 400, 413}


def nested_conditions_over_a_long_list():
    # The index cannot decide a count of values, so each condition meets each element.
    conditions = [{"key": "a", "values_count": {"gt": 1 + number}} for number in range(8_000)]
    body = {"filter": {"must": [{"nested": {"key": "l", "filter": {"should": conditions}}}]}}
    return one_point(OBJECTS), read(COUNT, body), {200}


def best_score_of_long_lists_of_vectors():
    vectors = [VECTOR] * 60_000
    body = {"query": {"recommend": {"positive": [vectors], "strategy": "best_score"}}, "using": "many"}
    return one_point({}, many=vectors), read(QUERY, body), {200}


def polygon_over_many_places(route="POST /v2/namespaces/{ns}/query"):
    # The places lie outside the circle, and inside the box around it. Fewer would take no longer than the timeout.
    places = [{"lat": 14.9, "lon": 14.9 - number / 1e5} for number in range(50_000)]
    filters = ("payload.places", "GeoPolygon", {"points": circle(20_000)})
    # A long text raises the memory into which the upsert may be parsed.
    points = one_point({"places": places, "rest": "x" * 6_000_000})
    return points, Example("http", route, {"filters": filters, "limit": 1}, is_read=True), {200}


def estimate_of_a_polygon_over_many_places():
    return polygon_over_many_places("POST /v1/namespaces/{ns}/query/estimate")


def send(node, case, timeout_seconds):
    """Returns the outcome, and the statuses that are right."""
    points, example, statuses = case()
    name = case.__name__
    node.serve(LONG_TIMEOUT_SECONDS)
    node.prepare("qdrant", "PUT /collections/{ns}", COLLECTION, name)
    if "text" in points[0]["payload"]:
        stop_words = ["z" + word(number) for number in range(20_000)]
        node.prepare("qdrant", "PUT /collections/{ns}/index", text_index(stop_words), name)
    for point in points:
        node.prepare("qdrant", UPSERT, {"points": [point]}, name)
    # A new process has no freed memory in which growth could hide.
    node.kill()
    node.serve(timeout_seconds)
    # Otherwise a slow build would spend its timeout on reading the log.
    node.prepare("qdrant", COUNT, {}, name)
    outcome = watch(node, example, name)
    print(outcome)
    return outcome, statuses


@pytest.mark.parametrize(
    "case",
    [
        formula_with_a_long_default,
        min_should_of_long_texts,
        text_conditions_with_many_stop_words,
        groups_that_repeat_a_large_point,
        payload_set_in_each_element,
        scroll_of_many_small_objects,
    ],
)
def test_request_that_multiplies_memory_is_answered_or_refused(node, case):
    # A short timeout would end a slow build before it has allocated much.
    outcome, statuses = send(node, case, LONG_TIMEOUT_SECONDS)
    assert outcome.fault is None
    assert outcome.status in statuses


@pytest.mark.parametrize(
    "case",
    [
        lookup_of_many_paths,
        deletion_of_many_paths,
        average_of_long_lists_of_vectors,
        nested_conditions_over_a_long_list,
        best_score_of_long_lists_of_vectors,
        polygon_over_many_places,
        estimate_of_a_polygon_over_many_places,
    ],
)
def test_request_that_multiplies_time_blocks_nobody_and_ends_at_its_timeout(node, case):
    outcome, statuses = send(node, case, SHORT_TIMEOUT_SECONDS)
    assert outcome.fault is None
    assert outcome.status in statuses or (outcome.status == 503 and "timed out" in outcome.reply)


@pytest.fixture(scope="module")
def long_lists(node):
    """A namespace of 1.6 MB, which takes ninety times as much as a tree of values."""
    node.serve(LONG_TIMEOUT_SECONDS)
    load_namespace(node, "long-lists", [content(number) | {"list": OBJECTS["l"]} for number in range(10)])
    return "long-lists"


@pytest.mark.parametrize("method", ["Query", "StreamQuery"])
def test_grpc_reply_of_many_small_objects_is_sent_or_refused(node, long_lists, method):
    body = {"namespace": NAMESPACE, "queries": [grpc_examples.NEAREST] * 16}
    node.serve(LONG_TIMEOUT_SECONDS)
    outcome = watch(node, Example("grpc", grpc_examples.OWN + method, body, is_read=True), long_lists)
    assert outcome.fault is None
    assert outcome.status in (200, 413)


def test_stream_of_a_large_result_does_not_wait_for_its_own_memory(node):
    node.serve(LONG_TIMEOUT_SECONDS)
    load_namespace(node, "long-text", [content(1) | {"blob": "x" * 3_000_000}])
    body = {"queries": [own_examples.PAGE] * 16}
    outcome = watch(node, Example("events", "POST /v2/namespaces/{ns}/query", body, is_read=True), "long-text")
    assert outcome.fault is None
    assert outcome.status in (200, 413)
