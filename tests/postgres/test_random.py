"""Random transactions and migrations, from the first copy on, while follower, server and database are killed."""

import base64
import contextlib
import datetime
import decimal
import json
import math
import os
import random
import struct
import threading
import time
import uuid

import psycopg
from rig import kill

SECONDS = float(os.environ.get("ELACSYM_TEST_SECONDS", 40))
SEED = int(os.environ.get("ELACSYM_TEST_SEED", 1))
KEYS = 6_000
NOISE = "(select string_agg(md5(random() + id + n || ''), '') from generate_series(1, 200) n)"
WORDS = "(array['', 'NULL', 'a,\"b}\\', e'é\\n😀'])[1 + floor(random() * 4)]"
VECTOR = "(select array_agg(random() + 0 * id * n) from generate_series(1, 768) n)::vector"
TIME = "timestamptz '1900-01-01' + random() * interval '200 years'"
# Each column, with an expression for a random value. `large` and `embedding` are not sent while unchanged.
COLUMNS = {
    "small int2": "random() * 65000 - 32500",
    "big int8": "(random() - 0.5) * 1.8e19",
    "single real": "case when random() < 0.1 then 'NaN' else random() * 1e30 end",
    "double float8": "case when random() < 0.1 then '-Infinity' else random() / 1e200 end",
    "flag bool": "random() < 0.5",
    "token uuid": "gen_random_uuid()",
    "blob bytea": "decode(md5(random()::text), 'hex')",
    "whole numeric(18)": "random() * 9e17",
    "price numeric(10, 2)": "random() * 1e6",
    "title varchar(40)": WORDS,
    "large text": f"case when random() < 0.3 then {NOISE} else 'short' end",
    "mood mood": "(enum_range(null::mood))[1 + floor(random() * 2)]",
    "address inet": "'10.0.0.0'::inet + (random() * 255)::int",
    "moment timestamptz": f"case when random() < 0.1 then 'infinity' else {TIME} end",
    "local timestamp": TIME,
    "day date": TIME,
    "details jsonb": f"jsonb_build_object({WORDS}, jsonb_build_array(random(), null), 'k' || floor(random() * 3), 1)",
    "raw json": f"to_json({WORDS})",
    "tags text[]": f"case when random() < 0.2 then '{{}}' else array[{WORDS}, {WORDS}] end",
    "counts int4[]": "array[(random() * 9)::int, -1]",
    "stock positive": "1 + random() * 9",
    "embedding vector(768)": f"case when random() < 0.1 then {VECTOR} end",
}
NEW_VECTORS = {
    "half halfvec(2)": "array[random(), 1]::halfvec",
    "sparse sparsevec(3)": "array[random() + 1, 0, -2]::vector::sparsevec",
}
MISFITS = (psycopg.IntegrityError, psycopg.DataError, psycopg.errors.DuplicateColumn, psycopg.errors.UndefinedColumn)
SIZES = {"vector": "f", "halfvec": "e"}


def rounded(number, form="f"):
    return struct.unpack(form, struct.pack(form, float(number)))[0]


def expected_value(kind, value):
    """The attribute for a value that psycopg has read, by the rules of the manual."""
    if kind in SIZES:
        return [rounded(number, SIZES[kind]) for number in json.loads(value)]
    if kind == "sparsevec":
        entries = (entry.split(":") for entry in value[1:].split("}")[0].split(","))
        return {str(int(dim) - 1): rounded(weight) for dim, weight in entries}
    if isinstance(value, datetime.date):
        moment = value if isinstance(value, datetime.datetime) else datetime.datetime.combine(value, datetime.time())
        return moment.isoformat(timespec="milliseconds")[:23]
    if isinstance(value, decimal.Decimal):
        return int(value) if value.as_tuple().exponent == 0 else float(value)
    if isinstance(value, float):
        return value if math.isfinite(value) else None
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    return str(value) if isinstance(value, uuid.UUID) or kind == "inet" else value


def found_value(kind, value):
    if kind in SIZES:
        return [rounded(number) for number in value]
    if kind == "sparsevec":
        return {dim: rounded(weight) for dim, weight in value.items()}
    return value[:23] if kind.startswith(("timestamp", "date")) else value


def assert_equal(rig):
    kinds = dict(rig.sql("select column_name, udt_name from information_schema.columns where table_name = 'items'"))
    del kinds["id"]
    moment = "case when moment = 'infinity' then '9999-12-31 23:59:59.999+00' else moment end"
    names = ", ".join(moment if name == "moment" else name for name in kinds)
    rows, documents = rig.sql(f"select id, {names} from items"), rig.documents()
    assert {id % 2**64 for id, *_ in rows} == set(documents)
    for id, *values in rows:
        pairs = zip(kinds.items(), values, strict=True)
        expected = {name: expected_value(kind, value) for (name, kind), value in pairs if value is not None}
        found = {name: found_value(kinds[name], value) for name, value in documents[id % 2**64].items()}
        assert found == {name: value for name, value in expected.items() if value is not None}, id
    return len(rows)


