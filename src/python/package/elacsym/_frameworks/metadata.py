"""Metadata as keys for filters, and comparisons on them.

Python compares otherwise than the API: `True` equals 1, a list equals none of its elements, and a date may lack a zone.
So a field gets a key for the kind of its value, such as `number:year` or `text:year`. The keys only serve filters.
"""

import base64
import dataclasses
import datetime
import hashlib
import json
import math
import sys
import urllib.parse
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from .._values import to_plain
from .clauses import Clause, Predicate, all_of, any_of, exists, negate, one_of
from .keys import KEYS, to_json

Path = tuple[str, ...]

FIELDS = "fields"
"""The attribute that lists a row's fields with their types, such as `int:year`."""
UNINDEXED = "unindexed"
"""The attribute that lists the fields whose content has no keys."""

TYPE_NAMES = {bool: "boolean", int: "int", float: "float", str: "keyword", list: "list", dict: "object"}

# Limits of the API.
TEXT_BYTES_MAX = 4096
NAME_BYTES_MAX = 128
KEYS_MAX = 4096
# Of the 8 MiB that the index of a value may have, in which each text and element repeats its key.
INDEXED_BYTES_MAX = 2 << 20
DEPTH_MAX = 8
ITEMS_MAX = 1024
# From here on, a float no longer tells all integers apart.
LARGE = 2**53


def dump(value: object) -> str:
    """JSON that keeps NaN, and stays valid UTF-8 even with unpaired surrogates."""
    text = json.dumps(value, default=to_plain, ensure_ascii=False, separators=(",", ":"))
    return text if is_utf8(text) else json.dumps(value, default=to_plain, separators=(",", ":"))


def normalize(value: object) -> Any:
    """The value as it comes back from the store."""
    return json.loads(dump(value))


def is_utf8(text: str) -> bool:
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


def fits(text: str, bytes_max: int = TEXT_BYTES_MAX) -> bool:
    return len(text) <= bytes_max and is_utf8(text) and len(text.encode()) <= bytes_max


def digest(value: object) -> str:
    """43 characters that JSON values share only if Python takes them as equal, as it does 1, 1.0 and True."""

    def canonical(value: object) -> object:
        if isinstance(value, dict):
            return {key: canonical(item) for key, item in value.items()}
        if isinstance(value, list):
            return [canonical(item) for item in value]
        return int(value) if isinstance(value, bool) or (isinstance(value, float) and value.is_integer()) else value

    hashed = hashlib.sha256(json.dumps(canonical(value), sort_keys=True).encode()).digest()
    return base64.urlsafe_b64encode(hashed).decode().rstrip("=")


def encode_large(number: float) -> str:
    """Text that sorts like the number, which is whole or infinite."""
    if number in (-math.inf, math.inf):
        return "a" if number < 0 else "z"
    whole = int(number)
    digits = len(str(abs(whole)))
    return f"p{digits:05}{whole}" if whole > 0 else f"n{99999 - digits:05}{10**digits + whole:0{digits}}"


def parse_date(value: object) -> datetime.datetime | None:
    """Reads a date of the form `2020-01-31`, with or without a time and a zone."""
    if not isinstance(value, str) or len(value) < 10 or value[4] + value[7] != "--" or value[10:11] not in "Tt ":
        return None
    # Haystack's parser, which is installed with it, also knows a few forms such as `24:00`.
    import dateutil.parser  # type: ignore[import-untyped, unused-ignore]

    parsers: list[Callable[[str], datetime.datetime]] = [datetime.datetime.fromisoformat, dateutil.parser.isoparse]
    for parse in parsers:
        try:
            return parse(value)
        except (ValueError, OverflowError):
            continue
    return None


def to_microseconds(date: datetime.datetime) -> tuple[int, int | None]:
    """The time on the local clock and, if there is a zone, in UTC."""
    unit, offset = datetime.timedelta(microseconds=1), date.utcoffset()
    clock = (date.replace(tzinfo=None) - datetime.datetime(1970, 1, 1)) // unit
    return clock, None if offset is None else clock - offset // unit


