"""Random tables and random migrations of them, each beside a twin that nobody follows.

A statement that works on the twin must work on the followed table: also right after a migration, within a
migration, and while no follower runs.
"""

import collections
import os
import random
import time

import psycopg
from processes import eventually
from rig import kill

SECONDS = float(os.environ.get("ELACSYM_TEST_SECONDS", 0))
SEED = int(os.environ.get("ELACSYM_TEST_SEED", 1))
TABLES_MIN = 3
STEPS = 40
# Texts as bytes. The last of an encoding has no equivalent in Unicode, if any text can lack one.
ENCODINGS = {
    "UTF8": [r"caf\xc3\xa9", r"\xf0\x9f\x98\x80"],
    "SQL_ASCII": [r"caf\xc3\xa9", r"caf\xe9"],
    "LATIN1": [r"caf\xe9", r"\x81"],
    "LATIN3": [r"\xa1", r"\xa5"],
    "WIN1252": [r"\x80 caf\xe9", r"\x81"],
    "KOI8R": [r"\xc4\xc1"],
    "EUC_JP": [r"\xc3\xcf\x8e\xb1\x8f\xb0\xa1\xa1\xc1", r"\xf5\xa1"],
    "EUC_KR": [r"\xc7\xd1", r"\xc9\xa1"],
    "EUC_TW": [r"\xc4\xa1\x8e\xa2\xa1\xa1", r"\xfe\xfe"],
}
LARGE = "(select string_agg(md5(n::text), '') from generate_series(1, 100) n)"
KEYS = ["(number)", "(number)", "(number, code)", "(number) deferrable"]
IDENTITIES = ["default", "full", "full", "nothing", "using index {0}_number_idx", "using index {0}_number_code_idx"]


