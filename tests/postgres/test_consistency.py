"""Whole transactions, reading one's writes, and two followers."""

import os
import random
import signal
import threading
import time

from processes import eventually, free_address
from rig import kill, metrics

SECONDS = float(os.environ.get("ELACSYM_TEST_SECONDS", 40))


def accounts(rig, count):
    rig.sql("create table items (id int primary key, amount int); create table other (filler text)")
    rig.sql(f"insert into items select id, 100 from generate_series(1, {count}) id")


def test_queries_on_another_server_see_their_own_commit_and_never_a_half_transfer(rig):
    accounts(rig, 20)
    rig.follow()
    other, is_done, sums = rig.serve(), threading.Event(), []

    def watch():
        while not is_done.is_set():
            reply = other.post("/v2/namespaces/items/query", {"aggregate_by": {"sum": ["Sum", "amount"]}})
            sums.append(reply["aggregations"]["sum"])
            time.sleep(0.01)

    watcher = threading.Thread(target=watch, daemon=True)
    watcher.start()
    with rig.postgres.connect() as connection:
        for _ in range(1_000):
            payer, payee = random.sample(range(1, 21), 2)
            with connection.transaction():
                connection.execute(f"update items set amount = amount - 7 where id = {payer}")
                (amount,) = connection.execute(
                    f"update items set amount = amount + 7 where id = {payee} returning amount"
                ).fetchone()
            (lsn,) = connection.execute("select pg_current_wal_lsn()::text").fetchone()
            reply = rig.query(lsn, server=other, filters=["id", "Eq", payee], limit=1, include_attributes=True)
            assert reply["rows"] == [{"id": payee, "amount": amount}]
    assert watcher.is_alive()
    is_done.set()
    watcher.join()
    assert set(sums) == {2_000} and len(sums) > 100


def test_position_is_reached_although_the_table_has_not_changed(rig):
    accounts(rig, 1)
    rig.follow()
    with rig.postgres.connect() as connection:
        for statement in [
            "insert into other values ('a')",
            "create database elsewhere",
            "select pg_switch_wal()",
            "set synchronous_commit = off; insert into other values ('b')",
            "begin; insert into other select 'c' from generate_series(1, 100000)",
        ]:
            connection.execute(statement)
            began = time.monotonic()
            assert rig.query(rank_by=["id", "asc"], limit=1)["rows"] == [{"id": 1}]
            assert time.monotonic() - began < 5, statement


def test_query_fails_clearly_while_no_follower_runs(rig):
    accounts(rig, 1)
    kill(rig.follow())
    rig.sql("delete from items")
    body = {"rank_by": ["id", "asc"], "limit": 1, "consistency": {"postgres_lsn": rig.postgres.lsn()}}
    assert rig.server.post("/v2/namespaces/items/query", body, status=503)["type"] == "position_not_reached"


def test_follower_that_wakes_after_a_takeover_changes_nothing(rig):
    accounts(rig, 2_000)
    first, second = rig.follow("--commit-size=4KiB"), rig.follow(until="waiting to take over")
    rig.sql("update items set amount = 1")
    eventually(lambda: rig.cursor()["part"])
    first.send_signal(signal.SIGSTOP)
    # The database would do this after a minute.
    rig.sql(
        "select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'elacsym' and pid in "
        "(select pid from pg_locks where locktype = 'advisory' union select active_pid from pg_replication_slots)"
    )
    rig.sql("update items set amount = 2")
    expected = {id: {"amount": 2} for id in range(1, 2_001)}
    assert rig.documents() == expected
    first.send_signal(signal.SIGCONT)
    eventually(lambda: "waiting to take over" in first.log.read_text())
    assert rig.documents() == expected
    kill(second)
    rig.sql("delete from items where id > 1")
    assert (rig.documents(), rig.copy_name()) == ({1: {"amount": 2}}, "items-pg1")


def test_writes_to_other_tables_leave_little_wal_in_the_slot(rig):
    accounts(rig, 1)
    address = free_address()
    rig.follow(f"--metrics-listen={address}")
    start, deadline = rig.postgres.lsn(), time.monotonic() + SECONDS / 3

    def written():
        return rig.sql("select pg_current_wal_lsn() - %s::pg_lsn", start)[0][0]

    while time.monotonic() < deadline or written() < 100 << 20:
        rig.sql("truncate other; insert into other select repeat('x', 1000) from generate_series(1, 2000)")
        time.sleep(min(2, SECONDS / 200))

    def retained():
        return rig.sql("select pg_current_wal_lsn() - restart_lsn from pg_replication_slots")[0][0]

    print(f"RESULT {written() / 2**20:.0f} MiB written, {retained() / 2**20:.0f} MiB retained")
    # A slot moves only to a record of the running transactions, which PostgreSQL writes every 15 seconds.
    eventually(lambda: retained() < 64e6, 30)
    eventually(lambda: metrics(address)["elacsym_follow_retained_wal_bytes"] < 64e6, 5)
    assert metrics(address)["elacsym_follow_lag_seconds"] < 5
    kill(rig.server.process)
    rig.sql("insert into other select repeat('x', 1000) from generate_series(1, 70000)")
    eventually(lambda: metrics(address)["elacsym_follow_retained_wal_bytes"] > 64e6)
    eventually(lambda: metrics(address)["elacsym_follow_lag_seconds"] > 5)


def test_spare_follower_reports_no_lag(rig):
    accounts(rig, 1)
    address = free_address()
    rig.follow()
    rig.follow(f"--metrics-listen={address}", until="waiting to take over")
    time.sleep(4)
    eventually(lambda: metrics(address)["elacsym_follow_lag_seconds"] < 2, 10)
