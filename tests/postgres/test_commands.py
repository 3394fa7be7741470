"""The checks before a start, logins, and the commands that verify, repair and stop."""

import os
import shutil
import subprocess
import threading

import pytest
from processes import eventually
from rig import OWNER, kill

TABLE = "create table items (id int primary key, amount int); insert into items select generate_series(1, 900), 0"


def assert_untouched(rig):
    assert rig.sql("select from pg_publication union all select from pg_replication_slots") == []


def test_wrong_tables_and_flags_are_refused_before_anything_is_created(rig):
    rig.sql(TABLE)
    rig.sql("create table bare (a int); create table late (a int primary key deferrable); create view seen as select 1")
    rig.sql("create table blind (a int primary key); alter table blind replica identity nothing")
    rig.sql("create table clash (a int primary key, id int)")
    rig.server.post("/v2/namespaces/taken", {"upsert_rows": [{"id": 1}]})
    for flags, part in [
        (["--table=items", "--table=bare"], "ADD PRIMARY KEY"),
        (["--table=late"], "DEFERRABLE"),
        (["--table=seen"], "found a view"),
        (["--table=blind"], "REPLICA IDENTITY DEFAULT"),
        (["--table=clash"], "--rename 'id=NAME'"),
        (["--table=nowhere"], "was not found"),
        (["--search=amuont"], "expected one of `id`, `amount`"),
        (["--namespace=taken"], "choose another --namespace"),
        (["--verify"], "follows no table"),
    ]:
        assert part in rig.run(*flags, status=2)
    assert "needs type string" in rig.run("--search=amount", status=1)
    assert_untouched(rig)


def test_key_that_may_not_create_the_alias_is_refused_before_the_copy(rig):
    rig.sql(TABLE)
    assert "`admin`" in rig.run(f"--api-key={rig.require_key('write')}", status=1)
    assert_untouched(rig)


def test_statements_that_the_check_prints_are_enough(rig):
    rig.sql(f"{TABLE}; create role reader login; alter table items enable row level security")
    rig.sql("alter system set wal_level = replica")
    rig.postgres.restart()
    url = rig.postgres.url.replace("app@", "reader@")
    statements = rig.run(url=url, status=2).split("run:\n")[1].splitlines()
    assert len(statements) == 5
    for statement in statements:
        rig.sql(statement)
    rig.postgres.restart()
    rig.follow(url=url)
    assert len(rig.documents()) == 900


def test_tls_is_verified_as_asked_and_no_password_is_shown(rig):
    data = rig.postgres.data
    for name in ("server", "other"):
        files = ["-keyout", data / f"{name}.key", "-out", data / f"{name}.crt"]
        names = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]
        subprocess.run(["openssl", "req", "-x509", "-nodes", "-sha384", *names, *files], check=True)
    shutil.chown(data / "server.key", OWNER or os.getuid())
    rig.sql(f"{TABLE}; create role follower login superuser password 'se/cret'")

    def url(query, host="localhost", password="se%2Fcret"):
        return f"postgres://follower:{password}@{host}:{rig.postgres.port}/postgres?{query}"

    outputs = [rig.run(url=url("sslmode=require"), status=2)]
    assert "has no TLS" in outputs[0]
    rules = data / "pg_hba.conf"
    rules.write_text("hostssl all follower 127.0.0.1/32 scram-sha-256\nhost all app 127.0.0.1/32 trust\n")
    rig.postgres.configure(ssl="on")
    rig.postgres.restart()
    trusted = f"sslrootcert={data}/server.crt"
    for wrong, part in [
        (url("sslmode=verify-full"), "not trusted"),
        (url(f"sslmode=require&sslrootcert={data}/other.crt"), "not trusted"),
        (url(f"sslmode=verify-full&{trusted}", "127.0.0.1"), "not trusted"),
        (url("sslmode=disable"), "pg_hba.conf"),
        (url("", password="secret"), "password authentication failed"),
        (url("", password="se/cret"), "percent-encode"),
    ]:
        outputs.append(rig.run(url=wrong, status=2))
        assert part in outputs[-1]
    follower = rig.follow(url=url(f"sslmode=verify-full&channel_binding=require&{trusted}"))
    outputs += [rig.run("--verify", url=url(query, "127.0.0.1")) for query in ("", f"sslmode=verify-ca&{trusted}")]
    assert "cret" not in "".join([*outputs, follower.log.read_text()])


@pytest.mark.quick
def test_verify_names_exactly_the_damage_beside_writes_and_repair_mends_it(rig):
    rig.sql(TABLE)
    rig.follow()
    is_done = threading.Event()

    def write():
        while not is_done.wait(0.01):
            rig.sql(
                "update items set amount = amount + 1 where id > 890; update items set id = -id where abs(id) = 500"
            )

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    rig.run("--verify")
    damage = {"upsert_rows": [{"id": 1, "amount": 5}, {"id": 5_000}], "deletes": [2]}
    rig.server.post("/v2/namespaces/items", damage)
    for _ in range(2):
        output = rig.run("--verify", status=1)
        parts = ["row (1) differs in `amount`", "row (2) is missing", "document 5000 has no row", "found 3 differences"]
        assert all(part in output for part in parts), output
    rig.run("--verify", "--repair")
    is_done.set()
    writer.join()
    assert rig.documents() == {id % 2**64: {"amount": amount} for id, amount in rig.sql("select * from items")}


