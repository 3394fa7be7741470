"""Customer-managed keys with MinIO's built-in key service, through the official clients."""

import base64
import json
import os
import struct
from pathlib import Path
from urllib.request import Request

import pytest
import turbopuffer
from minio import fetch, keys, start_minio
from processes import BINARY, OPENER, eventually, free_address, http
from proxy import Proxy

ENCRYPTION = {"mode": "customer-managed", "key_name": "books-key", "encryption_context": {"team": "é"}}
SETTINGS = {"ELACSYM_ENCRYPTION__ALLOWED_KEYS": "books*=books-*", "ELACSYM_VECTOR_INDEX__MIN_ROWS": "100"}


def namespace(server, name):
    return turbopuffer.Turbopuffer(api_key="none", base_url=server.url, max_retries=0).namespace(name)


def write(server, name, ids, **options):
    rows = [{"id": id, "text": f"word{id}", "vector": [id + 0.25] * 64} for id in ids]
    namespace(server, name).write(upsert_rows=rows, distance_metric="euclidean_squared", **options)


def check_objects(store, context):
    """Asserts that every object of a namespace reports the key, and returns their names."""
    own_keys = [key for key in keys(store) if any(part in key for part in ("/ns/", "/backups/", "~hint"))]
    assert own_keys
    for key in own_keys:
        headers, _ = fetch(store, key, "HEAD")
        assert headers["x-amz-server-side-encryption-aws-kms-key-id"] == "arn:aws:kms:books-key", key
        assert json.loads(base64.b64decode(headers["x-amz-server-side-encryption-context"] or "e30=")) == context, key
    return own_keys


def test_every_object_reports_the_key(processes, store):
    server = processes.serve(store.settings | SETTINGS)
    write(server, "books", range(200), encryption=ENCRYPTION)
    server.operate("flush")
    server.stop()
    server = processes.serve(store.settings | SETTINGS)
    write(server, "books", range(150, 300), schema={"text": {"type": "string", "full_text_search": True}})
    server.operate("flush")
    server.operate("compact")
    server.post("/v1/namespaces/books/backups", {"name": "first"})
    server.post("/v1/namespaces/books/backups/first/restore", {"target": "books-restored"})
    namespace(server, "books-branch").branch_from(source_namespace="books")
    namespace(server, "books-copy").copy_from(source_namespace="books", dest_encryption=ENCRYPTION)
    write(server, "books-branch", [1_000])
    assert http(f"{server.url}/iceberg/v1/namespaces/default/tables/books")[0] == 200
    server.post("/v1/namespaces/books-copy/erase", {"ids": [1]})
    processes.run([BINARY, "maintain"], store.settings | SETTINGS)
    for name in ("books", "books-branch", "books-copy", "books-restored"):
        assert namespace(server, name).metadata().encryption.to_dict() == ENCRYPTION
    server.stop()
    own_keys = check_objects(store, ENCRYPTION["encryption_context"])
    for part in ("/wal/", "/manifest/", ".parquet", ".idx", ".vix", "/pins/", "/backups/", ".avro", "~hint"):
        assert any(part in key for key in own_keys), part
    print(len(own_keys), "objects report the key")


@pytest.mark.parametrize(
    ("program", "script", "expected"),
    [
        ("node", "encryption.mjs", [[[1, 2], {"mode": "customer-managed", "key_name": "books-key"}]] * 3),
        (
            os.environ["ELACSYM_TEST_OLDER_PYTHON"],
            "older_client.py",
            [[[1, 2], {"cmek": {"key_name": "books-key"}}]] * 2,
        ),
    ],
    ids=["typescript", "older python"],
)
def test_other_official_clients_name_a_key_unchanged(processes, store, program, script, expected):
    server = processes.serve(store.settings | SETTINGS)
    command = [program, Path(__file__).with_name(script), server.url, "books-key"]
    assert json.loads(processes.run(command, {"ELACSYM_TEST_NODE": os.environ["ELACSYM_TEST_NODE"]})) == expected
    server.stop()
    check_objects(store, {})


