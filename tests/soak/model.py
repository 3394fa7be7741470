"""Rows drawn at random, and a namespace of constant size beside the model of its acknowledged writes."""

import base64
import itertools
import random
import struct
import threading

DIMENSIONS = 32
N_TOPICS = 40
WORDS = [f"word{number}" for number in range(500)]
WORD_WEIGHTS = list(itertools.accumulate(1 / rank for rank in range(1, len(WORDS) + 1)))
# Searches would bypass an index of vectors without structure.
CENTRES = [[random.Random(f"{topic} {dim}").gauss(0, 1) for dim in range(DIMENSIONS)] for topic in range(N_TOPICS)]
DECLARATION = {
    "distance_metric": "euclidean_squared",
    "schema": {"text": {"type": "string", "full_text_search": True}},
}
BATCH_ROWS = 1_000


def draw_vector(draw):
    values = [value + draw.gauss(0, 0.3) for value in draw.choice(CENTRES)]
    return base64.b64encode(struct.pack(f"<{DIMENSIONS}f", *values)).decode()


def draw_text(draw, n_words):
    return " ".join(draw.choices(WORDS, cum_weights=WORD_WEIGHTS, k=n_words))


def draw_row(draw, id):
    return {
        "id": id,
        "vector": draw_vector(draw),
        "text": draw_text(draw, 10),
        "shelf": f"shelf{draw.randrange(10)}",
        "price": draw.randrange(1_000),
    }


class Namespace:
    """Writes may overlap, but never on one id, so the order of their commits does not matter."""

    def __init__(self, client, name, rows):
        self.client = client
        self.name = name
        self.rows = rows
        self.ids_in_flight = set()
        self.new_ids = itertools.count(max(rows) + 1)
        self.lock = threading.Lock()

    @classmethod
    def create(cls, client, name, n_rows, draw):
        rows = [draw_row(draw, id) for id in range(n_rows)]
        for start in range(0, n_rows, BATCH_ROWS):
            client.write(name, DECLARATION | {"upsert_rows": rows[start : start + BATCH_ROWS]})
        return cls(client, name, {row["id"]: row for row in rows})

    def change(self, draw, n_each):
        """Replaces, patches, deletes and inserts so many rows each, in one request."""
        with self.lock:
            ids = draw.sample([id for id in self.rows if id not in self.ids_in_flight], 3 * n_each)
            self.ids_in_flight.update(ids)
            new_ids = list(itertools.islice(self.new_ids, n_each))
        upserts = [draw_row(draw, id) for id in ids[:n_each] + new_ids]
        patches = [{"id": id, "price": draw.randrange(1_000)} for id in ids[n_each : 2 * n_each]]
        deletes = ids[2 * n_each :]
        answer = self.client.write(self.name, {"upsert_rows": upserts, "patch_rows": patches, "deletes": deletes})
        with self.lock:
            self.rows.update({row["id"]: row for row in upserts})
            self.rows.update({patch["id"]: self.rows[patch["id"]] | patch for patch in patches})
            for id in deletes:
                del self.rows[id]
            self.ids_in_flight.difference_update(ids)
        assert answer["rows_affected"] == 4 * n_each, answer

    def find_own_vector(self, draw):
        with self.lock:
            row = draw.choice(list(self.rows.values()))
        query = {"rank_by": ["vector", "ANN", row["vector"]], "limit": 10, "include_attributes": ["price"]}
        answer = self.client.query(self.name, query)
        with self.lock:
            has_changed = row["id"] in self.ids_in_flight or self.rows.get(row["id"]) is not row
        prices = {found["id"]: found["price"] for found in answer["rows"]}
        assert has_changed or prices.get(row["id"]) == row["price"], f"{row} is not found by its vector: {answer}"

    def check(self, url=None):
        """Compares all rows with the model, in all their attributes. No write may be in flight."""
        query = {"rank_by": ["id", "asc"], "limit": BATCH_ROWS, "include_attributes": True, "vector_encoding": "base64"}
        rows = []
        cursor = True
        while cursor:
            page = self.client.query(self.name, query | {"cursor": cursor}, url=url)
            rows += page["rows"]
            cursor = page["next_cursor"]
        found = {row["id"]: row for row in rows}
        assert len(found) == len(rows), f"{self.name} on {url} returns an id twice"
        wrong_ids = sorted(id for id in found.keys() | self.rows.keys() if found.get(id) != self.rows.get(id))
        examples = [{"found": found.get(id), "expected": self.rows.get(id)} for id in wrong_ids[:3]]
        assert not wrong_ids, f"{self.name} on {url} differs from the model in {len(wrong_ids)} rows: {examples}"
