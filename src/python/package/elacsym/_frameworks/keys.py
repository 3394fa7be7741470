"""The keys by which a row's metadata is filtered: in one JSON attribute, or in earlier rows as attributes."""

from collections.abc import Container, Mapping
from typing import Any

from .clauses import Predicate, all_of, any_of, exists, negate, one_of, replace_leaves

KEYS = "keys"
"""The attribute with an object of all keys."""
COLUMNS = "columns"
"""The attribute that lists the keys that an earlier row has as attributes."""

ORDERINGS = ("Lt", "Lte", "Gt", "Gte")


def encode(key: str, value: Any) -> Any:
    if key.startswith(("clock:", "instant:")):
        # JSON orders numbers as floats, which cannot tell all microseconds apart.
        return f"t{value + 2**63:020}"
    if isinstance(value, list | tuple) and not value:
        # In JSON an empty list counts as missing. No digest is empty.
        return [""]
    return value + 0.0 if isinstance(value, float) else value


def to_json(keys: Mapping[str, Any]) -> dict[str, Any]:
    return {key: encode(key, value) for key, value in keys.items()}


def in_json(key: str, operator: str, value: Any) -> Predicate:
    path = f'{KEYS}."{key}"'
    if operator == "In":
        return (path, operator, tuple(encode(key, item) for item in value))
    operand = None if value is None else encode(key, value)
    if operator not in ORDERINGS:
        return (path, operator, operand)
    if not key.startswith("text:"):
        return (path, f"Any{operator}", operand)
    # A text that is a date would be compared as a time. The next text after it never is one.
    if operator.startswith("Gt"):
        return any_of((path, "AnyGte", f"{operand}\0"), operator == "Gte" and (path, "Eq", operand))
    return all_of((path, "AnyLt", f"{operand}\0"), operator == "Lte" or (path, "NotEq", operand))


def in_attribute(name: str, operator: str, value: Any) -> Predicate:
    # The API takes a missing value for the smallest one.
    return all_of(exists(name) if operator in ("Lt", "Lte") else True, (name, operator, value))


def bind(predicate: Predicate, attributes: Container[str], unknown: set[str]) -> Predicate:
    """Gives the filter of the API, which refuses the attributes that no row has had. Adds those to `unknown`."""

    def bind_leaf(name: str, operator: str, value: Any) -> Predicate:
        if name != "id" and name not in attributes:
            unknown.add(name)
        return any_of(
            ":" in name and KEYS in attributes and in_json(name, operator, value),
            (name == "id" or name in attributes) and in_attribute(name, operator, value),
        )

    return replace_leaves(predicate, bind_leaf)


def is_known(attributes: Container[str], unknown: set[str]) -> Predicate:
    """Leaves out the rows that are newer than the schema, which a negation would wrongly match."""
    if COLUMNS not in attributes:
        return True
    return all_of(KEYS in attributes or exists(COLUMNS), negate(one_of(COLUMNS, sorted(unknown))))
