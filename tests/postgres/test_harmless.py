"""The application's statements work beside a follower: its publication, its slot and its locks do not stop them."""

import signal

import psycopg
import pytest
from processes import eventually
from rig import await_line, kill

TABLE = "create table items (id int primary key, title text); insert into items values (1, 'A'), (2, 'B')"
PARTITIONED = """
    create table items (id int primary key, title text) partition by range (id);
    create table low partition of items for values from (minvalue) to (100);
    create table high partition of items for values from (100) to (maxvalue);
"""
STORED = "alter table items add slug text generated always as (lower(title)) stored"
VIRTUAL = "alter table items add size int generated always as (length(title)) virtual"
FULL = "alter table items replica identity full"


def can_update(rig):
    try:
        rig.sql("update items set title = title; delete from items where id = 0")
    except (psycopg.errors.ObjectNotInPrerequisiteState, psycopg.errors.InvalidColumnReference):
        return False
    return True


@pytest.mark.quick
def test_generated_column_in_the_replica_identity_stops_no_statement(rig):
    rig.sql(f"{TABLE}; {STORED}; {FULL}")
    follower = rig.follow()
    rig.sql("update items set title = 'C' where id = 1; delete from items where id = 2")
    assert rig.documents() == {1: {"title": "C"}}
    kill(follower)
    rig.sql("alter table items add loud text generated always as (upper(title)) stored")
    assert can_update(rig)
    if rig.postgres.version < 18:
        assert "only from version 18" in rig.run("--columns=slug", status=2)
        return
    assert "`slug`: to follow it, list it in --columns" in follower.log.read_text()
    rig.follow("--columns=slug")
    rig.sql("update items set title = 'D'")
    assert rig.documents() == {1: {"slug": "d"}}
    rig.sql("create table other (like items including all); alter table other replica identity full")
    rig.sql(VIRTUAL.replace("items", "other"))
    before = rig.slots_and_publications()
    assert "ALTER TABLE public.other REPLICA IDENTITY DEFAULT" in rig.run("--table=other", status=2)
    assert rig.slots_and_publications() == before


@pytest.mark.quick
def test_table_that_loses_its_identity_is_released_and_followed_again_once_mended(rig):
    rig.sql(f"{PARTITIONED} insert into items values (1, 'A'), (100, 'B')")
    follower = rig.follow()
    migrations = [
        ("alter table items drop constraint items_pkey", "ADD PRIMARY KEY", "alter table items add primary key (id)"),
        (
            "alter table high replica identity nothing",
            "ALTER TABLE public.high REPLICA IDENTITY DEFAULT",
            "alter table high replica identity default",
        ),
        ("alter table low set unlogged", "ALTER TABLE public.low SET LOGGED", "alter table low set logged"),
    ]
    if rig.postgres.version >= 18:
        migrations += [(f"{VIRTUAL}; alter table low replica identity full", "virtual", "alter table items drop size")]
    for number, (migration, advice, mend) in enumerate(migrations):
        rig.sql(migration)
        assert can_update(rig)
        await_line(follower, advice)
        eventually(lambda: rig.slots_and_publications() == [] and rig.cursor()["state"] == "outdated")
        rig.sql(f"update items set title = '{number}'; {mend}")
        assert rig.documents() == {id: {"title": str(number)} for id in (1, 100)}
    rig.sql("alter table items rename to former")
    eventually(lambda: rig.slots_and_publications() == [])
    rig.run("--stop")
    assert follower.wait(30) == 0


@pytest.mark.quick
def test_statements_work_within_a_migration_of_any_role_while_no_follower_runs(rig):
    rig.sql(
        f"{TABLE}; create role migrator; alter table items owner to migrator; grant all on schema public to migrator"
    )
    kill(rig.follow())
    rig.sql(
        "create table audit (tag text, role name); grant insert on audit to migrator;"
        "create function audit() returns event_trigger language plpgsql"
        " as 'begin insert into audit values (tg_tag, current_user); end';"
        "create event trigger audit on ddl_command_end execute function audit()"
    )
    published = rig.slots_and_publications()
    with rig.postgres.connect() as connection:
        connection.execute("set role migrator")
        with connection.transaction(force_rollback=True):
            connection.execute("alter table items replica identity nothing; delete from items")
        connection.execute("alter table items drop constraint items_pkey, add primary key (id)")
        assert rig.slots_and_publications() == published
        connection.execute(
            "alter table items drop constraint items_pkey; update items set title = 'C' where id = 1;"
            "alter table items add primary key (id)"
        )
    # The application's own event trigger has seen each migration, and has never run with a superuser's rights.
    assert rig.sql("select tag, role::text from audit") == [("ALTER TABLE", "migrator")] * 3
    rig.sql("delete from items where id = 2")
    rig.follow()
    assert rig.documents() == {1: {"title": "C"}}
    rig.run("--stop")
    assert rig.slots_and_publications() == rig.triggers_and_schemas() == []


