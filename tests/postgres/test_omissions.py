"""What the table shows is in the namespace, or the follower and `--verify` tell the difference."""

import contextlib
import json
import select
import socket
import socketserver
import threading

import pytest
from processes import eventually
from rig import await_line, kill

NOISE = "(select string_agg(md5(n::text), '') from generate_series(1, 300) n)"


def texts(rig):
    return sorted(document["title"] for document in rig.documents().values())


@pytest.mark.parametrize(
    ("encoding", "word", "bad_bytes"),
    [("SQL_ASCII", "café", r"caf\xe9"), ("WIN1252", "5 € café", r"a\x81"), ("EUC_JP", "地震ｱ丂", r"a\xf5\xa1")],
)
def test_value_that_cannot_be_decoded_is_set_aside_and_holds_up_no_other(rig, encoding, word, bad_bytes):
    rig.postgres.use_new_database("shop", encoding)
    column = word[-1]
    rig.sql(f'create table items (id text primary key, title text, body text, "{column}" int default 1)')
    rig.sql("alter table items alter body set storage external")
    rig.sql(f"insert into items values ('{word}', '{word}', {NOISE}), ('before', e'{bad_bytes}', {NOISE})")
    rig.sql(f"insert into items values (e'{bad_bytes}', 'bad key', {NOISE})")
    follower = rig.follow()
    assert texts(rig) == [word] and rig.documents()[word][column] == 1
    rig.sql(f"insert into items values ('after', e'{bad_bytes}'); insert into items values ('later', 'later')")
    rig.sql("update items set title = 'still a bad key' where title = 'bad key'")
    assert texts(rig) == sorted([word, "later"])
    output = rig.run("--verify", status=1)
    for key, name in [("before", "title"), ("after", "title"), (bad_bytes, "id")]:
        reason = f"`{name}`: cannot convert its bytes from {encoding} to UTF-8"
        assert f"set aside the row ({key}): {reason}" in follower.log.read_text()
        assert f"row ({key}) cannot be stored: {reason}" in output
    # These rows have no documents, so their large values are read from the table.
    rig.sql(f"update items set title = '{word}2', id = '{word}2' where id = 'before'")
    rig.sql(f"update items set id = 'mended' where id = e'{bad_bytes}'; delete from items where id = 'after'")
    assert len(rig.documents()[f"{word}2"]["body"]) == len(rig.documents()["mended"]["body"]) == 9_600
    rig.run("--verify")


def test_encoding_without_a_conversion_and_a_name_that_is_not_utf8_are_refused(rig):
    url = rig.postgres.url.removesuffix("postgres") + "shop"
    rig.sql("create database shop encoding 'MULE_INTERNAL' template template0")
    assert "MULE_INTERNAL" in rig.run(url=url, status=2)
    rig.postgres.use_new_database("legacy", "SQL_ASCII")
    rig.sql("create table items (id int primary key, title text); insert into items values (1, 'a')")
    rig.sql(r"do $$ begin execute e'alter table items add caf\xe9 int'; end $$")
    assert "column `caf\ufffd`, found other bytes" in rig.run(status=2)
    rig.follow("--columns=title")
    rig.sql("insert into items values (2, 'b', 3)")
    assert texts(rig) == ["a", "b"]


def test_copy_resumes_after_undecodable_keys_and_in_the_order_of_an_extension(rig):
    rig.postgres.use_new_database("shop", "SQL_ASCII")
    rig.sql("create schema types; create extension citext schema types")
    rig.sql("create table items (name types.citext, number int, title text, primary key (name, number))")
    rig.sql(
        r"insert into items select (array['a', 'B', e'b\xe9', 'c', 'D'])[1 + n % 5], n, n"
        " from generate_series(1, 1500) n"
    )
    for n_copied in (30, 630):
        follower = rig.follow("--commit-size=2KiB", until="copying")
        eventually(lambda n_copied=n_copied: rig.cursor("items-pg1")["rows_copied"] > n_copied)
        kill(follower)
        rig.sql("update items set title = title || '!' where number <= 5")
    assert rig.cursor("items-pg1")["state"] == "copying"
    rig.follow()
    assert texts(rig) == sorted(title for (title,) in rig.sql("select title from items where number % 5 <> 2"))
    assert rig.copy_name() == "items-pg1"


@pytest.mark.parametrize(("kind", "value"), [("pair", "row(n % 7, n)::pair"), ("tone", "'low'")])
def test_copy_resumes_after_a_key_of_a_composite_type_or_of_a_domain_over_an_enum(rig, kind, value):
    rig.sql("create type pair as (a int, b int); create type pitch as enum ('low'); create domain tone as pitch")
    rig.sql(f"create table items (kind {kind}, number int, title text, primary key (kind, number))")
    rig.sql(f"insert into items select {value}, n, n from generate_series(1, 1500) n")
    follower = rig.follow("--commit-size=1KiB", until="copying")
    eventually(lambda: rig.cursor("items-pg1")["rows_copied"] > 30)
    kill(follower)
    rig.sql("update items set title = title || '!' where number <= 5")
    assert rig.cursor("items-pg1")["state"] == "copying"
    rig.follow()
    assert texts(rig) == sorted(title for (title,) in rig.sql("select title from items"))
    assert rig.copy_name() == "items-pg1"


