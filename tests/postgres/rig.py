"""A database, a server and followers on loopback, each of which can be killed."""

import json
import os
import shutil
import subprocess
import tempfile
import urllib.request
from pathlib import Path

import psycopg
from processes import BINARY, OPENER, OPERATOR_KEY, WITH_KEYS, Server, eventually, free_address, http

PROGRAMS = Path(os.environ["ELACSYM_TEST_POSTGRES"])
# PostgreSQL refuses to run as root.
OWNER = "nobody" if os.geteuid() == 0 else None


class Postgres:
    def __enter__(self):
        self.folder = Path(tempfile.mkdtemp())
        if OWNER:
            shutil.chown(self.folder, OWNER)
        self.data, self.port = self.folder / "data", free_address().split(":")[1]
        self.url = f"postgres://app@127.0.0.1:{self.port}/postgres"
        self.run("initdb", "-U", "app", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")
        self.configure(listen_addresses="127.0.0.1", port=self.port, unix_socket_directories="", wal_level="logical")
        self.configure(max_slot_wal_keep_size="100GB")
        # The follower must not inherit the last two.
        self.configure(fsync="off", timezone="Asia/Kathmandu", extra_float_digits=-3)
        self.start()
        self.sql("create extension vector")
        self.version = int(self.sql("show server_version_num")[0][0]) // 10_000
        self.has_new_vectors = bool(self.sql("select from pg_type where typname = 'halfvec'"))
        return self

    def __exit__(self, *_):
        self.run("pg_ctl", "-m", "immediate", "stop", check=False)
        print((self.folder / "log").read_text()[-1_500:])
        shutil.rmtree(self.folder)

    def run(self, program, *arguments, check=True):
        command = [PROGRAMS / program, "-D", self.data, *arguments]
        subprocess.run(command, user=OWNER, cwd=self.folder, check=check, stdout=subprocess.DEVNULL, timeout=90)

    def configure(self, **settings):
        with (self.data / "postgresql.conf").open("a") as file:
            file.writelines(f"{name} = '{value}'\n" for name, value in settings.items())

    def start(self):
        self.run("pg_ctl", "-l", "log", "-w", "start")

    def restart(self, mode="fast"):
        """The mode `immediate` is a crash."""
        self.run("pg_ctl", "-m", mode, "-w", "stop")
        self.start()

    def use_new_database(self, name, encoding):
        self.sql(f"create database {name} encoding '{encoding}' template template0")
        self.url = f"{self.url.rsplit('/', 1)[0]}/{name}"

    def connect(self):
        options = "-c extra_float_digits=3 -c timezone=UTC"
        return psycopg.connect(self.url, autocommit=True, client_encoding="UTF8", options=options)

    def sql(self, statements, *parameters):
        with self.connect() as connection:
            cursor = connection.execute(statements, parameters or None)
            return cursor.fetchall() if cursor.description is not None else None

    def lsn(self):
        return self.sql("select pg_current_wal_insert_lsn()::text")[0][0]


class Rig:
    def __init__(self, postgres, processes):
        self.postgres, self.processes, self.sql = postgres, processes, postgres.sql
        self.address, self.flags = free_address(), []
        self.server = self.serve(self.address)

    def serve(self, address="127.0.0.1:0"):
        return Server(self.processes.start([BINARY, "serve", f"--listen={address}", *self.flags]))

    def restart_server(self, *flags):
        self.flags += flags
        kill(self.server.process)
        self.server = self.serve(self.address)

    def require_key(self, role):
        """Makes the server require keys, and returns one for the table's namespaces."""
        self.restart_server(WITH_KEYS)
        self.server.key = OPERATOR_KEY
        spec = {"name": "follower", "role": role, "namespaces": ["items", "items-*"]}
        return self.server.post("/v1/admin/keys", spec)["key"]

    def command(self, *flags, url=None, accepts_risks=True):
        flags += ("--accept-risks",) * accepts_risks
        tables = [] if any(flag.startswith("--table") for flag in flags) else ["--table=public.items"]
        return [BINARY, "follow", url or self.postgres.url, f"--url={self.server.url}", *tables, *flags]

    def follow(self, *flags, until="following", **options):
        follower = self.processes.start(self.command(*flags, **options))
        eventually(lambda: until in follower.log.read_text() or follower.poll() is not None)
        assert follower.poll() is None, follower.log.read_text()
        return follower

    def run(self, *flags, status=0, **options):
        return self.processes.run(self.command(*flags, **options), status=status)

    def query(self, lsn=None, name="items", server=None, **query):
        """Waits for the position, by default the newest, and expects no error."""
        body = {"consistency": {"postgres_lsn": lsn or self.postgres.lsn()}} | query
        return (server or self.server).post(f"/v2/namespaces/{name}/query", body)

    def documents(self, name="items"):
        documents, filters, lsn = {}, ["id", "NotEq", None], self.postgres.lsn()
        page = dict(rank_by=["id", "asc"], limit=5_000, include_attributes=True)
        eventually(lambda: self.query(lsn, name, rank_by=["id", "asc"], limit=1), 180)
        while rows := self.query(lsn, name, filters=filters, **page)["rows"]:
            filters = ["id", "Gt", rows[-1]["id"]]
            documents |= {
                row.pop("id"): {key: value for key, value in row.items() if value is not None} for row in rows
            }
        return documents

    def get(self, path):
        status, text = http(self.server.url + path, headers={"authorization": f"Bearer {self.server.key}"})
        assert status == 200, text
        return json.loads(text)

    def send(self, method, path, body):
        request = urllib.request.Request(self.server.url + path, json.dumps(body).encode(), method=method)
        request.add_header("authorization", f"Bearer {self.server.key}")
        OPENER.open(request, timeout=90).close()

    def slots_and_publications(self):
        rows = self.sql("select pubname from pg_publication union all select slot_name from pg_replication_slots")
        return [name for (name,) in rows]

    def triggers_and_schemas(self):
        names = "select evtname from pg_event_trigger union all select nspname from pg_namespace"
        return [name for (name,) in self.sql(names) if name.startswith(("elacsym", "pg_items", "_pg_"))]

    def drop_trigger(self):
        self.sql(f"drop schema {self.triggers_and_schemas()[0]} cascade")

    def cursor(self, name="items"):
        return json.loads(self.get(f"/v2/namespaces/{name}/metadata")["positions"]["postgres"]["cursor"])

    def copy_name(self):
        return self.get("/v1/aliases/items")["namespace"]


def kill(process):
    process.kill()
    process.wait()


def await_line(process, part):
    eventually(lambda: part in process.log.read_text())


def metrics(address):
    lines = OPENER.open(f"http://{address}/metrics").read().decode().splitlines()
    return {line.split("{")[0]: float(line.split()[-1]) for line in lines if line[0] != "#"}
