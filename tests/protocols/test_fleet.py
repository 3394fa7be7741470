"""Several processes on one directory."""

import contextlib
import json
import select
import signal
import socket
import socketserver
import threading
import time
from random import Random
from urllib.parse import urlsplit

import pytest
from clients import Node
from collector import Collector
from fleet import workload
from processes import WITH_KEYS, eventually

BOOKS = "/v2/namespaces/books"
ADMIN = "/v1/namespaces/books"
REPLICATION = "/v1/admin/replication"
ALONE = "--set=fleet.enabled=false"


def statuses(server):
    return sorted(replica["status"] for replica in server.get(f"{REPLICATION}/replicas")["replicas"])


def start(processes, *flags, size=3, environment=None):
    servers = [Node(processes, WITH_KEYS, *flags, environment=environment) for _ in range(size)]
    eventually(lambda: all(statuses(server) == ["Connected"] * size for server in servers))
    return servers


def calls(servers, kind, result="ok"):
    return sum(
        server.metrics().get(f'elacsym_fleet_calls_total{{kind="{kind}",result="{result}"}}', 0) for server in servers
    )


def update(server, change):
    status, text = server.http("PATCH", f"{ADMIN}/metadata", change)
    assert status == 200, text
    return json.loads(text)


def test_sharded_queries_equal_those_of_one_server_under_keys_history_a_pause_and_a_kill(processes):
    flags = ["--set=compaction.target_rows=1000", "--set=vector_index.min_rows=1000", "--set=cache.result_size=0B"]
    servers, random, recall = start(processes, *flags), Random(1), workload.Recall()
    alone, root = Node(processes, WITH_KEYS, ALONE, *flags), servers[0]
    for first in range(0, 12_000, 1_000):
        root.post(BOOKS, workload.write(random, range(first, first + 1_000), 12_000) | {"sharding": {"num_shards": 3}})
        root.operate("flush")

    def compare(count, key=root.key, path=BOOKS, **more):
        posts = [lambda body, one=one: one.with_key(key).post(f"{path}/query", body | more) for one in (root, alone)]
        workload.compare(random, count, *posts, recall)

    compare(60)
    root.post(f"{ADMIN}/snapshots", {"name": "before"})
    root.operate("compact")

    def is_reranked_elsewhere():
        root.post(f"{BOOKS}/query", {"rank_by": ["vector", "ANN", workload.vector(Random(2))], "limit": 100})
        return calls([root], "rerank") > 0

    # A compaction does not wait for the index that another server is building.
    eventually(is_reranked_elsewhere, 120)
    n_reranks = calls([root], "rerank")
    root.post(BOOKS, workload.write(random, random.sample(range(12_000), 300), 12_000))
    compare(100)
    assert calls([root], "scan") > 50 and calls([root], "rerank") > n_reranks
    compare(30, as_of={"snapshot": "before"})
    root.post("/v2/namespaces/notes", workload.write(random, range(20_000, 20_300), 12_000))
    compare(40, namespaces=["notes"], cursor=None)
    root.post("/v2/namespaces/draft", {"branch_from_namespace": "books"})
    compare(30, path="/v2/namespaces/draft")
    viewer = root.with_new_key("viewer", "read", filter="shelf < 5")
    eventually(lambda: alone.with_key(viewer.key).query())
    compare(40, viewer.key)
    update(root, {"sharding": {"num_shards": 256}})
    servers[1].process.send_signal(signal.SIGSTOP)
    compare(20)
    servers[2].process.kill()
    compare(20)
    eventually(lambda: statuses(root) == ["Connected", "Disconnected", "Disconnected"])
    assert recall.sharded >= 0.95 * recall.total > 0


