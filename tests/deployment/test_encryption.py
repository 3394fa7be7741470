"""Customer-managed keys with MinIO's built-in key service, through the official client."""

import base64
import json
import struct

import pytest
import turbopuffer
from minio import fetch, keys, start_minio
from processes import BINARY, eventually, free_address, http
from proxy import Proxy

ENCRYPTION = {"mode": "customer-managed", "key_name": "books-key", "encryption_context": {"team": "é"}}
SETTINGS = {"ELACSYM_ENCRYPTION__ALLOWED_KEYS": "books*=books-*", "ELACSYM_VECTOR_INDEX__MIN_ROWS": "100"}


def namespace(server, name):
    return turbopuffer.Turbopuffer(api_key="none", base_url=server.url, max_retries=0).namespace(name)


def write(server, name, ids, **options):
    rows = [{"id": id, "text": f"word{id}", "vector": [id + 0.25] * 64} for id in ids]
    namespace(server, name).write(upsert_rows=rows, distance_metric="euclidean_squared", **options)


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
    own_keys = [key for key in keys(store) if any(part in key for part in ("/ns/", "/backups/", "~hint"))]
    for part in ("/wal/", "/manifest/", ".parquet", ".idx", ".vix", "/pins/", "/backups/", ".avro", "~hint"):
        assert any(part in key for key in own_keys), part
    for key in own_keys:
        headers, _ = fetch(store, key, "HEAD")
        assert headers["x-amz-server-side-encryption-aws-kms-key-id"] == "arn:aws:kms:books-key", key
        context = json.loads(base64.b64decode(headers["x-amz-server-side-encryption-context"]))
        assert context == ENCRYPTION["encryption_context"], key
    print(len(own_keys), "objects report the key")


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
        server.stop()
        store.shutdown()
    assert [has_vector(cache, 7.25), has_vector(cache, 9.25)] == [False, True]


def has_vector(folder, value):
    return any(struct.pack("<f", value) * 8 in file.read_bytes() for file in folder.rglob("*") if file.is_file())