def test_administrator_creates_and_drops_the_event_trigger_for_a_role_that_may_not(rig):
    rig.sql(f"{TABLE}; create role owner login replication; alter table items owner to owner")
    rig.sql("grant create on database postgres to owner")
    url = rig.postgres.url.replace("app@", "owner@")
    follower = rig.follow(url=url)
    rig.sql(follower.log.read_text().split("prevents that with: ")[1].splitlines()[0])
    kill(follower)
    rig.sql("set session_replication_role = replica; alter table items replica identity nothing")
    rig.sql("delete from items where id = 1; alter table items replica identity default")
    follower = rig.follow(url=url)
    assert list(rig.documents()) == [2] and "event trigger" not in follower.log.read_text()
    rig.sql(rig.run("--stop", url=url).split("drops the trigger with: ")[1].splitlines()[0])
    assert rig.slots_and_publications() == rig.triggers_and_schemas() == []


def test_trigger_takes_any_prefix_outlasts_its_superuser_and_leaves_no_schema(rig):
    rig.sql(f"{TABLE}; create role follower login superuser")
    kill(rig.follow("--slot-prefix=pg", url=rig.postgres.url.replace("app@", "follower@")))
    rig.sql("alter role follower nosuperuser")
    rig.sql("alter table items replica identity nothing; delete from items")
    rig.sql(f"drop event trigger {rig.triggers_and_schemas()[0]}")
    rig.run("--slot-prefix=pg", "--stop")
    assert rig.slots_and_publications() == rig.triggers_and_schemas() == []


def test_trigger_does_not_hold_up_a_migration_behind_another(rig):
    rig.sql(PARTITIONED)
    kill(rig.follow())
    with rig.postgres.connect() as connection, connection.transaction():
        connection.execute("alter table low replica identity nothing")
        rig.sql("set statement_timeout = '400ms'; alter table high replica identity nothing")
    assert can_update(rig)


def test_publication_without_a_trigger_is_withdrawn_while_the_server_hangs(rig):
    rig.sql(TABLE)
    follower = rig.follow()
    rig.drop_trigger()
    rig.server.process.send_signal(signal.SIGSTOP)
    rig.sql("update items set title = 'C'")
    rig.sql("alter table items replica identity nothing")
    eventually(lambda: can_update(rig), 5)
    await_line(follower, "withdrew the publication")


@pytest.mark.quick
def test_publication_of_an_older_follower_is_mended_without_a_new_copy_or_withdrawn(rig):
    rig.sql(f"{TABLE}; {STORED}")
    kill(rig.follow())
    name = rig.slots_and_publications()[0]
    # The older follower's publication, with the position that it has left.
    rig.sql(f"drop publication {name}; create publication {name} for table items with (publish_via_partition_root)")
    rig.sql("create role reader login replication; grant select on items to reader")
    follower = rig.follow(url=rig.postgres.url.replace("app@", "reader@"))
    kill(follower)
    copy = rig.copy_name()
    rig.sql(FULL)
    if rig.postgres.version >= 18:
        assert f"ALTER PUBLICATION {name} SET (publish_generated_columns = stored)" in follower.log.read_text()
        assert not can_update(rig)
    rig.sql("insert into items values (3, 'C')")
    follower = rig.follow()
    assert can_update(rig)
    assert (list(rig.documents()), rig.copy_name()) == ([1, 2, 3], copy)
    kill(follower)

    rig.sql("create view mistyped as select 1")
    rig.run("--table=mistyped", "--namespace=items", status=2)
    assert rig.slots_and_publications() == [name, name]
    rig.drop_trigger()
    rig.sql("alter table items drop constraint items_pkey, replica identity default")
    assert not can_update(rig)
    assert "ADD PRIMARY KEY" in rig.run(status=2)
    assert can_update(rig) and rig.slots_and_publications() == []


def test_role_that_only_reads_withdraws_the_publication_that_it_was_given(rig):
    rig.sql(f"{TABLE}; create role reader login replication; grant select on items to reader")
    url = rig.postgres.url.replace("app@", "reader@")
    rig.sql(rig.run(url=url, status=2).split("run:\n")[1])
    follower = rig.follow(url=url)
    rig.sql("alter table items replica identity nothing")
    eventually(lambda: can_update(rig), 5)
    rig.sql("delete from items where id = 1; alter table items replica identity default")
    await_line(follower, "As an administrator of the database, run: ")
    rig.sql(follower.log.read_text().split("database, run: ")[1].split("; trying again")[0])
    assert list(rig.documents()) == [2]