def test_rows_that_shared_a_key_while_it_was_dropped_are_all_found(rig):
    rig.sql("create table items (id int primary key); alter table items replica identity full")
    rig.sql("insert into items values (1), (2), (3)")
    rig.follow()
    rig.sql("""alter table items drop constraint items_pkey; update items set id = id + 1;
        alter table items add primary key (id)""")
    assert list(rig.documents()) == [2, 3, 4]


def test_copy_starts_over_if_the_order_of_its_key_changes(rig):
    rig.sql("create table items (id text primary key, title text)")
    rig.sql("insert into items select (array['a', 'B'])[1 + n % 2] || n, n from generate_series(1, 1500) n")
    follower = rig.follow("--commit-size=1KiB", until="copying")
    eventually(lambda: rig.cursor("items-pg1")["rows_copied"] > 30)
    kill(follower)
    assert rig.cursor("items-pg1")["state"] == "copying"
    # A build without ICU has no other order, but another collation.
    collation = "und-x-icu" if rig.sql("select from pg_collation where collname = 'und-x-icu'") else "ucs_basic"
    rig.sql(f'alter table items alter id type text collate "{collation}"')
    rig.follow()
    assert texts(rig) == sorted(title for (title,) in rig.sql("select title from items"))
    assert rig.copy_name() == "items-pg2"


@pytest.mark.quick
def test_tables_that_inherit_are_named_and_an_unlogged_partition_is_refused(rig):
    rig.sql("create table items (id int primary key); create table items_2024 () inherits (items)")
    rig.sql("insert into items_2024 values (1)")
    follower = rig.follow()
    assert "inherit from public.items: public.items_2024. Follow each" in follower.log.read_text()
    rig.sql("create table items_may () inherits (items_2024); update items set id = 2; delete from items")
    await_line(follower, "public.items_2024, public.items_may")
    assert "public.items_2024, public.items_may" in rig.run("--verify")
    rig.sql(
        "create table events (id int primary key) partition by list (id);"
        "create table events_rest partition of events default partition by hash (id);"
        "create unlogged table events_all partition of events_rest for values with (modulus 1, remainder 0)"
    )
    before = rig.slots_and_publications()
    assert "ALTER TABLE public.events_all SET LOGGED" in rig.run("--table=events", status=2)
    assert rig.slots_and_publications() == before


def test_changes_that_send_no_rows_or_no_keys_lead_to_a_new_copy(rig):
    rig.sql(
        "create type kind as enum ('home'); create type address as (city text, zip text, kind kind);"
        "create type person as (places address[]);"
        "create table items (id int primary key, owner person, code int not null) partition by list (id);"
        "create table part partition of items default; create unique index by_code on part (code);"
        "insert into items select id, row(array[('Oslo', '0150', 'home')::address])::person, id"
        " from generate_series(1, 3) id"
    )
    follower = rig.follow()

    def assert_equal(copy):
        rows = rig.sql("select id, owner::text, code from items")
        assert rig.documents() == {id: {"owner": owner, "code": code} for id, owner, code in rows}
        assert rig.copy_name() == f"items-pg{copy}"

    for statements, copy in [
        ("alter type address rename attribute city to town", 1),
        ("alter type address drop attribute zip", 2),
        ("alter type address add attribute floor int", 3),
        ("alter type kind rename value 'home' to 'house'", 4),
        # The catalog is as before after each of these two.
        (
            "alter table items detach partition part; update part set code = -code;"
            "alter table items attach partition part default",
            5,
        ),
        (
            "alter table part replica identity using index by_code; update items set id = 9 where id = 1;"
            "delete from items where id = 2; alter table part replica identity default",
            6,
        ),
    ]:
        rig.sql(statements)
        assert_equal(copy)
    assert "the type of a column was altered" in follower.log.read_text()


def test_key_that_no_document_shows_is_told_with_the_way_out(rig):
    rig.sql(
        "create table items (tenant uuid, id uuid, primary key (tenant, id)); create table pages (id text primary key);"
        "insert into items values (gen_random_uuid(), gen_random_uuid()); insert into pages values ('short')"
    )
    follower = rig.follow()
    assert "--rename id=NAME" in follower.log.read_text()
    kill(follower)
    follower = rig.follow("--rename=id=item")
    assert [document["item"] for document in rig.documents().values()] == [rig.sql("select id::text from items")[0][0]]
    assert "--rename" not in follower.log.read_text()
    follower = rig.follow("--table=pages")
    assert "--rename" not in follower.log.read_text()
    rig.sql("insert into pages values (repeat('x', 65))")
    await_line(follower, "--rename id=NAME")


