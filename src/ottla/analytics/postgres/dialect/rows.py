"""Comparisons of rows such as ``(a, b) > (1, 2)``. DuckDB compares them as structs, in which NULL is a value."""

from typing import Final

from ottla.analytics.postgres.statements.trees import Node, Parser, arguments_of

_STRICT: Final = {
    "COMPARE_LESSTHANOREQUALTO": "COMPARE_LESSTHAN",
    "COMPARE_GREATERTHANOREQUALTO": "COMPARE_GREATERTHAN",
}


def with_compared_fields(node: Node, parser: Parser) -> Node:
    """Return a comparison of rows as comparisons of their fields, and any other node as it is."""
    match node:
        case {"class": "COMPARISON", "type": kind, "left": left, "right": right} if "DISTINCT" not in kind:
            if _are_rows([left, right]):
                return _comparison(kind, left, right, parser) | {"alias": node["alias"]}
        case {"type": "COMPARE_IN", "children": [row, *others]} if _are_rows([row, *others]):
            terms = [_comparison("COMPARE_EQUAL", row, other, parser) for other in others]
            return joined("OR", terms, parser) | {"alias": node["alias"]}
        case {"type": "OPERATOR_IS_NULL" | "OPERATOR_IS_NOT_NULL", "children": [row]} if _are_rows([row]):
            terms = [node | {"children": [field], "alias": ""} for field in arguments_of(row)]
            return joined("AND", terms, parser) | {"alias": node["alias"]}
    return node


def joined(conjunction: str, terms: list[Node], parser: Parser) -> Node:
    """Return one term or more, joined by AND or OR."""
    return terms[0] if len(terms) == 1 else parser.expression(f"a {conjunction} b") | {"children": terms}


def _are_rows(operands: list[Node]) -> bool:
    lengths = {len(arguments_of(operand)) if operand.get("function_name") == "row" else 0 for operand in operands}
    return len(lengths) == 1 and 0 not in lengths


def _comparison(kind: str, left: Node, right: Node, parser: Parser) -> Node:
    pairs = zip(arguments_of(left), arguments_of(right), strict=True)
    equalities = [parser.expression("$left = $right", left=one, right=other) for one, other in pairs]
    if kind == "COMPARE_EQUAL":
        return joined("AND", equalities, parser)
    if kind == "COMPARE_NOTEQUAL":
        return joined("OR", [equality | {"type": kind} for equality in equalities], parser)
    # The first fields that differ decide.
    result = equalities[-1] | {"type": kind}
    for equality in reversed(equalities[:-1]):
        decided = equality | {"type": _STRICT.get(kind, kind)}
        result = joined("OR", [decided, joined("AND", [equality, result], parser)], parser)
    return result
