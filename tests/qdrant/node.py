"""A server with both of Qdrant's listeners."""

import json
from http.client import HTTPConnection

from processes import BINARY, OPERATOR_KEY, Server
from qdrant_client import QdrantClient

LISTENERS = ["--set=qdrant.listen=127.0.0.1:0", "--set=qdrant.grpc_listen=127.0.0.1:0"]


class Node(Server):
    def __init__(self, processes, *flags):
        super().__init__(processes.start([BINARY, "serve", "--listen=127.0.0.1:0", *LISTENERS, *flags]), OPERATOR_KEY)
        self.port = self.find_port("Qdrant's REST")
        self.grpc_port = self.find_port("Qdrant's gRPC")

    def client(self, is_grpc, key=None, **options):
        return QdrantClient(
            "127.0.0.1",
            port=self.port,
            grpc_port=self.grpc_port,
            prefer_grpc=is_grpc,
            https=False,
            api_key=key,
            timeout=60,
            check_compatibility=False,
            **options,
        )

    def send(self, method, path, body=None, **headers):
        """Returns the status and the reply. Bytes are sent as they are."""
        connection = HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
            connection.request(method, path, data, {"content-type": "application/json", "api-key": self.key} | headers)
            reply = connection.getresponse()
            return reply.status, json.loads(reply.read())
        finally:
            connection.close()

    def call(self, method, path, body=None):
        """Returns the result of a call below the collection `books`."""
        status, reply = self.send(method, f"/collections/books{path}", body)
        assert status == 200, (reply, body)
        return reply["result"]
