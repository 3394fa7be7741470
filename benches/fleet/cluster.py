"""Servers on one remote store, the links between them, and HAProxy in front."""

import asyncio
import contextlib
import os
import socket
import subprocess
import tempfile
import urllib.request
from collections.abc import Iterator, Mapping
from pathlib import Path

from vectors.processes import wait_until
from vectors.proxy import Proxy
from vectors.remote import Remote, remote_copy
from vectors.server import Server

HAPROXY = Path(__file__).parents[2] / "deploy/haproxy/haproxy.cfg"
READ_DELAY_SECONDS = 0.02
WRITE_DELAY_SECONDS = 0.05
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])


def metric(server: Server, prefix: str) -> float:
    """Sums the series that begin with a prefix."""
    with OPENER.open(f"http://127.0.0.1:{server.port}/metrics") as answer:
        lines = answer.read().decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(prefix))


@contextlib.contextmanager
def remote_store(source: str = "") -> Iterator[Remote]:
    with tempfile.TemporaryDirectory() as empty, remote_copy(source or empty, READ_DELAY_SECONDS) as remote:
        remote.proxy.write_delay_seconds = WRITE_DELAY_SECONDS
        yield remote


class Link(Proxy):
    """The way by which other servers reach one. While it is cut, calls are held, and they arrive late."""

    is_cut = False

    async def delay(self, request: bytes) -> None:
        while self.is_cut:
            await asyncio.sleep(0.05)


class Cluster(contextlib.ExitStack):
    def __init__(
        self, binary: str, remote: Remote, size: int, settings: Mapping[str, str], has_links: bool = False
    ) -> None:
        super().__init__()
        self.binary, self.url, self.settings = binary, remote.url, {**remote.settings, **settings}
        self.ports = [free_port() for _ in range(size)]
        self.links = [self.enter_context(contextlib.closing(Link(port, 0))) for port in self.ports if has_links]
        self.servers = [self.start(number) for number in range(size)]
        self.balancers = self.enter_context(contextlib.ExitStack())

    def start(self, number: int) -> Server:
        link = {"fleet.advertise_port": str(self.links[number].port)} if self.links else {}
        behind_proxy = {"server.allowed_hosts": "*"}
        server = Server(self.binary, self.url, self.settings | link | behind_proxy, self.ports[number])
        return self.enter_context(server)

    def wait_until_connected(self) -> None:
        connected = 'elacsym_fleet_servers{status="Connected"}'
        wait_until(lambda: all(metric(server, connected) == len(self.servers) for server in self.servers))

    def cut(self, numbers: range) -> None:
        """Lets no server reach these, and mends the other links."""
        for number, link in enumerate(self.links):
            link.is_cut = number in numbers

    def balancer(self, is_round_robin: bool, shift: int = 0) -> int:
        """Starts HAProxy and returns its port. With a `shift`, it replaces the others, and hashes names elsewhere."""
        if shift:
            self.balancers.close()
        configuration = HAPROXY.read_text()
        if is_round_robin:
            before, after = configuration.split("balance hash var(txn.namespace)")
            configuration = f"{before}balance roundrobin{after}"
        path = Path(self.enter_context(tempfile.TemporaryDirectory())) / "haproxy.cfg"
        path.write_text(configuration)
        ports = {"HTTP_BIND": free_port(), "STATUS_BIND": free_port()}
        ports |= {f"HTTP_SERVER_{number + 1}": self.ports[(number + shift) % len(self.ports)] for number in range(3)}
        environment = os.environ | {name: f"127.0.0.1:{port}" for name, port in ports.items()}
        command = ["haproxy", "-q", "-db", "-f", str(path)]
        process = self.balancers.enter_context(subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL))
        self.balancers.callback(process.kill)
        wait_until(lambda: OPENER.open(f"http://127.0.0.1:{ports['HTTP_BIND']}/ready").read())
        return ports["HTTP_BIND"]

    def total(self, prefix: str) -> float:
        return sum(metric(server, prefix) for server in self.servers if server.process.poll() is None)
