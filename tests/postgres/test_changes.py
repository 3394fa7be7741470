"""What happens to tables in real life: large values, new keys, migrations, lost slots and rows that do not fit."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from processes import eventually, free_address
from rig import await_line, kill, metrics

NOISE = "(select string_agg(md5(random()::text), '') from generate_series(1, 300))"


def table(rig, columns):
    rows = rig.sql(f"select id, {', '.join(columns)} from items")
    return {id: dict(zip(columns, values, strict=True)) for id, *values in rows}


def test_update_that_leaves_the_text_alone_calls_no_model(rig):
    texts = []

    class Model(BaseHTTPRequestHandler):
        def do_POST(self):
            inputs = json.loads(self.rfile.read(int(self.headers["content-length"])))["input"]
            texts.extend(inputs)
            data = [{"index": index, "embedding": [len(text), 1]} for index, text in enumerate(inputs)]
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps({"data": data}).encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Model) as model:
        threading.Thread(target=model.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{model.server_port}"
        rig.restart_server("--set=models.0.name=mock", f"--set=models.0.url={url}", "--set=models.0.dims=2")
        rig.sql("create table items (id int primary key, body text, views int default 0, secret text)")
        rig.sql(f"insert into items values (1, 'red fox'), (2, {NOISE})")
        rig.follow("--columns=views", "--search=body", "--embed=body=mock", "--rename=body=text")
        before = rig.documents()
        assert len(texts) == 2 and set(before[1]) == {"text", "embed_text", "views"}
        for statement in [
            "update items set views = 1",
            "update items set id = id + 10",
            "alter table items drop secret",
        ]:
            rig.sql(statement)
            after = rig.documents()
        assert after == {id + 10: document | {"views": 1} for id, document in before.items()} and len(texts) == 2
        rig.sql("update items set body = 'grey wolf' where id = 12")
        assert [row["id"] for row in rig.query(rank_by=["text", "BM25", "wolf"], limit=9)["rows"]] == [12]
        assert texts[2:] == ["grey wolf"]
        model.shutdown()


def test_large_transaction_with_new_keys_keeps_large_values_across_kills(rig):
    rig.sql("create table items (id int primary key, body text); alter table items alter body set storage external")
    rig.sql("insert into items select id, repeat(id || ' ', 900) from generate_series(1, 600) id")
    follower = rig.follow("--commit-size=16KiB")
    rig.sql("update items set id = -id; update items set id = 601 + id")
    for _ in range(2):
        part = rig.cursor()["part"]
        eventually(lambda part=part: rig.cursor()["part"] != part)
        kill(follower)
        follower = rig.follow("--commit-size=16KiB")
        if not rig.cursor()["part"]:
            break
    assert rig.documents() == table(rig, ["body"])


@pytest.mark.quick
def test_copy_resumes_after_a_kill_and_gives_way_to_a_migration(rig):
    rig.sql("create table items (id int primary key, body text)")
    rig.sql("insert into items select id, 'old' from generate_series(1, 20000) id")
    follower = rig.follow("--commit-size=8KiB", until="copying")
    eventually(lambda: rig.cursor("items-pg1")["rows_copied"] > 500)
    rig.sql("set lock_timeout = '5s'; alter table items alter body set default 'x'")
    kill(follower)
    n_copied = rig.cursor("items-pg1")["rows_copied"]
    assert n_copied < 20_000
    rig.server.post("/v2/namespaces/items/query", {"rank_by": ["id", "asc"], "limit": 1}, status=404)
    rig.sql("update items set body = 'new' where id in (1, 19999); delete from items where id = 2")
    rig.sql("update items set id = 30000 where id = 3; update items set id = 2 where id = 20000")
    address = free_address()
    rig.follow(f"--metrics-listen={address}")
    assert (rig.documents(), rig.copy_name()) == (table(rig, ["body"]), "items-pg1")
    assert metrics(address)["elacsym_follow_changes_total"] <= 20_000 - n_copied + 4


@pytest.mark.parametrize(
    ("statement", "copy"),
    [
        ("truncate items; insert into items values (3, 3, 'glad')", 1),
        ("vacuum full items", 1),
        ("alter table items alter amount set not null", 1),
        ("alter table items add color text default 'red'", 2),
        ("alter table items alter amount type text", 2),
        ("alter table items alter amount type int using amount * 100", 2),
        ("alter type mood rename value 'glad' to 'happy'", 2),
        ("create table next (like items including all); drop table items; alter table next rename to items", 2),
    ],
)
def test_migration_is_followed_and_copies_only_if_it_changes_rows_silently(rig, statement, copy):
    rig.sql("create type mood as enum ('glad'); create table items (id int primary key, amount int, mood mood)")
    rig.sql("insert into items values (1, 1, 'glad'), (2, 2, 'glad')")
    rig.follow(*["--accept-renames=items-pg1"] * ("drop table" in statement))
    rig.sql(statement)
    rows = rig.query(rank_by=["id", "asc"], limit=9, include_attributes=True)["rows"]
    assert rows == [row for (row,) in rig.sql("select to_json(items) from items order by id")]
    assert rig.copy_name() == f"items-pg{copy}"


@pytest.mark.parametrize(
    "statement",
    [
        "alter type mood rename value 'glad' to 'happy'",
        "alter type place drop attribute zip",
        "alter table items alter note type text using note || '!'",
    ],
)
def test_migration_that_is_in_the_log_but_not_yet_visible_is_awaited(rig, statement):
    rig.sql(
        "create type mood as enum ('glad'); create type place as (zip int, moods mood[]); create domain home as place;"
        "create table items (id int primary key, home home, note text);"
        "insert into items values (1, (7, '{glad}'), 'a')"
    )
    follower = rig.follow()
    # A commit that waits for an absent standby stays between the log and the catalog for as long as the test needs.
    rig.postgres.configure(synchronous_standby_names="absent", synchronous_commit="local")
    rig.sql("select pg_reload_conf()")
    eventually(lambda: rig.sql("show synchronous_standby_names") == [("absent",)])
    waiting = "from pg_stat_activity where wait_event = 'SyncRep'"
    migration = threading.Thread(target=rig.sql, args=[f"set synchronous_commit = on; {statement}"])
    migration.start()
    try:
        eventually(lambda: rig.sql(f"select {waiting}"))
        lsn = rig.postgres.lsn()
        await_line(follower, "the next commit waits for the end of the transaction of process")
    finally:
        rig.sql(f"select pg_cancel_backend(pid) {waiting}")
        migration.join()
    rows = rig.query(lsn, rank_by=["id", "asc"], limit=9, include_attributes=["home", "note"])["rows"]
    assert [(row["home"], row["note"]) for row in rows] == rig.sql("select home::text, note from items")


def test_table_is_copied_again_after_a_lost_slot_an_undo_and_a_restore(rig):
    rig.sql("create table items (id int primary key, amount int); insert into items values (1, 1), (2, 2)")
    kill(rig.follow())
    rig.sql("delete from items where id = 1")
    eventually(lambda: not rig.sql("select from pg_replication_slots where active"))
    rig.sql("select pg_drop_replication_slot(slot_name) from pg_replication_slots")
    follower = rig.follow("--accept-renames=items-pg2,items-pg3")
    assert rig.documents() == {2: {"amount": 2}} and "the slot is gone" in follower.log.read_text()
    for path, body in [("snapshots/before/restore", {}), ("undo", {"since": {"snapshot": "before"}})]:
        rig.server.post("/v1/namespaces/items/snapshots", {"name": "before"})
        rig.sql("update items set amount = amount + 1")
        expected = rig.documents()
        rig.postgres.restart()
        assert rig.documents() == expected
        time.sleep(1.5)
        rig.server.post(f"/v1/namespaces/items/{path}", body)
        # The database stays idle, so no commit is due that would be refused.
        old_name = rig.copy_name()
        eventually(lambda old_name=old_name: rig.copy_name() != old_name, 10)
        assert rig.documents() == expected == table(rig, ["amount"])
    # The first copy has no snapshot.
    names = ["items-pg2", "items-pg3", "items-pg4"]
    eventually(lambda: [entry["id"] for entry in rig.get("/v1/namespaces")["namespaces"]] == names)


def test_row_that_cannot_be_stored_is_set_aside_until_it_is_changed(rig):
    rig.sql("create table items (id int primary key, counts int[], details jsonb, body text)")
    rig.sql(f"insert into items select id, '{{1}}', '1', {NOISE} from generate_series(1, 4) id")
    follower = rig.follow()
    too_wide = "(select jsonb_object_agg(key, 0) from generate_series(1, 5000) key)"
    rig.sql(f"update items set counts = '{{NULL}}' where id = 1; update items set details = {too_wide} where id = 3")
    assert set(rig.documents()) == {2, 4} and rig.cursor()["rows_set_aside"] == 2
    assert "set aside the row (1): `counts`: a list cannot hold NULL" in follower.log.read_text()
    assert "row (1) cannot be stored" in rig.run("--verify", "--repair", status=1)
    rig.sql("update items set counts = '{}', details = '2'")
    assert rig.documents() == table(rig, ["counts", "details", "body"])


@pytest.mark.quick
def test_one_process_follows_tables_with_any_key(rig):
    rig.sql(
        'create table "Odd ""one""" ("a\'b" text, at date, price numeric,'
        'twice numeric generated always as (price * 2) stored, primary key ("a\'b", at));'
        "create table names (id text primary key, grid int[]);"
        "create table events (id uuid primary key) partition by hash (id);"
        "create table events_all partition of events for values with (modulus 1, remainder 0)"
    )
    flags = ['--table="Odd ""one"""', "-nodd", "--table=names", "-nnames", "--table=events", "-nevents"]
    flags += ["--as-string=odd.price", "--as-json=names.grid"]
    follower = rig.follow(*flags, until="following public.events")
    rig.sql(
        """insert into "Odd ""one""\" values ('x:y', '2024-01-02', 0.12345678901234567890);"""
        "insert into names values ('', null), (repeat('é', 40), '{{1,NULL}}');"
        "insert into events values ('00000000-0000-0000-0000-000000000001')"
    )
    ((id, odd),) = rig.documents("odd").items()
    assert (id, odd["a'b"], odd["price"]) == ("x\\:y:2024-01-02", "x:y", "0.12345678901234567890")
    assert list(rig.documents("names").values()) == [{}, {"grid": [[1, None]]}]
    assert rig.documents("events") == {"00000000-0000-0000-0000-000000000001": {}}
    assert "leaving out the generated column `twice`" in follower.log.read_text()
    rig.sql("truncate events_all")
    assert rig.documents("events") == {}
    rig.run(*flags, "--verify")


def test_commits_shrink_to_the_limits_of_the_server(rig):
    rig.restart_server("--set=server.max_body_size=256KiB")
    rig.sql("create table items (id int primary key, body text)")
    rig.sql("insert into items select id, repeat('x', 4000) from generate_series(1, 5000) id")
    rig.follow()
    rig.sql("update items set body = 'y' || body")
    assert rig.documents() == table(rig, ["body"])
    rig.sql("update items set body = repeat('x', 300000) where id = 1; delete from items where id > 2")
    assert list(rig.documents()) == [2]
    rig.sql("insert into items select id, 'z' from generate_series(3, 20) id")
    seq = rig.server.post("/v2/namespaces/items", {"deletes": [99]})["seq"]
    assert len(rig.documents()) == 19
    newest = rig.server.post("/v2/namespaces/items", {"deletes": [99]})["seq"]
    for past in range(seq, newest):
        query = {"rank_by": ["id", "asc"], "limit": 99, "as_of": {"seq": past}}
        assert len(rig.server.post("/v2/namespaces/items/query", query)["rows"]) in (1, 19)