class Subject:
    """The table `followed.t` with its follower, and `twin.t`."""

    def __init__(self, rig, name, encoding, draws, counts):
        rig.postgres.use_new_database(name, encoding)
        self.rig, self.name, self.draws, self.counts = rig, name, draws, counts
        self.connection = rig.postgres.connect()
        self.texts = ["plain", "", *ENCODINGS[encoding]]
        self.storages = ["stored", "virtual"] if rig.postgres.version >= 18 else ["stored"]
        self.layout = draws.choice(["plain", "partitioned", "partitioned", "inherited"])
        self.parts = {"plain": ["t"], "partitioned": ["t", "low", "rest", "even", "odd"], "inherited": ["t", "child"]}[
            self.layout
        ]
        self.flags = ["--table=followed.t", f"--namespace={name}", "--accept-renames=all"]
        self.follower = None
        self.connection.execute("create schema followed; create schema twin; set lock_timeout = '20s'")
        self.create()

    def execute(self, schema, statement):
        self.connection.execute(f"set local search_path = {schema}; {statement}")

    def create(self):
        columns = "number int not null, code int not null, title text, body text, place place"
        if self.draws.random() < 0.6:
            storage = self.draws.choice(self.storages)
            columns += f", twice int generated always as (code * 2) {storage}"
            if storage == "stored" and self.rig.postgres.version >= 18 and self.draws.random() < 0.5:
                self.flags.append("--rename=twice=twice")
        statements = ["create type place as (city text, zip int)"]
        if self.layout == "partitioned":
            statements += [
                f"create table t ({columns}) partition by range (number)",
                # The columns of this partition have other numbers.
                f"create table low (gone int, {columns}); alter table low drop gone",
                "alter table t attach partition low for values from (minvalue) to (5)",
                "create table rest partition of t for values from (5) to (maxvalue) partition by hash (number)",
                "create table even partition of rest for values with (modulus 2, remainder 0)",
                "create table odd partition of rest for values with (modulus 2, remainder 1)",
            ]
        else:
            statements.append(f"create table t ({columns})")
        if self.layout == "inherited":
            statements.append("create table child () inherits (t)")
        statements.append("create unique index on t (number); create unique index on t (number, code)")
        if self.draws.random() < 0.9:
            statements.append(f"alter table t add primary key {self.draws.choice(KEYS)}")
        for schema in ("twin", "followed"):
            self.execute(schema, "; ".join(statements))
        for _ in range(self.draws.randrange(3)):
            self.migrate(self.identity_change())
        for _ in range(8):
            self.write(self.insert())

    def text(self):
        return f"e'{self.draws.choice(self.texts)}'"

    def insert(self):
        table = self.draws.choice(self.parts) if self.layout == "inherited" else "t"
        body = self.draws.choice([LARGE, "null"])
        values = f"{self.draws.randrange(14)}, {self.draws.randrange(9)}, {self.text()}, {body}"
        place = """jsonb_populate_record(null::place, '{"city": "Oslo", "zip": 150}')"""
        return f"insert into {table} (number, code, title, body, place) values ({values}, {place})"

    def statement(self):
        rows = f"number % 7 = {self.draws.randrange(7)}"
        return self.draws.choice(
            [
                self.insert(),
                self.insert(),
                f"update t set title = {self.text()} where {rows}",
                f"update t set code = code + 1 where {rows}",
                f"update t set number = (number + {self.draws.randrange(1, 9)}) % 14 where {rows}",
                f"delete from t where number = {self.draws.randrange(14)}",
            ]
        )

    def identity_change(self):
        part = self.draws.choice(self.parts)
        return f"alter table {part} replica identity {self.draws.choice(IDENTITIES).format(part)}"

    def migration(self):
        part, column = self.draws.choice(self.parts), f"extra{self.draws.randrange(2)}"
        migrations = [
            self.identity_change(),
            self.identity_change(),
            "; ".join(f"alter table {part} replica identity full" for part in self.parts),
            "; ".join(f"alter table {part} replica identity default" for part in self.parts),
            "alter table t drop constraint t_pkey",
            f"alter table t drop constraint if exists t_pkey, add primary key {self.draws.choice(KEYS)}",
            "drop index t_number_code_idx; create unique index on t (number, code)",
            f"alter table t add {column} int generated always as (code + 1) {self.draws.choice(self.storages)}",
            f"alter table t add {column} int generated always as (code + 1) {self.draws.choice(self.storages)}",
            f"alter table t add {column} int default 7",
            f"alter table t alter {column} drop expression",
            f"alter table t drop {column}",
            f"alter table {part} set {self.draws.choice(['logged', 'unlogged'])}",
            self.draws.choice(["alter type place drop attribute zip", "alter type place add attribute zip int"]),
            f"truncate {part}",
        ]
        if self.layout == "partitioned":
            attach = "alter table t attach partition low for values from (minvalue) to (5)"
            migrations += ["alter table t detach partition low", attach, f"update low set code = code + 1; {attach}"]
        if self.layout == "inherited":
            migrations += ["alter table child no inherit t", "alter table child inherit t"]
        return self.draws.choice(migrations)

    def works_on_twin(self, statement):
        try:
            self.execute("twin", statement)
        except (psycopg.IntegrityError, psycopg.DataError, psycopg.ProgrammingError, psycopg.NotSupportedError):
            return False
        except (psycopg.errors.ObjectNotInPrerequisiteState, psycopg.errors.DependentObjectsStillExist):
            return False
        return True

    def migrate(self, statement):
        print(f"{self.name}: {statement}")
        with self.connection.transaction():
            if not self.works_on_twin(statement):
                raise psycopg.Rollback
            try:
                self.execute("followed", statement)
            except psycopg.errors.ObjectNotInPrerequisiteState as error:
                # The manual names this migration as one that PostgreSQL refuses for a published table.
                assert statement == "alter table t set unlogged" and "publication" in str(error)
                raise psycopg.Rollback from error
            self.counts["migrations"] += 1

    def write(self, statement):
        with self.connection.transaction():
            if not self.works_on_twin(statement):
                raise psycopg.Rollback
            print(f"{self.name}: {statement}")
            self.execute("followed", statement)
            self.counts["statements"] += 1

    def migrate_and_write(self):
        """Runs a statement between two migrations, all in one transaction."""
        with self.connection.transaction():
            self.migrate(self.migration())
            self.write(self.statement())
            self.migrate(self.migration())

    def start(self):
        """Starts a follower unless one runs, and waits until it follows the table or has refused it."""
        if self.follower is None or self.follower.poll() is not None:
            self.follower = follower = self.rig.processes.start(self.rig.command(*self.flags))
            eventually(lambda: follower.poll() is not None or "following followed.t" in follower.log.read_text())
            assert follower.poll() is None or "cannot follow followed.t" in follower.log.read_text()

    def rows(self):
        """The rows as PostgreSQL converts them. One that it cannot convert must have no document."""
        is_renamed = "--rename=twice=twice" in self.flags
        names = self.connection.execute(
            "select attname::text from pg_attribute where attrelid = 'followed.t'::regclass and attnum > 0"
            " and not attisdropped and (attgenerated = '' or (attname = 'twice' and %s))",
            [is_renamed],
        )
        names = [name for (name,) in names]
        columns = ", ".join("place::text" if name == "place" else name for name in names)
        source = "followed.t" if self.layout == "partitioned" else "only followed.t"
        rows = []
        for (number,) in self.connection.execute(f"select number from {source} order by number").fetchall():
            try:
                values = self.connection.execute(f"select {columns} from {source} where number = {number}").fetchone()
            except (psycopg.errors.CharacterNotInRepertoire, psycopg.errors.UntranslatableCharacter):
                assert f"set aside the row ({number}" in self.log()
                self.counts["rows set aside"] += 1
            else:
                rows.append({name: value for name, value in zip(names, values, strict=True) if value is not None})
        return rows

    def log(self):
        return "".join(log.read_text() for log in self.logs())

    def logs(self):
        return [process.log for process in self.rig.processes.started if self.flags[1] in process.args]

    def is_equal_or_refused(self):
        """Returns whether the table is equal to its namespace. Otherwise it was refused, and nothing of it is left."""
        self.start()
        verifier = self.rig.processes.start(self.rig.command(*self.flags, "--verify"))
        verifier.wait(90)
        if "cannot follow" in verifier.log.read_text():
            reason = verifier.log.read_text().split("cannot follow")[1].strip()
            assert "ALTER TABLE" in reason or "DEFERRABLE" in reason
            eventually(lambda: reason in self.follower.log.read_text() and not self.rig.slots_and_publications())
            self.counts["refusals"] += 1
            return False
        documents = sorted(self.rig.documents(self.name).values(), key=lambda document: document["number"])
        eventually(lambda: documents == self.rows(), 2)
        if self.layout == "inherited" and self.connection.execute("select from pg_inherits").fetchall():
            assert "inherit from followed.t: followed.child" in self.follower.log.read_text()
        self.counts["comparisons"] += 1
        return True

    def mend(self):
        self.migrate("alter table t drop constraint if exists t_pkey, add primary key (number)")
        for part in self.parts:
            self.migrate(f"alter table {part} replica identity default; alter table {part} set logged")
            self.migrate(f"alter table {part} replica identity default")

    def run(self):
        self.start()
        for _ in range(STEPS):
            choice = self.draws.random()
            if choice < 0.14:
                self.migrate(self.migration())
            elif choice < 0.2:
                self.migrate_and_write()
            elif choice < 0.24:
                kill(self.follower)
            elif choice < 0.3:
                # A new copy would hide the faults before it, and a refused table tests little.
                if not self.is_equal_or_refused():
                    self.mend()
                    assert self.is_equal_or_refused()
            else:
                self.write(self.statement())
        if not self.is_equal_or_refused():
            self.mend()
            assert self.is_equal_or_refused()
        self.rig.run(*self.flags, "--stop")
        assert self.rig.triggers_and_schemas() == []
        self.connection.close()


def test_statements_work_and_each_table_ends_equal_or_refused(rig):
    deadline, counts = time.monotonic() + SECONDS, collections.Counter()
    while counts["tables"] < TABLES_MIN or time.monotonic() < deadline:
        # Each table has its own seed, so that ELACSYM_TEST_SEED can start with one that has failed.
        seed = SEED + counts["tables"]
        encoding = list(ENCODINGS)[seed % len(ENCODINGS)]
        Subject(rig, f"seed{seed}", encoding, random.Random(seed), counts).run()
        counts["tables"] += 1
    assert counts["statements"] > 10 * counts["tables"] and counts["migrations"] > counts["tables"]
    print(f"RESULT PostgreSQL {rig.postgres.version}: {dict(counts)}")
