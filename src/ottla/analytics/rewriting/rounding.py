"""Finds the casts by which DuckDB would round an inferred decimal, in the plan of a statement.

DuckDB adds them without a word. The common type of ``sum(x)``, a ``DECIMAL(38,1)``, and of ``0.25`` has one place,
and so has the string in ``x >= '4.44'``. A cast that the user wrote is also in the plan with doubles in the tables.
"""

import json
import re
from collections.abc import Iterator, Mapping
from decimal import Decimal, InvalidOperation
from itertools import count, pairwise
from typing import Any, Final, NamedTuple

import duckdb

from ottla.analytics.database import Parameters, literal
from ottla.analytics.rewriting.tokens import Edit, edited, tokens_of

Node = Mapping[str, Any]

_PARAMETER: Final = re.compile(rb"\?\d*|\$[\w\x80-\xff]+(?![\w$])")
_FRACTION: Final = re.compile(rb"'-?\d*\.\d+'|\d*\.\d")
_BEFORE_STAR: Final = ("select", "distinct", ",", "(", ".")
_SET_OPERATIONS: Final = frozenset(("union", "intersect", "except", "unpivot"))
_CHOICES: Final = frozenset(("case", "coalesce", "ifnull", "if", "greatest", "least", "lag", "lead"))
_ITEMS_MAX: Final = 100
_WITH_ANY_PLACES: Final = ("FLOAT", "DOUBLE", "VARCHAR")


class Cast(NamedTuple):
    """A conversion to a decimal. ``position`` is in the text of the statement, or of a view."""

    position: int | None
    target: str


def decimal_casts(plan: str) -> dict[Cast, bool]:
    """Return the casts in the output of ``json_serialize_plan``, and whether each can lose places."""
    casts: dict[Cast, bool] = {}

    def visit(node: Node) -> Node:
        # The plan of CREATE VIEW or COPY also has the parsed query, whose casts have no types yet.
        if node.get("type") == "OPERATOR_CAST" and "return_type" in node:
            operand = node.get("child") or node["children"][0]  # In DuckDB 2, a cast is a function.
            constant = operand.get("value") if operand.get("type") == "VALUE_CONSTANT" else None
            source = constant["type"] if constant else operand.get("return_type", {})
            for part, decimal in _decimal_parts(source, node["return_type"]):
                cast = Cast(node.get("query_location"), f"DECIMAL({decimal['type_info']['width']},{_scale(decimal)})")
                rounds = _has_more_places(part, decimal) and not (constant and _fits(constant, decimal))
                casts[cast] = casts.get(cast, False) or rounds
        return node

    json.loads(plan, object_hook=visit)
    return casts


def may_round(text: str) -> bool:
    """Judge by its words a statement that has no plan: one with a PIVOT, or a file that DuckDB reads."""
    tokens = tokens_of(text)
    words = [token.word for token in tokens]
    data = text.encode()
    fractions = [token for token in tokens if _FRACTION.match(data, token.start)]
    if any(token.text.startswith("'") for token in fractions):
        return True
    products = [pair for pair in pairwise(words) if pair[1] == "*" and pair[0] not in _BEFORE_STAR]
    sums = words.count("sum")
    if not _SET_OPERATIONS.isdisjoint(words) and (sums or products):
        return True
    return not _CHOICES.isdisjoint(words) and bool(products or sums > 1 or fractions)


def with_literals(text: str, parameters: Parameters) -> str:
    """Return a statement with values in place of its parameters, only to be planned. Long lists are cut."""
    if not parameters:
        return text
    pairs = parameters.items() if isinstance(parameters, dict) else enumerate(parameters, 1)
    values = {str(name).lower(): value for name, value in pairs}
    data = text.encode()
    numbers = count(1)
    edits = []
    for token in tokens_of(text):
        if match := _PARAMETER.match(data, token.start):
            name = match[0][1:].decode().lower() or str(next(numbers))
            edits.append(Edit(token.start, match.end(), f"({_literal(values.get(name))})"))
    return edited(text, edits)


def _literal(value: object) -> str:
    if isinstance(value, str):
        return literal(value)
    if isinstance(value, float):
        return f"{value!r}::DOUBLE" if Decimal(value).is_finite() else "NULL::DOUBLE"
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(_literal, value[:_ITEMS_MAX]))}]"
    if isinstance(value, Decimal) and value.is_finite():
        return f"{value:f}"
    try:
        return str(duckdb.ConstantExpression(value))
    except duckdb.Error:
        return "NULL"  # The statement itself reports it.


def _decimal_parts(source: Node, target: Node) -> Iterator[tuple[Node, Node]]:
    """Yield each decimal within a type, after the type that it is cast from."""
    if target["id"] == "DECIMAL":
        yield source, target
        return
    sources = _children(source)
    for position, (name, child) in enumerate(_children(target).items()):
        if position < len(sources):
            yield from _decimal_parts(sources.get(name) or list(sources.values())[position], child)


def _children(kind: Node) -> dict[str | int, Node]:
    info = kind.get("type_info", {})
    if "child_type" in info:
        return {0: info["child_type"]}
    return {pair.get("first") or index: pair["second"] for index, pair in enumerate(info.get("child_types", ()))}


def _scale(decimal: Node) -> int:
    return int(decimal["type_info"].get("scale", 0))


def _has_more_places(source: Node, target: Node) -> bool:
    if source.get("id") == "DECIMAL":
        return _scale(source) > _scale(target)
    return source.get("id") in _WITH_ANY_PLACES


def _fits(constant: Node, target: Node) -> bool:
    if constant.get("is_null"):
        return True
    try:
        _, digits, exponent = Decimal(str(constant.get("value", 0))).as_tuple()
    except InvalidOperation:
        return False
    if not isinstance(exponent, int):
        return False
    if constant["type"]["id"] == "DECIMAL":
        exponent -= _scale(constant["type"])
    extra_places = -exponent - _scale(target)
    return extra_places <= 0 or not any(digits[-extra_places:])
