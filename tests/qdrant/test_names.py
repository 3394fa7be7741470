"""Collections have the names and the paths that Qdrant allows, and only collections are listed."""

import json
import subprocess

import pytest
from node import Node
from processes import BINARY, http
from qdrant_client import models as m
from qdrant_client.common.version_check import is_compatible

NAMES = ["my notes", "Заметки", "a+b (1)", "笔记", "plain"]


@pytest.mark.parametrize("is_grpc", [False, True], ids=["rest", "grpc"])
def test_any_name_of_qdrant_is_a_collection_or_an_alias(processes, is_grpc):
    server = Node(processes)
    client = server.client(is_grpc)
    for id, name in enumerate(NAMES):
        assert not client.collection_exists(name)
        client.create_collection(name, m.VectorParams(size=2, distance="Dot"))
        client.upsert(name, [m.PointStruct(id=id, vector=[1, 0])])
    alias = m.CreateAlias(collection_name="Заметки", alias_name="all notes")
    client.update_collection_aliases([m.CreateAliasOperation(create_alias=alias)])
    server.post("/v2/namespaces/ordinary", {"upsert_rows": [{"id": 1}]})
    subprocess.run([BINARY, "alias", "set", "usual", "ordinary", "--url", server.url], check=True)

    server.kill()
    client = Node(processes).client(is_grpc)
    assert sorted(collection.name for collection in client.get_collections().collections) == sorted(NAMES)
    assert [client.scroll(name)[0][0].id for name in [*NAMES, "all notes"]] == [0, 1, 2, 3, 4, 1]
    assert [(alias.alias_name, alias.collection_name) for alias in client.get_aliases().aliases] == [
        ("all notes", "Заметки")
    ]
    assert client.delete_collection("my notes") and not client.collection_exists("my notes")


def test_name_that_cannot_be_stored_is_refused_with_its_cause(server):
    for name, cause in [("a%3Ab", "cannot contain"), ("%D0%AF" * 60, "shorten it")]:
        status, reply = server.send("PUT", f"/collections/{name}", {"vectors": {}})
        assert status in (400, 422) and cause in reply["status"]["error"], reply


def test_extra_slashes_are_ignored(server):
    assert server.send("PUT", "//collections/books/", {"vectors": {}})[0] == 200
    for path in ["//collections", "/collections/", "/collections/books/?timeout=5", "/collections//books/exists", "//"]:
        assert server.send("GET", path)[0] == 200, path
    assert json.loads(http(f"{server.url}/qdrant/collections/books/exists/")[1])["result"] == {"exists": True}


def test_current_clients_accept_the_version(server):
    version = server.send("GET", "/")[1]["version"]
    assert all(is_compatible(client, version) for client in ["1.19.0", "1.20.0", "1.21.0"])