def test_forwarded_writes_and_imports_keep_the_key(processes, store, tmp_path):
    servers = [processes.serve(store.settings | SETTINGS) for _ in range(2)]
    creation = json.dumps({"schema": {"id": "uint"}, "encryption": ENCRYPTION}).encode()
    OPENER.open(Request(f"{servers[0].url}/v1/namespaces/books", creation, method="PUT"), timeout=30).close()

    def is_forwarded():
        for server in servers:
            write(server, "books", [1], encryption=ENCRYPTION)
        return any(server.metrics().get('elacsym_fleet_calls_total{kind="write",result="ok"}') for server in servers)

    eventually(is_forwarded)
    for server in servers:
        with pytest.raises(turbopuffer.BadRequestError, match="fixed when a namespace is created"):
            write(server, "books", [2], encryption={"mode": "default"})
    file = tmp_path / "books.ndjson"
    file.write_text("".join(json.dumps({"id": id, "vector": [id] * 64}) + "\n" for id in range(100, 400)))
    processes.run([BINARY, "import", "books", file, "--url", servers[0].url])
    assert servers[1].ids() == [1, *range(100, 400)]
    for server in servers:
        server.stop()
    check_objects(store, ENCRYPTION["encryption_context"])


def test_export_and_import_keep_the_key(processes, store, tmp_path):
    server = processes.serve(store.settings | SETTINGS)
    write(server, "books", range(3), encryption=ENCRYPTION)
    file, url = tmp_path / "books.parquet", f"--url={server.url}"
    processes.run([BINARY, "export", "books", "-o", file, url])
    processes.run([BINARY, "import", file, "-n", "books-2", url])
    assert namespace(server, "books-2").metadata().encryption.to_dict() == ENCRYPTION
    assert "allowed_keys" in processes.run([BINARY, "import", file, "-n", "other", url], status=1)
    server.stop()
    check_objects(store, ENCRYPTION["encryption_context"])


def test_unknown_key_and_a_store_that_ignores_keys_are_refused(processes, store):
    server = processes.serve(store.settings | SETTINGS)
    with pytest.raises(turbopuffer.BadRequestError, match="`books-missing` cannot be used"):
        write(server, "books", [1], encryption={"mode": "customer-managed", "key_name": "books-missing"})
    store.quirk = lambda request: "x-amz-server-side-encryption" in request.headers and request.forward(signed=False)
    with pytest.raises(turbopuffer.BadRequestError, match="ignores the request to encrypt"):
        write(server, "books", [1], encryption=ENCRYPTION)
    assert not any("/ns/" in key for key in keys(store))


def test_revoked_key_closes_only_its_namespace_and_leaves_nothing_on_disk(processes, tmp_path):
    address, cache = free_address(), tmp_path / "cache"
    minio = start_minio(processes, address)
    with Proxy(address) as store:
        settings = store.settings | SETTINGS | {"ELACSYM_ENCRYPTION__RECHECK": "1s", "ELACSYM_CACHE__DISK_PATH": cache}
        settings["ELACSYM_CACHE__DISK_SIZE"] = "512MiB"
        server = processes.serve(settings)
        write(server, "books", [7], encryption=ENCRYPTION)
        write(server, "plain", [9])
        for name in ("books", "plain"):
            server.post(f"/v1/namespaces/{name}/flush", {})
        server.stop()
        server = processes.serve(settings)

        def read(name):
            query = {"rank_by": ["id", "asc"], "limit": 1, "include_attributes": True}
            status, text = http(f"{server.url}/v2/namespaces/{name}/query", query)
            return status, json.loads(text).get("type")

        assert [read("books"), read("plain")] == [(200, None)] * 2
        for key, expected in (("another-key", (403, "encryption_key_unavailable")), ("books-key", (200, None))):
            minio.kill()
            minio.wait()
            minio = start_minio(processes, address, key)
            eventually(lambda expected=expected: read("books") == expected, 10)
            assert read("plain") == (200, None)
            output = processes.run([BINARY, "maintain", "--sweep-every", "0s"], store.settings | SETTINGS)
            assert ("books: skipped" in output) == (expected[0] == 403), output
            for command, skip in (("gc", "books: skipped"), ("fsck", "namespace `books` is revoked")):
                output = processes.run([BINARY, command], store.settings | SETTINGS)
                assert (skip in output) == (expected[0] == 403), output
        server.stop()
        store.shutdown()
    assert [has_vector(cache, 7.25), has_vector(cache, 9.25)] == [False, True]


def has_vector(folder, value):
    return any(struct.pack("<f", value) * 8 in file.read_bytes() for file in folder.rglob("*") if file.is_file())
