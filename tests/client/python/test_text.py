"""Search of text through the official client: schema, BM25, filters on tokens, highlights, hybrid; in the log, in segments,
and after the server was killed.

Run through `tests/client/run`.
"""

import turbopuffer

from suite import equal, main, raises
from test_types import Fixture, everywhere

ROWS = [
    {"id": 1, "title": "The quick brown fox", "body": "A fox runs. It is quick.\n\nNothing else.", "vector": [1.0, 0.0]},
    {"id": 2, "title": "Foxes and hens", "body": "Hens fear foxes.", "vector": [0.0, 1.0]},
    {"id": 3, "title": "The sea", "body": "Ein Boot auf dem Meer, 海の船.", "vector": [0.9, 0.2]},
]
ENGLISH = {"language": "english", "stemming": True, "remove_stopwords": True}


def found(answer) -> list:
    return [row.id for row in answer.rows]


def bm25_token_filters_highlights_and_fusion_survive_flush_and_kill(fixture: Fixture) -> None:
    fixture.client.namespace("text").write(
        upsert_rows=ROWS,
        distance_metric="cosine_distance",
        schema={
            "title": {"type": "string", "full_text_search": ENGLISH},
            "body": {"type": "string", "full_text_search": True},
        },
    )

    def check(ns) -> None:
        best = ns.query(rank_by=("title", "BM25", "quick foxes"), limit=5, include_attributes=["title"])
        equal(found(best), [1, 2], "stems meet")
        assert best.rows[0]["$dist"] > best.rows[1]["$dist"] > 0
        equal(found(ns.query(rank_by=("body", "BM25", "船"), limit=5)), [3], "each ideograph is a word")
        both = ("Sum", [("Product", 2, ("title", "BM25", "sea")), ("body", "BM25", "hens")])
        equal(found(ns.query(rank_by=both, limit=5)), [3, 2], "a sum of two attributes")
        by_id = ("id", "asc")
        for condition, expected in [
            (("title", "ContainsAllTokens", "fox brown"), [1]),
            (("title", "ContainsAnyToken", ["sea", "hen"]), [2, 3]),
            (("title", "ContainsTokenSequence", "quick brown"), [1]),
            (("title", "ContainsAllTokens", "qui", {"last_as_prefix": True}), [1]),
        ]:
            equal(found(ns.query(rank_by=by_id, limit=5, filters=condition)), expected, str(condition))
        why = ns.query(
            rank_by=("body", "BM25", "quick"),
            limit=1,
            compute_attributes={"why": ("Highlight", "body", {"include_offsets": "utf-8"})},
        )
        first = why.rows[0]["why"][0]
        equal(first["text"], "It is quick.", "the sentence with the word")
        equal(first["match_ranges"], [[18, 23]])
        fused = ns.multi_query(
            queries=[
                {"rank_by": ("vector", "ANN", [1.0, 0.0]), "limit": 2},
                {"rank_by": ("title", "BM25", "hens"), "limit": 2},
            ],
            rerank_by=("RRF",),
            limit=3,
        )
        equal([row["id"] for row in fused.results[0].rows], [1, 2, 3], "both sides are there")

    everywhere(fixture, "text", check)


def full_text_settings_are_read_and_updated(fixture: Fixture) -> None:
    ns = fixture.client.namespace("text")
    told = ns.schema()["title"].to_dict()["full_text_search"]
    expected = {"k1", "b", "k3", "language", "stemming", "remove_stopwords", "ascii_folding", "case_sensitive"}
    equal(set(told), expected | {"max_token_length", "tokenizer"})
    equal((told["tokenizer"], told["stemming"], told["k1"]), ("multilingual_v2", True, 1.2))
    equal(len(ns.query(rank_by=("title", "BM25", "the"), limit=5).rows), 0, "a stop word")
    ns.update_schema(schema={"title": {"type": "string", "full_text_search": {"remove_stopwords": False}}})
    equal(found(ns.query(rank_by=("title", "BM25", "the"), limit=5)), [3, 1], "it is none any more")
    raises(turbopuffer.BadRequestError, lambda: ns.query(rank_by=("id", "BM25", "x"), limit=1), "id")


if __name__ == "__main__":
    main([bm25_token_filters_highlights_and_fusion_survive_flush_and_kill, full_text_settings_are_read_and_updated], Fixture)
