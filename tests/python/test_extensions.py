"""History, embedding, maintenance and Iceberg from Python."""

import json
import pathlib
import select
import shutil
import socket
import urllib.parse

import elacsym
import provider
import pytest
from elacsym import _load

EVERYTHING = {"rank_by": ("id", "asc"), "limit": 100, "include_attributes": True}


def prices(ns, **options):
    return {row.id: row.price for row in ns.query(**EVERYTHING, **options).rows}


def test_past_states_are_read_compared_undone_and_restored(ns):
    ns.write(upsert_rows=[{"id": "a/b?", "price": 10}, {"id": "c", "price": 20}])
    ns.create_snapshot("monday")
    monday, before = {"snapshot": "monday"}, prices(ns)
    ns.write(patch_rows=[{"id": "a/b?", "price": 12}], deletes=["c"])
    assert prices(ns, as_of=monday) == before
    feed = ns.query(since=monday)
    assert [(row.id, row["$change"]) for row in feed.rows] == [("a/b?", "changed"), ("c", "left")]
    assert ns.query(since=feed.next_since).rows == []
    assert [version.document.price for version in ns.history("a/b?").versions] == [12, 10]
    assert (ns.undo(since=monday).rows_matched, prices(ns)) == (2, before)
    ns.write(deletes=["c"])
    assert (ns.restore_snapshot("monday").rows, prices(ns)) == (2, before)
    assert [snapshot.name for snapshot in ns.snapshots()] == ["monday"]
    ns.delete_snapshot("monday")
    with pytest.raises(elacsym.NotFoundError, match="monday"):
        prices(ns, as_of=monday)


def test_alias_is_switched_and_a_query_groups_the_rows_of_several_namespaces():
    with elacsym.open("memory://", {"auth.refresh_ms": 100}) as db:
        for name, ids in [("old", [1]), ("new", [2, 3]), ("shared", [4])]:
            rows = [{"id": id, "vector": [1, id], "file": name} for id in ids]
            db.namespace(name).write(upsert_rows=rows, distance_metric="euclidean_squared")
        assert (db.set_alias("live", "old"), db.set_alias("live", "new", if_namespace="old")) == (None, "old")
        assert db.aliases() == {"live": "new"}
        response = db.namespace("live").query(
            rank_by=("vector", "ANN", [1, 0]),
            limit={"total": 5, "per": {"attributes": ["file"], "limit": 1}},
            include_attributes=["file"],
            namespaces=["shared"],
            max_distance=20,
        )
        assert [(row.id, row["$namespace"]) for row in response.rows] == [(2, "new"), (4, "shared")]
        assert response.to_arrow()["$namespace"].to_pylist() == ["new", "shared"]
        assert [row.id for row in db.namespace("live").query(rank_by=("vector", "ANN", ("Rows", 2)), limit=5).rows] == [
            3
        ]
        db.delete_alias("live")
        with pytest.raises(elacsym.NotFoundError, match="alias `live`"):
            db.delete_alias("live")


def test_branch_is_merged_back(db, ns):
    ns.write(upsert_rows=[{"id": 1, "price": 10}, {"id": 2, "price": 20}])
    sale = db.namespace("sale")
    sale.branch_from(source_namespace="books")
    sale.write(patch_rows=[{"id": 1, "price": 8}, {"id": 2, "price": 16}])
    ns.write(patch_rows=[{"id": 2, "price": 25}])
    ns.merge("sale", on_conflict="ours")
    assert prices(ns) == {1: 8, 2: 25}


def test_pages_follow_their_cursor(ns):
    ns.load({"id": range(5)})
    first = ns.query(rank_by=("id", "asc"), limit=3, cursor=True)
    second = ns.query(rank_by=("id", "asc"), limit=3, cursor=first.next_cursor)
    assert ([row.id for row in first.rows + second.rows], second.next_cursor) == ([0, 1, 2, 3, 4], None)


