"""The follower's sessions: all go to the primary, and none inherits a setting that matters."""

import pytest
from processes import eventually
from rig import Postgres

pytestmark = pytest.mark.quick

# Each fits better than the catalog's, or comes before it in the path.
TRAPS = """
create function public.trap() returns boolean language plpgsql as $$ begin raise 'a foreign function ran'; end $$;
create function public.to_json(boolean) returns json language sql as 'select null::json where public.trap()';
create function public.to_regclass(text) returns regclass language sql as 'select null::regclass where public.trap()';
create function public.current_setting(text) returns text language sql as 'select public.trap()::text';
create function public.compare(int, int) returns boolean language sql as 'select public.trap()';
create operator public.= (leftarg = int, rightarg = int, function = public.compare);
create operator public.> (leftarg = int, rightarg = int, function = public.compare);
"""


def test_table_is_found_by_the_search_path_but_no_function_is(rig):
    rig.sql("create schema shop; create table shop.items (id int primary key); insert into shop.items values (1)")
    rig.sql(f"create table public.items (id int primary key); {TRAPS}")
    rig.sql("create role follower login superuser; alter role follower set search_path = shop, public, pg_catalog")
    url = rig.postgres.url.replace("app@", "follower@")
    follower = rig.follow("--table=items", url=url, until="items: ")
    eventually(lambda: "following shop.items" in follower.log.read_text() or "foreign" in follower.log.read_text())
    assert "foreign" not in follower.log.read_text()
    rig.sql("insert into shop.items values (2)")
    assert rig.documents() == {1: {}, 2: {}}
    rig.run("--table=items", "--verify", url=url)
    rig.run("--table=items", "--stop", url=url)


def test_functions_of_indexes_and_event_triggers_keep_the_search_path_of_the_role(rig):
    rig.sql("""
        create function inner_fold(text) returns text language sql immutable as 'select lower($1)';
        create function fold(text) returns text language sql immutable as 'select lower($1)';
        create table items (id varchar primary key, title text);
        create index on items (fold(title));
        -- Only now, since from version 17 CREATE INDEX has no search path either.
        create or replace function fold(text) returns text language sql immutable as 'select inner_fold($1)';
        insert into items values ('a', 'A');
        create table ddl_log (tag text);
        create function log_ddl() returns event_trigger language plpgsql as
            $$ begin insert into ddl_log values (tg_tag); end $$;
        create event trigger log_ddl on ddl_command_end execute function log_ddl();
        create function compare(varchar, varchar) returns boolean language plpgsql as $$ begin raise 'foreign'; end $$;
        create operator = (leftarg = varchar, rightarg = varchar, function = compare)""")
    rig.follow()
    rig.sql("insert into items values ('b', 'B')")
    assert list(rig.documents()) == ["a", "b"]
    rig.run("--verify", "--repair")
    rig.sql("alter role app set default_transaction_read_only = on")
    rig.run("--stop")
    assert not rig.sql("select from pg_publication")


def test_settings_of_the_role_and_of_options_neither_end_a_copy_nor_change_values(rig):
    rig.sql("create table items (id int primary key, day date, span interval, data bytea)")
    rig.sql(r"insert into items values (1, '2024-02-03', '1 day', '\x00ff'); create role follower login superuser")
    for (limit,) in rig.sql(
        "select name from pg_settings where name ~ '^(statement|lock|transaction|.*session)_timeout$'"
    ):
        rig.sql(f"alter role follower set {limit} = '2s'")
    rig.sql("alter role follower set bytea_output = escape; alter role follower set quote_all_identifiers = on")
    url = rig.postgres.url.replace("app@", "follower@") + "?options=-cDateStyle%3DGerman%20-cIntervalStyle%3Diso_8601"
    # The slot is made within the transaction of the copy, and waits for this one.
    with rig.postgres.connect() as writer, writer.transaction():
        writer.execute("select pg_current_xact_id()")
        follower = rig.follow(url=url, until="")
        long_wait = """select from pg_stat_activity
            where usename = 'follower' and wait_event = 'transactionid' and backend_start < now() - interval '3s'"""
        eventually(lambda: rig.sql(long_wait) or "trying again" in follower.log.read_text())
    rig.sql("insert into items select 2, day, span, data from items")
    eventually(lambda: "following public.items" in follower.log.read_text())
    document = {"day": "2024-02-03T00:00:00.000000000Z", "span": "1 day", "data": "AP8="}
    assert rig.documents() == {1: document, 2: document}
    assert "trying again" not in follower.log.read_text()


def test_follower_with_several_hosts_finds_the_primary_also_after_a_failover(rig):
    table = "create table items (id int primary key); insert into items values"
    rig.sql(f"{table} (1)")
    with Postgres() as other:
        other.sql(f"{table} (1), (2)")
        (other.data / "standby.signal").touch()
        other.restart()
        rig.follow(url=f"postgres://app@127.0.0.1:{other.port},127.0.0.1:{rig.postgres.port}/postgres")
        assert list(rig.documents()) == [1]
        (rig.postgres.data / "standby.signal").touch()
        rig.postgres.restart()
        other.run("pg_ctl", "-w", "promote")
        query = {"rank_by": ["id", "asc"], "limit": 9}
        eventually(lambda: len(rig.server.post("/v2/namespaces/items/query", query)["rows"]) == 2)
