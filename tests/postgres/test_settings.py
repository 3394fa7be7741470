"""Settings that were made by hand outlast a new copy."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from processes import eventually
from rig import await_line, kill

BASE = "/v1/namespaces/items"


class Model(BaseHTTPRequestHandler):
    def do_POST(self):
        inputs = json.loads(self.rfile.read(int(self.headers["content-length"])))["input"]
        data = [{"index": index, "embedding": [len(text), 1]} for index, text in enumerate(inputs)]
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"data": data}).encode())


def settings(rig):
    metadata = rig.get("/v2/namespaces/items/metadata")
    return {
        "synonyms": rig.get(f"{BASE}/config/synonyms"),
        "compaction": rig.get(f"{BASE}/config/compaction"),
        "replicas": metadata["pinning"]["replicas"],
        "sharding": metadata["sharding"],
        "schema": metadata["schema"],
    }


def test_settings_outlast_a_new_copy_unless_the_column_or_its_flags_change(rig):
    rig.sql("create table items (id int primary key, title text, body text, shop text, code text, place vector)")
    rig.sql("insert into items values (1, 'red sofas', 'soft', 's', '7', '[1,2]')")
    kinds = ["jsonb", "bytea", "uuid", "date", "bool", "float8", "text[]", "jsonb[]", "vector(2)", "vector"]
    kinds += ["halfvec(2)", "sparsevec(3)"] if rig.postgres.has_new_vectors else []
    rig.sql(f"alter table items {', '.join(f'add plain{number} {kind}' for number, kind in enumerate(kinds))}")
    follower = rig.follow("--search=title,body")
    options = {
        "title": {"type": "string", "full_text_search": {"stemming": True}, "filterable": True},
        "shop": {"type": "string", "tenant": True},
        "code": {"type": "string", "regex": True},
    }
    rig.server.post(f"{BASE}/schema", options)
    vector = {"place": {"type": "[2]f32", "ann": True}}
    rig.server.post("/v2/namespaces/items", {"schema": vector})
    rig.send("PUT", f"{BASE}/config/synonyms", {"synonyms": [["sofa", "couch"], {"from": "rouge", "to": "red"}]})
    rig.send("PUT", f"{BASE}/config/compaction", {"max_segments": 7})
    rig.send("PATCH", f"{BASE}/metadata", {"pinning": {"replicas": 2}, "sharding": {"num_shards": 3}})
    expected = settings(rig)

    rig.sql("alter table items add price int default 5")
    assert rig.query(search="couch", limit=9, include_attributes=["price"])["rows"][0]["price"] == 5
    expected["schema"]["price"] = {"type": "int", "filterable": True}
    assert (settings(rig), rig.copy_name()) == (expected, "items-pg2")

    kill(follower)
    rig.sql("alter table items alter code type int using code::int")
    # This follower writes to the bucket without a server.
    command = [flag for flag in rig.command("--search=title") if not flag.startswith("--url")]
    await_line(rig.processes.start([*command, "--storage-url=elacsym-data", "--accept-renames=items-pg3"]), "following")
    eventually(lambda: rig.copy_name() == "items-pg3")
    expected["schema"] |= {"code": {"type": "int", "filterable": True}, "body": {"type": "string", "filterable": True}}
    assert (settings(rig), rig.copy_name()) == (expected, "items-pg3")

    # A restore removes the cursor, which knows the old flags.
    rig.server.post(f"{BASE}/snapshots", {"name": "before"})
    rig.server.post(f"{BASE}/snapshots/before/restore", {})
    rig.sql("update items set price = 6")
    assert rig.documents()[1]["price"] == 6
    assert (settings(rig), rig.copy_name()) == (expected, "items-pg4")


def test_embedding_outlasts_a_new_copy_and_its_loss_is_told(rig):
    with ThreadingHTTPServer(("127.0.0.1", 0), Model) as model:
        threading.Thread(target=model.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{model.server_port}"
        rig.restart_server("--set=models.0.name=mock", f"--set=models.0.url={url}", "--set=models.0.dims=2")
        rig.sql("create table items (id int primary key, title text); insert into items values (1, 'fox')")
        follower = rig.follow()
        embed = {"model": "mock", "attribute": "meaning"}
        rig.server.post(f"{BASE}/schema", {"title": {"type": "string", "embed": embed}})
        rig.sql("alter table items add price int")
        assert (rig.documents(), rig.copy_name()) == ({1: {"title": "fox", "meaning": [3, 1]}}, "items-pg2")
        model.shutdown()
    kill(follower)
    rig.flags.clear()
    rig.restart_server()
    rig.sql("alter table items drop price")
    follower = rig.follow()
    assert rig.documents() == {1: {"title": "fox"}}
    assert "starts without the attribute options of the old copy" in follower.log.read_text()


def test_renamed_column_is_not_copied_while_a_key_hides_only_its_old_name(rig):
    rig.sql("create table items (id int primary key, salary int); insert into items values (1, 5)")
    follower = rig.follow(f"--api-key={rig.require_key('admin')}", "--accept-renames=all")
    assert rig.documents() == {1: {"salary": 5}}
    reader = rig.server.with_new_key("staff", namespaces="items-*", hidden_attributes=["salary"])
    everything = {"rank_by": ["id", "asc"], "limit": 9, "include_attributes": True}

    rig.sql("alter table items rename salary to pay")
    await_line(follower, "hides `salary`")
    assert reader.post("/v2/namespaces/items-pg2/query", everything)["rows"] == []
    assert rig.sql("select from pg_replication_slots") == []

    reader = rig.server.with_new_key("both", namespaces="items-*", hidden_attributes=["salary", "pay"])
    rig.send("DELETE", "/v1/admin/keys/staff", {})
    assert (rig.documents(), rig.copy_name()) == ({1: {"pay": 5}}, "items-pg2")
    assert reader.post("/v2/namespaces/items/query", everything)["rows"] == [{"id": 1}]


def found_ids(rig, **query):
    return [row["id"] for row in rig.query(limit=9, **query)["rows"]]


def test_searched_columns_get_stems_and_stay_filterable_if_short(rig):
    rig.sql("create table items (id int primary key, title text, body text, german text, tags text[])")
    rig.sql(
        """insert into items values
        (1, 'Torch', 'Spare batteries are included with the torch, and they last for a week. ' || repeat('More. ', 200),
         'Die Häuser stehen seit vielen Jahren an der alten Straße, und niemand wohnt darin.', '{lamps}'),
        (2, 'Axe', 'A sharp blade', 'Ein scharfes Beil', '{}')"""
    )
    follower = rig.follow("--search=title,body,german,tags")
    await_line(follower, "`german` is indexed for full-text search in German")
    await_line(follower, "`body` is not filterable")
    for _ in range(2):
        for attribute, word in [("body", "battery"), ("german", "haus"), ("title", "torches"), ("tags", "lamp")]:
            assert found_ids(rig, rank_by=[attribute, "BM25", word]) == [1]
        assert found_ids(rig, rank_by=["title", "asc"]) == [2, 1]
        assert found_ids(rig, rank_by=["id", "asc"], filters=["title", "Eq", "Axe"]) == [2]
        rig.sql("alter table items drop if exists price; alter table items add price int default 5")


def test_search_that_is_turned_off_stays_off_in_a_new_copy(rig):
    rig.sql("create table items (id int primary key, title text); insert into items values (1, 'Torch')")
    rig.follow("--search=title")
    assert rig.documents() == {1: {"title": "Torch"}}
    rig.server.post(f"{BASE}/schema", {"title": {"type": "string", "full_text_search": False}})
    rig.sql("alter table items add price int default 5")
    assert rig.documents() == {1: {"title": "Torch", "price": 5}}
    assert not rig.get("/v2/namespaces/items/metadata")["schema"]["title"].get("full_text_search")


def test_padded_texts_compare_as_in_postgres(rig):
    rig.sql("create table items (code char(4) primary key, country char(3), others char(3)[], raw char(3))")
    rig.sql("insert into items values ('a', 'US', '{DE,GBR}', 'x')")
    rig.follow("--as-string=raw")
    rig.sql(
        "insert into items values (' b', 'US', '{}', 'x'), ('c', '', null, null); delete from items where code = 'c'"
    )
    assert found_ids(rig, rank_by=["id", "asc"], filters=["country", "Eq", "US"]) == [" b", "a"]
    assert rig.documents()["a"] == {"code": "a", "country": "US", "others": ["DE", "GBR"], "raw": "x  "}
    rig.run("--as-string=raw", "--verify")