class Workload(threading.Thread):
    def __init__(self, postgres, columns, seed):
        super().__init__(daemon=True)
        self.postgres, self.draws, self.n_commits, self.is_done = postgres, random.Random(seed), 0, False
        self.values = {column.split()[0]: value for column, value in columns.items()}

    def insert(self, first, last):
        names, values = ", ".join(self.values), ", ".join(self.values.values())
        rows = f"select id, {values} from generate_series({first}, {last}) id"
        return f"insert into items (id, {names}) {rows} on conflict do nothing"

    def statement(self):
        first, other = (self.draws.randrange(-9, KEYS) for _ in range(2))
        last = first + self.draws.choices([0, 5, 600], [60, 20, 1])[0]
        rows, (name, value) = f"id between {first} and {last}", self.draws.choice([*self.values.items()])
        return self.draws.choice(
            [
                self.insert(first, last),
                self.insert(first, last),
                f"update items set {name} = {value} where {rows}",
                f"update items set {name} = null where {rows}",
                f"update items set id = id + {other - first} where {rows}",
                f"update items set id = -id - 99 where {rows}; update items set id = -id - 98 where id < -50",
                f"delete from items where {rows}",
                f"savepoint s; delete from items where {rows}; rollback to s",
            ]
        )

    def migration(self):
        column = f"extra{self.draws.randrange(3)}"
        return self.draws.choice(
            [
                f"alter table items add {column} int default {self.draws.randrange(99)}",
                f"alter table items add {column} float8 default random()",
                f"alter table items drop {column}",
                f"alter table items alter {column} type text",
                f"alter table items rename {column} to extra{self.draws.randrange(3)}",
                "alter table items alter small type int2 using small / 2",
                "alter table items alter flag set default true",
                f"alter table items replica identity {self.draws.choice(['full', 'default', 'default'])}",
                f"truncate items; {self.insert(0, 2_000)}",
                "cluster items using items_pkey",
            ]
        )

    def run(self):
        while not self.is_done:
            # The database is down, or a random statement does not fit the rows or the columns.
            with contextlib.suppress(psycopg.OperationalError), self.postgres.connect() as connection:
                while not self.is_done:
                    statements = "; ".join(self.statement() for _ in range(self.draws.randint(1, 4)))
                    with contextlib.suppress(*MISFITS), connection.transaction():
                        connection.execute(self.migration() if self.draws.random() < 0.003 else statements)
                        self.n_commits += 1
                    time.sleep(0.08)
            time.sleep(0.1)


def test_namespace_equals_the_table_after_random_transactions_migrations_and_kills(rig):
    draws, columns = random.Random(SEED), COLUMNS | (NEW_VECTORS if rig.postgres.has_new_vectors else {})
    rig.sql("create type mood as enum ('glad', 'sad'); create domain positive as int check (value > 0)")
    rig.sql(f"create table items (id int8 primary key, {', '.join(columns)})")
    deadline, n_commits, n_kills, n_checks = time.monotonic() + SECONDS, 0, 0, 0
    rig.sql(Workload(rig.postgres, columns, 0).insert(-9, KEYS))
    followers = []
    # A new copy would hide the faults before it, so the comparison is made often.
    while time.monotonic() < deadline:
        writers = [Workload(rig.postgres, columns, draws.random()) for _ in range(2)]
        for writer in writers:
            writer.start()
        for _ in range(8):
            while len(followers) < 2:
                size = draws.choice(["100KiB", "1MiB"])
                followers.append(rig.follow(f"--commit-size={size}", "--accept-renames=all", until=""))
            time.sleep(draws.random() * 3)
            fault = draws.choice([None, None, rig.restart_server, lambda: rig.postgres.restart("immediate")])
            if fault:
                fault()
            else:
                follower = followers.pop(0)
                assert follower.poll() is None, follower.log.read_text()
                kill(follower)
            n_kills += 1
        for writer in writers:
            assert writer.is_alive()
            writer.is_done = True
            writer.join()
            n_commits += writer.n_commits
        n_rows, n_checks = assert_equal(rig), n_checks + 1
    assert n_commits > 50
    assert f"compared {n_rows} rows, and found 0" in rig.run("--verify")
    print(f"RESULT {n_commits} transactions, {n_kills} kills, {n_checks} comparisons, last copy {rig.copy_name()}")
