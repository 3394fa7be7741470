"""Filters with three outcomes: a row matches, does not match, or cannot be judged from its keys."""

import dataclasses
from collections.abc import Callable, Iterable
from typing import Any, Literal

Predicate = bool | tuple[Any, ...]
"""A filter in the form of the API's, or a constant. Each comparison in it is false for a row that lacks the value."""


class UnsupportedFilter(ValueError):
    """A filter cannot be applied exactly."""


def combine(operator: Literal["And", "Or"], predicates: Iterable[Predicate]) -> Predicate:
    neutral = operator == "And"
    operands = tuple(predicate for predicate in predicates if predicate is not neutral)
    if any(isinstance(operand, bool) for operand in operands):
        return not neutral
    if not operands:
        return neutral
    return operands[0] if len(operands) == 1 else (operator, operands)


def all_of(*predicates: Predicate) -> Predicate:
    return combine("And", predicates)


def any_of(*predicates: Predicate) -> Predicate:
    return combine("Or", predicates)


def negate(predicate: Predicate) -> Predicate:
    return not predicate if isinstance(predicate, bool) else ("Not", predicate)


def exists(attribute: str) -> Predicate:
    return (attribute, "NotEq", None)


def one_of(attribute: str, values: Iterable[object]) -> Predicate:
    distinct = tuple(dict.fromkeys(values))
    return (attribute, "In", distinct) if distinct else False


def replace_leaves(predicate: Predicate, replace: Callable[[str, str, Any], Predicate]) -> Predicate:
    if isinstance(predicate, bool):
        return predicate
    if len(predicate) == 3:
        return replace(*predicate)
    operator, operands = predicate
    if operator == "Not":
        return negate(replace_leaves(operands, replace))
    return combine(operator, [replace_leaves(operand, replace) for operand in operands])


@dataclasses.dataclass(frozen=True)
class Clause:
    """The rows that are sure to match, and those that may. A filter is exact if no stored row lies between."""

    sure: Predicate
    possible: Predicate

    @staticmethod
    def of(predicate: Predicate, unknown_for: Predicate = False) -> "Clause":
        return Clause(predicate, any_of(predicate, unknown_for))

    @staticmethod
    def combine(operator: Literal["And", "Or"], clauses: Iterable["Clause"]) -> "Clause":
        pairs = [(clause.sure, clause.possible) for clause in clauses]
        return Clause(combine(operator, (pair[0] for pair in pairs)), combine(operator, (pair[1] for pair in pairs)))

    def __and__(self, other: "Clause") -> "Clause":
        return Clause.combine("And", (self, other))

    def __or__(self, other: "Clause") -> "Clause":
        return Clause.combine("Or", (self, other))

    def __invert__(self) -> "Clause":
        return Clause(negate(self.possible), negate(self.sure))


EVERYTHING = Clause.of(True)
NOTHING = Clause.of(False)
