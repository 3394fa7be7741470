"""Erasure on a real store, with the cache files of two servers. Vectors are stored raw, so they can be searched for."""

import struct
import time

import pytest
from minio import fetch, keys
from processes import eventually

MARK = 1234.5678
DEADLINE_SECONDS = 24


@pytest.mark.parametrize("is_requested", [True, False])
def test_vector_leaves_the_bucket_and_both_disk_caches(processes, store, tmp_path, is_requested):
    settings = store.settings | {"ELACSYM_CACHE__DISK_SIZE": "512MiB", "ELACSYM_VECTOR_INDEX__MIN_ROWS": "100"}
    if not is_requested:
        # The bucket records the periods of its first servers, and they must fit into the deadline.
        settings |= {"ELACSYM_RETENTION__HISTORY": "1s", "ELACSYM_GC__UNDELETE_GRACE": "1s"}
    caches = [tmp_path / "first", tmp_path / "second"]

    def start(**more):
        return [processes.serve(settings | {"ELACSYM_CACHE__DISK_PATH": cache} | more) for cache in caches]

    def holders():
        files = {str(file): file.read_bytes for cache in caches for file in cache.rglob("*") if file.is_file()}
        objects = {key: lambda key=key: fetch(store, key)[1] for key in keys(store)}
        return [name for name, read in (files | objects).items() if struct.pack("<f", MARK) * 8 in read()]

    servers = start()
    servers[0].write(*range(200))
    servers[0].post("/v2/namespaces/books", {"upsert_rows": [{"id": 999, "vector": [MARK] * 64}]})
    servers[0].operate("compact")
    for server in servers:
        server.post("/v2/namespaces/books/query", {"rank_by": ["id", "desc"], "limit": 1, "include_attributes": True})
        server.stop()
    for part in ("/first/", "/second/", "/wal/", ".parquet"):
        assert any(part in holder for holder in holders()), part
    if is_requested:
        servers = start()
        assert servers[0].post("/v1/namespaces/books/erase", {"ids": [999]})["remaining"] == []
        eventually(lambda: holders() == [], 20)
    else:
        servers = start(ELACSYM_RETENTION__ERASURE_DEADLINE=f"{DEADLINE_SECONDS}s")
        servers[0].post("/v2/namespaces/books", {"deletes": [999]})
        time.sleep(DEADLINE_SECONDS)
        eventually(lambda: holders() == [], 20)
    for server in servers:
        assert server.ids() == list(range(200))
        assert len(server.nearest()["rows"]) == 5
        assert "WARN" not in server.log()
