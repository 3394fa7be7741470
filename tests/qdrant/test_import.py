"""`elacsym import` from a server that answers with the local mode of Qdrant's client."""

import json
import shlex
import threading
import uuid
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from node import Node
from processes import BINARY, ROOT, http
from qdrant_client import QdrantClient
from qdrant_client import models as m

KEY = {"QDRANT_API_KEY": "secret"}
N_POINTS = 150
# As under strict mode.
PAGE_POINTS_MAX = 10
WORDS = {"type": "text", "tokenizer": "prefix"}


class Source(BaseHTTPRequestHandler):
    def do_GET(self):
        description = self.server.client.get_collection("books").model_dump(mode="json")
        self.reply(200, description | {"payload_schema": self.server.indexes})

    def do_POST(self):
        body, client = json.loads(self.rfile.read(int(self.headers["content-length"]))), self.server.client
        if self.path.endswith("/count"):
            return self.reply(200, client.count("books").model_dump())
        if body["limit"] > PAGE_POINTS_MAX:
            return self.reply(400, "Limit exceeded")
        self.server.offsets.append(body["offset"])
        if len(self.server.offsets) == self.server.fatal_page:
            self.server.process.kill()
            return None
        points, following = client.scroll("books", limit=body["limit"], offset=body["offset"], with_vectors=True)
        page = [point.model_dump(mode="json") for point in points]
        return self.reply(200, {"points": page, "next_page_offset": following})

    def reply(self, status, result):
        if self.headers["api-key"] != KEY["QDRANT_API_KEY"]:
            status, result = 401, "Must provide an API key"
        elif not self.path.startswith("/collections/books"):
            status, result = 404, "Collection doesn't exist!"
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps({"result": result} if status == 200 else {"status": {"error": result}}).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def source():
    with HTTPServer(("127.0.0.1", 0), Source) as server:
        server.client, server.offsets, server.fatal_page = QdrantClient(":memory:"), [], None
        server.indexes = {"n": {"data_type": "integer"}, "title": {"data_type": "text", "params": WORDS}}
        server.url = f"http://127.0.0.1:{server.server_port}/collections/books"
        lists = m.VectorParams(size=2, distance="Dot", multivector_config={"comparator": "max_sim"})
        server.client.create_collection(
            "books",
            {"dense": m.VectorParams(size=2, distance="Euclid"), "tokens": lists},
            {"words": m.SparseVectorParams(modifier="idf")},
            metadata={"model": "small"},
        )
        for n in range(N_POINTS):
            vectors = {"dense": [n, 0.5], "tokens": [[1, n]], "words": m.SparseVector(indices=[n], values=[0.25])}
            payload = {"n": n, "title": f"Book {n}", "odd": [None, {}, 1.0, 2**63 - 1]} if n % 5 else {}
            id = str(uuid.UUID(int=n)) if n % 2 else n
            server.client.upsert(
                "books", [m.PointStruct(id=id, vector=dict([*vectors.items()][: n % 4]), payload=payload)]
            )
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield server
        server.shutdown()
        thread.join()


def assert_copied(server, source):
    copy = server.client(False)
    found, expected = (client.scroll("books", limit=999, with_vectors=True)[0] for client in (copy, source.client))
    assert [(one.id, repr(sorted(one.payload.items())), one.vector or {}) for one in found] == [
        (one.id, repr(sorted(one.payload.items())), one.vector or {}) for one in expected
    ]
    description = copy.get_collection("books")
    assert description.config.metadata == {"model": "small"}
    assert description.config.params.sparse_vectors["words"].modifier == "idf"
    assert description.payload_schema["title"].params.tokenizer == "prefix"


def test_copy_resumes_after_a_kill_and_keeps_to_the_limits_of_both_servers(processes, server, source):
    command = [BINARY, "import", "books", source.url, "--url", server.url]
    source.fatal_page = 11
    source.process = processes.start(command, KEY)
    assert source.process.wait(90) == -9
    source.offsets.clear()
    source.fatal_page = None
    quotas = f"{server.url}/v1/admin/namespaces/books/quotas"
    processes.run(["curl", "-fsS", "-X", "PUT", quotas, "-d", '{"max_batch_size": 3}'])
    output = processes.run(command, KEY)
    assert "resuming after 64 points" in output and f"{N_POINTS} points in `books`" in output
    assert None not in source.offsets
    assert_copied(server, source)


def test_command_of_the_guide_copies_the_collection(processes, server, source):
    guide = (ROOT / "docs/guides/from-qdrant.md").read_text()
    [line] = [line for line in guide.splitlines() if line.startswith("elacsym import")]
    line = line.replace("qdrant.example.com:6333", f"127.0.0.1:{source.server_port}")
    processes.run([BINARY, *shlex.split(line.replace("http://127.0.0.1:3000", server.url))[1:]], KEY)
    assert_copied(server, source)


def test_copy_into_a_bucket_needs_no_server(processes, source, tmp_path):
    store = f"--storage-url=file://{tmp_path}/store"
    dashboard = source.url.replace("/collections", "/dashboard#/collections")
    assert (
        json.loads(processes.run([BINARY, "import", "books", dashboard, store, "--dry-run"], KEY))["points"] == N_POINTS
    )
    assert not source.offsets
    processes.run([BINARY, "import", "books", dashboard, store, "--qdrant-api-key", KEY["QDRANT_API_KEY"]])
    assert_copied(Node(processes, store), source)


def test_refusals_name_their_cause_and_copy_nothing(processes, server, source):
    def refusal(*arguments, url=source.url, environment=KEY, target=server.url):
        process = processes.start([BINARY, "import", "books", url, "--url", target, *arguments], environment)
        assert process.wait(90) != 0 and not source.offsets
        return process.log.read_text()

    assert "QDRANT_API_KEY" in refusal(environment={})
    assert "doesn't exist" in refusal(url=source.url.replace("books", "films"))
    assert "--schema does not apply" in refusal("--schema", "{}")
    plain = processes.serve({"ELACSYM_STORAGE__URL": "memory://"})
    assert http(f"{plain.url}/qdrant/collections")[0] == 404
    assert "start it with --qdrant" in refusal(target=plain.url)
    server.call("PUT", "", {"vectors": {"dense": {"size": 2, "distance": "Dot"}}})
    assert "2 Dot" in refusal()
    server.call("DELETE", "")
    source.indexes["body"] = {"data_type": "text", "params": {"type": "text", "stopwords": "hinglish"}}
    assert "--on-error skip" in refusal()
    assert "left out" in processes.run(
        [BINARY, "import", "books", source.url, "--url", server.url, "--on-error=skip"], KEY
    )
    assert_copied(server, source)
