"""Vector queries beside steady writes, on Elacsym and on PostgreSQL with pgvector's HNSW index, at equal recall."""

import contextlib
import importlib
import itertools
import os
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from vectors.datasets import K, Vectors
from vectors.loading import Batch
from vectors.report import table

from .arrivals import Connection, Reply, arrival_times, percentiles_ms, send_at, throughput
from .deployment import WARMUP_SECONDS, Deployment, connected
from .neighbours import HttpTarget, Send, Target, beside, steady_writers
from .states import QUERIES_PER_SECOND
from .workload import DIMENSIONS, Query

CONNECTIONS = 32
BUSY_CONNECTIONS = 8
DISTINCT_QUERIES = 10_000
EF_SEARCH = (20, 40, 60, 80, 120, 160, 240, 320, 480, 640, 1_000)
BINARY = 1
# Commits stay durable. The table and the index fit into the buffers, as our rows do into the cache.
SETTINGS = {"listen_addresses": "127.0.0.1", "unix_socket_directories": "", "shared_buffers": "4GB"}
SETTINGS |= {"maintenance_work_mem": "4GB", "max_wal_size": "8GB"}
TABLE = f"create table items (id uuid primary key, vector vector({DIMENSIONS}), text text, tenant text, number bigint)"
SEARCH = f"select id::text, text from items order by vector <=> $1 limit {K}"
UPSERT = """insert into items values (%s, %b, %s, %s, %s) on conflict (id) do update
set (vector, text, tenant, number) = (excluded.vector, excluded.text, excluded.tenant, excluded.number)"""


def packed(vector: Vectors) -> bytes:
    """Encodes a vector in pgvector's binary form."""
    return struct.pack(">HH", len(vector), 0) + vector.astype(">f4").tobytes()


class PackedVector(bytes):
    """A value that is sent as pgvector's type."""


@dataclass(frozen=True)
class Postgres:
    port: int

    def connect(self) -> Any:
        psycopg = importlib.import_module("psycopg")
        return psycopg.connect(host="127.0.0.1", port=self.port, user="bench", dbname="postgres", autocommit=True)

    @contextlib.contextmanager
    def writer(self) -> Iterator[Send]:
        with self.connect() as session:
            oid = session.execute("select 'vector'::regtype::oid").fetchone()[0]
            of_bytes = importlib.import_module("psycopg.types.string").BytesBinaryDumper
            session.adapters.register_dumper(PackedVector, type("VectorDumper", (of_bytes,), {"oid": oid}))

            def send(batch: Batch) -> None:
                vectors = [PackedVector(packed(vector)) for vector in batch["vector"]]
                columns = (batch["text"], batch["tenant"], batch["number"].tolist())
                # In the order of their ids, so that two writers cannot deadlock.
                rows = sorted(zip(map(uuid.UUID, batch["id"]), vectors, *columns, strict=True))
                with session.transaction():
                    session.cursor().executemany(UPSERT, rows)

            yield send


class PostgresConnection:
    """Runs a prepared search through libpq's asynchronous calls."""

    def __init__(self, postgres: Postgres, ef_search: int) -> None:
        self.session = postgres.connect()
        self.session.execute(f"set hnsw.ef_search = {ef_search}; set enable_seqscan = off")
        self.libpq = self.session.pgconn
        self.libpq.prepare(b"search", SEARCH.encode())

    def fileno(self) -> int:
        return int(self.libpq.socket)

    def send(self, request: bytes) -> None:
        self.libpq.send_query_prepared(b"search", [request], [BINARY])
        while self.libpq.flush():
            pass

    def receive(self) -> Reply | None:
        self.libpq.consume_input()
        if self.libpq.is_busy():
            return None
        result, *_ = iter(self.libpq.get_result, None)
        return Reply(not result.error_message, b" ".join(result.get_value(row, 0) for row in range(result.ntuples)))

    def close(self) -> None:
        self.session.close()


@contextlib.contextmanager
def running_postgres(programs: Path) -> Iterator[Postgres]:
    # PostgreSQL refuses to run as root.
    owner = "nobody" if os.geteuid() == 0 else None
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with tempfile.TemporaryDirectory() as home:
        if owner:
            shutil.chown(home, owner)

        def run(program: str, *arguments: str) -> None:
            command = [str(programs / program), "-D", f"{home}/data", *arguments]
            subprocess.run(command, user=owner, cwd=home, stdout=subprocess.DEVNULL, check=True)

        run("initdb", "-U", "bench", "-A", "trust", "-E", "UTF8", "--locale=C")
        with Path(home, "data/postgresql.conf").open("a") as file:
            file.writelines(f"{name} = '{value}'\n" for name, value in (SETTINGS | {"port": str(port)}).items())
        run("pg_ctl", "-l", f"{home}/log", "start")
        try:
            yield Postgres(port)
        finally:
            run("pg_ctl", "-m", "immediate", "stop")


