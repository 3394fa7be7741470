"""A client of several servers, which keeps connections and retries as applications do."""

import json
import random
import threading
import time
import uuid
from collections import defaultdict
from http.client import HTTPConnection, HTTPException

RETRY_SECONDS = 60
# Bounded, so that the open files of a server do not record the client's largest burst.
IDLE_CONNECTIONS_MAX = 2
# Far below `server.idle_timeout`, so that no request meets a connection that the server is closing.
IDLE_SECONDS_MAX = 20
NEW_CONNECTION_SHARE = 0.1


class Client:
    def __init__(self, servers):
        self.urls = [server.url for server in servers]
        self.retries = []
        self.lock = threading.Lock()
        self.idle_connections = defaultdict(list)

    def call(self, method, path, body=None, url=None, status_if_repeated=None):
        """Returns the answer of a random server, or of the one at `url`.

        A request without idempotency names in `status_if_repeated` the refusal that means an earlier attempt worked.
        """
        headers = {"content-type": "application/json", "idempotency-key": str(uuid.uuid4())}
        data = None if body is None else json.dumps(body)
        deadline = time.monotonic() + RETRY_SECONDS
        failed_url = None
        pause = 0.05
        while True:
            target = url or random.choice([other for other in self.urls if other != failed_url])
            try:
                status, text = self.send(target, method, path, data, headers)
            except (OSError, HTTPException) as error:
                status = type(error).__name__
                text = str(error)
            if status == 200 or (failed_url and status == status_if_repeated):
                return json.loads(text)
            failure = f"{time.strftime('%X')} {method} {target}{path}: {status} {text}"
            is_passing = status in (429, 503) or isinstance(status, str)
            assert is_passing and time.monotonic() < deadline, failure
            self.retries.append((status, failure))
            failed_url = target
            time.sleep(pause)
            pause = min(2 * pause, 2)

    def write(self, namespace, body, **options):
        return self.call("POST", f"/v2/namespaces/{namespace}", body, **options)

    def query(self, namespace, body, **options):
        return self.call("POST", f"/v2/namespaces/{namespace}/query", body, **options)

    def send(self, url, method, path, data, headers):
        connection = self.take_connection(url)
        try:
            connection.request(method, path, data, headers)
            answer = connection.getresponse()
            text = answer.read().decode()
        except BaseException:
            connection.close()
            raise
        self.return_connection(url, connection)
        return answer.status, text

    def take_connection(self, url):
        with self.lock:
            while self.idle_connections[url]:
                connection, idle_since = self.idle_connections[url].pop(0)
                if time.monotonic() - idle_since < IDLE_SECONDS_MAX and random.random() > NEW_CONNECTION_SHARE:
                    return connection
                connection.close()
        return HTTPConnection(url.removeprefix("http://"), timeout=90)

    def return_connection(self, url, connection):
        with self.lock:
            if len(self.idle_connections[url]) < IDLE_CONNECTIONS_MAX:
                self.idle_connections[url].append((connection, time.monotonic()))
            else:
                connection.close()
