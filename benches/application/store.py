"""Elacsym's store: loaded once, and then only copied, so that every state starts from the same files."""

import contextlib
import os
import shutil
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from vectors.processes import Build, folder_bytes, wait_idle
from vectors.server import ADMIN, Server

from .queries import Workload
from .writers import blocks_of, write

# Many queries without a write would else start a merge in the middle of the rounds.
NO_MERGES = {"compaction.enabled": "false"}


@dataclass(frozen=True)
class Store:
    binary: str
    folder: Path
    settings: Mapping[str, str]

    def serve(self, url: str | Path, settings: Mapping[str, str]) -> Server:
        return Server(self.binary, url, {**settings, **self.settings})

    @contextlib.contextmanager
    def serve_copy(self, settings: Mapping[str, str]) -> Iterator[Server]:
        with tempfile.TemporaryDirectory() as copy:
            shutil.copytree(self.folder, copy, dirs_exist_ok=True)
            # Else the kernel writes the copy out during the rounds.
            os.sync()
            with self.serve(copy, settings) as server:
                yield server

    def load(self, workload: Workload) -> Build:
        """Upserts the rows, flushes them, and waits for the merges and indexes that are due."""
        with self.serve(self.folder, {}) as server:
            write(server.port, workload.rows, blocks_of(0, workload.count))
            server.client.reconnect()
            server.client.ask("POST", f"{ADMIN}/flush")
            server.finish_index()
            wait_idle(server.process, server.claimed)
            cpu, peak, segments = server.cpu_seconds(), server.peak_mib(), server.stats()["segments"]
        assert segments["rows"] == workload.count, segments
        note = f"segments: {segments['count']}; {folder_bytes(self.folder) / 1e6:,.0f} MB with the log and history"
        return Build("Elacsym", cpu, peak, segments["document_bytes"] + segments["index_bytes"], note)