def test_only_the_root_calls_for_reranks_when_another_server_scans_the_index(processes):
    """With two shards, one of the three servers has no share, and so scans nothing."""
    # No index is due before the last flush, so a slow load cannot leave two.
    flags = ["--set=compaction.target_rows=1000", "--set=vector_index.min_rows=15500", "--set=cache.result_size=0B"]
    servers, random = start(processes, *flags), Random(1)
    for first in range(0, 16_000, 1_000):
        write = workload.write(random, range(first, first + 1_000), 16_000)
        servers[0].post(BOOKS, write | {"sharding": {"num_shards": 2}})
        servers[0].operate("flush")

    def catch_up():
        for server in servers:
            server.post(f"{BOOKS}/query", {"rank_by": ["id", "asc"], "limit": 1})

    # Every server opens the segments before they have an index.
    catch_up()
    servers[0].operate("compact")
    catch_up()
    n_remote_scanners = 0
    for root in servers:
        others = [server for server in servers if server is not root]
        queries = [{"filters": ["shelf", "Lt", 5]}, {"filters": ["shelf", "Lt", 20]}, {}] * 7
        vectors = [workload.vector(random) for _ in queries]

        def search(kind, root=root, queries=queries, vectors=vectors, **defaults):
            bodies = [
                defaults | query | {"rank_by": ["vector", kind, vector], "limit": 30}
                for query, vector in zip(queries, vectors, strict=True)
            ]
            return [root.post(f"{BOOKS}/query", body)["rows"] for body in bodies]

        truths = search("kNN", filters=["id", "Gte", 0])
        n_scans, n_reranks, n_by_others = calls([root], "scan"), calls([root], "rerank"), calls(others, "rerank")
        # The second time, the scanner has its own vectors cached.
        for _ in range(2):
            results = search("ANN")
            assert all(len({row["id"] for row in rows}) == 30 for rows in results)
            n_found = sum(row in truth for rows, truth in zip(results, truths, strict=True) for row in rows)
            assert n_found >= 0.95 * 30 * len(queries)
        assert calls(others, "rerank") == n_by_others
        assert calls([root], "scan") - n_scans <= 2 * len(queries), "one server scans the whole index"
        assert calls([root], "rerank") - n_reranks <= 2 * 2 * len(queries)
        n_remote_scanners += calls([root], "scan") > n_scans and calls([root], "rerank") > n_reranks
    assert n_remote_scanners > 0
    assert calls(servers, "scan", "declined") == 0


def test_forwarded_write_has_the_response_the_author_and_the_quota_of_a_direct_one(processes):
    servers = start(processes, size=2)
    servers[0].post("/v1/admin/namespaces", {"id": "books", "quotas": {"max_vectors": 4}})
    key = servers[0].with_new_key("loader", "write").key
    servers[0].post(BOOKS, {"upsert_rows": [{"id": 0, "n": 0}]})
    newer = {"upsert_condition": ["n", "Lt", {"$ref_new": "n"}], "return_affected_ids": True}
    writes = [
        {"upsert_rows": [{"id": 1, "n": 5, "o": {"a": [0.1, 2]}}, {"id": 2**64 - 1, "n": 5}]},
        {"upsert_rows": [{"id": 1, "n": 4}, {"id": 2**64 - 1, "n": 6}], **newer},
        {"patch_rows": [{"id": 1, "n": 9}], "patch_condition": ["n", "Eq", 4]},
        {"deletes": [1], "delete_condition": ["n", "Eq", 4]},
        {"upsert_rows": [{"id": 1, "n": "text"}]},
        {"upsert_rows": [{"id": id} for id in range(9)]},
        {"patch_by_filter": {"filters": ["n", "Gt", 5], "patch": {"n": 7}}, "return_affected_ids": True},
        {"delete_by_filter": ["n", "Gt", 0]},
    ]
    outcomes = []
    for server in servers:
        eventually(lambda server=server: server.with_key(key).query())
    for server in servers:
        responses = [server.with_key(key).http("POST", BOOKS, write) for write in writes]
        fields = ("rows_affected", "upserted_ids", "patched_ids", "error")
        outcomes.append([(status, *map(json.loads(text).get, fields)) for status, text in responses])
    assert outcomes[0] == outcomes[1]
    assert [outcome[:2] for outcome in outcomes[0]] == [
        (200, 2),
        (200, 1),
        (200, 0),
        (200, 0),
        (400, None),
        (429, None),
        (200, 1),
        (200, 2),
    ]
    assert calls(servers, "write") > 0
    assert servers[0].http("GET", f"{ADMIN}/documents/1/history")[1].count('"loader"') == 4
    repeats = [server.post(BOOKS, writes[0], **{"idempotency-key": "once"}) for server in servers]
    assert repeats[0]["seq"] == repeats[1]["seq"]


def test_calls_between_servers_refuse_api_keys_and_tokens_made_from_the_heartbeats(processes):
    server, _ = start(processes, size=2)
    records = [json.loads(path.read_text()) for path in processes.folder.rglob("fleet/servers/*")]
    assert len(records) == 2
    tokens = [f"{record['id']}.{proof}" for record in records for proof in ("", record["public_key"], "A" * 86 + "==")]
    for token in ["", server.key, *tokens]:
        assert server.http("POST", "/internal/call", b"\xa4Ping", **{"elacsym-server": token})[0] == 401
        assert server.http("GET", "/internal/call", upgrade="elacsym-calls", **{"elacsym-server": token})[0] == 401


