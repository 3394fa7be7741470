"""Servers that are frozen or killed after each response, and `elacsym maintain` beside them."""

import hashlib
import json
import os
import random
import re
import signal
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import yaml
from processes import BINARY, ROOT, Server, free_address, http

SECONDS = int(os.environ.get("ELACSYM_TEST_SECONDS", "20"))
FROZEN = {"ELACSYM_SERVER__SCALE_TO_ZERO": "true", "ELACSYM_SERVER__GRPC": "off"}
# The commits at which a write flushes first.
TAIL_COMMITS_MAX = 256


class Waves:
    """Delays each request, and counts those that had to wait for another."""

    def __init__(self):
        self.lock, self.n_ended = threading.Lock(), 0

    def __call__(self, request):
        wave = self.n_ended + 1
        time.sleep(0.5)
        answer = request.forward()
        with self.lock:
            self.n_ended = max(self.n_ended, wave)
        return answer


def count_requests(store, work):
    """The requests of some work, by their class of price."""
    store.seen = []
    work()
    kinds = ("LIST" if "list-type" in path else method for method, path, _ in store.seen)
    return dict(sorted(Counter(kinds).items()))


def test_server_takes_the_port_and_is_ready_after_two_round_trips(processes, store):
    writer = processes.serve(store.settings)
    key = writer.post("/v1/admin/keys", {"name": "app", "role": "write", "namespaces": "*"})["key"]
    writer.write(*range(100))
    writer.operate("flush")
    writer.stop()
    store.quirk, port = Waves(), free_address().split(":")[1]
    server = Server(processes.start([BINARY, "serve"], store.settings | FROZEN | {"PORT": port}), key)
    assert server.url == f"http://127.0.0.1:{port}"
    assert http(f"{server.url}/ready")[0] == 200
    n_until_ready = store.quirk.n_ended
    assert len(server.nearest()["rows"]) == 5
    print(f"round trips: {n_until_ready} until ready, {store.quirk.n_ended} until the first answer")
    assert n_until_ready == 2
    assert store.quirk.n_ended <= 7


def test_idle_server_and_idle_maintenance_cost_what_the_guide_says(processes, store):
    settings = store.settings | FROZEN | {"ELACSYM_USAGE__FLUSH": "0s"}
    server, counts = processes.serve(settings), {}

    def maintain(*options):
        processes.run([BINARY, "maintain", *options], settings)

    server.write(*range(1_000))
    maintain()
    counts["start and first query"] = count_requests(store, lambda: processes.serve(settings).nearest())
    server.nearest()
    assert count_requests(store, lambda: time.sleep(6)) == {}
    counts["query after a pause"] = count_requests(store, server.nearest)
    time.sleep(1.5)
    counts["first write after a flush"] = count_requests(store, lambda: server.write(1))
    counts["run that flushes"] = count_requests(store, maintain)
    counts["run without work"] = count_requests(store, maintain)
    counts["sweep over one namespace"] = count_requests(store, lambda: maintain("--sweep-every", "0s"))
    print(*counts.items(), sep="\n")
    rows = re.findall(r"^\| a .* \| (\d+) \| (\d+) \|$", (ROOT / "docs/guides/scale-to-zero.md").read_text(), re.M)
    found = [(str(count["GET"]), str(count.get("PUT", 0) + count.get("LIST", 0))) for count in counts.values()]
    assert found == rows


