"""A server with all its listeners and a memory limit, and what Linux tells about its process."""

import hashlib
import os
import re
from pathlib import Path

from example import Example
from processes import BINARY, Server, eventually
from transports import KEY, sender

IS_PROMPT = os.environ.get("ELACSYM_TEST_PROMPT") == "1"
LIMIT_MIB = 1_024
SHORT_TIMEOUT_SECONDS = 2
LONG_TIMEOUT_SECONDS = 300
# A fault ends the server at twice its limit, and leaves the machine alone.
CAPPED = ["sh", "-c", f'ulimit -c 0 && ulimit -d {2 * LIMIT_MIB * 1_024} && exec "$@"', "sh"]
# The server has an event loop for each core, and another namespace is queried on all of them.
CORES = sorted(os.sched_getaffinity(0))[:2]
PINNED = ["taskset", "--cpu-list", ",".join(map(str, CORES))]


class Node:
    """Keeps its store across restarts."""

    def __init__(self, processes):
        self.processes = processes
        self.process = None
        self.timeout_seconds = None

    def serve(self, timeout_seconds):
        """Starts the server, unless it runs with this timeout."""
        if self.process and self.is_alive() and self.timeout_seconds == timeout_seconds:
            return
        if self.process:
            self.kill()
        settings = {
            "auth.key_digests": f"root:{hashlib.sha256(KEY.encode()).hexdigest()}",
            # A change of keys or aliases waits this long for other servers.
            "auth.refresh": "100ms",
            "backup.url": self.processes.folder / "backups",
            # A demoted tenant would never finish on a machine without an idle core.
            "compute.fairness": str(IS_PROMPT).lower(),
            "compute.threads": 2,
            "memory.limit": f"{LIMIT_MIB}MiB",
            "qdrant.grpc_listen": "127.0.0.1:0",
            "qdrant.listen": "127.0.0.1:0",
            "server.mcp": "read_write",
            "server.request_timeout": f"{timeout_seconds}s",
            # This build begins seconds after its write, and would count for another request.
            "vector_index.min_rows": 100_000,
        }
        flags = ["--listen=127.0.0.1:0", "--grpc-port=0", f"--storage-url={self.processes.folder / 'store'}"]
        flags += [f"--set={key}={value}" for key, value in settings.items()]
        self.timeout_seconds = timeout_seconds
        self.process = self.processes.start([*CAPPED, *PINNED, BINARY, "serve", *flags])
        server = Server(self.process)
        self.url = server.url
        self.port = server.find_port("listening")
        self.grpc_port = server.find_port("(?<!'s )gRPC")
        self.qdrant_port = server.find_port("Qdrant's REST")
        self.qdrant_grpc_port = server.find_port("Qdrant's gRPC")

    def prepare(self, protocol, route, body, namespace):
        """Sends a request that must succeed. On busy cores it may time out, and have its effect all the same."""
        send = sender(self, Example(protocol, route, body), namespace)
        status, reply = send()
        if status == 503:
            status, reply = eventually(lambda: (answer := send())[0] != 503 and answer, LONG_TIMEOUT_SECONDS)
            if status in (400, 404, 409):
                return
        assert status < 300, f"{route}: {status} {reply}"

    def is_alive(self):
        return self.process.poll() is None

    def kill(self):
        self.process.kill()
        self.process.wait()

    def file(self, name):
        return Path(f"/proc/{self.process.pid}/{name}")

    def cpu_seconds(self):
        """The load of the machine does not stretch this time."""
        fields = self.file("stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def is_idle(self):
        """Whether no thread runs or waits for a core."""
        for task in self.file("task").iterdir():
            try:
                if ") R " in (task / "stat").read_text():
                    return False
            except (FileNotFoundError, ProcessLookupError):
                continue
        return True

    def reset_peak(self):
        self.file("clear_refs").write_text("5")

    def peak_mib(self):
        """0 for a process that has just ended."""
        found = re.search(r"VmHWM:\s+(\d+)", self.file("status").read_text())
        return int(found[1]) // 1_024 if found else 0
