"""A receiver of OTLP over HTTP and gRPC, made of OpenTelemetry's own Python definitions of the protocol."""

import gzip
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import grpc
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as messages
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2_grpc as service


def attributes(owner):
    return {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in owner.attributes}


class Request(BaseHTTPRequestHandler):
    def do_POST(self):
        assert self.path == "/v1/traces"
        body = self.rfile.read(int(self.headers["content-length"]))
        body = gzip.decompress(body) if self.headers["content-encoding"] == "gzip" else body
        self.server.collector.receive(messages.ExportTraceServiceRequest.FromString(body), self.headers)
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


class Collector(service.TraceServiceServicer):
    def __enter__(self):
        self.spans = []
        self.http = ThreadingHTTPServer(("127.0.0.1", 0), Request)
        self.http.collector = self
        threading.Thread(target=self.http.serve_forever, args=(0.05,), daemon=True).start()
        self.grpc = grpc.server(ThreadPoolExecutor(1))
        service.add_TraceServiceServicer_to_server(self, self.grpc)
        self.ports = {"http/protobuf": self.http.server_port, "grpc": self.grpc.add_insecure_port("127.0.0.1:0")}
        self.grpc.start()
        return self

    def __exit__(self, *_):
        self.http.shutdown()
        self.http.server_close()
        self.grpc.stop(0).wait()

    def settings(self, protocol="http/protobuf"):
        return {
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{self.ports[protocol]}",
            "OTEL_EXPORTER_OTLP_PROTOCOL": protocol,
        }

    def Export(self, request, context):
        self.receive(request, dict(context.invocation_metadata()))
        return messages.ExportTraceServiceResponse()

    def receive(self, request, headers):
        self.headers = headers
        for batch in request.resource_spans:
            self.resource = attributes(batch.resource)
            self.spans += [span for scope in batch.scope_spans for span in scope.spans]

    def named(self, name):
        return [span for span in self.spans if span.name == name]

    def paths(self, trace_id):
        """Lists the spans of a trace by their path from its one root."""
        spans = {span.span_id: span for span in self.spans if span.trace_id == trace_id}
        (root,) = [span for span in spans.values() if span.parent_span_id not in spans]

        def path(span):
            return "" if span is root else f"{path(spans[span.parent_span_id])}/{span.name}"

        return {path(span) for span in spans.values()}
