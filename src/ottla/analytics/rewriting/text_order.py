"""Warns of a statement that orders text as text, although DuckDB reads it from a file as dates, times or UUIDs.

To follow a field through aliases, views and ``*``, the statement is planned with JSON in its place, which binds
wherever text does. If that plan orders more JSON than the real one, it orders the field.
"""

import json
from collections.abc import Collection, Iterator
from typing import Final

from ottla.analytics.database import identifier
from ottla.analytics.decoding.notations import UnsortedText
from ottla.analytics.engines.interface import Engine
from ottla.analytics.rewriting.rounding import Node, with_literals
from ottla.analytics.statement import Statement

_ORDERING_FUNCTIONS: Final = frozenset(
    (
        *("min", "max", "least", "greatest", "median", "quantile", "quantile_disc", "percentile_disc"),
        *("list_min", "list_max", "list_sort", "array_sort", "list_reverse_sort", "array_reverse_sort"),
    )
)
_ORDERING_BY_SECOND: Final = frozenset(("arg_min", "arg_max", "argmin", "argmax", "min_by", "max_by"))
_ORDERING_WORDS: Final = _ORDERING_FUNCTIONS | _ORDERING_BY_SECOND | {"order", "between", "summarize", "<", ">"}
_COMPARISONS: Final = ("COMPARE_LESS", "COMPARE_GREATER", "COMPARE_BETWEEN", "COMPARE_NOT_BETWEEN")


def order_warnings(engine: Engine, statement: Statement, words: Collection[str]) -> list[str]:
    """Return a warning for each such field. ``words`` are those of the statement and of the views that it may use."""
    if not statement.may_have_fractions or _ORDERING_WORDS.isdisjoint(words):
        return []
    if statement.tables and not statement.unsorted_texts():
        return []
    plain = _ordered_json(engine, statement)  # This opens the topics of a statement that is not bound yet.
    of_user_tables = {text for table in statement.user_tables for text in table.unsorted_texts}
    warnings = []
    for text in statement.unsorted_texts():
        marked = None if plain is None or text in of_user_tables else _ordered_json(engine, statement, text)
        if plain is None or marked is None:
            is_ordered = text.name.lower() in words and "strptime" not in words
        else:
            is_ordered = marked > plain
        if is_ordered:
            warnings.append(f"{text.name} is text, so it is sorted and compared alphabetically; {remedy(text)}")
    return warnings


def remedy(text: UnsortedText) -> str:
    name = text.name if text.name.isidentifier() else identifier(text.name)
    return f"convert it with {text.conversion.format(name)}"


def _ordered_json(engine: Engine, statement: Statement, marked: UnsortedText | None = None) -> int | None:
    """Return how many values of JSON the plan of a statement orders, or None if it has no plan."""
    statement.marked_text = marked
    try:
        plan = engine.plan(with_literals(statement.sql, statement.parameters))
    finally:
        statement.marked_text = None
    if plan is None:
        return None
    ordered: list[Node] = []

    def visit(node: Node) -> Node:
        ordered.extend(_ordered_operands(node))
        return node

    json.loads(plan, object_hook=visit)
    return sum(json.dumps(_type_of(operand)).count('"alias": "JSON"') for operand in ordered)


def _type_of(operand: Node) -> Node:
    """Return the type of an operand before any cast to text, which some functions add."""
    kind: Node = operand.get("return_type", {})
    if operand.get("type") == "OPERATOR_CAST" and kind == {"id": "VARCHAR"}:
        return _type_of(operand.get("child") or operand["children"][0])
    return kind


def _ordered_operands(node: Node) -> Iterator[Node]:
    function = node.get("name") or node.get("qname", {}).get("path", [""])[-1]  # DuckDB 2 has the path.
    if node.get("type") in ("ASCENDING", "DESCENDING"):
        yield node["expression"]
    elif str(node.get("comparison") or node.get("type")).startswith(_COMPARISONS):
        yield from node.get("children", ())
        yield from (node[side] for side in ("left", "right", "input") if side in node)
    elif "expression_class" in node and function in _ORDERING_FUNCTIONS:
        yield from node.get("children", ())
    elif "expression_class" in node and function in _ORDERING_BY_SECOND:
        yield node["children"][1]
