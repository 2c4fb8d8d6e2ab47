"""Joins on several columns: the one value by which their sides are partitioned and matched, and the result's key."""

from collections.abc import Sequence

from ottla.sql.analysis import operators
from ottla.sql.parser import ast
from ottla.sql.plan import ir
from ottla.sql.types import NULL

Equality = tuple[ir.Expression, ir.Expression]
"""The left and the right side of a condition in ON."""


def packed(values: Sequence[ir.Expression]) -> ir.Expression:
    """Return a struct of values. It is NULL, and so matches nothing, if one of them is."""
    tests = [operators.operation("IS NULL", [value]) for value in values]
    struct = operators.struct([str(index) for index in range(len(values))], values)
    return operators.case(None, tests, [*[ir.constant(NULL, None)] * len(tests), struct])


def joined_key(equality: Equality, kind: ast.JoinKind) -> tuple[ir.Expression, ...]:
    """Return the expressions that equal a column of the result's key in every row: columns, or else a synthetic one."""
    left, right = equality
    sides = {"LEFT": (left,), "RIGHT": (right,)}.get(kind, equality)
    columns = tuple(side for side in sides if isinstance(side, ir.Column) and kind != "FULL")
    return columns or (ir.Call(left.type, "COALESCE", sides),)
