"""A large backfill beside a writer, on servers that are killed."""

import json
import random
import threading
from collections import Counter

from processes import eventually, http
from provider import Provider, vector_of

N_DOCUMENTS = 100_000
NAMESPACE, EMBEDDINGS = "/v2/namespaces/notes", "/v1/namespaces/notes/embeddings"


def text_of(id, version):
    """No two texts are equal, and those of neighbouring ids or versions have different vectors."""
    return f"{id}.{version} " + "sea " * (id % 7) + "hill " * (id % 11) + "cake " * (version % 13)


class Writer(threading.Thread):
    """Changes and deletes documents through the current server, and repeats each write until it is acknowledged."""

    def __init__(self, server, texts):
        super().__init__(daemon=True)
        self.server, self.texts, self.n_writes, self.stop = server, texts, 0, threading.Event()

    def run(self):
        draw = random.Random(1)
        while not self.stop.wait(0.02):
            deleted, *ids = draw.sample(range(N_DOCUMENTS), 6)
            kind = draw.choice(["upsert_rows", "patch_rows"])
            changes = {id: text_of(id, self.n_writes + 1) for id in ids if kind == "upsert_rows" or id in self.texts}
            body = {kind: [{"id": id, "text": text} for id, text in changes.items()], "deletes": [deleted]}
            eventually(lambda body=body: self.server.post(NAMESPACE, body))
            self.texts |= changes
            self.texts.pop(deleted, None)
            self.n_writes += 1


def test_backfill_that_is_killed_twice_embeds_each_final_text_and_few_twice(processes):
    provider, texts = Provider(), {id: text_of(id, 0) for id in range(N_DOCUMENTS)}
    server = processes.serve(provider.settings())
    for start in range(0, N_DOCUMENTS, 10_000):
        server.post(NAMESPACE, {"upsert_rows": [{"id": id, "text": texts[id]} for id in range(start, start + 10_000)]})
    writer = Writer(server, texts)
    writer.start()
    server.post("/v1/namespaces/notes/schema", {"text": {"type": "string", "embed": "topics"}})

    def status():
        return json.loads(http(writer.server.url + EMBEDDINGS)[1])["embeddings"][0]

    for share in [0.25, 0.6]:
        eventually(lambda share=share: len(provider.texts) > share * N_DOCUMENTS, 300)
        writer.server.process.kill()
        assert len(provider.texts) < 0.9 * N_DOCUMENTS
        writer.server = processes.serve(provider.settings())
    eventually(lambda: status()["backfill"] == "complete", 300)
    assert writer.is_alive() and writer.n_writes > 20
    writer.stop.set()
    writer.join()

    found, last_id = {}, -1
    page = {"rank_by": ["id", "asc"], "limit": 10_000, "include_attributes": ["text", "embed_text"]}
    while rows := writer.server.post(f"{NAMESPACE}/query", page | {"filters": ["id", "Gte", last_id + 1]})["rows"]:
        found |= {row["id"]: (row["text"], row.get("embed_text")) for row in rows}
        last_id = rows[-1]["id"]
    assert found == {id: (text, vector_of(text)) for id, text in texts.items()}
    n_repeated = sum(count > 1 for count in Counter(provider.texts).values())
    print(f"\n{n_repeated} of {N_DOCUMENTS} texts embedded twice, beside {writer.n_writes} writes")
    assert n_repeated < 0.05 * N_DOCUMENTS