def test_long_text_that_ends_filters_is_told_with_a_way_out_that_works(rig):
    rig.sql("create table items (id int primary key, title text, body text, shop text)")
    # A searched column is filterable unless it has a long text at the start.
    rig.sql("insert into items values (1, 'a', repeat('y', 5000), 's')")
    follower = rig.follow("--search=body")
    rig.server.post("/v1/namespaces/items/schema", {"shop": {"type": "string", "tenant": True}})
    rig.sql("delete from items")
    rig.sql("insert into items values (1, 'a', repeat('x', 5000), 's'), (2, 'b', '', repeat('x', 5000))")
    assert list(rig.documents()) == [1] and "set aside the row (2)" in follower.log.read_text()
    assert "now get 400" not in follower.log.read_text()
    for count in (1, 2):
        rig.sql("update items set title = repeat('x', 5000) where id = 1")
        rig.documents()
        notes = [line for line in follower.log.read_text().splitlines() if "now get 400" in line]
        assert len(notes) == count and "the row (1) has a text above 4096 bytes in `title`" in notes[-1]
        query = {"filters": ["title", "Eq", "c"], "limit": 9}
        rig.server.post("/v2/namespaces/items/query", query, status=400)
        rig.sql("update items set title = 'c' where id = 1")
        rig.documents()
        body, path = notes[-1].split("POST ")[1].split(" to ")
        rig.server.post(path, json.loads(body))
        assert rig.query(**query)["rows"] == [{"id": 1}]


@contextlib.contextmanager
def relay_that_withholds_a_response(address, marker):
    """Yields a URL, and an event that is set once the server has answered a request that contains the marker."""
    host, port = address.split(":")
    answered = threading.Event()

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            sent = b""
            with socket.create_connection((host, int(port))) as server, contextlib.suppress(ConnectionError):
                while data := (source := select.select([self.request, server], [], [])[0][0]).recv(65_536):
                    if source is self.request:
                        sent += data
                        server.sendall(data)
                    elif marker in sent:
                        answered.set()
                    else:
                        self.request.sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
        relay.daemon_threads = True
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{relay.server_address[1]}", answered
        relay.shutdown()


@pytest.mark.quick
def test_omissions_are_told_although_the_follower_is_killed_before_the_response_to_its_commit(rig):
    rig.sql("create table items (id text primary key, counts int[], title text)")
    rig.sql("insert into items values ('first', '{1}', 'a')")
    with relay_that_withholds_a_response(rig.address, b"last commit") as (url, answered):
        follower = rig.processes.start([word.replace(rig.server.url, url) for word in map(str, rig.command())])
        await_line(follower, "following")
        assert "ends in a hash" not in follower.log.read_text()
        rig.sql(
            "insert into items values ('invalid', '{NULL}', 'b'), (repeat('k', 65), '{}', 'last commit'),"
            " ('long', '{}', repeat('x', 5000))"
        )
        assert answered.wait(60)
        kill(follower)
    assert rig.cursor()["rows_set_aside"] == 1
    for note in ("set aside the row (invalid)", "ends in a hash", "the row (long) has a text above 4096 bytes"):
        assert follower.log.read_text().count(note) == 1


def test_verify_gives_the_reason_of_the_server_and_changes_nothing(rig):
    rig.sql("create table items (id int primary key, details jsonb, shop text)")
    rig.sql("insert into items select id, '1', 's' from generate_series(1, 9) id")
    follower = rig.follow()
    rig.server.post("/v1/namespaces/items/schema", {"shop": {"type": "string", "tenant": True}})
    too_wide = "(select jsonb_object_agg(key, 0) from generate_series(1, 5000) key)"
    rig.sql(f"update items set details = {too_wide} where id = 3; update items set shop = {NOISE} where id = 7")
    output = rig.run("--verify", status=1)
    for id in (3, 7):
        assert f"set aside the row ({id})" in follower.log.read_text() and f"row ({id}) cannot be stored: " in output
    assert "4096" in output and "is missing" not in output and "--repair" not in output
    rig.server.post("/v2/namespaces/items", {"deletes": [5]})
    output = rig.run("--verify", status=1)
    assert "row (5) is missing" in output and "add --repair" in output
    assert set(rig.documents()) == {1, 2, 4, 6, 8, 9}


def test_vectors_converted_by_hand_are_equal_to_their_lists(rig):
    rig.sql("create table items (id int primary key, exact vector, half real[])")
    rig.sql("insert into items values (1, '[0.1,-2e-7]', '{0.1,1e-7}'), (2, '[3,4]', '{1001.3,-5}')")
    rig.follow()
    schema = {"exact": {"type": "[2]f32", "ann": True}, "half": {"type": "[2]f16", "ann": True}}
    rig.server.post("/v2/namespaces/items", {"schema": schema, "distance_metric": "euclidean_squared"})
    rig.run("--verify")
    damage = {"id": 2, "exact": [3, 4.000001], "half": [1002, -5]}
    rig.server.post("/v2/namespaces/items", {"upsert_rows": [damage]})
    assert "row (2) differs in `exact`, `half`" in rig.run("--verify", status=1)
