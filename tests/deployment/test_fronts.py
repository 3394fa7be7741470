"""HAProxy and nginx from the files in deploy/, in front of real servers."""

import json
import re
import signal
import ssl
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPSConnection

import grpc
import pytest
from fronts import BEHIND_PROXY, HAPROXY_CONFIG, HAProxy, grpc_is_serving
from processes import ROOT, eventually, free_address, http
from proxy import Proxy, Request

NGINX_CONFIG = (ROOT / "deploy/nginx/elacsym.conf").read_text()
BY_ID = {"rank_by": ["id", "asc"], "limit": 10}


@pytest.fixture
def settings():
    return BEHIND_PROXY


@pytest.fixture
def servers(processes, settings):
    started = [processes.serve({"ELACSYM_SERVER__GRPC": "0"} | settings) for _ in range(3)]
    return {server.url.removeprefix("http://"): server for server in started}


def grpc_address(server):
    return eventually(lambda: re.search(r"gRPC on (\S+)\n", server.log()))[1]


@pytest.fixture
def haproxy(processes, dns, servers):
    variables = {"GRPC_BIND": free_address()}
    for n, (address, server) in enumerate(servers.items(), 1):
        variables |= {f"HTTP_SERVER_{n}": address, f"GRPC_SERVER_{n}": grpc_address(server)}
    # By name, as in Compose.
    dns.hosts["third"] = ["127.0.0.1"]
    variables["HTTP_SERVER_3"] = variables["HTTP_SERVER_3"].replace("127.0.0.1", "third")
    front = HAProxy(processes, dns, variables)
    front.wait_for(3)
    return front


def follow(connection):
    body = json.dumps({"since": {"seq": 0}, "follow": True, "limit": 10})
    connection.request("POST", "/v2/namespaces/books/query", body, {"accept": "text/event-stream"})
    feed = connection.getresponse()
    assert feed.status == 200, feed.read()
    return (json.loads(line[5:]).get("id") for line in feed if line.startswith(b"data:"))


def test_namespace_sticks_to_one_server_on_every_route_and_over_grpc(haproxy, servers):
    placement = haproxy.placement()
    assert set(placement.values()) == set(servers)
    for name, address in placement.items():
        for path, body in [
            (f"/v2/namespaces/{name}/query", BY_ID),
            (f"/v1/namespaces/{name}/documents/1", None),
            (f"/v1/admin/namespaces/{name}/stats", None),
            (f"/v1/stats?namespace={name}", None),
        ]:
            assert haproxy.receiver(lambda path=path, body=body: http(haproxy.url + path, body)[0] == 200) == address
        found = haproxy.receiver(lambda name=name: grpc_is_serving(haproxy.grpc, [("elacsym-namespace", name)]), "grpc")
        assert found == grpc_address(servers[address])


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "paused"])
def test_only_the_namespaces_of_a_dead_server_move(haproxy, servers, fault):
    before = haproxy.placement()
    dead = before["tenant-0"]
    servers[dead].process.send_signal(fault)
    haproxy.wait_for(2)
    after = haproxy.placement()
    moved = {name for name in before if after[name] != before[name]}
    assert moved == {name for name in before if before[name] == dead}
    assert {after[name] for name in moved} == set(servers) - {dead}
    if fault == signal.SIGSTOP:
        servers[dead].process.send_signal(signal.SIGCONT)
        haproxy.wait_for(3)
        assert haproxy.placement() == before


def test_refused_connection_is_retried_until_it_reaches_the_last_server(haproxy, servers):
    names = haproxy.placement()
    for server in list(servers.values())[:2]:
        server.process.kill()
        server.process.wait()
    assert {haproxy.write(name, 2) for name in names} == {200}


@pytest.mark.parametrize("answer, status", [(None, 502), (503, 503)])
def test_write_that_reached_a_server_is_not_repeated(processes, dns, answer, status):
    writes = []

    class FailingWrite(Request):
        def do_POST(self):
            writes.append(self.path)
            self.close_connection = True
            if answer:
                self.send_error(answer)

    with Proxy(None) as server:
        server.RequestHandlerClass, server.quirk = FailingWrite, lambda request: (200, {}, b"")
        front = HAProxy(processes, dns, {f"HTTP_SERVER_{n}": f"127.0.0.1:{server.server_port}" for n in (1, 2, 3)})
        front.wait_for(3)
        # Without a body: HAProxy can repeat only a request that has arrived whole.
        found, _ = send(lambda: HTTPConnection(front.address, timeout=30), "POST", "/v1/namespaces/books/undo")
        assert (found, len(writes)) == (status, 1)
        server.shutdown()


