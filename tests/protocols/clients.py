"""A server, and its calls over HTTP, gRPC and MCP."""

import contextlib
import json
import re
import urllib.error
import urllib.request
from pathlib import Path

import grpc
import pytest
from elacsym.v1 import admin_pb2, search_pb2
from google.protobuf.message_factory import GetMessageClass
from processes import BINARY, OPENER, OPERATOR_KEY, Server, eventually
from vecstore import vecstore_pb2

ROOT = Path(__file__).parents[2]
SERVICES = {
    "": search_pb2.DESCRIPTOR.services_by_name["SearchService"],
    "Admin.": admin_pb2.DESCRIPTOR.services_by_name["AdminService"],
    "VecStore.": vecstore_pb2.DESCRIPTOR.services_by_name["VecStoreService"],
    "VecStoreAdmin.": vecstore_pb2.DESCRIPTOR.services_by_name["VecStoreAdminService"],
}
METHODS = {prefix + method.name: method for prefix, service in SERVICES.items() for method in service.methods}
BY_ID = {"rank_by": {"sort": {"keys": [{"attribute": "id"}]}}, "limit": 10_000, "include_all_attributes": True}


def grpc_address(process):
    return eventually(lambda: re.search(r"gRPC on (\S+)\n", process.log.read_text()))[1]


class Node(Server):
    """A server on the store in the folder of `processes`."""

    def __init__(self, processes, *flags, environment=None):
        command = [BINARY, "serve", "--http-port=0", "--grpc-port=0", *flags]
        super().__init__(processes.start(command, environment), OPERATOR_KEY)
        self.address = grpc_address(self.process)
        self.channel = grpc.insecure_channel(self.address)

    def http(self, method, path, body=None, **headers):
        """Returns the status and the text of a response."""
        headers = {"authorization": f"Bearer {self.key}", "content-type": "application/json"} | headers
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        try:
            with OPENER.open(
                urllib.request.Request(self.url + path, data, headers, method=method), timeout=60
            ) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def get(self, path):
        return json.loads(self.http("GET", path)[1])

    def stub(self, name):
        """Returns a method, which takes dictionaries or bytes for messages."""
        method = METHODS[name]
        kind = "_".join(
            "stream" if streams else "unary" for streams in (method.client_streaming, method.server_streaming)
        )
        request = GetMessageClass(method.input_type)
        return getattr(self.channel, kind)(
            f"/{method.containing_service.full_name}/{method.name}",
            lambda fields: fields if isinstance(fields, bytes) else request(**fields).SerializeToString(),
            GetMessageClass(method.output_type).FromString,
        )

    def call(self, name, request, /, timeout=60, compression=None, **metadata):
        metadata = [(key.replace("_", "-"), text) for key, text in metadata.items()]
        metadata.append(("authorization", f"Bearer {self.key}"))
        request = iter(request) if METHODS[name].client_streaming else request
        return self.stub(name)(request, timeout=timeout, compression=compression, metadata=metadata)

    def documents(self, namespace):
        return [row_json(row) for row in self.call("Query", {"namespace": namespace, "query": BY_ID}).results[0].rows]

    def mcp(self, message, **headers):
        return self.http("POST", "/mcp", message, **headers)


@contextlib.contextmanager
def fails(code, error_type, text=""):
    with pytest.raises(grpc.RpcError) as caught:
        yield caught
    error = caught.value
    found = (error.code().name, dict(error.trailing_metadata()).get("elacsym-error-type"))
    assert found == (code, error_type) and text in error.details(), error.details()


def value_message(value):
    if value is None:
        return {}
    if isinstance(value, list):
        return {"list_value": {"values": [value_message(item) for item in value]}}
    if isinstance(value, dict):
        return {"object_value": {"fields": {name: value_message(item) for name, item in value.items()}}}
    kind = {bool: "bool", int: "int", float: "float", str: "string", bytes: "bytes"}[type(value)]
    return {"uint_value" if kind == "int" and value >= 2**63 else f"{kind}_value": value}


def id_message(id):
    return {"text" if isinstance(id, str) else "number": id}


def document(id, vector=(), **attributes):
    attributes = {name: value_message(value) for name, value in attributes.items()}
    return {"id": id_message(id), "vector": vector, "attributes": attributes}


def value_json(value):
    match value.WhichOneof("kind"):
        case None:
            return None
        case "list_value":
            return [value_json(item) for item in value.list_value.values]
        case "vector_value":
            return list(value.vector_value.values)
        case "object_value":
            return fields_json(value.object_value.fields)
        case kind:
            return getattr(value, kind)


def fields_json(fields):
    return {name: value_json(value) for name, value in fields.items()}


def row_json(row):
    vector = {"vector": list(row.vector)} if row.vector else {}
    return {"id": value_json(row.id), **vector, **fields_json(row.attributes)}
