"""One namespace, in this process or on a server, with the same JSON and the same exceptions."""

import os
import threading
import uuid
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from .._database import Database, Location, Settings, to_url
from .._errors import APIError, APITimeoutError, from_response
from .._requests import escape

if TYPE_CHECKING:
    import turbopuffer

API_KEY_VARIABLE = "ELACSYM_API_KEY"


def is_http(url: str) -> bool:
    return url.lower().startswith(("http://", "https://"))


class Connection:
    """Opens its database or client when first used, so that building or loading a pipeline needs no store."""

    def __init__(self, location: Location | Database, namespace: str, api_key: str | None, settings: Settings) -> None:
        self.shared_database = location if isinstance(location, Database) else None
        self.url = location.url if isinstance(location, Database) else to_url(location)
        if settings and (self.shared_database or is_http(self.url)):
            raise ValueError("`settings` apply to a directory or bucket, not to a server or an open database")
        self._namespace = namespace
        self._path = f"namespaces/{escape(namespace)}"
        self._api_key = api_key
        self._settings = settings
        self._client: Database | turbopuffer.Turbopuffer | None = None
        self._lock = threading.Lock()

    def __deepcopy__(self, memo: object) -> "Connection":
        # A copy of a pipeline or an index uses the same data, even that of `memory://`.
        return self

    @property
    def client(self) -> "Database | turbopuffer.Turbopuffer":
        with self._lock:
            if self._client is None:
                self._client = self.shared_database or self._open()
            return self._client

    def _open(self) -> "Database | turbopuffer.Turbopuffer":
        if not is_http(self.url):
            return Database(self.url, self._settings)
        import turbopuffer

        # Without a key and a region, the client would take those that the environment has for turbopuffer itself.
        api_key = self._api_key or os.environ.get(API_KEY_VARIABLE) or "none"
        return turbopuffer.Turbopuffer(base_url=self.url + "{region}", region="", api_key=api_key, telemetry=False)

    def close(self) -> None:
        """Closes what this connection opened. The next call opens it again."""
        with self._lock:
            client, self._client = self._client, None
        if client is not None and client is not self.shared_database:
            client.close()

    def schema(self) -> dict[str, Any]:
        return self._request("GET", f"/v1/{self._path}/schema")

    def delete_namespace(self) -> None:
        self._request("DELETE", f"/v2/{self._path}")

    def query(self, **body: Any) -> dict[str, Any]:
        client = self.client
        if not isinstance(client, Database):
            return self._request("POST", f"/v2/{self._path}/query", body)
        namespace = client.namespace(self._namespace)
        return (namespace.multi_query(**body) if "queries" in body else namespace.query(**body)).to_dict()

    def write(self, **body: Any) -> dict[str, Any]:
        client = self.client
        if isinstance(client, Database):
            return client.namespace(self._namespace).write(**body).to_dict()
        # The client retries. Without a key, a repeated insert would take its own rows for duplicates.
        return self._request("POST", f"/v2/{self._path}", body, {"Idempotency-Key": str(uuid.uuid4())})

    def _request(
        self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None
    ) -> dict[str, Any]:
        client = self.client
        response: Any
        if isinstance(client, Database):
            response = client.request(method, path, body)
            return dict(response)
        import turbopuffer

        try:
            if method == "POST":
                response = client.post(path, cast_to=object, body=body, options={"headers": headers or {}})
            else:
                response = (client.get if method == "GET" else client.delete)(path, cast_to=object)
        except turbopuffer.APIStatusError as error:
            if isinstance(error.body, dict):
                raise from_response(error.status_code, error.response.content) from error
            raise APIError(f"expected a response of Elacsym, found status {error.status_code}") from error
        except turbopuffer.APITimeoutError as error:
            raise APITimeoutError("the server did not answer in time") from error
        except turbopuffer.APIConnectionError as error:
            raise APIError(f"cannot reach the server: {error.__cause__}") from error
        return dict(response)