class Relay(socketserver.BaseRequestHandler):
    """A proxy in front of a server that notes the first bytes of each connection."""

    def handle(self):
        proxy, first_bytes = self.server, self.request.recv(1 << 16)
        proxy.requests.append(first_bytes)
        if proxy.refuses_upgrades and b"upgrade:" in first_bytes:
            self.request.sendall(b"HTTP/1.1 403 Forbidden\r\ncontent-length: 2\r\n\r\nno")
            self.request.recv(1)
            return
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", proxy.target_port)) as target:
            target.sendall(first_bytes)
            other_end = {target: self.request, self.request: target}
            while ready := select.select(other_end, [], [], 30)[0]:
                if not (chunk := ready[0].recv(1 << 16)):
                    return
                other_end[ready[0]].sendall(chunk)


@contextlib.contextmanager
def pair_with_proxy(processes, refuses_upgrades=False):
    """Yields a server behind a proxy, another that calls it, and the requests that the proxy has seen."""
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as proxy:
        proxy.daemon_threads, proxy.refuses_upgrades, proxy.requests = True, refuses_upgrades, []
        behind = Node(processes, WITH_KEYS, f"--set=fleet.advertise_port={proxy.server_address[1]}")
        proxy.target_port = urlsplit(behind.url).port
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            other = Node(processes, WITH_KEYS)
            eventually(lambda: statuses(behind) == statuses(other) == ["Connected"] * 2)
            yield behind, other, proxy.requests
        finally:
            proxy.shutdown()


@pytest.mark.parametrize("refuses_upgrades", [False, True])
def test_small_and_large_writes_are_forwarded_whether_or_not_a_proxy_allows_upgrades(processes, refuses_upgrades):
    with pair_with_proxy(processes, refuses_upgrades) as (behind, other, requests):
        for text in ("small", "large" * 20_000):
            n_before = calls([other], "write")
            # Each name has its own preferred server.
            for name in range(64):
                path = f"/v2/namespaces/{text[:5]}{name}"
                for row in range(2):
                    write = {"upsert_rows": [{"id": row, "text": text}]}
                    other.post(path, write | {"schema": {"text": {"type": "string", "filterable": False}}})
                if calls([other], "write") > n_before:
                    break
            assert calls([other], "write") > n_before
            query = {"rank_by": ["id", "asc"], "top_k": 3, "include_attributes": ["text"]}
            assert [row["text"] for row in behind.post(f"{path}/query", query)["rows"]] == [text] * 2
            has_posted = any(request.startswith(b"POST /internal/call ") for request in requests)
            assert has_posted == (refuses_upgrades or text != "small")


def test_upgraded_connection_is_closed_once_its_caller_has_no_heartbeat(processes):
    with pair_with_proxy(processes) as (behind, other, requests):
        upgrade = next(request for request in requests if b"upgrade:" in request)
        with socket.create_connection(("127.0.0.1", urlsplit(behind.url).port), timeout=10) as connection:
            connection.sendall(upgrade)
            assert connection.recv(1 << 16).startswith(b"HTTP/1.1 101")

            def ping():
                connection.sendall(b"".join(len(frame).to_bytes(4, "little") + frame for frame in (b"", b"\xa4Ping")))
                return connection.recv(1 << 16)

            assert ping()
            other.process.terminate()
            eventually(lambda: ping() == b"")


def test_operation_is_polled_and_a_load_resumed_through_another_server(processes):
    first, second = start(processes, size=2)
    first.write(1, 2)
    copy = {"copy_from_namespace": "books", "sharding": {"num_shards": 4}}
    token = first.post("/v2/namespaces/copy", copy, 202, prefer="respond-async, wait=0")["token"]
    path = f"/v1/namespaces/copy/operations/{token}"
    eventually(lambda: second.get(path)["status"] == "finished")
    assert second.get(path) == first.get(path)
    assert second.get("/v1/namespaces/copy/metadata")["sharding"] == {"num_shards": 4}
    assert second.http("GET", f"{ADMIN}/operations/{token}")[0] == 404

    def load(server):
        headers = {"content-type": "application/x-ndjson", "idempotency-key": "file"}
        return json.loads(
            server.http("POST", "/v1/namespaces/notes/bulk?number_rows=true", b'{"n": 1}\n' * 9, **headers)[1]
        )

    second.post("/v2/namespaces/notes", {"upsert_rows": [{"id": 100}]})
    assert load(first)["rows_upserted"] == 9
    first.post("/v2/namespaces/notes", {"patch_rows": [{"id": 3, "n": 2}]})
    first.process.kill()
    assert load(second)["rows_repeated"] == 9
    assert second.get(path)["status"] == "finished"


