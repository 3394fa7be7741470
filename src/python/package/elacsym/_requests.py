"""Calls of the HTTP API's routes, inside this process."""

import json
import time
import urllib.parse
from typing import Any

from . import _native
from ._errors import APITimeoutError, from_response

POLL_SECONDS = 0.2


def escape(segment: object) -> str:
    text = urllib.parse.quote(str(segment), safe="")
    if not text:
        raise ValueError("expected a name, found empty text")
    return text


def with_query(path: str, **parameters: object) -> str:
    pairs = {name: str(value).lower() if isinstance(value, bool) else value for name, value in parameters.items()}
    query = urllib.parse.urlencode({name: value for name, value in pairs.items() if value is not None})
    return f"{path}?{query}" if query else path


def without_none(**fields: object) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value is not None}


def call(native: _native.Database, method: str, path: str, body: object = None, timeout: float | None = None) -> Any:
    """Returns the body of the response, and raises that of an error."""
    status, text = native.request(method, path, body, timeout)
    if status >= 400:
        raise from_response(status, text)
    return json.loads(text) if text else {}


def complete(native: _native.Database, namespace: str, path: str, body: object, timeout: float | None) -> Any:
    """Posts a long operation, and waits for its result."""
    began = time.monotonic()
    response = call(native, "POST", path, body, timeout)
    if response.get("status") != "running":
        return response
    operation = f"/v1/namespaces/{escape(namespace)}/operations/{escape(response['token'])}"
    while (response := call(native, "GET", operation))["status"] == "running":
        if timeout is not None and time.monotonic() - began > timeout:
            raise APITimeoutError(
                f"the operation did not end within {timeout} s: it goes on while the database is open"
            )
        time.sleep(POLL_SECONDS)
    result = response["result"]
    if "error" in result:
        raise from_response(result["error"]["status_code"], json.dumps(result["error"]["detail"]))
    return result.get("success", result)