def test_follower_and_verify_keep_within_the_quotas_of_batches_and_results(rig):
    rig.restart_server("--set=quota.default_tier=free")
    rig.sql(TABLE)
    rig.follow()
    rig.sql("update items set amount = 1, id = id + 1000 where id <= 250")
    changed = dict(filters=["amount", "Eq", 1], aggregate_by={"n": ["Count"]})
    eventually(lambda: rig.query(**changed)["aggregations"]["n"] == 250)
    rig.run("--verify")
    # The comparison may have used up the rate.
    eventually(lambda: rig.server.post("/v2/namespaces/items", {"upsert_rows": [{"id": 999}], "deletes": [500]}))
    assert "found 2 differences" in rig.run("--verify", status=1)


@pytest.mark.quick
def test_stop_ends_all_followers_and_leaves_only_the_documents(rig):
    rig.sql(TABLE)
    followers = [rig.follow(), rig.follow(until="waiting to take over")]
    assert "dropped the slot" in rig.run("--stop")
    assert [follower.wait(30) for follower in followers] == [0, 0]
    assert_untouched(rig)
    assert rig.get("/v2/namespaces/items/metadata")["approx_row_count"] == 900
    follower = rig.follow()
    follower.terminate()
    assert follower.wait(30) == 0
    kill(rig.server.process)
    assert "dropped the slot" in rig.run("--stop", status=1)
    assert_untouched(rig)


@pytest.mark.quick
def test_first_start_is_refused_while_it_could_stop_the_application(rig):
    rig.sql(f"{TABLE}; create role follower login replication; alter table items owner to follower")
    rig.sql("grant create on database postgres to follower")
    options = dict(url=rig.postgres.url.replace("app@", "follower@"), accepts_risks=False)

    def set_limit(size):
        rig.sql(f"alter system set max_slot_wal_keep_size = '{size}'")
        rig.sql("select pg_reload_conf()")

    set_limit("-1")
    told = rig.run(status=2, **options)
    assert "--accept-risks" in told and "max_slot_wal_keep_size" in told and "CREATE EVENT TRIGGER" in told
    assert not rig.sql("select slot_name from pg_replication_slots")
    for line in told.splitlines()[1:]:
        if line.startswith("  ") and "--" not in line[:4]:
            rig.sql(line)
    kill(rig.follow(**options))
    set_limit("-1")
    rig.follow(**options)


@pytest.mark.quick
@pytest.mark.parametrize("is_operator", [True, False])
def test_new_copy_has_the_quotas_of_the_old_one(rig, is_operator):
    rig.sql(TABLE)
    flags = [] if is_operator else [f"--api-key={rig.require_key('admin')}"]
    follower = rig.follow(*flags)
    rig.documents()
    old = rig.copy_name()
    rig.send("PUT", f"/v1/admin/namespaces/{old}/quotas", {"max_results_per_query": 2})
    rig.sql("alter table items add column extra int default 7")
    eventually(lambda: rig.copy_name() != old)
    rig.server.post("/v2/namespaces/items/query", {"rank_by": ["id", "asc"], "limit": 3}, status=429)
    assert "lacks the quotas" not in follower.log.read_text()


@pytest.mark.quick
def test_first_rounded_number_of_a_column_is_reported(rig):
    rig.sql("create table items (id int primary key, price numeric, ratio float8)")
    rig.sql("insert into items values (1, 1234567890.12345000000, 0.1234567890123456)")
    follower = rig.follow()
    assert rig.documents() and "rounded" not in follower.log.read_text()
    for id in (2, 3):
        rig.sql(f"insert into items values ({id}, 1234567890.123456, 0)")
        assert id in rig.documents()
    assert follower.log.read_text().count("--as-string price") == 1


@pytest.mark.quick
def test_infinite_times_compare_as_in_postgres_and_lost_numbers_are_reported_once(rig):
    rig.sql("create table items (id int primary key, valid_until timestamptz, ratio float8, details jsonb)")
    rig.sql("insert into items values (1, 'infinity', 'NaN', '0.1'), (2, '-infinity', 'Infinity', '0.1')")
    follower = rig.follow()
    for operator, id in [("Gt", 1), ("Lt", 2)]:
        assert rig.query(filters=["valid_until", operator, "2026-01-01"], limit=9)["rows"] == [{"id": id}]
    assert "--as-string details" not in follower.log.read_text()
    rig.sql("insert into items values (3, null, 'NaN', '[0.12345678901234567890]')")
    assert 3 in rig.documents()
    assert [follower.log.read_text().count(f"--as-string {name}") for name in ("ratio", "details")] == [1, 1]
    rig.run("--verify")
