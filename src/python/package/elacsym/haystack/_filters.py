"""Haystack's filters as clauses, with the meaning that `haystack.utils.filters` gives them."""

import datetime
from collections.abc import Mapping
from typing import Any

from haystack.errors import FilterError

from .._frameworks.clauses import EVERYTHING, NOTHING, Clause, one_of
from .._frameworks.collection import has_id
from .._frameworks.metadata import Field, digest, normalize, parse_date
from ._documents import CONTENT_DIGEST, OPTIONAL_PARTS, PARTS

ORDERINGS = {">": "Gt", ">=": "Gte", "<": "Lt", "<=": "Lte"}
COMPARISONS = ("==", "!=", "in", "not in", *ORDERINGS)
LOGICAL_OPERATORS = ("AND", "OR", "NOT")


def translate(filters: Mapping[str, Any] | None) -> Clause:
    return EVERYTHING if filters is None or filters == {} else translate_condition(filters)


def translate_condition(condition: object) -> Clause:
    if not isinstance(condition, Mapping):
        raise FilterError(f"expected a dict as a condition, found {condition!r}")
    is_comparison = "field" in condition
    for key in ("operator", "value" if is_comparison else "conditions"):
        if key not in condition:
            raise FilterError(f"expected the key '{key}' in {condition}")
    operator, known = condition["operator"], COMPARISONS if is_comparison else LOGICAL_OPERATORS
    if operator not in known:
        raise FilterError(f"expected an operator among {known}, found {operator!r}")
    if is_comparison:
        return translate_comparison(condition["field"], operator, condition["value"])
    if not isinstance(condition["conditions"], list | tuple):
        raise FilterError(f"expected a list of conditions, found {condition['conditions']!r}")
    clause = Clause.combine("Or" if operator == "OR" else "And", map(translate_condition, condition["conditions"]))
    return ~clause if operator == "NOT" else clause


def translate_comparison(name: object, operator: str, value: object) -> Clause:
    if not isinstance(name, str):
        raise FilterError(f"expected text as a field, found {name!r}")
    if operator in ("in", "not in") and not isinstance(value, list):
        raise FilterError(f"expected a list after '{operator}', found {type(value).__name__}")
    try:
        operand = normalize(value)
    except (TypeError, ValueError) as error:
        raise FilterError(f"cannot compare `{name}`: {error}") from error
    if operator in ORDERINGS:
        return order(to_field(name), operator, operand)
    clause = is_one_of(name, operand if operator in ("in", "not in") else [operand])
    return ~clause if operator in ("!=", "not in") else clause


def to_field(name: str) -> Field:
    first, *rest = name.split(".")
    if first == "meta" and rest:
        return Field(tuple(rest))
    # Haystack takes a bare name for a key of the metadata, but looks up `a.b` on the document and finds nothing.
    if rest or first in ("id", "meta", *OPTIONAL_PARTS):
        raise FilterError(f"cannot compare `{name}` in this way: expected a field such as `meta.{name}`")
    return Field((name,))


def is_one_of(name: str, values: list[Any]) -> Clause:
    texts = [value for value in values if isinstance(value, str)]
    if name == "id":
        return has_id(texts)
    if name in OPTIONAL_PARTS:
        is_present, clause = Clause.of((PARTS, "Contains", name)), NOTHING
        if name == "content":
            clause = Clause.of(one_of(CONTENT_DIGEST, map(digest, texts)))
        elif any(value is not None for value in values):
            raise FilterError(f"`{name}` can only be compared with None")
    else:
        field = to_field(name)
        dates = [field.compare_date("Eq", date) for date in map(parse_date, texts) if date]
        is_present = field.is_present()
        clause = Clause.combine("Or", [equals_any(field, values), *dates]) if values != [None] else NOTHING
    return clause | ~is_present if None in values else clause


def equals_any(field: Field, values: list[Any]) -> Clause:
    """Unlike Python, Haystack takes no boolean for a number."""
    booleans = [value for value in values if isinstance(value, bool)]
    others = [value for value in values if not isinstance(value, bool)]
    clause = field.is_one_of(others)
    if any(isinstance(value, int | float) and value in (0, 1) for value in others):
        clause &= ~field.is_boolean()
    return clause | (field.is_one_of(booleans) & field.is_boolean()) if booleans else clause


def order(field: Field, operator: str, value: object) -> Clause:
    if value is None:
        return NOTHING
    if isinstance(value, int | float):
        is_other_kind = field.is_number() if isinstance(value, bool) else field.is_boolean()
        return field.compare_number(ORDERINGS[operator], value) & ~is_other_kind
    if isinstance(value, str):
        try:
            date = parse_date(value) or datetime.datetime.fromisoformat(value)
        except ValueError:
            pass
        else:
            return field.compare_date(ORDERINGS[operator], date)
    raise FilterError(f"expected a number or an ISO 8601 date after '{operator}', found {value!r}")
