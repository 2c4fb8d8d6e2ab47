"""Conditions that keep a value from a function which would fail for it, as in ``sum(ln(x)) FILTER (WHERE x > 0)``.

DuckDB computes the arguments of an aggregate for all rows, and all terms of AND and OR. Only CASE skips rows.
"""

from typing import Final

from ottla.analytics.postgres.dialect.names import has_star
from ottla.analytics.postgres.dialect.rows import joined
from ottla.analytics.postgres.statements.trees import Node, Parser, arguments_of, nodes, with_arguments

_PARTIAL_FUNCTIONS: Final = (
    *("/", "%", "^", "pow", "power", "sqrt", "exp", "ln", "log", "log10"),
    *("acos", "acosh", "asin", "atanh", "cos", "cot", "sin", "tan"),
)


def with_guards(node: Node, parser: Parser) -> Node:
    match node:
        case {"class": "CONJUNCTION"}:
            return _conjunction(node, parser)
        case {"filter": dict(condition)} | {"filter_expr": dict(condition)} if _is_repeatable(condition):
            return _aggregate(node, condition, parser)
    return node


def _conjunction(node: Node, parser: Parser) -> Node:
    """Skip a term where the earlier terms about its columns have decided the result."""
    operator, decisive = ("AND", "false") if node["type"] == "CONJUNCTION_AND" else ("OR", "true")
    terms = list(node["children"])
    for index, term in enumerate(node["children"]):
        if not _may_fail(term):
            continue
        columns = _columns(term)
        guards = [other for other in node["children"][:index] if columns & _columns(other) and _is_repeatable(other)]
        if guards:
            template = f"CASE WHEN $guard THEN {decisive} ELSE $term END"
            guard = joined(operator, guards, parser)
            decides = guard if operator == "OR" else parser.expression("NOT $guard", guard=guard)
            terms[index] = parser.expression(template, guard=decides, term=term)
    return node | {"children": terms}


def _aggregate(call: Node, condition: Node, parser: Parser) -> Node:
    def guarded(value: Node) -> Node:
        if not _may_fail(value):
            return value
        return parser.expression("CASE WHEN $condition THEN $value END", condition=condition, value=value)

    # With DISTINCT, the keys must equal the arguments.
    if orders := call.get("order_bys", {}).get("orders"):
        keys = [order | {"expression": guarded(order["expression"])} for order in orders]
        call = call | {"order_bys": call["order_bys"] | {"orders": keys}}
    return with_arguments(call, map(guarded, arguments_of(call)))


def _may_fail(expression: Node) -> bool:
    is_partial = any(node.get("function_name", "").lower() in _PARTIAL_FUNCTIONS for node in nodes(expression))
    return is_partial and bool(_columns(expression)) and not has_star(expression)


def _columns(expression: Node) -> set[str]:
    return {node["column_names"][-1].lower() for node in nodes(expression) if node.get("class") == "COLUMN_REF"}


def _is_repeatable(condition: Node) -> bool:
    """Return False if a second evaluation could give another result, or would repeat a subquery."""
    return not any(
        node.get("class") in ("SUBQUERY", "STAR") or node.get("function_name", "").lower() == "random"
        for node in nodes(condition)
    )
