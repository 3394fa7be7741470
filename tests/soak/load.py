"""Mixed load: writes and queries that do not wait for each other, beside namespaces that come and go."""

import itertools
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from model import Namespace, draw_text, draw_vector

N_ROWS = 4_000
N_QUIET_NAMESPACES = 3
QUERIES_PER_SECOND = 5
WRITES_PER_SECOND = 1.5
# The quiet namespaces take turns, so each rests for longer than `background.idle`.
QUIET_WRITE_SECONDS = 10
SNAPSHOT_SECONDS = 30


class Load:
    """Runs within `with`. A failed request or check is recorded and the load goes on, so a long run shows them all."""

    def __init__(self, client, seed, deletion_seconds):
        self.client = client
        self.seed = seed
        self.deletion_seconds = deletion_seconds
        draw = random.Random(seed)
        self.main = Namespace.create(client, "main", N_ROWS, draw)
        self.quiet = [Namespace.create(client, f"quiet-{number}", 100, draw) for number in range(N_QUIET_NAMESPACES)]
        self.quiet_turns = itertools.cycle(self.quiet)
        self.brief_turns = itertools.cycle([self.use_brief_namespace, self.use_brief_branch])
        # The model of a quiet namespace stands still while the namespace is compared or branched.
        self.quiet_lock = threading.Lock()
        self.numbers = itertools.count()
        self.is_over = threading.Event()
        self.finished = []
        self.failures = []

    def __enter__(self):
        self.pool = ThreadPoolExecutor(128)
        queries = [self.own_vector, self.vector, self.filtered, self.bm25, self.hybrid, self.aggregate]
        schedules = [
            (queries, lambda draw: draw.expovariate(QUERIES_PER_SECOND)),
            ([self.write], lambda draw: draw.expovariate(WRITES_PER_SECOND)),
            ([self.quiet_write], lambda _: QUIET_WRITE_SECONDS),
            ([self.snapshot], lambda _: SNAPSHOT_SECONDS),
            ([self.deletion], lambda _: self.deletion_seconds),
        ]
        self.query_kinds = {query.__name__ for query in queries}
        self.threads = [threading.Thread(target=self.dispatch, args=schedule) for schedule in schedules]
        self.started_at = time.monotonic()
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.is_over.set()
        for thread in self.threads:
            thread.join()
        self.pool.shutdown(cancel_futures=True)

    def seconds(self):
        return time.monotonic() - self.started_at

    def counts(self):
        return Counter(kind for kind, _, _ in self.finished)

    def query_latencies(self):
        """The second of each query's arrival, and the seconds from then to its answer."""
        return [(arrival, latency) for kind, arrival, latency in self.finished if kind in self.query_kinds]

    def check_every_server(self):
        for url in self.client.urls:
            for namespace in [self.main, *self.quiet]:
                namespace.check(url)
            listed = self.client.call("GET", "/v1/namespaces", url=url)["namespaces"]
            assert [entry["id"] for entry in listed] == [namespace.name for namespace in [self.main, *self.quiet]]

    def dispatch(self, tasks, draw_pause):
        draw = random.Random(f"{self.seed} {tasks[0].__name__}")
        arrival = draw_pause(draw)
        while not self.is_over.wait(arrival - self.seconds()):
            self.pool.submit(self.perform, draw.choice(tasks), random.Random(draw.random()), arrival)
            arrival += draw_pause(draw)

    def perform(self, task, draw, arrival):
        try:
            task(draw)
        except Exception as error:
            self.failures.append(f"{task.__name__} at {arrival:.0f} s: {error!r}")
        self.finished.append((task.__name__, arrival, self.seconds() - arrival))

    def write(self, draw):
        self.main.change(draw, 3)

    def own_vector(self, draw):
        self.main.find_own_vector(draw)

    def vector(self, draw):
        self.top_ten({"rank_by": ["vector", "ANN", draw_vector(draw)]})

    def filtered(self, draw):
        shelf = f"shelf{draw.randrange(10)}"
        filters = ["And", [["shelf", "Eq", shelf], ["price", "Gte", 300]]]
        rows = self.top_ten({"rank_by": ["vector", "ANN", draw_vector(draw)], "filters": filters})
        assert all(row["shelf"] == shelf and row["price"] >= 300 for row in rows), rows

    def bm25(self, draw):
        text = draw_text(draw, 3)
        rows = self.top_ten({"rank_by": ["text", "BM25", text]})
        assert all(set(text.split()) & set(row["text"].split()) for row in rows), rows

    def hybrid(self, draw):
        ranks = [["vector", "ANN", draw_vector(draw)], ["text", "BM25", draw_text(draw, 3)]]
        query = {"queries": [{"rank_by": rank_by, "limit": 10} for rank_by in ranks], "rerank_by": ["RRF", {}]}
        answer = self.client.query("main", query)
        assert len(answer["results"][0]["rows"]) == 10, answer

    def aggregate(self, _):
        query = {"aggregate_by": {"rows": ["Count"], "value": ["Sum", "price"]}, "group_by": ["shelf"]}
        groups = self.client.query("main", query)["aggregation_groups"]
        # Each write is atomic, and inserts as many rows as it deletes.
        assert sum(group["rows"] for group in groups) == N_ROWS, groups

    def top_ten(self, query):
        rows = self.client.query("main", query | {"limit": 10, "include_attributes": ["text", "shelf", "price"]})[
            "rows"
        ]
        assert len({row["id"] for row in rows}) == 10, rows
        return rows

    def quiet_write(self, draw):
        with self.quiet_lock:
            namespace = next(self.quiet_turns)
            namespace.change(draw, 3)
            namespace.check()

    def snapshot(self, _):
        """Holds files of the busy namespace for a while, past their retention."""
        name = f"snapshot-{next(self.numbers)}"
        self.client.call("POST", "/v1/namespaces/main/snapshots", {"name": name}, status_if_repeated=409)
        query = {"as_of": {"snapshot": name}, "aggregate_by": {"rows": ["Count"], "value": ["Sum", "price"]}}
        earlier = self.client.query("main", query)["aggregations"]
        self.is_over.wait(SNAPSHOT_SECONDS)
        later = self.client.query("main", query)["aggregations"]
        self.client.call("DELETE", f"/v1/namespaces/main/snapshots/{name}", status_if_repeated=404)
        assert earlier["rows"] == N_ROWS, earlier
        assert later == earlier, (earlier, later)

    def deletion(self, draw):
        name = f"brief-{next(self.numbers)}"
        next(self.brief_turns)(name, draw)
        self.client.call("DELETE", f"/v2/namespaces/{name}", status_if_repeated=404)

    def use_brief_namespace(self, name, draw):
        namespace = Namespace.create(self.client, name, 50, draw)
        namespace.change(draw, 3)
        namespace.check()

    def use_brief_branch(self, name, draw):
        source = draw.choice(self.quiet)
        with self.quiet_lock:
            self.client.write(name, {"branch_from_namespace": source.name}, status_if_repeated=409)
            branch = Namespace(self.client, name, dict(source.rows))
        branch.change(draw, 3)
        branch.check()
