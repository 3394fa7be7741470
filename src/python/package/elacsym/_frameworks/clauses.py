"""Filters with three outcomes: a row matches, does not match, or cannot be judged from its columns."""

import dataclasses
from collections.abc import Container, Iterable
from typing import Any, Literal

Predicate = bool | tuple[Any, ...]
"""A filter of the API or a constant. Each comparison in it is false for a row that lacks the attribute."""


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


def compare(attribute: str, operator: str, value: object) -> Predicate:
    # The API takes a missing value for the smallest one.
    return all_of(exists(attribute) if operator in ("Lt", "Lte") else True, (attribute, operator, value))


def bind(predicate: Predicate, attributes: Container[str], unknown: set[str]) -> Predicate:
    """Removes comparisons of attributes that no row has had, which the API refuses, and adds those to `unknown`."""
    if isinstance(predicate, bool):
        return predicate
    if len(predicate) == 3:
        if predicate[0] == "id" or predicate[0] in attributes:
            return predicate
        unknown.add(predicate[0])
        return False
    operator, operands = predicate
    if operator == "Not":
        return negate(bind(operands, attributes, unknown))
    return combine(operator, [bind(operand, attributes, unknown) for operand in operands])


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
