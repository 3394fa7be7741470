"""Random filters, queries and changes give what Qdrant's own engine gives, across flushes, compactions and kills."""

import os
import random
import uuid

import pytest
import qdrant_edge as edge
from node import Node

N_REQUESTS = int(os.environ.get("ELACSYM_TEST_REQUESTS", "2000"))
SEED = int(os.environ.get("ELACSYM_TEST_SEED", "1"))
IDS = [*range(60), 2**63, 2**64 - 1, *(str(uuid.UUID(int=number << 90)) for number in range(18))]
KEYS = ["a", "b", "c", "a.b", "0"]
PATHS = ["a", "a", "b", "b", "c", "a.b", '"a.b"', "a[]", "a[].b", "a[0]", "b[1].a", "b.a.c", "a.0", "b[].a[]", "none"]
INTEGERS = [-1, 0, 1, 2, 3, 2**53 + 1]
TIMES = ["2020-01-01T00:00:00Z", "2020-01-01T01:00:00+01:00", "2020-01-01T00:00:00.000001Z", "2021-06-01"]
TEXTS = ["", "1", "red", "Red", "red fox", "the quick red fox", "fox-red", "é", "x" * 130 + "a", "x" * 130 + "b"]
WORDS = ["red", "RED", "fox red", "red fox", "quick", "re", "é"]
DISTANCES = {"cosine": "Cosine", "dot": "Dot", "euclid": "Euclid", "manhattan": "Manhattan"}


class Draws(random.Random):
    """Each method returns a part of a request as JSON, and most return it for the engine too."""

    def place(self):
        # The engine changes the last digit of longer numbers.
        return {"lat": round(self.uniform(-80, 80), 6), "lon": round(self.uniform(-180, 180), 6)}

    def value(self, depth):
        kind = self.randrange(8 if depth < 3 else 5)
        if kind < 4:
            return self.choice([INTEGERS, TEXTS, [None, True, False, 1.0, 2.5, -0.5], TIMES + INTEGERS][kind])
        if kind == 4:
            return self.place()
        return [self.value(depth + 1) for _ in range(self.randrange(4))] if kind < 7 else self.payload(depth + 1)

    def payload(self, depth=0):
        return {key: self.value(depth) for key in KEYS if self.random() < 0.6}

    def dense(self):
        return [self.uniform(-1, 1) for _ in range(4)]

    def sparse(self):
        indices = sorted(self.sample([0, 1, 2, 9, 10, 11, 2**32 - 1], self.randint(1, 3)))
        values = [self.uniform(-1, 2) for _ in indices]
        return {"indices": indices, "values": values}, edge.SparseVector(indices, values)

    def point(self, id):
        vectors = {name: (self.dense(),) * 2 for name in DISTANCES} | {"sparse": self.sparse()}
        vectors = {name: vector for name, vector in vectors.items() if self.random() < 0.9}
        ours, theirs = ({name: vector[side] for name, vector in vectors.items()} for side in (0, 1))
        payload = self.payload()
        return {"id": id, "vector": ours, "payload": payload}, edge.Point(id, theirs, payload)

    def bounds(self, values):
        return {name: self.choice(values) for name in self.sample(["gt", "gte", "lt", "lte"], self.randint(1, 2))}

    def match(self):
        scalars = self.choice([INTEGERS, TEXTS])
        name, build, operand = self.choice(
            [
                # The engine's binding turns `true` into 1, so no bool is matched.
                ("value", edge.MatchValue, self.choice(scalars)),
                ("any", edge.MatchAny, self.sample(scalars, self.randint(1, 3))),
                ("except", edge.MatchExcept, self.sample(scalars, self.randint(1, 3))),
                ("text", edge.MatchText, self.choice(WORDS)),
                ("text_any", edge.MatchTextAny, self.choice(WORDS)),
                ("phrase", edge.MatchPhrase, self.choice(WORDS)),
            ]
        )
        return "match", {name: operand}, build(operand)

    def test(self):
        kind, places = self.randrange(10), [self.place() for _ in range(3)]
        points = [edge.GeoPoint(**place) for place in places]
        if kind < 3:
            name, build, values = [
                ("range", edge.RangeFloat, [-1, 0, 1, 1.5, 2.5]),
                ("range", edge.RangeDateTime, TIMES),
                ("values_count", edge.ValuesCount, [0, 1, 2]),
            ][kind]
            bounds = self.bounds(values)
            return name, bounds, build(**bounds)
        if kind == 3:
            radius = self.uniform(0, 15e6)
            return "geo_radius", {"center": places[0], "radius": radius}, edge.GeoRadius(points[0], radius)
        if kind == 4:
            corners = {"top_left": places[0], "bottom_right": places[1]}
            return "geo_bounding_box", corners, edge.GeoBoundingBox(*points[:2])
        if kind == 5:
            return "geo_polygon", {"exterior": {"points": places + places[:1]}}, edge.GeoPolygon(points + points[:1])
        return self.match()

    def condition(self, depth):
        kind, key = self.randrange(14 if depth < 2 else 12), self.choice(PATHS)
        if kind < 8:
            name, ours, theirs = self.test()
            return {"key": key, name: ours}, edge.FieldCondition(key, **{name: theirs})
        if kind < 12:
            ids, vector = self.sample(IDS, 20), self.choice([*DISTANCES, "sparse"])
            return [
                ({"is_null": {"key": key}}, edge.IsNullCondition(key)),
                ({"is_empty": {"key": key}}, edge.IsEmptyCondition(key)),
                ({"has_id": ids}, edge.HasIdCondition(set(ids))),
                ({"has_vector": vector}, edge.HasVectorCondition(vector)),
            ][kind - 8]
        ours, theirs = self.filter(depth + 1)
        if kind == 12:
            return ours, theirs
        return {"nested": {"key": key, "filter": ours}}, edge.NestedCondition(key, theirs)

    def filter(self, depth=0):
        ours, theirs = {}, {}
        for clause in self.sample(["must", "should", "must_not", "min_should"], self.choice([1, 1, 1, 2])):
            n_conditions = self.choice([1, 1, 2, 3])
            pairs = [self.condition(depth) for _ in range(n_conditions)]
            ours[clause], theirs[clause] = ([pair[side] for pair in pairs] for side in (0, 1))
            if clause == "min_should":
                count = self.randint(1, n_conditions)
                ours[clause] = {"conditions": ours[clause], "min_count": count}
                theirs[clause] = edge.MinShould(theirs[clause], count)
        return ours, edge.Filter(**theirs)


