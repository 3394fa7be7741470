"""JSON responses as objects with typed attributes, which behave like the models of the turbopuffer client."""

import copy
import datetime
import functools
import json
import types
import typing
from collections.abc import Callable, Iterator, Mapping
from typing import Any


class Record:
    """A response: `record.name` has the declared type, or is `None` if absent; `record["name"]` is plain JSON."""

    def __init__(self, fields: dict[str, Any]) -> None:
        self._fields = fields

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        # The client appends `_` to a name that its models use themselves.
        key, hints = name.removesuffix("_"), type_hints(type(self))
        if key not in self._fields and name not in hints:
            raise AttributeError(f"{type(self).__name__} has no field `{name}`: expected one of {list(self._fields)}")
        value = self.__dict__[name] = convert(self._fields.get(key), hints.get(name, Record))
        return value

    def __getitem__(self, name: str) -> Any:
        return self.to_dict()[name]

    def __contains__(self, name: str) -> bool:
        return name in self.to_dict()

    def __iter__(self) -> Iterator[tuple[str, Any]]:
        return iter(self.to_dict().items())

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Record) and self.to_dict() == other.to_dict()

    def __dir__(self) -> list[str]:
        return sorted({*super().__dir__(), *self._fields, *type_hints(type(self))})

    def __repr__(self) -> str:
        return f"{type(self).__name__}({', '.join(f'{name}={value!r}' for name, value in self)})"

    def to_dict(self) -> dict[str, Any]:
        """The body of the HTTP response."""
        return copy.copy(self._fields)

    def model_dump(self, **_: object) -> dict[str, Any]:
        return self.to_dict()

    def to_json(self, indent: int | None = 2) -> str:
        return json.dumps(self.to_dict(), indent=indent)


type_hints: Callable[[type], Mapping[str, Any]] = functools.cache(typing.get_type_hints)


def convert(value: Any, hint: Any) -> Any:
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if origin in (types.UnionType, typing.Union):
        return convert(value, arguments[0])
    if isinstance(value, list) and (origin is list or hint is Record):
        return [convert(item, arguments[0] if arguments else hint) for item in value]
    if isinstance(value, dict) and origin is dict:
        return {name: convert(item, arguments[1]) for name, item in value.items()}
    if isinstance(value, dict) and hasattr(hint, "from_dict"):
        return hint.from_dict(value)
    if isinstance(value, dict) and isinstance(hint, type) and issubclass(hint, Record):
        return hint(value)
    if isinstance(value, str) and hint is datetime.datetime:
        return datetime.datetime.fromisoformat(value)
    return value
