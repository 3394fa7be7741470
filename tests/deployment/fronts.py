"""HAProxy from the shipped file, and a name server that stands in for those of Kubernetes and Docker."""

import csv
import socket
import struct
import threading
from socketserver import BaseRequestHandler, UDPServer

import grpc
from processes import ROOT, eventually, free_address, http

HAPROXY_CONFIG = ROOT / "deploy/haproxy/haproxy.cfg"
# Lets a server without API keys answer through a proxy.
BEHIND_PROXY = {"ELACSYM_SERVER__ALLOWED_HOSTS": "*"}
TYPE_A = 1


def grpc_is_serving(address, metadata=None):
    """Calls the health service, whose messages are too small to need generated code."""
    with grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
        return channel.unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=30, metadata=metadata) == b"\x08\x01"


class Lookup(BaseRequestHandler):
    def handle(self):
        query, channel = self.request
        labels, at = [], 12
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode())
            at += 1 + length
        (kind,) = struct.unpack_from("!H", query, at + 1)
        hosts = self.server.hosts.get(".".join(labels), []) if kind == TYPE_A else []
        header = query[:2] + struct.pack("!5H", 0x8180, 1, len(hosts), 0, 0)
        # 0xC00C points to the name in the question.
        records = [struct.pack("!3HIH", 0xC00C, TYPE_A, 1, 1, 4) + socket.inet_aton(host) for host in hosts]
        channel.sendto(header + query[12 : at + 5] + b"".join(records), self.client_address)


class NameServer(UDPServer):
    """Answers with the IPv4 addresses that `hosts` lists for a name."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Lookup)
        self.hosts, self.address = {}, f"127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()


class HAProxy:
    def __init__(self, processes, dns, variables, config=HAPROXY_CONFIG):
        variables = {"HTTP_BIND": free_address(), "STATUS_BIND": free_address(), "NAMESERVER": dns.address} | variables
        # -dW makes a warning an error.
        processes.run(["haproxy", "-c", "-dW", "-f", config], variables)
        self.process = processes.start(["haproxy", "-db", "-f", config], variables)
        self.address, self.grpc = variables["HTTP_BIND"], variables.get("GRPC_BIND")
        self.url, self.status = f"http://{self.address}", f"http://{variables['STATUS_BIND']}"

    def servers(self, protocol="http"):
        rows = csv.DictReader(http(f"{self.status}/stats;csv")[1].splitlines())
        return [row for row in rows if row["# pxname"] == f"{protocol}_servers" and row["svname"] != "BACKEND"]

    def wait_for(self, count):
        """Waits until exactly so many servers get requests."""

        def counts():
            protocols = ["http", "grpc"] if self.grpc else ["http"]
            return {sum(row["status"].startswith("UP") for row in self.servers(name)) for name in protocols}

        eventually(lambda: counts() == {count})

    def requests(self, protocol="http"):
        """Counts the requests so far, by the address of the server."""
        return {row["addr"]: int(row["stot"]) for row in self.servers(protocol) if row["addr"]}

    def receiver(self, call, protocol="http"):
        """Makes a call, which must return something true, and returns the address of the one server that got it."""
        # A request that is still closing would count as load.
        eventually(lambda: all(row["scur"] == "0" for row in self.servers(protocol)))
        before = self.requests(protocol)
        assert call()
        (address,) = [address for address, count in self.requests(protocol).items() if count > before[address]]
        return address

    def write(self, namespace, id=1):
        return http(f"{self.url}/v2/namespaces/{namespace}", {"upsert_rows": [{"id": id}]})[0]

    def placement(self):
        """Writes to many namespaces, and returns the server of each."""
        names = [f"tenant-{n}" for n in range(40)]
        return {name: self.receiver(lambda name=name: self.write(name) == 200) for name in names}