def id_of(point):
    return point.id if isinstance(point.id, int) else str(point.id)


def typed(value):
    """Makes 1, 1.0 and true differ."""
    if isinstance(value, dict):
        return {key: typed(inner) for key, inner in value.items()}
    return [typed(item) for item in value] if isinstance(value, list) else (type(value), value)


class Pair:
    """A collection on the server and one in the engine, which get the same requests."""

    def __init__(self, processes):
        self.processes, self.server, self.draws = processes, Node(processes), Draws(SEED)
        vectors = {name: {"size": 4, "distance": distance} for name, distance in DISTANCES.items()}
        self.server.call("PUT", "", {"vectors": vectors, "sparse_vectors": {"sparse": {}}})
        vectors = {name: edge.EdgeVectorParams(4, getattr(edge.Distance, kind)) for name, kind in DISTANCES.items()}
        (processes.folder / "edge").mkdir()
        config = edge.EdgeConfig(vectors, {"sparse": edge.EdgeSparseVectorParams()})
        self.shard = edge.EdgeShard.create(str(processes.folder / "edge"), config)

    def upsert(self):
        points = [self.draws.point(id) for id in self.draws.sample(IDS, 30)]
        self.server.call("PUT", "/points", {"points": [ours for ours, _ in points]})
        self.shard.update(edge.UpdateOperation.upsert_points([theirs for _, theirs in points]))

    def change(self):
        (ours, theirs), payload, path = self.draws.filter(), self.draws.payload(2), self.draws.choice(PATHS)
        operations, key = edge.UpdateOperation, self.draws.choice([None, path])
        method, route, body, operation = self.draws.choice(
            [
                ("POST", "delete", {}, operations.delete_points_by_filter(theirs)),
                (
                    "POST",
                    "payload",
                    {"payload": payload, "key": key},
                    operations.set_payload_by_filter(theirs, payload, key),
                ),
                ("PUT", "payload", {"payload": payload}, operations.overwrite_payload_by_filter(theirs, payload)),
                ("POST", "payload/delete", {"keys": [path]}, operations.delete_payload_by_filter(theirs, [path])),
                ("POST", "vectors/delete", {"vector": ["dot"]}, operations.delete_vectors_by_filter(theirs, ["dot"])),
            ]
        )
        self.server.call(method, f"/points/{route}", body | {"filter": ours})
        self.shard.update(operation)
        self.compare_payloads((method, route, body, ours))

    def compare_payloads(self, cause):
        found = self.server.call("POST", "/points/scroll", {"limit": 100})["points"]
        expected = self.shard.scroll(edge.ScrollRequest(limit=100, with_payload=True))[0]
        assert [point["id"] for point in found] == [id_of(point) for point in expected], cause
        for point, other in zip(found, expected, strict=True):
            assert typed(point["payload"]) == typed(other.payload), cause

    def scroll(self):
        self.compare_ids(*self.draws.filter())

    def compare_ids(self, ours, theirs):
        found = self.server.call("POST", "/points/scroll", {"filter": ours, "limit": 999, "with_payload": False})
        expected = self.shard.scroll(edge.ScrollRequest(limit=999, filter=theirs, with_payload=False))[0]
        assert [point["id"] for point in found["points"]] == [id_of(point) for point in expected], ours

    def query(self):
        (ours, theirs), name = self.draws.filter(), self.draws.choice([*DISTANCES, "sparse"])
        vector = self.draws.sparse() if name == "sparse" else (self.draws.dense(),) * 2
        request = {"query": vector[0], "using": name, "filter": ours, "limit": 100}
        found = self.server.call("POST", "/points/query", request)["points"]
        expected = self.shard.query(edge.QueryRequest(100, query=edge.Query.Nearest(vector[1], name), filter=theirs))
        scores = {id_of(point): point.score for point in expected}
        assert {point["id"]: point["score"] for point in found} == pytest.approx(scores, abs=1e-4), request
        assert [point["score"] for point in found] == pytest.approx(list(scores.values()), abs=1e-4), request

    def disturb(self, step):
        if step % 4 == 3:
            self.server.kill()
            self.server = Node(self.processes)
        else:
            self.server.operate("compact" if step % 4 == 2 else "flush")
        self.compare_payloads(step)


