"""Sends an example by its protocol. Each function returns a status of HTTP, and the ends of the reply."""

import csv
import io
import json
import socket
import struct
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlencode

import grpc as grpcio
from example import NAMESPACE, NEW_NAME
from google.protobuf.wrappers_pb2 import StringValue
from messages import METHODS, encode

KEY = "operator-key"
# Only a server that hangs without computing meets this time.
PATIENCE_SECONDS = 600
KEPT_BYTES = 400
GRPC_STATUSES = {
    "INVALID_ARGUMENT": 400,
    "FAILED_PRECONDITION": 400,
    "OUT_OF_RANGE": 400,
    "PERMISSION_DENIED": 403,
    "NOT_FOUND": 404,
    "ALREADY_EXISTS": 409,
    "ABORTED": 409,
    "RESOURCE_EXHAUSTED": 413,
    "UNAVAILABLE": 503,
    "DEADLINE_EXCEEDED": 503,
}
# The methods that `proto/` does not describe, with the tag of the one text in their requests.
STANDARD_METHODS = {
    "/grpc.health.v1.Health/Check": b"\x0a",
    "/grpc.health.v1.Health/Watch": b"\x0a",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo": b"\x22",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": b"\x22",
}
ENDLESS_METHODS = ("FollowChanges", "Watch")


def sender(node, example, namespace):
    """Returns a function that sends the request. Encoding comes first, so that its time is not the server's."""
    text = json.dumps(example.body, separators=(",", ":"))
    text = text.replace(NAMESPACE, namespace).replace(NEW_NAME, f"{namespace}-new")
    names = {"ns": namespace, "name": namespace, "id": "p1", "token": "absent", "item": "1"}
    if "/iceberg/" in example.route:
        names["name"] = "default"
    if example.route.endswith(("/index/{item}", "/vectors/{item}")):
        names["item"] = "text" if "/index/" in example.route else "added" if example.body else "sparse"
    return PROTOCOLS[example.protocol](node, example.route.format(**names), text)


def connect(port):
    connection = HTTPConnection("127.0.0.1", port, timeout=PATIENCE_SECONDS)
    connection.connect()
    return connection


def exchange(port, route, text, headers=None):
    with closing(connect(port)) as connection:
        return exchange_on(connection, route, text, headers)


def exchange_on(connection, route, text, headers=None):
    method, path = route.split()
    data = None if text == "null" else text.encode()
    if data and method in ("GET", "DELETE"):
        path = f"{path}?{urlencode(json.loads(text), doseq=True)}"
        data = None
    headers = {"authorization": f"Bearer {KEY}", "content-type": "application/json"} | (headers or {})
    connection.request(method, path, data, headers)
    reply = connection.getresponse()
    beginning = reply.read(KEPT_BYTES)
    end = b""
    while chunk := reply.read(1 << 20):
        end = (end + chunk)[-KEPT_BYTES:]
    return reply.status, (beginning + end).decode(errors="replace")


def http(node, route, text):
    return lambda: exchange(node.port, route, text)


def qdrant(node, route, text):
    return lambda: exchange(node.qdrant_port, f"{route}?wait=true" if text != "null" else route, text)


def events(node, route, text):
    return lambda: exchange(node.port, route, text, {"accept": "text/event-stream"})


def ndjson(node, route, text):
    lines = "\n".join(json.dumps(row, separators=(",", ":")) for row in json.loads(text))
    return lambda: exchange(node.port, route, lines, {"content-type": "application/x-ndjson"})


def table(node, route, text):
    rows = json.loads(text)
    lines = io.StringIO()
    writer = csv.DictWriter(lines, list(rows[0]), extrasaction="ignore")
    writer.writeheader()
    writer.writerows(rows)
    return lambda: exchange(node.port, route, lines.getvalue(), {"content-type": "text/csv"})


def mcp(node, tool, text):
    call = f'{{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{{"name":"{tool}","arguments":{text}}}}}'

    def send():
        status, reply = exchange(node.port, "POST /mcp", call, {"accept": "application/json, text/event-stream"})
        has_failed = status == 200 and ('"isError":true' in reply or '"error":{' in reply)
        return (status_of_error(reply) if has_failed else status), reply

    return send


def status_of_error(text):
    """For the protocols whose errors have no status."""
    return 500 if "internal" in text.lower() else 503 if "timed out" in text else 400


def websocket(node, route, text):
    handshake = (
        f"{route} HTTP/1.1\r\nHost: 127.0.0.1:{node.port}\r\nAuthorization: Bearer {KEY}\r\nConnection: Upgrade\r\n"
        "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    )
    # A mask of zeros leaves the text as it is.
    frame = struct.pack("!BBQI", 0x81, 0xFF, len(text), 0) + text.encode()

    def send():
        with socket.create_connection(("127.0.0.1", node.port), PATIENCE_SECONDS) as connection:
            connection.sendall(handshake.encode())
            stream = connection.makefile("rb")
            status = int(stream.readline().split()[1])
            if status != 101:
                return status, "the handshake was refused"
            while stream.readline().strip():
                pass
            connection.sendall(frame)
            return read_messages(stream)

    return send


def read_messages(stream):
    while True:
        opcode, length = struct.unpack("BB", stream.read(2))
        if length >= 126:
            length = int.from_bytes(stream.read(2 if length == 126 else 8), "big")
        message = stream.read(length).decode(errors="replace")
        if opcode & 0xF == 8:
            return 413, f"closed: {message}"
        if '"complete":true' in message:
            return 200, message[:KEPT_BYTES]
        if '"error":' in message:
            return status_of_error(message), message[:KEPT_BYTES]


def grpc(node, route, text):
    if route in METHODS:
        message = encode(route, text)
    else:
        message = STANDARD_METHODS[route] + StringValue(value=json.loads(text)).SerializeToString()[1:]
    port = node.qdrant_grpc_port if route.startswith("/qdrant.") else node.grpc_port
    options = [("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1)]

    def send():
        with grpcio.insecure_channel(f"127.0.0.1:{port}", options) as channel:
            # On the wire, every kind of method is a pair of streams.
            replies = channel.unary_stream(route)(message, PATIENCE_SECONDS, [("authorization", f"Bearer {KEY}")])
            try:
                for _ in replies:
                    if route.endswith(ENDLESS_METHODS):
                        break
            except grpcio.RpcError as error:
                return GRPC_STATUSES.get(error.code().name, 500), f"{error.code().name}: {error.details():.400}"
            return 200, ""

    return send


PROTOCOLS = {protocol.__name__: protocol for protocol in (http, qdrant, events, ndjson, table, mcp, websocket, grpc)}
