"""Exceptions. Those with a status have the names of the turbopuffer client's."""

import json
from typing import Any


class Error(Exception):
    """The base of all exceptions of Elacsym."""


class ClosedError(Error):
    """The database was closed."""


class ForkError(Error):
    """The database was opened by the parent of this process."""


class APIError(Error):
    """A call has failed."""


class APITimeoutError(APIError, TimeoutError):
    """A call has outlasted its `timeout`. A change may still take effect."""


class APIStatusError(APIError):
    """A call was refused or has failed, as it would with `status_code` over HTTP."""

    def __init__(self, status_code: int, body: dict[str, Any]) -> None:
        # With both arguments, the exception can be pickled on its way from a worker process.
        super().__init__(status_code, body)
        self.status_code = status_code
        self.body = body
        error = body.get("error", "")
        # The Iceberg catalog has its message one level down.
        self.message: str = error["message"] if isinstance(error, dict) else error
        self.type: str = body.get("type", "")
        """The stable error code, as listed in `docs/errors.md`."""
        self.details: dict[str, str] = body.get("details", {})

    def __str__(self) -> str:
        return self.message


class BadRequestError(APIStatusError):
    """A value is invalid. Nothing has changed."""


class AuthenticationError(APIStatusError):
    """A key is missing or unknown."""


class PermissionDeniedError(APIStatusError):
    """The call is not allowed, as in a suspended namespace."""


class NotFoundError(APIStatusError):
    """A namespace, snapshot or document does not exist."""


class ConflictError(APIStatusError):
    """The call contradicts the current state."""


class UnprocessableEntityError(APIStatusError):
    """An argument has the wrong shape. Nothing has changed."""


class RateLimitError(APIStatusError):
    """A quota or a memory budget is used up."""


class InternalServerError(APIStatusError):
    """The store or the engine has failed. No acknowledged write is lost."""


CLASSES: dict[int, type[APIStatusError]] = {
    400: BadRequestError,
    401: AuthenticationError,
    403: PermissionDeniedError,
    404: NotFoundError,
    409: ConflictError,
    422: UnprocessableEntityError,
    429: RateLimitError,
}


def from_response(status_code: int, body: str | bytes) -> APIStatusError:
    """The exception for an error response."""
    default = InternalServerError if status_code >= 500 else APIStatusError
    return CLASSES.get(status_code, default)(status_code, json.loads(body))