def test_random_requests_equal_qdrants_engine(processes):
    pair = Pair(processes)
    for number in range(N_REQUESTS):
        if number % 40 == 0:
            pair.upsert()
        if number % 200 == 70:
            pair.disturb(number // 200)
        pair.draws.choices([pair.scroll, pair.query, pair.change], [12, 6, 1])[0]()
    pair.shard.close()


@pytest.mark.parametrize(
    "options",
    [
        {"tokenizer": "word", "min_token_len": 2, "max_token_len": 4},
        {"tokenizer": "multilingual", "lowercase": False},
        {"tokenizer": "whitespace", "lowercase": False},
        {"tokenizer": "prefix", "min_token_len": 2, "max_token_len": 4},
        {"tokenizer": "word", "stopwords": {"custom": ["The", "a"]}},
        {"tokenizer": "whitespace", "stopwords": "english"},
        {"tokenizer": "word", "ascii_folding": True},
        {"tokenizer": "word", "stemmer": {"type": "snowball", "language": "english"}, "stopwords": "english"},
    ],
)
def test_text_is_matched_by_the_options_of_its_index(processes, options):
    pair, words = Pair(processes), ["a", "the", "The", "red", "Redder", "reddest", "re", "red-fox", "fox", "été"]
    words += ["ete", "foxes", "Straße", "strasse", "œuvre", "oeuvre"]
    pair.server.call("PUT", "/index", {"field_name": "text", "field_schema": {"type": "text"} | options})
    theirs = options | {"tokenizer": getattr(edge.TokenizerType, options["tokenizer"].title()), "phrase_matching": True}
    if options.get("stopwords") == "english":
        theirs["stopwords"] = edge.Language.English
        words += ["it's", "we're"]
    elif "stopwords" in options:
        theirs["stopwords"] = edge.StopwordsSet(custom=set(options["stopwords"]["custom"]))
    if "stemmer" in options:
        theirs["stemmer"] = edge.SnowballParams(edge.SnowballLanguage.English)
    pair.shard.update(edge.UpdateOperation.create_field_index("text", edge.TextIndexParams(**theirs)))
    payloads = [{"text": " ".join(pair.draws.choices(words, k=3))} for _ in range(30)]
    payloads += [{"text": [" ".join(pair.draws.choices(words, k=2)) for _ in range(2)]} for _ in range(20)]
    pair.server.call("PUT", "/points", {"batch": {"ids": [*range(50)], "vectors": {}, "payloads": payloads}})
    pair.shard.update(edge.UpdateOperation.upsert_points([edge.Point(id, {}, p) for id, p in enumerate(payloads)]))
    kinds = [("text", edge.MatchText), ("text_any", edge.MatchTextAny), ("phrase", edge.MatchPhrase)]
    for _ in range(100):
        name, build = pair.draws.choice(kinds[:2] if options["tokenizer"] == "prefix" else kinds)
        text = " ".join(pair.draws.choices(words, k=pair.draws.randint(1, 2)))
        condition = edge.FieldCondition("text", match=build(text))
        pair.compare_ids({"must": {"key": "text", "match": {name: text}}}, edge.Filter(must=[condition]))
    pair.shard.close()


def store_indexed(pair, kind, values):
    pair.server.call("PUT", "/index", {"field_name": "key", "field_schema": kind})
    pair.shard.update(edge.UpdateOperation.create_field_index("key", getattr(edge.PayloadSchemaType, kind.title())))
    payloads = [{"key": value} for value in values]
    pair.server.call("PUT", "/points", {"batch": {"ids": [*range(len(values))], "vectors": {}, "payloads": payloads}})
    pair.shard.update(edge.UpdateOperation.upsert_points([edge.Point(id, {}, p) for id, p in enumerate(payloads)]))


UUID = uuid.UUID(int=0xABCDEF << 100)


@pytest.mark.parametrize(
    ("kind", "values", "wanted"),
    [
        ("uuid", [str(UUID), str(UUID).upper(), [str(UUID).upper()], "x", 1], [str(UUID), str(UUID).upper()]),
        ("integer", [2021, 2021.0, [2021.0, 3], 2021.5, "2021"], [2021, 3]),
    ],
)
def test_type_of_an_index_decides_what_matches(processes, kind, values, wanted):
    pair = Pair(processes)
    store_indexed(pair, kind, values)
    for step in range(2):
        for value in wanted:
            for ours, theirs in [
                ({"value": value}, edge.MatchValue(value)),
                ({"any": [value]}, edge.MatchAny([value])),
            ]:
                condition = edge.FieldCondition("key", match=theirs)
                pair.compare_ids({"must": {"key": "key", "match": ours}}, edge.Filter(must=[condition]))
        most_frequent = pair.server.call("POST", "/facet", {"key": "key", "limit": 1})["hits"]
        assert most_frequent == [{"value": wanted[0], "count": 3}]
        pair.disturb(step)
    pair.shard.close()


@pytest.mark.parametrize("first", [1_790_000_000_000_000_000, -(2**63), 2**63 - 6])
def test_large_integers_are_ordered_exactly(processes, first):
    pair = Pair(processes)
    store_indexed(pair, "integer", [first + number for number in [2, 0, 5, 1, 4, 3]])
    for step in range(2):
        for direction, expected in [("desc", [2, 4]), ("asc", [1, 3])]:
            order = {"key": "key", "direction": direction}
            found = pair.server.call("POST", "/points/scroll", {"order_by": order, "limit": 2})["points"]
            assert [point["id"] for point in found] == expected
            found = pair.server.call("POST", "/points/query", {"query": {"order_by": order}, "limit": 2})["points"]
            assert [point["id"] for point in found] == expected
        pair.disturb(step)
    pair.shard.close()


def test_texts_are_times_in_the_same_forms(processes):
    pair = Pair(processes)
    dates = ["2020-01-02", " 2020-1-2", "20-1-2", "20200102", "2020-02-30"]
    clocks = ["", " ", "T05", "T05:25", " 5:25:43", "t05:25:43", "T05:25:43.1234567", " 05:25:43,5", " 23:59:60"]
    zones = ["", "Z", "z", " UTC", "+07", "-0400", " -0400", "  +07:00", " +07", " CET"]
    payloads = [{"at": date + clock + zone} for date in dates for clock in clocks for zone in zones]
    pair.server.call("PUT", "/points", {"batch": {"ids": [*range(len(payloads))], "vectors": {}, "payloads": payloads}})
    pair.shard.update(edge.UpdateOperation.upsert_points([edge.Point(id, {}, p) for id, p in enumerate(payloads)]))
    for start in ["0001-01-01", *(f"2020-01-02 {hour:02}:25:43.1 UTC" for hour in (0, 5, 9, 23))]:
        condition = edge.FieldCondition("at", range=edge.RangeDateTime(gte=start))
        pair.compare_ids({"must": {"key": "at", "range": {"gte": start}}}, edge.Filter(must=[condition]))