def test_rate_quota_is_whole_on_the_only_server_that_gets_requests(processes):
    server, *_ = start(processes)
    server.post("/v1/admin/namespaces", {"id": "books", "quotas": {"max_requests_per_second": 30}})
    eventually(lambda: len(list(processes.folder.glob("*/servers/*"))) == 3)
    time.sleep(2)
    assert [server.http("GET", f"{ADMIN}/schema")[0] for _ in range(28)] == [200] * 28


def test_sharding_and_pinning_appear_in_the_metadata_and_wrong_values_change_nothing(processes):
    first, second = start(processes, size=2)

    def write(id, sharding):
        return first.http("POST", BOOKS, {"upsert_rows": [{"id": id}], "sharding": sharding})[0]

    assert [write(9, sharding) for sharding in ({"num_shards": 0}, {"num_shards": 257}, {}, 2)] == [400, 400, 422, 422]
    assert [write(id, {"num_shards": count}) for id, count in enumerate((2, 2, 3))] == [200, 200, 400]
    assert second.ids() == [0, 1]
    assert second.get(f"{ADMIN}/metadata")["sharding"] == {"num_shards": 2}
    assert "sharding" not in update(second, {"sharding": None, "pinning": {"replicas": 3}})
    eventually(lambda: first.get(f"{ADMIN}/metadata")["pinning"]["status"]["ready_replicas"] == 2)
    second.stop()
    eventually(lambda: first.get(f"{ADMIN}/metadata")["pinning"]["status"]["replicas"] == 1)


def test_server_is_lagging_while_it_cannot_read_a_commit_of_another(processes):
    # The first server must not take its missing commit for a replaced bucket.
    first, second = start(processes, "--set=background.interval=10m", size=2)
    first.write(1)
    assert second.ids() == [1]
    second.process.send_signal(signal.SIGSTOP)
    eventually(lambda: "Disconnected" in statuses(first))
    earlier_slots = set(processes.folder.rglob("wal/*/*"))
    first.write(2)
    (slot,) = set(processes.folder.rglob("wal/*/*")) - earlier_slots
    hidden = slot.rename(processes.folder / "hidden")
    second.process.send_signal(signal.SIGCONT)
    eventually(lambda: statuses(first) == ["Connected", "Lagging"])
    assert second.get(REPLICATION)["stats"]["operations_pending"] == 1
    hidden.rename(slot)
    eventually(lambda: statuses(first) == ["Connected"] * 2)
    assert second.ids() == [1, 2]


def test_trace_follows_a_write_to_its_committer_and_to_a_server_that_replays_it(processes):
    with Collector() as collector:
        servers = start(
            processes,
            size=2,
            environment=collector.settings() | {"OTEL_BSP_SCHEDULE_DELAY": "50", "OTEL_TRACES_SAMPLER": "always_on"},
        )
        for server in servers * 2:
            server.write(1)
        for name in ("fleet.answer", "fleet.follow"):
            trace_id = eventually(lambda name=name: collector.named(name))[0].trace_id
            eventually(
                lambda trace_id=trace_id: (
                    trace_id in [span.trace_id for span in collector.named("POST /v2/namespaces/{ns}")]
                )
            )


def test_servers_with_one_certificate_connect_over_mutual_tls(processes, certificate):
    flags = [f"--set=tls.cert={certificate}", "--set=tls.key=key.pem", f"--set=tls.client_ca={certificate}"]
    servers = [Node(processes, *flags) for _ in range(2)]
    eventually(lambda: all("connected to another server" in server.log() for server in servers))


@pytest.mark.parametrize(
    ("setting", "path"), [("server.replication_status", REPLICATION), ("server.metrics", "/metrics")]
)
def test_setting_turns_a_status_route_off(processes, setting, path):
    status, text = Node(processes, f"--set={setting}=false").http("GET", path)
    assert status == 404 and setting in text
