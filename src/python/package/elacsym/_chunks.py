"""Documents as the rows of their chunks."""

import json
import os
import sys
import warnings
from collections.abc import Mapping, Sequence
from typing import Any

from . import _native, _requests
from ._namespace import Namespace

# With -P, no file of the current folder can pass for a module.
PROGRAM = [sys.executable, "-P", "-m", "elacsym"]


class Chunker:
    """Cuts documents into chunks, as `elacsym import` does. Safe to share between threads.

    With a `namespace`, chunks also fit the tokens of `model`, by default that of the namespace's `text`. `convert`
    maps extensions, or "scan", to a program that prints their text: `{"odt": ["pandoc", "-t", "markdown", "{}"]}`.
    """

    def __init__(
        self,
        namespace: Namespace | None = None,
        *,
        model: str | None = None,
        chunk_size: int | None = None,
        chunk_overlap: int | None = None,
        convert: Mapping[str, Sequence[str]] | None = None,
        encoding: str | None = None,
        read_timeout: int | None = None,
    ) -> None:
        if model is not None and namespace is None:
            raise ValueError("`model`: expected a `namespace` too, whose database has that model")
        if any(isinstance(words, str) for words in (convert or {}).values()):
            raise TypeError("`convert`: expected a list of a program and its arguments, found a str")
        limits = None if namespace is None else model_input(namespace, model)
        converters = [(extensions, list(words)) for extensions, words in (convert or {}).items()]
        self._native = _native.Chunker((chunk_size, chunk_overlap), limits, PROGRAM, converters, encoding, read_timeout)

    def file(self, path: str | os.PathLike[str], *, source: str | None = None) -> list[dict[str, Any]]:
        """The rows of a file, for `write` or `load`. Raises `BadRequestError` with the reason if it cannot be read."""
        name = source or os.fsencode(path).decode(errors="backslashreplace")
        os.stat(path)  # For the usual error of a missing file.
        return rows_of(name, self._native.file(path, name))

    def text(self, text: str, source: str) -> list[dict[str, Any]]:
        """The rows of a text. The extension of `source` tells Markdown and source code from plain text."""
        return rows_of(source, self._native.text(text, source))


def model_input(namespace: Namespace, model: str | None) -> str | None:
    def get(route: str) -> Any:
        path = f"/v1/namespaces/{_requests.escape(namespace.id)}/{route}"
        return _requests.call(namespace._native, "GET", path, None, None)

    if model is None and namespace.exists():
        model = get("schema").get("text", {}).get("embed", {}).get("model")
    return None if model is None else json.dumps(get(_requests.with_query("model-input", model=model)))


def rows_of(source: str, response: str) -> list[dict[str, Any]]:
    result = json.loads(response)
    for note in result["notes"]:
        warnings.warn(f"{source}: {note}", stacklevel=3)
    rows: list[dict[str, Any]] = result["rows"]
    return rows
