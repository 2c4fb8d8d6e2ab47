"""Computes the expressions that ``rule`` admits, for all rows at once. ``codegen`` defines what they mean.

Every branch is computed for every row. So a ``ValueError`` means that a row may overflow or fail, not that it does.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial, reduce
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from ottla.formats.types.model import Kind
from ottla.sql.columnar.arrays import TYPES, in_range, of_values
from ottla.sql.columnar.rule import ARITHMETIC, CASTS, like_parts
from ottla.sql.plan import ir

_COMPARISONS: Final = {
    "=": pc.equal,
    "<>": pc.not_equal,
    "<": pc.less,
    "<=": pc.less_equal,
    ">": pc.greater,
    ">=": pc.greater_equal,
}
_FALSE: Final = of_values([False], "boolean")[0]


def evaluate(expression: ir.Expression, columns: Sequence[pa.Array], count: int) -> pa.Array:
    """Return the value of an expression for each of ``count`` rows. Raises ``ValueError``."""
    if isinstance(expression, ir.Column):
        return columns[expression.index]
    if isinstance(expression, ir.Constant):
        kind: Kind = "float64" if expression.type.kind == "decimal" else expression.type.kind
        if expression.value is None:
            return pa.nulls(count, TYPES[kind])
        return pa.repeat(of_values([expression.value], kind)[0], count)
    assert isinstance(expression, ir.Call)
    arguments = expression.arguments[:1] if expression.function in ("IN", "LIKE") else expression.arguments
    operands = [evaluate(argument, columns, count) for argument in arguments]
    if not _is_arithmetic(expression) and expression.function not in CASTS:
        for argument, operand in zip(arguments, operands, strict=True):
            if operand.null_count and _is_arithmetic(argument):
                raise ValueError("a NULL in arithmetic may make the whole expression NULL")
    return _OPERATORS[expression.function](expression, operands)


def _is_arithmetic(expression: ir.Expression) -> bool:
    if not isinstance(expression, ir.Call):
        return False
    return (
        _is_arithmetic(expression.arguments[0]) if expression.function in CASTS else expression.function in ARITHMETIC
    )


def _widened(operands: Sequence[pa.Array]) -> Sequence[pa.Array]:
    """Beside a double, an integer is rounded to the nearest double."""
    if any(operand.type == pa.float64() for operand in operands):
        return [operand.cast(pa.float64(), safe=False) for operand in operands]
    return operands


def _arithmetic(kernel: Callable[..., pa.Array], call: ir.Call, operands: Sequence[pa.Array]) -> pa.Array:
    return in_range(kernel(*_widened(operands)), call.type.kind)


def _remainder(dividend: pa.Array, divisor: pa.Array) -> pa.Array:
    """Arrow's division truncates towards zero, as Java's does."""
    return pc.subtract(dividend, pc.multiply(pc.divide_checked(dividend, divisor), divisor))


def _cast(call: ir.Call, operands: Sequence[pa.Array]) -> pa.Array:
    return in_range(operands[0].cast(TYPES[call.type.kind], safe=False), call.type.kind)


def _compare(operator: str, operands: Sequence[pa.Array]) -> pa.Array:
    return _false_for_null(_COMPARISONS[operator](*_widened(operands)))


def _false_for_null(condition: pa.Array) -> pa.Array:
    return pc.coalesce(condition, _FALSE) if condition.null_count else condition


def _is_distinct(_: ir.Call, operands: Sequence[pa.Array]) -> pa.Array:
    return pc.or_(_compare("<>", operands), pc.xor(*map(pc.is_valid, operands)))


def _between(_: ir.Call, operands: Sequence[pa.Array]) -> pa.Array:
    value, low, high = _widened(operands)
    return pc.and_(_compare("<=", [low, value]), _compare("<=", [value, high]))


def _in(call: ir.Call, operands: Sequence[pa.Array]) -> pa.Array:
    value, *candidates = call.arguments
    known = [candidate.value for candidate in candidates if isinstance(candidate, ir.Constant)]
    return pc.is_in(operands[0], value_set=of_values(known, value.type.kind))


def _like(call: ir.Call, operands: Sequence[pa.Array]) -> pa.Array:
    parts = like_parts(call)
    assert parts is not None
    kernel = pc.match_substring if len(parts) == 3 else pc.starts_with if parts[0] else pc.ends_with
    return _false_for_null(kernel(operands[0], "".join(parts)))


def _case(call: ir.Call, operands: Sequence[pa.Array]) -> pa.Array:
    *branches, result = operands
    operand = branches.pop(0) if call.function == "CASE OF" else None
    for when, outcome in reversed(list(zip(branches[::2], branches[1::2], strict=True))):
        condition = _false_for_null(when) if operand is None else _compare("=", [operand, when])
        result = pc.if_else(condition, outcome, result)
    return result


_OPERATORS: Final[Mapping[str, Callable[[ir.Call, Sequence[pa.Array]], pa.Array]]] = {
    "+": partial(_arithmetic, pc.add_checked),
    "-": partial(_arithmetic, pc.subtract_checked),
    "*": partial(_arithmetic, pc.multiply_checked),
    "/": partial(_arithmetic, pc.divide_checked),
    "%": partial(_arithmetic, _remainder),
    "NEGATE": partial(_arithmetic, pc.negate_checked),
    **dict.fromkeys(CASTS, _cast),
    **dict.fromkeys(_COMPARISONS, lambda call, operands: _compare(call.function, operands)),
    **dict.fromkeys(("CASE", "CASE OF"), _case),
    **dict.fromkeys(("COALESCE", "IFNULL"), lambda _, operands: pc.coalesce(*operands)),
    "IS DISTINCT FROM": _is_distinct,
    "BETWEEN": _between,
    "IN": _in,
    "LIKE": _like,
    "AND": lambda _, operands: reduce(pc.and_kleene, operands),
    "OR": lambda _, operands: reduce(pc.or_kleene, operands),
    "NOT": lambda _, operands: pc.invert(operands[0]),
    "IS NULL": lambda _, operands: pc.is_null(operands[0]),
    "AS_VALUE": lambda _, operands: operands[0],
}
