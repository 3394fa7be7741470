"""Opening a database, and serving it."""

import os
import pathlib
from collections.abc import Iterator, Mapping
from typing import Any, Self

from . import _native, _requests
from ._namespace import Namespace
from .results import NamespacePage

Location = str | os.PathLike[str]
Settings = Mapping[str, Any] | None


def to_url(location: Location) -> str:
    """The URL of a store, which for a directory means the same in any process."""
    text = os.fspath(location)
    if not text:
        raise ValueError("expected a directory or a URL such as s3://bucket/prefix, found empty text")
    return text if "://" in text else pathlib.Path(text).expanduser().resolve().as_uri()


def flatten(name: str, value: object) -> Iterator[tuple[str, str]]:
    """Turns settings, nested as in a configuration file or not, into `section.key` and its text."""
    if isinstance(value, list | tuple) and any(isinstance(item, Mapping) for item in value):
        value = dict(enumerate(value))
    if isinstance(value, Mapping):
        for key, item in value.items():
            yield from flatten(f"{name}.{key}" if name else key, item)
    elif isinstance(value, list | tuple):
        yield name, ",".join(map(str, value))
    elif value is not None:
        yield name, str(value).lower() if isinstance(value, bool) else str(value)


class Database:
    """An open directory or bucket, which servers and other processes may use too. Safe to share between threads."""

    def __init__(self, location: Location, settings: Settings = None) -> None:
        self.url = to_url(location)
        self._native = _native.Database([*dict(flatten("", settings)).items(), ("storage.url", self.url)])

    def __repr__(self) -> str:
        return f"Database({self.url!r})"

    def __reduce__(self) -> tuple[Any, ...]:
        raise TypeError(
            "an open database cannot be sent to another process: send its `url`, and call elacsym.open() there"
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stops the background work. Acknowledged writes are durable without it."""
        self._native.close()

    def namespace(self, namespace: str) -> Namespace:
        return Namespace(self._native, namespace)

    def namespaces(
        self, *, prefix: str | None = None, cursor: str | None = None, page_size: int | None = None
    ) -> NamespacePage:
        def fetch(cursor: str | None) -> Any:
            path = _requests.with_query("/v1/namespaces", prefix=prefix, cursor=cursor, page_size=page_size)
            return self.request("GET", path)

        return NamespacePage(fetch, cursor)

    def aliases(self) -> dict[str, str]:
        """The namespace that each alias stands for."""
        pages = [self.request("GET", "/v1/aliases")]
        while cursor := pages[-1].get("next_cursor"):
            pages.append(self.request("GET", _requests.with_query("/v1/aliases", cursor=cursor)))
        return {alias["name"]: alias["namespace"] for page in pages for alias in page["aliases"]}

    def set_alias(self, alias: str, namespace: str, *, if_namespace: str | None = None) -> str | None:
        """Creates an alias, or switches it for all processes at once. Returns the namespace that it stood for."""
        body = {"namespace": namespace, "if_namespace": if_namespace}
        previous: str | None = self.request("PUT", f"/v1/aliases/{_requests.escape(alias)}", body).get(
            "previous_namespace"
        )
        return previous

    def delete_alias(self, alias: str) -> None:
        self.request("DELETE", f"/v1/aliases/{_requests.escape(alias)}")

    def request(self, method: str, path: str, body: object = None, *, timeout: float | None = None) -> Any:
        """Calls any route of the HTTP API that answers in JSON, without a network, and returns the body."""
        return _requests.call(self._native, method.upper(), path, body, timeout)


def open(location: Location, settings: Settings = None) -> Database:
    """Opens a directory, or a URL such as `s3://bucket/prefix` or `memory://`.

    `settings` has the keys of a server's configuration, such as `{"storage.region": "eu-central-1"}`.
    """
    return Database(location, settings)


class Server:
    """The HTTP API and the console on threads of this process, on the loopback interface. It accepts any key."""

    def __init__(self, database: Database, port: int) -> None:
        self.database = database
        """The same data, without HTTP."""
        self._native = database._native.serve(port)
        self.port = self._native.port
        self.url = f"http://127.0.0.1:{self.port}"

    def __repr__(self) -> str:
        return f"Server({self.url!r})"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._native.close()
        self.database.close()
        running_servers.discard(self)


# A server must not stop because its caller kept only the URL.
running_servers: set[Server] = set()


def serve(location: Location = "memory://", settings: Settings = None, *, port: int = 0) -> Server:
    """Starts a server, by default an empty one in memory on a free port. It runs until it is closed."""
    database = Database(location, settings)
    try:
        server = Server(database, port)
    except BaseException:
        database.close()
        raise
    running_servers.add(server)
    return server