def test_table_is_not_published_behind_a_migration_that_takes_its_key(rig):
    rig.sql(TABLE)
    rig.sql(
        "create table publishings (at timestamptz);"
        "create function note() returns event_trigger language plpgsql"
        " as 'begin insert into public.publishings values (now()); end';"
        "create event trigger note on ddl_command_end when tag in ('CREATE PUBLICATION') execute function note()"
    )
    with rig.postgres.connect() as connection, connection.transaction():
        connection.execute("alter table items drop constraint items_pkey")
        process = connection.info.backend_pid
        follower = rig.follow(until=f"the publication waits for the end of the transaction of process {process}")
    await_line(follower, "ADD PRIMARY KEY")
    assert rig.sql("select from publishings") == []
    rig.sql("alter table items add primary key (id)")
    assert list(rig.documents()) == [1, 2] and len(rig.sql("select from publishings")) == 1


def test_first_start_names_the_transaction_that_it_waits_for(rig):
    rig.sql(f"{TABLE}; create table other (a int)")
    with rig.postgres.connect() as connection, connection.transaction():
        connection.execute("set application_name = 'shop'; insert into other values (1)")
        rig.follow(until=f"waits for the end of the transaction of process {connection.info.backend_pid} (shop)")
    assert list(rig.documents()) == [1, 2]


def test_copy_and_verify_give_way_on_any_partition_or_index_while_the_server_hangs(rig):
    rig.sql(f"{PARTITIONED} insert into items select id, 'A' from generate_series(1, 3000) id")
    readers = "select from pg_locks where relation = 'high_pkey'::regclass and mode = 'AccessShareLock'"

    def migrate(process, statement):
        eventually(lambda: rig.sql(readers))
        rig.server.process.send_signal(signal.SIGSTOP)
        assert rig.sql(readers)
        rig.sql(f"set lock_timeout = '5s'; {statement}")
        await_line(process, "has given way")
        rig.server.process.send_signal(signal.SIGCONT)

    for statement in ["alter table high alter title set default 'x'", "reindex index high_pkey"]:
        follower = rig.follow("--commit-size=1KiB", until="copying")
        migrate(follower, statement)
        kill(follower)
    follower = rig.follow()
    assert (len(rig.documents()), rig.copy_name()) == (3_000, "items-pg1")
    kill(follower)
    # The comparison holds its locks while it waits for a follower.
    rig.sql("delete from items where id = 1")
    verifier = rig.processes.start(rig.command("--verify"))
    migrate(verifier, "alter table high alter title drop default")
    assert verifier.wait(30) == 1


def test_migration_of_several_partitions_does_not_deadlock_with_the_follower(rig):
    rig.sql(f"{PARTITIONED} create table other (a int)")
    follower = rig.follow()
    with rig.postgres.connect() as connection, connection.transaction():
        connection.execute("alter table high alter title set default 'x'")
        rig.sql("insert into other values (1)")
        await_line(follower, "the next commit waits for the end of the transaction")
        # PostgreSQL looks for a deadlock once in each wait, so after this time only the migration can be its victim.
        eventually(lambda: rig.sql("select from pg_locks where not granted and waitstart < now() - interval '1.2s'"))
        connection.execute("alter table low alter title set default 'x'; insert into items values (1, 'A')")
    assert rig.documents() == {1: {"title": "A"}}


def test_later_table_of_the_same_name_does_not_take_the_place_of_the_followed_one(rig):
    rig.sql("create table items (id int primary key); insert into items values (1)")
    rig.follow("--table=items")
    rig.sql("create schema app; create table app.items (title text)")
    rig.sql("select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'elacsym'")
    rig.sql("insert into public.items values (2)")
    assert list(rig.documents()) == [1, 2]
    assert rig.copy_name() == "items-pg1"


def test_start_tells_of_a_closed_schema_of_the_key_and_of_synchronous_replication(rig):
    rig.sql("create schema types; create extension citext schema types; create role reader login replication")
    rig.sql("create table items (id types.citext primary key); grant select on items to reader")
    refusal = rig.run(url=rig.postgres.url.replace("app@", "reader@"), status=2)
    assert 'GRANT USAGE ON SCHEMA "types" TO "reader"' in refusal
    rig.sql("alter system set synchronous_standby_names = '*'")
    rig.sql("select pg_reload_conf()")
    eventually(lambda: rig.sql("show synchronous_standby_names") == [("*",)])
    assert "Set synchronous_standby_names" in rig.run(status=2, accepts_risks=False)
    assert rig.slots_and_publications() == []
    rig.follow(until="synchronous standby")