def test_busy_namespace_spills_to_other_servers(haproxy):
    home = haproxy.receiver(lambda: haproxy.write("books") == 200)
    with ExitStack() as stack:
        for _ in range(12):
            follow(stack.enter_context(closing(HTTPConnection(haproxy.address, timeout=30))))
        loads = {row["addr"]: int(row["scur"]) for row in haproxy.servers()}
    assert sum(loads.values()) == 12
    assert loads[home] == max(loads.values()) == 12 / 3 * 1.5


def test_haproxy_without_servers_is_alive_but_not_ready(haproxy, servers):
    assert http(f"{haproxy.status}/ready")[0] == 200
    for server in servers.values():
        server.stop()
    haproxy.wait_for(0)
    assert [http(haproxy.status + path)[0] for path in ("/livez", "/ready")] == [200, 503]


def test_haproxy_names_its_missing_variables(processes, dns):
    assert "set POOL_NAME" in processes.run(["haproxy", "-c", "-f", HAPROXY_CONFIG], {"NAMESERVER": dns.address}, 1)


def start_nginx(processes, url, grpc_target):
    """Puts nginx before HAProxy or a server, and returns a maker of connections to it."""
    options = "req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
    processes.run(["openssl", *options.split(), "-keyout", "key.pem", "-out", "cert.pem"])
    address = free_address()
    block = NGINX_CONFIG.replace("listen 443", f"listen {address}").replace("/etc/nginx/tls", str(processes.folder))
    block = block.replace("http://127.0.0.1:3000", url).replace("127.0.0.1:50051", grpc_target)
    folders = "".join(f"{name}_temp_path {name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    start = "user root; daemon off; master_process off; pid nginx.pid; events {}"
    (processes.folder / "nginx.conf").write_text(f"{start} http {{ access_log off; {folders} {block} }}")
    processes.start(["nginx", "-p", processes.folder, "-c", "nginx.conf", "-e", "stderr"])
    context = ssl.create_default_context(cafile=processes.folder / "cert.pem")
    return lambda: HTTPSConnection(address, timeout=30, context=context)


@pytest.fixture(params=["haproxy", "nginx"])
def connect(request, processes, haproxy):
    def directly():
        return HTTPConnection(haproxy.address, timeout=30)

    connect = start_nginx(processes, haproxy.url, haproxy.grpc) if request.param == "nginx" else directly
    eventually(lambda: send(connect, "GET", "/ready")[0] == 200)
    return connect


def send(connect, *request):
    with closing(connect()) as connection:
        connection.request(*request)
        answer = connection.getresponse()
        return answer.status, answer.read().decode()


@pytest.mark.parametrize(
    "connect, signature", [("haproxy", "administrative rules"), ("nginx", "nginx")], indirect=["connect"]
)
def test_front_refuses_the_calls_between_servers(connect, signature, haproxy):
    before = haproxy.requests()
    for path in ("/internal/write", "//internal/write", "/%69nternal/write"):
        status, page = send(connect, "POST", path)
        assert status == 403 and signature in page
    assert haproxy.requests() == before
    assert send(connect, "POST", "/v2/namespaces/internal", '{"upsert_rows": [{"id": 1}]}')[0] == 200


@pytest.mark.parametrize("settings", [{}])
def test_server_without_keys_refuses_what_either_front_passes_on(processes, haproxy, servers):
    assert haproxy.write("books") == 403
    with pytest.raises(grpc.RpcError, match="from a proxy"):
        grpc_is_serving(haproxy.grpc)
    server = next(iter(servers.values()))
    connect = start_nginx(processes, server.url, grpc_address(server))
    status, text = eventually(lambda: send(connect, "GET", "/v1/admin/keys"))
    assert status == 403 and "from a proxy" in text


def test_front_passes_bulk_loads_feeds_and_websockets(connect, haproxy):
    rows = (json.dumps({"id": id, "text": "x" * 3_000}).encode() + b"\n" for id in range(1_000))
    assert send(connect, "POST", "/v1/namespaces/large/bulk", rows, {"content-type": "application/x-ndjson"})[0] == 200
    assert send(connect, "GET", "/v1/namespaces/large/documents/999")[0] == 200

    assert haproxy.write("books", 1) == 200
    with closing(connect()) as connection:
        ids = follow(connection)
        assert 1 in ids
        assert haproxy.write("books", 2) == 200
        assert 2 in ids

    upgrade = {"connection": "Upgrade", "upgrade": "websocket", "sec-websocket-version": "13"}
    upgrade["sec-websocket-key"] = "A" * 22 + "=="
    assert send(connect, "GET", "/v1/namespaces/books/query/stream", None, upgrade)[0] == 101
