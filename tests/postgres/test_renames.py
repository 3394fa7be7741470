"""Keys and tokens hide attributes by name, so no value gets another name unless the user accepts that."""

import json

import pytest
from processes import eventually
from rig import await_line, kill

TABLE = "create table items (id int primary key, level int, salary int); insert into items values (1, 2, 5)"
RENAME = "alter table items rename salary to pay"
REUSE = f"{RENAME}; alter table items add salary int"
SWAP = f"{RENAME}; alter table items rename level to salary; alter table items rename pay to level"
REPLACE = (
    "create table next (id int primary key, level int, pay int); insert into next select * from items;"
    "drop table items; alter table next rename to items"
)
REPLACE_SWAPPED = (
    "create table next (id int primary key, salary int, level int); insert into next select * from items;"
    "drop table items; alter table next rename to items"
)
EVERYTHING = {"rank_by": ["id", "asc"], "limit": 9, "include_attributes": True}


def assert_waits(rig, follower, copy="items-pg1"):
    await_line(follower, f"--accept-renames {copy}; trying again")
    assert rig.copy_name() == copy
    assert max(namespace["id"] for namespace in rig.get("/v1/namespaces")["namespaces"]) == copy
    assert rig.sql("select from pg_replication_slots") == []


@pytest.mark.parametrize(
    ("migration", "document"),
    [
        (RENAME, {"level": 2, "pay": 5}),
        pytest.param(REUSE, {"level": 2, "pay": 5}, marks=pytest.mark.quick),
        (SWAP, {"salary": 2, "level": 5}),
        (REPLACE, {"level": 2, "pay": 5}),
        (REPLACE_SWAPPED, {"salary": 2, "level": 5}),
    ],
    ids=["rename", "reuse", "swap", "replace", "replace-swapped"],
)
def test_renamed_column_is_copied_only_once_that_is_accepted(rig, migration, document):
    rig.sql(TABLE)
    key = f"--api-key={rig.require_key('admin')}"
    follower = rig.follow(key)
    rig.sql(migration)
    assert_waits(rig, follower)
    # Like a token, this key is unknown to the server at the time of the rename.
    reader = rig.server.with_new_key("staff", namespaces="items-*", hidden_attributes=["salary"])
    assert reader.post("/v2/namespaces/items/query", EVERYTHING)["rows"] == [{"id": 1, "level": 2}]

    kill(follower)
    rig.send("DELETE", "/v1/admin/keys/staff", {})
    follower = rig.follow(key, "--accept-renames=items-pg1")
    assert (rig.documents(), rig.copy_name()) == ({1: document}, "items-pg2")

    # A flag that is left in place does not accept the next rename.
    rig.sql("alter table items rename level to grade")
    assert_waits(rig, follower, "items-pg2")


def test_rename_while_no_follower_runs_is_found_and_can_be_taken_back(rig):
    rig.sql(TABLE)
    kill(rig.follow())
    rig.sql(SWAP)
    assert_waits(rig, rig.follow(until="--accept-renames"))
    rig.sql(f"{SWAP}; update items set level = 3")
    assert rig.documents() == {1: {"level": 3, "salary": 5}}


@pytest.mark.parametrize("migration", [REUSE, SWAP], ids=["reuse", "swap"])
def test_rename_is_found_after_a_restore_has_removed_the_cursor(rig, migration):
    rig.sql(TABLE)
    kill(rig.follow())
    rig.server.post("/v1/namespaces/items/snapshots", {"name": "before"})
    rig.server.post("/v1/namespaces/items/snapshots/before/restore", {})
    rig.sql(migration)
    assert_waits(rig, rig.follow(until="--accept-renames"))


def test_deleting_the_copy_does_not_accept_a_rename(rig):
    rig.sql(TABLE)
    kill(rig.follow())
    rig.sql(SWAP)
    rig.send("DELETE", "/v2/namespaces/items-pg1", {})
    follower = rig.follow(until="--accept-renames items-pg1")
    assert rig.get("/v1/namespaces")["namespaces"] == []
    kill(follower)
    rig.follow("--accept-renames=items-pg1")
    assert rig.documents() == {1: {"salary": 2, "level": 5}}


def test_flag_that_keeps_an_old_name_needs_no_acceptance_but_its_removal_does(rig):
    rig.sql(TABLE)
    kill(rig.follow())
    rig.sql(RENAME)
    follower = rig.follow("--rename=pay=salary")
    assert rig.documents() == {1: {"level": 2, "salary": 5}}
    kill(follower)
    assert_waits(rig, rig.follow(until="--accept-renames"), "items-pg2")


def test_rename_is_found_after_a_copy_without_the_column(rig):
    rig.sql(TABLE)
    kill(rig.follow())
    rig.sql(RENAME)
    follower = rig.follow("--columns=level")
    assert rig.documents() == {1: {"level": 2}}
    kill(follower)
    assert_waits(rig, rig.follow(until="--accept-renames"), "items-pg2")


def test_column_that_joins_the_key_waits_like_a_renamed_one(rig):
    rig.sql(TABLE)
    kill(rig.follow())
    rig.sql("alter table items drop id, add primary key (salary)")
    assert_waits(rig, rig.follow(until="--accept-renames"))


def test_renamed_column_of_the_key_waits_since_the_id_may_show_only_its_start(rig):
    rig.sql("create table items (address text primary key); insert into items values (repeat('a', 99))")
    kill(rig.follow())
    rig.sql("alter table items rename address to place")
    assert_waits(rig, rig.follow(until="--accept-renames"))


def remove_column_names(rig):
    position = rig.get("/v2/namespaces/items/metadata")["positions"]["postgres"]
    cursor = json.loads(position["cursor"])
    del cursor["column_names"]
    change = {"source": "postgres", "from": position, "to": position | {"cursor": json.dumps(cursor)}}
    return rig.server.post("/v2/namespaces/items", {"position": change})


def test_cursor_of_an_older_follower_gains_the_names_without_a_new_copy(rig):
    rig.sql(TABLE)
    kill(rig.follow())
    # The last commit of the killed follower may still be on its way.
    eventually(lambda: remove_column_names(rig))
    follower = rig.follow()
    assert rig.cursor()["column_names"]
    rig.sql(SWAP)
    assert_waits(rig, follower)


def test_row_that_changes_while_names_are_swapped_keeps_its_attributes(rig):
    rig.sql(TABLE)
    rig.follow()
    rig.sql(f"{SWAP}; insert into items values (2, 3, 6); {SWAP}")
    assert rig.documents() == {1: {"level": 2, "salary": 5}, 2: {"level": 3, "salary": 6}}
