"""Conditions that keep a value from a function which would fail for it, as in ``sum(ln(x)) FILTER (WHERE x > 0)``.

DuckDB computes the arguments of an aggregate for all rows, and all terms of AND and OR. Only CASE skips rows.
"""

from typing import Final

from ottla.analytics.postgres.dialect.names import has_star
from ottla.analytics.postgres.statements.trees import Node, Parser, arguments_of, nodes, with_arguments

_DIVISIONS: Final = ("/", "%")
_PARTIAL_FUNCTIONS: Final = (
    *("^", "pow", "power", "sqrt", "exp", "ln", "log", "log10"),
    *("acos", "acosh", "asin", "atanh", "cos", "cot", "sin", "tan"),
)
_RANDOM_FUNCTIONS: Final = ("random", "gen_random_uuid", "uuid", "uuidv4", "uuidv7")


def with_guards(node: Node, parser: Parser) -> Node:
    match node:
        case {"class": "CONJUNCTION"}:
            return _conjunction(node, parser)
        case {"filter": dict(condition)} | {"filter_expr": dict(condition)} if _is_repeatable(condition):
            return _aggregate(node, condition, parser)
    return node


def _conjunction(node: Node, parser: Parser) -> Node:
    """Make a term NULL where an earlier term about its columns has decided the result."""
    decisive = "NOT $term" if node["type"] == "CONJUNCTION_AND" else "$term"
    template = f"CASE WHEN {decisive} THEN NULL END"

    def guarded(value: Node, earlier: list[Node]) -> Node:
        if not _may_fail(value):
            return value
        if value["class"] == "COMPARISON":  # It must stay one, or a join would compare all pairs of rows.
            return value | {side: guarded(value[side], earlier) for side in ("left", "right")}
        cases = [parser.expression(template, term=term) for term in _guards_of(value, earlier)]
        checks = [check for case in cases for check in case["case_checks"]]
        return cases[0] | {"case_checks": checks, "else_expr": value} if cases else value

    terms = node["children"]
    return node | {"children": [guarded(term, terms[:index]) for index, term in enumerate(terms)]}


def _guards_of(value: Node, earlier: list[Node]) -> list[Node]:
    """Return the earlier terms about the columns of a value. One that may fail itself comes after its own guards."""
    columns = _columns(value)
    guards = []
    for term in reversed(earlier):
        if columns & _columns(term) and _is_repeatable(term) and not _may_have_guards(term):
            guards.append(term)
            if _may_fail(term):
                columns |= _columns(term)
    return guards[::-1]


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
    """Return True if the expression can fail for some rows only. No CASE would skip a subquery."""
    return any(map(_is_partial, nodes(expression, skip="subquery"))) and not has_star(expression)


def _is_partial(node: Node) -> bool:
    name = node.get("function_name", "").lower()
    if name in _DIVISIONS:
        return any(map(_columns, arguments_of(node)[1:]))
    return name in _PARTIAL_FUNCTIONS and bool(_columns(node))


def _may_have_guards(term: Node) -> bool:
    """Copies of such a term would double the query with each level of nesting."""
    return any(node.get("class") == "CONJUNCTION" and _may_fail(node) for node in nodes(term))


def _columns(expression: Node) -> set[str]:
    return {node["column_names"][-1].lower() for node in nodes(expression) if node.get("class") == "COLUMN_REF"}


def _is_repeatable(condition: Node) -> bool:
    """Return False if a second evaluation could give another result, or would repeat a subquery."""
    return not any(
        node.get("class") in ("SUBQUERY", "STAR") or node.get("function_name", "").lower() in _RANDOM_FUNCTIONS
        for node in nodes(condition)
    )
