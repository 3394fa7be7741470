"""An upper bound on the cost of the replication status, whose reports the servers also need to follow each other."""

import json
import time

from vectors.report import table
from vectors.server import NAMESPACE

from .cluster import Cluster, remote_store

SECONDS = 20
NAMESPACES = 20


def measure(binary: str) -> None:
    lines = []
    with remote_store() as remote, Cluster(binary, remote, 3, {}) as cluster:
        cluster.wait_until_connected()
        for server in cluster.servers:
            for number in range(NAMESPACES):
                server.client.ask("POST", f"{NAMESPACE}-{number}", json.dumps({"upsert_rows": [{"id": 0}]}))
        for name, is_polled in (("nobody reads it", False), ("read from each server every second", True)):
            start = [server.cpu_seconds() for server in cluster.servers]
            for _ in range(SECONDS):
                for server in cluster.servers if is_polled else ():
                    server.client.ask("GET", "/v1/admin/replication")
                time.sleep(1)
            seconds = max(server.cpu_seconds() - began for server, began in zip(cluster.servers, start, strict=True))
            lines.append([name, f"{100 * seconds / SECONDS:.2f}"])
    print(table([f"the status of {NAMESPACES} followed namespaces", "all CPU of a server, % of a core"], lines, 1))
