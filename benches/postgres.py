"""The copy of a table beside the import of its rows, a large transaction, and the lag: benches/run postgres FOLDER URL

FOLDER is the set `passages-256` of docs/testing.md. URL names an empty database on this machine, with
`wal_level = logical` and a `max_slot_wal_keep_size`. Needs `psql` and `pgbench`.
"""

import argparse
import json
import os
import random
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from vectors.processes import cpu_seconds, memory, wait_idle
from vectors.server import ADMIN, NAME, NAMESPACE, Server

TABLE = "bench_items"
SCHEMA = {"id": "uint", "tenant": "string", "price": "float", "at": "datetime"}
SCHEMA_OF_TEXT = {"text": {"type": "string", "full_text_search": True}}
RATE = 1_000
LAG_SECONDS = 30


def sql(url: str, statement: str) -> str:
    return subprocess.run(["psql", url, "-XAtqc", statement], check=True, stdout=subprocess.PIPE, text=True).stdout


def fill(url: str, folder: Path, n_rows: int, file: Path) -> None:
    """Makes the table, whose texts repeat if there are fewer passages than rows, and a CSV file of it."""
    passages = (folder / "passages.txt").read_text().splitlines()
    draws = random.Random(1)
    with file.open("w") as out:
        out.write("id,tenant,price,at,text\n")
        for id in range(n_rows):
            text = passages[id % len(passages)].replace('"', '""').replace("\0", "")
            at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(1.7e9 + 30 * id))
            out.write(f'{id},t{draws.randrange(500)},{draws.randrange(100_000) / 100},{at},"{text}"\n')
    sql(url, f"create table {TABLE} (id int8 primary key, tenant text, price float8, at timestamptz, text text)")
    sql(url, f"\\copy {TABLE} from '{file}' csv header")
    sql(url, f"vacuum analyze {TABLE}")


def finish(server: Server) -> float:
    server.client.reconnect()
    server.client.ask("POST", f"{ADMIN}/flush")
    server.finish_index()
    wait_idle(server.process, server.claimed)
    return server.cpu_seconds()


def import_file(binary: str, home: str, file: Path) -> float:
    with Server(binary, f"{home}/imported") as server:
        flags = [f"--url=127.0.0.1:{server.port}", f"--schema={json.dumps(SCHEMA | SCHEMA_OF_TEXT)}"]
        before = os.times()
        subprocess.run([binary, "import", NAME, file, *flags], check=True)
        after = os.times()
        return finish(server) + after.children_user + after.children_system - sum(before[2:4])


def await_position(server: Server, lsn: str) -> None:
    body = json.dumps({"rank_by": ["id", "asc"], "limit": 1, "consistency": {"postgres_lsn": lsn}})
    deadline = time.monotonic() + 1_800
    while True:
        try:
            server.client.reconnect()
            server.client.ask("POST", f"{NAMESPACE}/query", body)
            return
        except AssertionError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def measure_lag(server: Server, url: str, n_rows: int, script: Path) -> str:
    """Beside the load, times queries from a commit to the answer that shows it."""
    script.write_text(f"\\set id random(0, {n_rows - 1})\nupdate {TABLE} set price = price + 1 where id = :id;\n")
    flags = ["-n", "-c4", f"-R{RATE}", f"-T{LAG_SECONDS}", "-f", str(script), url]
    waits = []
    with subprocess.Popen(["pgbench", *flags], stdout=subprocess.PIPE, text=True) as load:
        while load.poll() is None:
            time.sleep(0.1)
            lsn = sql(url, "select pg_current_wal_lsn()").strip()
            began = time.monotonic()
            await_position(server, lsn)
            waits.append(1e3 * (time.monotonic() - began))
        rate = float(load.communicate()[0].split("tps = ")[1].split()[0])
    centiles = statistics.quantiles(waits, n=100, method="inclusive")
    return (
        f"At {rate:,.0f} transactions a second, a query waits {centiles[49]:.0f} ms, and {centiles[98]:.0f} ms at p99."
    )


def follow(given: argparse.Namespace, home: str, import_seconds: float) -> None:
    url, newest = given.url, "select pg_current_wal_insert_lsn()"
    with Server(given.server, f"{home}/followed") as server:
        command = [given.server, "follow", url, f"--table={TABLE}", f"-n{NAME}", f"--url=127.0.0.1:{server.port}"]
        follower = subprocess.Popen([*command, "--search=text"])
        try:
            await_position(server, sql(url, newest).strip())
            seconds = finish(server) + cpu_seconds(follower)
            ratio = seconds / import_seconds
            print(
                f"{given.rows:,} rows: {seconds:.1f} s of CPU to copy, {import_seconds:.1f} s to import: {ratio:.2f}."
            )
            print(measure_lag(server, url, given.rows, Path(home, "update.sql")), flush=True)
            sql(url, f"update {TABLE} set price = price + 1")
            began = time.monotonic()
            await_position(server, sql(url, newest).strip())
            print(
                f"A transaction of all rows takes {time.monotonic() - began:.0f} s. The peaks of memory are "
                f"{memory(follower.pid, 'VmHWM'):,.0f} MiB in the follower, and {server.peak_mib():,.0f} in the server."
            )
            subprocess.run([*command, "--search=text", "--verify"], check=True)
        finally:
            follower.terminate()
            follower.wait()
            subprocess.run([*command, "--stop"], check=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="postgres", description=__doc__)
    parser.add_argument("server", metavar="SERVER", help="the release binary")
    parser.add_argument("folder", metavar="FOLDER", type=Path)
    parser.add_argument("url", metavar="URL")
    parser.add_argument("--rows", type=int, default=1_000_000, help="(%(default)s)")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as home:
        file = Path(home, "rows.csv")
        fill(given.url, given.folder, given.rows, file)
        try:
            follow(given, home, import_file(given.server, home, file))
        finally:
            sql(given.url, f"drop table {TABLE}")


if __name__ == "__main__":
    main()
