"""The model `qdrant/bm25` gives the vectors of Qdrant's own implementation, and texts without spaces are matched."""

import gzip
import json
import os
import pathlib

import pytest
import qdrant_edge as edge
from qdrant_client import models as m

SAMPLE = pathlib.Path(__file__).parents[2] / "src/server/cli/demo/tate.ndjson.gz"
ODD_TEXTS = ["", "the of", "Don't STOP the storms' storm", "naïve Straße ΟΔΟΣ İzmir", "a_b 1,250.5 x²", "北京 大学"]


def sentences():
    """1,000 texts: real sentences if they are at hand, and otherwise the titles and media of the sample."""
    folder = os.environ.get("ELACSYM_DATA_SENTENCES")
    with gzip.open(f"{folder}/sentences.ndjson.gz" if folder else SAMPLE, "rt") as lines:
        rows = [json.loads(line) for line, _ in zip(lines, range(1000), strict=False)]
    return [row["text"] if folder else f"{row['title']}. {row.get('medium') or ''}" for row in rows]


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"k": 2.0, "b": 0.3, "avg_len": 12.0, "language": "german"},
        {"ascii_folding": True, "lowercase": False, "min_token_len": 3, "max_token_len": 9},
    ],
)
def test_token_ids_and_weights_equal_those_of_qdrants_engine(server, options):
    texts, model = sentences() + ODD_TEXTS, edge.Bm25(edge.Bm25Config(**options))
    server.call("PUT", "", {"sparse_vectors": {"words": {}}})
    documents = [{"text": text, "model": "qdrant/bm25", "options": options} for text in texts]
    points = [{"id": id, "vector": {"words": document}} for id, document in enumerate(documents)]
    server.call("PUT", "/points", {"points": points})
    found = server.call("POST", "/points/scroll", {"limit": len(texts), "with_vector": True})["points"]
    assert len(found) == len(texts) > 1000
    for point, text in zip(found, texts, strict=True):
        vector, expected = point["vector"]["words"], model.embed_document(text)
        assert vector["indices"] == sorted(expected.indices), text
        weights = dict(zip(expected.indices, expected.values, strict=True))
        assert vector["values"] == pytest.approx([weights[id] for id in vector["indices"]], rel=1e-7), text

    for document in documents[::50]:
        query = model.embed_query(document["text"])
        by_text, by_vector = (
            server.call("POST", "/points/query", {"query": form, "using": "words"})["points"]
            for form in (document, {"indices": query.indices, "values": query.values})
        )
        assert by_text == by_vector


@pytest.mark.parametrize("is_grpc", [False, True], ids=["rest", "grpc"])
def test_client_searches_by_keywords_as_in_qdrants_manual(server, is_grpc):
    client = server.client(is_grpc, cloud_inference=True)
    client.create_collection("books", sparse_vectors_config={"words": m.SparseVectorParams(modifier="idf")})
    texts = ["A calm sea", "Storms at sea", "The desert"]
    documents = [m.Document(text=text, model="Qdrant/bm25", options={"avg_len": 3}) for text in texts]
    client.upsert("books", [m.PointStruct(id=id, vector={"words": text}) for id, text in enumerate(documents)])
    found = client.query_points("books", m.Document(text="storm sea", model="qdrant/bm25"), using="words").points
    assert [point.id for point in found] == [1, 0]

    stemmer = m.SnowballParams(type="snowball", language="english")
    index = m.TextIndexParams(type="text", tokenizer="word", stemmer=stemmer, ascii_folding=True)
    client.create_payload_index("books", "title", index)
    assert client.get_collection("books").payload_schema["title"].params.stemmer == stemmer


def test_other_models_and_wrong_options_are_refused_by_name(server):
    server.call("PUT", "", {"vectors": {"dense": {"size": 2, "distance": "Dot"}}, "sparse_vectors": {"words": {}}})
    for name, change, cause in [
        ("words", {"model": "other/splade"}, "embed in the client"),
        ("words", {"options": {"b": 2}}, "from 0 to 1"),
        ("words", {"options": {"language": "klingon"}}, "english"),
        ("dense", {}, "dense"),
    ]:
        point = {"id": 1, "vector": {name: {"text": "storm", "model": "qdrant/bm25"} | change}}
        status, reply = server.send("PUT", "/collections/books/points", {"points": [point]})
        assert status in (400, 422) and cause in reply["status"]["error"], reply
    assert server.call("POST", "/points/count", {})["count"] == 0


def test_words_without_spaces_are_matched_under_the_multilingual_tokenizer(server):
    server.call("PUT", "", {"vectors": {}})
    server.call("PUT", "/index", {"field_name": "text", "field_schema": {"type": "text", "tokenizer": "multilingual"}})
    payloads = [{"text": text} for text in ["我住在北京大学", "南京在北方", "東京タワーに行く", "Beijing 北京"]]
    server.call("PUT", "/points", {"batch": {"ids": [0, 1, 2, 3], "vectors": {}, "payloads": payloads}})
    for text, expected in [("北京", [0, 3]), ("タワー", [2]), ("北京 beijing", [3]), ("上海", [])]:
        found = server.call("POST", "/points/scroll", {"filter": {"must": {"key": "text", "match": {"text": text}}}})
        assert [point["id"] for point in found["points"]] == expected, text