def test_model_embeds_writes_and_queries(monkeypatch):
    monkeypatch.setenv("PROVIDER_KEY", provider.KEY)
    url = f"http://127.0.0.1:{provider.Provider().server_port}"
    model = {"name": "topics", "url": url, "dims": 4, "api_key_env": "PROVIDER_KEY"}
    with elacsym.open("memory://", {"models": [model]}) as db:
        ns = db.namespace("notes")
        rows = [{"id": 1, "text": "boats at sea"}, {"id": 2, "text": "bread and cake"}]
        ns.write(
            upsert_rows=rows, schema={"text": {"type": "string", "embed": "topics"}}, distance_metric="cosine_distance"
        )
        assert ns.query(rank_by=("text", "ANN", ("Embed", "ships")), limit=1).rows[0].id == 1
        ns.add_embedding("second", source="text", model="topics")
        ns.update_embedding("second", backfill="paused")
        assert "second" in ns.embeddings().to_json()
        ns.delete_embedding("second")
        assert "second" not in ns.embeddings().to_json()


def test_local_model_is_not_fetched_before_it_is_used(tmp_path, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as hub:
        url = f"http://127.0.0.1:{hub.getsockname()[1]}"
        model = {"name": "small", "api": "local", "model": "maker/small", "url": url, "dims": 4}
        monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
        with elacsym.open("memory://", {"models": [model]}) as db:
            ns = db.namespace("notes")
            ns.write(upsert_rows=[{"id": 1}])
            assert select.select([hub], [], [], 0.5)[0] == []
            with pytest.raises(elacsym.APITimeoutError):
                schema = {"text": {"type": "string", "embed": "small"}}
                ns.write(
                    upsert_rows=[{"id": 1, "text": "a"}], schema=schema, distance_metric="cosine_distance", timeout=2
                )
            assert select.select([hub], [], [], 30)[0] == [hub]


def test_compaction_merges_what_was_flushed(ns):
    for id in range(2):
        ns.write(upsert_rows=[{"id": id}])
        assert ns.flush().triggered
    assert ns.compact().triggered
    assert ns.stats().segments.count == 1


def test_iceberg_table_has_the_unflushed_rows(ns):
    ns.write(upsert_rows=[{"id": 1}, {"id": 2}])
    path = urllib.parse.urlparse(ns.to_iceberg()).path
    assert json.loads(pathlib.Path(path).read_text())["snapshots"][-1]["summary"]["total-records"] == "2"
    ns.write(upsert_rows=[{"id": 2**63}])
    with pytest.raises(elacsym.BadRequestError, match="signed"):
        ns.to_iceberg()
    assert ns.to_iceberg(signed=True).endswith(".metadata.json")


def test_iceberg_table_has_16_bit_floats_only_on_request(ns):
    schema = {"vector": {"type": "[2]f16", "ann": True}}
    ns.write(upsert_rows=[{"id": 1, "vector": [1, 0]}], schema=schema, distance_metric="cosine_distance")

    def n_columns(**options):
        path = urllib.parse.urlparse(ns.to_iceberg(**options)).path
        return len(json.loads(pathlib.Path(path).read_text())["schemas"][0]["fields"])

    with pytest.warns(UserWarning, match="left out `vector`.*float16=True"):
        assert n_columns() == 1
    assert n_columns(float16=True) == n_columns(float16=True, signed=True) == 2


def test_iceberg_table_of_an_older_format_is_rewritten_on_request(tmp_path):
    golden = pathlib.Path(__file__).parents[1] / "golden/namespace/v1/arrow-dialect"
    shutil.copytree(golden, tmp_path, dirs_exist_ok=True)
    with elacsym.open(tmp_path) as db:
        with pytest.raises(elacsym.BadRequestError, match="rewrite"):
            db.namespace("notes").to_iceberg()
        assert db.namespace("notes").to_iceberg(rewrite=True).endswith(".metadata.json")


def test_distributed_load_refuses_segments_of_another_load(db):
    def upload(upload):
        return _load.send(upload, [(b'{"id": 1}\n', 1)])

    parameters = [("format", "ndjson")]
    first, second = (json.dumps(upload(db._native.begin_load("books", parameters))) for _ in range(2))
    segments = json.dumps(upload(db._native.write_segments("books", parameters, first)))
    with pytest.raises(elacsym.BadRequestError):
        db._native.commit_load("books", second, segments)
    assert db.namespace("books").query(**EVERYTHING).rows == []
    db._native.commit_load("books", first, segments)
    assert len(db.namespace("books").query(**EVERYTHING).rows) == 1