def test_frozen_and_killed_servers_lose_nothing_and_read_nothing_stale(processes, store):
    settings = store.settings | FROZEN | {"ELACSYM_STORAGE__ENDPOINT": f"http://{store.upstream}"}
    rng, counts, ends_at = random.Random(1), Counter(), time.monotonic() + SECONDS
    servers, documents, longest_tail = [None] * 3, {}, 0

    def call(path, body=None):
        number = rng.randrange(len(servers))
        server = servers[number] = servers[number] or processes.serve(settings)
        server.process.send_signal(signal.SIGCONT)
        status, text = http(f"{server.url}/{path}", body)
        is_killed = rng.random() < 0.15
        server.process.send_signal(signal.SIGKILL if is_killed else signal.SIGSTOP)
        counts["kills" if is_killed else "freezes"] += 1
        assert status == 200, text
        assert "WARN" not in server.log() and "ERROR" not in server.log(), server.log()
        if is_killed:
            server.process.wait()
            processes.started.remove(server.process)
            servers[number] = None
        return json.loads(text)

    def maintain():
        while not has_ended.wait(min(60, SECONDS / 5)):
            print(processes.run([BINARY, "maintain", "--time-limit", "50s"], settings).splitlines()[-1])
            counts["runs"] += 1

    has_ended = threading.Event()
    with ThreadPoolExecutor(1) as pool, ExitStack() as stack:
        stack.callback(has_ended.set)
        maintenance = pool.submit(maintain)
        while time.monotonic() < ends_at:
            counts["writes"] += 1
            version, (deleted, *written) = counts["writes"], rng.sample(range(500), 4)
            rows = [{"id": id, "version": version, "vector": [id, version]} for id in written]
            call(
                "v2/namespaces/books",
                {"upsert_rows": rows, "deletes": [deleted], "distance_metric": "euclidean_squared"},
            )
            documents |= dict.fromkeys(written, version)
            documents.pop(deleted, None)
            query = {"rank_by": ["id", "asc"], "limit": 500, "include_attributes": ["version"]}
            assert {row["id"]: row["version"] for row in call("v2/namespaces/books/query", query)["rows"]} == documents
            stats = call("v1/namespaces/books/stats")
            longest_tail = max(longest_tail, stats["seq"] - stats["flushed_seq"])
            time.sleep(SECONDS / 9_000)
    maintenance.result()
    print(dict(counts), f"longest tail: {longest_tail} commits")
    assert longest_tail <= TAIL_COMMITS_MAX + 2
    assert counts["kills"] and counts["runs"] >= 2
    processes.run([BINARY, "maintain"], settings)
    assert call("v2/namespaces/books/metadata")["index"]["status"] == "up-to-date"
    processes.run([BINARY, "fsck"], settings)


def find(value, name):
    """The values of all fields of a name, at any depth."""
    children = value.values() if isinstance(value, dict) else value if isinstance(value, list) else []
    own = [value[name]] if isinstance(value, dict) and name in value else []
    return own + [found for child in children for found in find(child, name)]


@pytest.mark.parametrize("path", sorted((ROOT / "deploy/serverless").iterdir()), ids=lambda path: path.name)
def test_commands_of_a_platform_run_with_its_variables(processes, store, path):
    documents = list(yaml.safe_load_all(path.read_text()))
    variables = {
        name: value for own in find(documents, "data") + find(documents, "Variables") for name, value in own.items()
    }
    variables |= {entry["name"]: entry.get("value") for entries in find(documents, "env") for entry in entries}
    port, digest = free_address().split(":")[1], hashlib.sha256(b"key").hexdigest()
    own = {"PORT": port, "ELACSYM_AUTH__KEY_DIGESTS": digest, "ELACSYM_SERVER__LISTEN": "127.0.0.1:1"}
    for arguments in find(documents, "args") or [["serve"]]:
        process = processes.start([BINARY, *arguments], variables | store.settings | own)
        if arguments == ["serve"]:
            server = Server(process, "key")
            assert server.url.endswith(port)
            server.write(1)
        else:
            assert process.wait(60) == 0


def test_files_keep_the_contracts_of_their_platforms():
    def read(name):
        return yaml.safe_load((ROOT / "deploy/serverless" / name).read_text())

    def mebibytes(size):
        number, unit = re.fullmatch(r"(\d+)([MG])iB?", size).groups()
        return int(number) * {"M": 1, "G": 1_024}[unit]

    service = read("cloud-run-service.yaml")
    assert service["metadata"]["annotations"]["run.googleapis.com/invoker-iam-disabled"] == "true"
    (container,) = service["spec"]["template"]["spec"]["containers"]
    variables = {entry["name"]: entry.get("value") for entry in container["env"]}
    assert "ELACSYM_AUTH__KEY_DIGESTS" in variables
    memory = mebibytes(container["resources"]["limits"]["memory"])
    assert mebibytes(variables["ELACSYM_SERVER__MAX_SPOOL_SIZE"]) <= memory / 8

    function = read("lambda.yaml")["Resources"]["Elacsym"]["Properties"]
    variables = function["Environment"]["Variables"]
    assert "ELACSYM_AUTH__KEY_DIGESTS" in variables
    assert function["FunctionUrlConfig"]["InvokeMode"] == variables["AWS_LWA_INVOKE_MODE"].upper() == "RESPONSE_STREAM"
    assert mebibytes(variables["ELACSYM_SERVER__MAX_SPOOL_SIZE"]) < function["EphemeralStorage"]["Size"]
