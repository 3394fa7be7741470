"""Embedding and reranking through the official client, against a provider on a loopback port.

Run through `tests/client/run`.
"""

import pathlib

import turbopuffer
from provider import KEY, Provider, vector_of
from suite import equal, main, raises

from server import Server

TEXTS = ["fishing boats at sea", "a walk in the hills", "bread and cake"]
ROWS = [{"id": number, "text": text} for number, text in enumerate(TEXTS, 1)]
SCHEMA = {"text": {"type": "string", "full_text_search": True, "embed": "topics"}}


class Fixture:
    def __init__(self, folder: pathlib.Path):
        self.folder, self.provider = folder, Provider()
        self.start()

    def start(self) -> None:
        self.server = Server(self.folder, ELACSYM_LOG__LEVEL="debug", **self.provider.settings())

    def namespace(self, **options):
        return self.server.client(**options).namespace("notes")


def ids(answer) -> list:
    return [row.id for row in answer.rows]


def texts_are_embedded_and_found_by_meaning(fixture: Fixture) -> None:
    ns = fixture.namespace()
    written = ns.write(upsert_rows=ROWS, schema=SCHEMA, distance_metric="cosine_distance")
    equal(written.performance.embedding_tokens, 12)
    assert written.performance.embedding_ms >= 1
    embed = ns.schema()["text"].embed
    equal((embed.model, embed.attribute, embed.dims), ("topics", "embed_text", 4))
    found = ns.query(rank_by=("text", "ANN", ("Embed", "ships")), limit=1, include_attributes=["embed_text"])
    equal((ids(found), found.rows[0]["embed_text"]), ([1], vector_of(TEXTS[0])))
    equal(found.performance.embedding_tokens, 1)
    named = ns.query(rank_by=("embed_text", "ANN", ("Embed", "mountain", {"model": "topics"})), limit=1)
    equal(ids(named), [2])
    equal(ns.query(rank_by=("id", "asc"), limit=1).performance.embedding_tokens, None)


def model_reranks_one_query_or_several(fixture: Fixture) -> None:
    ns, rerank_by = fixture.namespace(), {"model": "ranker", "attribute": "text", "query": "walk in the sea"}
    options = {"limit": 2, "include_attributes": ["text"]}
    single = ns.query(rank_by=("id", "asc"), rerank_by=rerank_by, **options)
    equal([(row.id, row["$dist"]) for row in single.rows], [(2, 0.75), (1, 0.25)])
    queries = [{"rank_by": rank_by} | options for rank_by in [("id", "asc"), ("text", "ANN", ("Embed", "cake"))]]
    (several,) = ns.multi_query(queries=queries, rerank_by=rerank_by, limit={"total": 2}, offset=1).results
    equal(ids(several), [1, 3])


def client_retries_an_outage_but_not_a_refusal(fixture: Fixture) -> None:
    ns, patch = fixture.namespace(max_retries=1), [{"id": 3, "text": "mountain bread"}]
    # After a refusal, the server tries a text that every model takes.
    fixture.provider.statuses[:] = [400, 400, 503]
    raises(turbopuffer.BadRequestError, lambda: ns.write(patch_rows=patch), "model `topics` refused")
    equal(fixture.provider.statuses, [503])
    ns.write(patch_rows=patch)
    equal(fixture.provider.statuses, [])
    assert KEY not in fixture.server.log()


def killed_server_comes_back_without_calling_the_model(fixture: Fixture) -> None:
    fixture.server.kill()
    fixture.provider.texts.clear()
    fixture.start()
    ns = fixture.namespace()
    ns.write(upsert_rows=ROWS[:2], schema=SCHEMA)
    for row in ns.query(rank_by=("id", "asc"), limit=5, include_attributes=True).rows:
        equal(row["embed_text"], vector_of(row["text"]))
    equal(fixture.provider.texts, [])
    equal(ns.update_schema(schema={"text": {"type": "string", "embed": None}})["text"].embed, None)


if __name__ == "__main__":
    tests = [
        texts_are_embedded_and_found_by_meaning,
        model_reranks_one_query_or_several,
        client_retries_an_outage_but_not_a_refusal,
        killed_server_comes_back_without_calling_the_model,
    ]
    main(tests, Fixture)