def load(postgres: Postgres, deployment: Deployment) -> None:
    print("loading PostgreSQL", file=sys.stderr)
    with postgres.connect() as session:
        session.execute(f"create extension vector; {TABLE}; alter table items alter vector set storage plain")
        with postgres.writer() as send:
            for batch in deployment.workload.first_batches():
                send(batch)
        for statement in ("create index on items using hnsw (vector vector_cosine_ops)", "analyze", "checkpoint"):
            session.execute(statement)


def equal_setting(postgres: Postgres, deployment: Deployment, wanted_recall: float) -> tuple[int, float]:
    """Returns the least `ef_search` that reaches a recall, or else the greatest, and its recall."""
    requests = [packed(query.vector) for query in deployment.recall_queries()]
    for ef_search in EF_SEARCH:
        with contextlib.closing(PostgresConnection(postgres, ef_search)) as connection:
            samples = send_at([connection], requests, [0] * len(requests))
        recall = deployment.recall_of([sample.reply.body.decode().split() for sample in samples])
        if recall >= wanted_recall:
            break
    return ef_search, recall


@dataclass(frozen=True)
class Contender:
    name: str
    note: str
    recall: float
    p50_ms: float = 0
    p99_ms: float = 0
    rows_per_second: float = 0
    # A second, from clients at full speed.
    most_queries: float = 0
    rows_beside_most_queries: float = 0
    n_failed: int = 0


def contend(
    contender: Contender,
    deployment: Deployment,
    target: Target,
    connections: Sequence[Connection],
    encode: Callable[[Query], bytes],
    seconds: float,
) -> Contender:
    workload = deployment.workload
    count = round(seconds * QUERIES_PER_SECOND)
    queries = itertools.islice(workload.queries("peer", ["vector"]), count + DISTINCT_QUERIES)
    requests = [encode(query) for query in queries]
    further_requests = itertools.cycle(requests[count:])
    throughput(connections, further_requests, WARMUP_SECONDS)
    with beside(workload.shape, steady_writers(target, workload.shape.rows)) as first_work:
        samples = send_at(connections, requests[:count], arrival_times(QUERIES_PER_SECOND, count, workload.shape.seed))
    with beside(workload.shape, steady_writers(target, workload.shape.rows + first_work.rows)) as second_work:
        rate = throughput(connections[:BUSY_CONNECTIONS], further_requests, seconds / 2)
    p50, p99 = percentiles_ms(samples, 50, 99)
    return replace(
        contender,
        p50_ms=p50,
        p99_ms=p99,
        rows_per_second=first_work.rows / first_work.seconds,
        most_queries=rate,
        rows_beside_most_queries=second_work.rows / second_work.seconds,
        n_failed=sum(not sample.reply.is_success for sample in samples),
    )


def measure(deployment: Deployment, programs: Path, seconds: float) -> list[Contender]:
    with deployment.serve() as server, connected(server, CONNECTIONS) as connections:
        own = Contender("Elacsym", "also indexes the texts", deployment.recall(server))
        own = contend(own, deployment, HttpTarget(server.port), connections, Query.body, seconds)
    with running_postgres(programs) as postgres, contextlib.ExitStack() as stack:
        load(postgres, deployment)
        ef_search, recall = equal_setting(postgres, deployment, own.recall)
        sessions = [PostgresConnection(postgres, ef_search) for _ in range(CONNECTIONS)]
        for session in sessions:
            stack.callback(session.close)
        theirs = Contender("pgvector", f"ef_search {ef_search}", recall)
        theirs = contend(theirs, deployment, postgres, sessions, lambda query: packed(query.vector), seconds)
    return [own, theirs]


def describe(contenders: Sequence[Contender], n_rows: int) -> str:
    head = ["", "recall@10", "p50 ms", "p99 ms", "rows a second", "most queries a second", "rows a second then"]
    lines = []
    for one in contenders:
        figures = [one.p50_ms, one.p99_ms, one.rows_per_second, one.most_queries, one.rows_beside_most_queries]
        cells = [f"{figure:,.1f}" for figure in figures]
        lines.append([one.name, f"{one.recall:.3f}", *cells, str(one.n_failed), one.note])
    legend = f"Vector queries among {n_rows:,} rows, beside steady writes."
    return f"{legend}\n\n{table([*head, 'failed', ''], lines, 1)}"
