"""The shipped nginx file, Node's client, TLS, and the flags that choose ports and stores."""

import os
import ssl
import urllib.request

import grpc
import pytest
from clients import BY_ID, ROOT, Node, document, fails, grpc_address
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import HealthStub
from processes import BINARY, WITH_KEYS, Server, eventually, free_address

DEFAULT_ADDRESS = "127.0.0.1:50051"


def test_node_client_loads_queries_and_reads_an_error(processes, server):
    packages = {"ELACSYM_TEST_NODE": os.environ["ELACSYM_TEST_NODE"]}
    processes.run(["node", ROOT / "tests/protocols/node/client.mjs", server.address], packages)
    assert len(server.documents("node")) == 3


def check_calls_over_tls(server, address, certificate):
    server.channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(certificate.read_bytes()))
    grpc.channel_ready_future(server.channel).result(60)
    documents = [document(id, text="x" * 3_000) for id in range(500)]
    seq = server.call("BulkLoad", [{"namespace": "books", "documents": documents}]).seq
    assert len(server.documents("books")) == 500
    assert next(server.call("FollowChanges", {"namespace": "books", "since": {"seq": seq}})).next_since.seq >= seq
    with fails("UNAUTHENTICATED", "unauthenticated"):
        server.with_key("wrong").documents("books")
    with fails("INVALID_ARGUMENT", "invalid_request", "é"):
        server.call("Query", {"namespace": "books", "query": BY_ID | {"filters": {"sql": f'"{"é" * 9_000}" = 1'}}})


def test_grpc_uses_the_certificate_of_the_server(processes, certificate):
    server = Node(processes, WITH_KEYS, "--set=tls.cert=cert.pem", "--set=tls.key=key.pem")
    with pytest.raises(grpc.RpcError):
        server.call("ListNamespaces", {})
    check_calls_over_tls(server, server.address, certificate)


def test_nginx_example_ends_tls_for_grpc_and_http(processes, certificate):
    server, address = Node(processes, WITH_KEYS), free_address()
    block = (ROOT / "deploy/nginx/elacsym.conf").read_text()
    block = block.replace("listen 443", f"listen {address}").replace("/etc/nginx/tls", str(processes.folder))
    block = block.replace(DEFAULT_ADDRESS, server.address).replace("http://127.0.0.1:3000", server.url)
    folders = "".join(f"{name}_temp_path {name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    start = "user root; daemon off; master_process off; pid nginx.pid; events {}"
    (processes.folder / "nginx.conf").write_text(f"{start} http {{ access_log off; {folders} {block} }}")
    processes.start(["nginx", "-p", processes.folder, "-c", "nginx.conf", "-e", "stderr"])
    check_calls_over_tls(server, address, certificate)
    assert "elacsym.v1.SearchService" in processes.run(["grpcurl", "-cacert", certificate, address, "list"])
    context = ssl.create_default_context(cafile=certificate)
    assert urllib.request.urlopen(f"https://{address}/ready", context=context).status == 200


def test_either_protocol_can_be_turned_off(processes):
    only_grpc = processes.start([BINARY, "serve", "--no-http", "--grpc-port=0"])
    address = grpc_address(only_grpc)
    assert HealthStub(grpc.insecure_channel(address)).Check(HealthCheckRequest()).status == HealthCheckResponse.SERVING
    assert "listening on" not in only_grpc.log.read_text()
    processes.run([BINARY, "health", "--set=server.http=false", f"--set=server.grpc={address}"])
    assert "gRPC: cannot listen" in processes.refusal({"ELACSYM_SERVER__GRPC": address})
    for flags in ([], ["--no-grpc", "--grpc-port=0"]):
        server = Server(processes.start([BINARY, "serve", "--http-port=0", *flags]))
        server.write(1)
        assert "gRPC" not in server.log()


def test_store_flags_of_vecstore_win_over_its_variable_which_never_moves_a_server(processes):
    for flags, variable, folder in [
        ([], "a", "a"),
        (["-d", "b", "--debug"], "unused", "b"),
        (["--namespaces", "--namespace-root", "c"], "unused", "c"),
        (["--set=storage.url=d"], "unused", "d"),
        ([], "", "elacsym-data"),
        ([], "unused", "elacsym-data"),
    ]:
        server = Node(processes, *flags, environment={"DB_PATH": variable})
        server.write(1)
        assert (processes.folder / folder).is_dir() and not (processes.folder / "unused").exists()
        eventually(lambda log=server.log, flags=flags: ("DEBUG" in log()) == ("--debug" in flags), seconds=10)
