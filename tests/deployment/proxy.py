"""A proxy that gives a real S3 server the quirks of other stores."""

import threading
import time
import uuid
from collections import Counter
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

KEY, SECRET = "tester", "tester-secret"


def error(status, code, **headers):
    return (
        status,
        {name.replace("_", "-"): value for name, value in headers.items()},
        f"<Error><Code>{code}</Code></Error>".encode(),
    )


class Request(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self):
        self.body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.is_create = "if-none-match" in self.headers
        self.server.seen.append((self.command, self.path, self.headers))
        status, headers, body = self.server.quirk(self) or self.forward()
        self.send_response(status)
        for name, value in headers.items():
            if name.lower() not in ("content-length", "transfer-encoding", "date", "server", "connection"):
                self.send_header(name, value)
        self.send_header("content-length", len(body))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_DELETE = answer

    def forward(self, method=None, signed=True):
        """Asks the real server. The bucket is public, so that a request can lose its condition with its signature."""
        connection = HTTPConnection(self.server.upstream, timeout=30)
        try:
            connection.request(
                method or self.command, self.path, None if method else self.body, dict(self.headers) if signed else {}
            )
            answer = connection.getresponse()
            return answer.status, dict(answer.headers), answer.read()
        finally:
            connection.close()

    def date_time_string(self, timestamp=None):
        return super().date_time_string(self.server.now())

    def log_message(self, *_):
        pass


class Proxy(ThreadingHTTPServer):
    """Forwards each request, unless `quirk` answers it."""

    request_queue_size = 128

    def __init__(self, upstream):
        super().__init__(("127.0.0.1", 0), Request)
        self.upstream, self.seen, self.quirk = upstream, [], lambda request: None
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.settings = {
            "ELACSYM_STORAGE__URL": f"s3://test/{uuid.uuid4()}",
            "ELACSYM_STORAGE__ENDPOINT": self.url,
            "ELACSYM_STORAGE__ALLOW_HTTP": "true",
            "ELACSYM_STORAGE__ACCESS_KEY_ID": KEY,
            "ELACSYM_STORAGE__SECRET_ACCESS_KEY": SECRET,
            "ELACSYM_STORAGE__INSTANCE_METADATA": "false",
        }
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def now(self):
        """The time in the `Date` of a response."""
        return time.time()


class OneWriteASecond:
    """Answers 429 within a second of a key's last change, as Google Cloud Storage and R2 may."""

    def __init__(self):
        self.lock, self.changed, self.throttled = threading.Lock(), {}, []

    def __call__(self, request):
        if request.command == "GET":
            return None
        with self.lock:
            if time.monotonic() < self.changed.get(request.path, float("-inf")) + 1:
                self.throttled.append(request.path)
                return error(429, "SlowDown")
            self.changed[request.path] = time.monotonic()


class RateLimit:
    """Answers the requests beyond so many in a second with `SlowDown`."""

    def __init__(self, per_second):
        self.lock, self.per_second, self.counts = threading.Lock(), per_second, Counter()

    def __call__(self, request):
        second = int(time.monotonic())
        with self.lock:
            self.counts[second] += 1
            return self.counts[second] > self.per_second and error(503, "SlowDown")


def ignores_conditions(request):
    return request.is_create and request.forward(signed=False)


def checks_then_writes(request):
    if request.is_create and request.forward("HEAD", signed=False)[0] == 404:
        time.sleep(0.1)
        return request.forward(signed=False)


def lacks_conditions(request):
    return request.is_create and error(501, "NotImplemented")
