"""Elacsym's store: loaded once, and then only copied, so that every state starts from the same files."""

import contextlib
import itertools
import json
import os
import shutil
import statistics
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from application.asking import is_cached
from application.kept import kept
from vectors.datasets import K
from vectors.processes import Build, folder_bytes, wait_idle, wait_until
from vectors.remote import minio_copy, settings_for
from vectors.server import ADMIN, NAMESPACE, Server

from .arrivals import Connection, HttpConnection, throughput
from .neighbours import HttpTarget
from .workload import Query, Shape, Workload

STORES = ("directory", "minio")
# So that the kept store has only its live files.
NO_HISTORY = {"retention.history": "0s", "gc.interval": "1s"}
RECALL_QUERIES = 100
WARMUP_SECONDS = 4
WARMUP_QUERIES = 2_000
TRUTH_FILE = "nearest.json"


@dataclass(frozen=True)
class Deployment:
    binary: str
    folder: Path
    store: str
    settings: Mapping[str, str]
    workload: Workload

    def load(self) -> Build:
        """Upserts the rows, and waits for the merges and the index."""
        with Server(self.binary, self.folder / "store", NO_HISTORY) as server:
            with HttpTarget(server.port).writer() as send:
                for batch in self.workload.first_batches():
                    send(batch)
            server.client.reconnect()
            server.client.ask("POST", f"{ADMIN}/flush")
            server.finish_index()
            (self.folder / TRUTH_FILE).write_text(json.dumps(self.workload.nearest_ids(self.recall_queries())))
            wait_idle(server.process, server.claimed)
            return Build("Elacsym", server.cpu_seconds(), server.peak_mib(), folder_bytes(self.folder))

    def recall_queries(self) -> list[Query]:
        return list(itertools.islice(self.workload.queries("recall", ["vector"]), RECALL_QUERIES))

    def recall_of(self, found_ids: Sequence[Sequence[str]]) -> float:
        pairs = zip(found_ids, json.loads((self.folder / TRUTH_FILE).read_text()), strict=True)
        return statistics.fmean(len(set(found) & set(nearest)) / K for found, nearest in pairs)

    def recall(self, server: Server) -> float:
        server.client.reconnect()
        answers = [server.client.ask("POST", f"{NAMESPACE}/query", query.body()) for query in self.recall_queries()]
        return self.recall_of([[row["id"] for row in answer["rows"]] for answer in answers])

    @contextlib.contextmanager
    def serve(self) -> Iterator[Server]:
        """Starts a server on a copy of the store, and warms it up."""
        with contextlib.ExitStack() as stack:
            settings = dict(self.settings)
            if self.store == "minio":
                url = "s3://bench"
                settings |= settings_for(stack.enter_context(minio_copy(str(self.folder / "store"))))
            else:
                url = stack.enter_context(tempfile.TemporaryDirectory(dir=self.folder.parent))
                # No object is ever changed in place.
                shutil.copytree(self.folder / "store", url, copy_function=os.link, dirs_exist_ok=True)
            os.sync()
            server = stack.enter_context(Server(self.binary, url, settings))
            # A clean shutdown may flush, and the copy is of no more use.
            stack.callback(server.process.kill)
            self.warm_up(server)
            yield server

    def warm_up(self, server: Server) -> None:
        wait_until(lambda: is_cached(server))
        bodies = [query.body() for query in itertools.islice(self.workload.queries("warm-up"), WARMUP_QUERIES)]
        with connected(server, 4) as connections:
            throughput(connections, itertools.cycle(bodies), WARMUP_SECONDS)
        wait_idle(server.process, server.claimed)
        # The warm-up has filled the disk cache. The kernel would write those pages during the first state.
        os.sync()


def loaded_deployment(binary: str, home: Path, shape: Shape, store: str, settings: Mapping[str, str]) -> Deployment:
    """Loads the rows into a folder below `home`, unless an earlier run has left them there."""
    folder = home / f"service-{shape.folder.resolve().name}-{shape.rows}-rows-seed-{shape.seed}"
    deployment = Deployment(binary, folder, store, settings, Workload(shape))
    kept(folder, deployment.load)
    return deployment


@contextlib.contextmanager
def connected(server: Server, count: int) -> Iterator[list[Connection]]:
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(contextlib.closing(HttpConnection(server.port))) for _ in range(count)]
