"""Processes on loopback that end with a test, and a client for the server."""

import copy
import hashlib
import itertools
import json
import os
import re
import socket
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

ROOT = Path(__file__).parents[2]
BINARY = os.environ["ELACSYM_BIN"]
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# MinIO and its client would otherwise look for updates.
OFFLINE = {"MINIO_UPDATE": "off", "MC_UPDATE": "off"}
OPERATOR_KEY = "operator-key"
WITH_KEYS = f"--set=auth.key_digests=root:{hashlib.sha256(OPERATOR_KEY.encode()).hexdigest()}"


def free_address():
    with socket.create_server(("127.0.0.1", 0)) as free:
        return f"127.0.0.1:{free.getsockname()[1]}"


def http(url, body=None, headers=None):
    """Returns the status and the text of an answer; a body makes it a POST."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"content-type": "application/json"} | (headers or {}))
    try:
        with OPENER.open(request, timeout=90) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def eventually(check, seconds=60):
    """Repeats a check of another process until it returns something true."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            result = check()
            assert result
            return result
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
        time.sleep(0.1)


class Processes:
    """The processes of a test. They inherit no variable but PATH."""

    def __init__(self, folder):
        self.folder, self.started, self.numbers = folder, [], itertools.count()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in reversed(self.started):
            process.kill()
            process.wait()
            print(process.log.read_text()[-2_000:])

    def start(self, command, environment=None):
        log = self.folder / f"{next(self.numbers)}.log"
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.folder)} | OFFLINE | (environment or {})
        with log.open("w") as out:
            process = subprocess.Popen(
                command, env=environment, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=out, stderr=out
            )
        process.log = log
        self.started.append(process)
        return process

    def run(self, command, environment=None, status=0):
        process = self.start(command, environment)
        assert process.wait(90) == status, process.log.read_text()
        return process.log.read_text()

    def serve(self, environment):
        return Server(self.start([BINARY, "serve", "--listen", "127.0.0.1:0"], environment))

    def refusal(self, environment):
        """Returns the output of a server that must not start."""
        return self.run([BINARY, "serve", "--listen", "127.0.0.1:0"], environment, status=1)


class Server:
    def __init__(self, process, key="none"):
        self.process, self.key = process, key
        eventually(lambda: "listening on" in self.log() or process.poll() is not None)
        assert process.poll() is None, self.log()
        self.url = self.log().split("listening on ")[1].split()[0]

    def log(self):
        return self.process.log.read_text()

    def find_port(self, listener):
        """`listener` is a pattern for the words before "on ADDRESS" in the server's output."""
        return int(eventually(lambda: re.search(rf"{listener} on \S+:(\d+)\n", self.log()))[1])

    def with_key(self, key):
        other = copy.copy(self)
        other.key = key
        return other

    def new_key(self, name, role="read", namespaces="*", **more):
        return self.post("/v1/admin/keys", dict(name=name, role=role, namespaces=namespaces, **more))["key"]

    def with_new_key(self, *arguments, **options):
        return self.with_key(self.new_key(*arguments, **options))

    def post(self, path, body, status=200, **headers):
        found, text = http(self.url + path, body, {"authorization": f"Bearer {self.key}"} | headers)
        assert found == status, text
        return json.loads(text)

    def write(self, *ids, **options):
        rows = [{"id": id, "vector": [id * (dim + 7) % 101 for dim in range(64)]} for id in ids]
        return self.post(
            "/v2/namespaces/books", {"upsert_rows": rows, "distance_metric": "euclidean_squared"}, **options
        )

    def query(self, rank_by=("id", "asc"), limit=1_000, **options):
        return self.post("/v2/namespaces/books/query", {"rank_by": rank_by, "limit": limit}, **options)

    def nearest(self, **options):
        return self.query(["vector", "ANN", [50] * 64], 5, **options)

    def ids(self):
        return [row["id"] for row in self.query()["rows"]]

    def operate(self, operation, **options):
        """Flushes or compacts. On a busy machine, a compaction may outlast its request."""
        base, headers = f"{self.url}/v1/namespaces/books", {"authorization": f"Bearer {self.key}"} | options
        status, text = http(f"{base}/{operation}", {}, headers)
        assert status in (200, 202), text
        if status == 200:
            return json.loads(text)
        url = f"{base}/operations/{json.loads(text)['token']}"

        def result():
            status, text = http(url, None, headers)
            assert status == 200, text
            return json.loads(text).get("result")

        return eventually(result, 300)

    def metrics(self):
        lines = [line.rsplit(" ", 1) for line in http(f"{self.url}/metrics")[1].splitlines() if line[0] != "#"]
        return {series: float(value) for series, value in lines}

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0