def label(path: Path, bytes_max: int = TEXT_BYTES_MAX // 2) -> str:
    # A dot would make a nested attribute.
    keys = (urllib.parse.quote(key, safe="", errors="surrogatepass").replace(".", "%2E") for key in path)
    text = "/".join(keys)
    return text if len(text) <= bytes_max else f"#{digest(text)}"


def key_of(kind: str, path: Path) -> str:
    return f"{kind}:{label(path, NAME_BYTES_MAX - len('instant:'))}"


def size_of(key: str, value: object) -> int:
    return sum(len(key) + len(str(item)) for item in (value if isinstance(value, list) else [value]))


def parse_field(entry: str) -> tuple[str, str] | None:
    """The key and type in an element of `FIELDS`, unless it is nested or its name was too long to keep."""
    type_name, _, name = entry.partition(":")
    if "/" in name or name.startswith("#"):
        return None
    return urllib.parse.unquote(name, errors="surrogatepass"), type_name


@dataclasses.dataclass(frozen=True)
class Indexer:
    """Makes the keys that a framework's filters need."""

    has_paths: bool = False
    has_dates: bool = False
    has_items: bool = False

    def index(self, metadata: Mapping[str, Any]) -> dict[str, Any]:
        """The attributes for normalized metadata."""
        keys: dict[str, Any] = {}
        fields, unindexed, size = [], [], 0
        for path, value in self._walk((), metadata):
            fields.append(f"{TYPE_NAMES[type(value)]}:{label(path)}")
            new = {key_of(kind, path): item for kind, item in self._values(value)}
            size += sum(size_of(key, item) for key, item in new.items())
            has_room = len(keys) + len(new) <= KEYS_MAX and size <= INDEXED_BYTES_MAX
            if has_room:
                keys.update(new)
            if not has_room or self._is_too_large(path, value):
                unindexed.append(label(path))
        return {KEYS: to_json(keys), FIELDS: fields, UNINDEXED: unindexed or None}

    def _is_too_large(self, path: Path, value: object) -> bool:
        if self.has_items and isinstance(value, list | dict) and len(value) > ITEMS_MAX:
            return True
        return self.has_paths and isinstance(value, dict) and (len(value) > KEYS_MAX or len(path) == DEPTH_MAX)

    def _walk(self, parent: Path, fields: Mapping[str, Any]) -> Iterator[tuple[Path, Any]]:
        for key, value in fields.items():
            path = (*parent, key)
            if value is not None:
                yield path, value
            if self.has_paths and isinstance(value, dict) and not self._is_too_large(path, value):
                yield from self._walk(path, value)

    def _values(self, value: object) -> Iterator[tuple[str, object]]:
        if isinstance(value, int | float):
            # NaN has no key, and so matches no comparison.
            if value == value:
                yield "number", float(max(-sys.float_info.max, min(value, sys.float_info.max)))
            if abs(value) >= LARGE:
                yield "large", encode_large(value)
        elif isinstance(value, str) and fits(value):
            yield "text", value
            if self.has_dates and (date := parse_date(value)):
                clock, instant = to_microseconds(date)
                yield "clock", clock
                if instant is not None:
                    yield "instant", instant
        else:
            yield "digest", digest(value)
            if self.has_items and isinstance(value, list | dict) and len(value) <= ITEMS_MAX:
                yield "items", sorted({digest(item) for item in value})


class Field:
    """Comparisons of a metadata field with normalized values. `operator` is one of the API's, such as `Gte`."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def _key(self, kind: str) -> str:
        return key_of(kind, self._path)

    def _has(self, *kinds: str) -> Predicate:
        return any_of(*(exists(self._key(kind)) for kind in kinds))

    def _is_unindexed(self, depth: int) -> Predicate:
        labels = tuple(label(self._path[:length]) for length in range(1, depth + 1))
        return (UNINDEXED, "ContainsAny", labels) if labels else False

    def _clause(self, predicate: Predicate, unknown_for: Predicate = False) -> Clause:
        return Clause.of(predicate, any_of(unknown_for, self._is_unindexed(len(self._path))))

    def _has_type(self, types: Iterable[type]) -> Clause:
        entries = tuple(f"{TYPE_NAMES[value_type]}:{label(self._path)}" for value_type in types)
        return Clause.of((FIELDS, "ContainsAny", entries), self._is_unindexed(len(self._path) - 1))

    def is_present(self) -> Clause:
        return self._has_type(TYPE_NAMES)

    def is_boolean(self) -> Clause:
        return self._has_type([bool])

    def is_number(self) -> Clause:
        return self._has_type([int, float])

    def is_one_of(self, values: Iterable[object]) -> Clause:
        """Python's equality. A missing field equals nothing."""
        by_kind: dict[str, list[object]] = {"number": [], "large": [], "text": [], "digest": []}
        for value in values:
            if isinstance(value, int | float):
                if abs(value) >= LARGE:
                    by_kind["large"].append(encode_large(value))
                elif not math.isnan(value):
                    by_kind["number"].append(float(value))
            elif isinstance(value, str) and fits(value):
                by_kind["text"].append(value)
            elif value is not None:
                by_kind["digest"].append(digest(value))
        return self._clause(any_of(*(one_of(self._key(kind), items) for kind, items in by_kind.items())))

    def compare_number(self, operator: str, number: float) -> Clause:
        predicate: Predicate
        if number != number:
            predicate = False
        elif abs(number) < LARGE:
            predicate = (self._key("number"), operator, float(number))
        else:
            # All numbers that are not large lie on one side of this one.
            matches_others = (number > 0) == operator.startswith("Lt")
            others = all_of(matches_others, self._has("number"), negate(self._has("large")))
            predicate = any_of((self._key("large"), operator, encode_large(number)), others)
        return self._clause(predicate, self._has("text", "digest"))

    def compare_text(self, operator: str, text: str) -> Clause:
        return self._clause((self._key("text"), operator, text), self._has("number", "digest"))

    def compare_date(self, operator: str, date: datetime.datetime) -> Clause:
        """Compares instants if both dates have a zone, and otherwise local clocks, as Haystack does."""
        clock, instant = to_microseconds(date)
        predicate: Predicate = (self._key("clock"), operator, clock)
        if instant is not None:
            without_zone = all_of(predicate, negate(self._has("instant")))
            predicate = any_of((self._key("instant"), operator, instant), without_zone)
        is_no_date = all_of(self._has("text", "number", "digest"), negate(self._has("clock")))
        return self._clause(predicate, operator != "Eq" and is_no_date)

    def matches(self, pattern: str) -> Clause:
        return self._clause((self._key("text"), "Regex", pattern), self._has("number", "digest"))

    def contains(self, value: object, pattern: str | None) -> Clause:
        """Python's `value in field`: an element, a key or a substring, which `pattern` finds."""
        is_item = (self._key("items"), "Contains", digest(value))
        is_long_text = all_of(self._has("digest"), negate(self._has("items")))
        unknown_for = any_of(self._has("number"), is_long_text)
        if pattern is None:
            return self._clause(is_item, any_of(unknown_for, self._has("text")))
        return self._clause(any_of(is_item, (self._key("text"), "Regex", pattern)), unknown_for)
