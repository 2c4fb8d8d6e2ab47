"""Which queries take the columnar path: those in which every expression means the same in Arrow's kernels.

What differs only for some values, such as an overflow or a division by zero, is found in each batch (``expressions``).
"""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from ottla.sql.analysis.operators import COMPARISONS, EQUALITIES
from ottla.sql.codegen.expressions import is_metered
from ottla.sql.formats.layout import Layout
from ottla.sql.plan import ir, steps
from ottla.sql.plan.commands import Query
from ottla.sql.plan.relation import ROWTIME, Column, Relation

CLAUSE_BYTES_MAX: Final = 4096
"""Each part of a clause, even a literal, becomes an array. Together they may take about so much for each row."""
INTEGERS: Final = ("int32", "int64")
NUMBERS: Final = (*INTEGERS, "float64")
TIMES: Final = ("timestamp", "date")
ARITHMETIC: Final = ("+", "-", "*", "/", "%", "NEGATE")
CASTS: Final = ("CAST", "EXACT CAST")
_KINDS: Final = (*NUMBERS, *TIMES, "string", "boolean")
_KEY_KINDS: Final = (*INTEGERS, "string", "timestamp")
_FOR_ANY_TYPE: Final = ("AND", "OR", "NOT", "IS NULL", "CASE", "COALESCE", "IFNULL")
_AGGREGATED_KINDS: Final = {
    "COUNT": _KINDS,
    # A sum of doubles depends on the order of its additions.
    "SUM": INTEGERS,
    "AVG": INTEGERS,
    # Java orders NaN, the two zeros and strings in its own way.
    "MIN": (*INTEGERS, *TIMES),
    "MAX": (*INTEGERS, *TIMES),
}


class ColumnarPlan(Struct, frozen=True, kw_only=True):
    """The steps that run in columns: a scan, its links, and then an aggregation or else the query's sink."""

    scan: steps.Scan
    links: tuple[steps.Filter | steps.Project, ...]
    aggregate: steps.Aggregate | None
    sink: Relation | None

    @property
    def decoded(self) -> list[Column]:
        """The value columns that it reads."""
        relation = self.scan.relation
        wanted = {*self.scan.columns, relation.timestamp_column}
        return [column for column in relation.value_columns if column.name in wanted]


class _Refusal(Exception):
    """Why a query takes the general path."""


def columnar_plan(query: Query, *, is_joined: bool) -> ColumnarPlan | str:
    """Return what a query runs in columns, or the reason why it cannot. ``is_joined``: a stream joins its table."""
    try:
        plan = _leading_steps(query)
        _check_source(plan)
        for link in plan.links:
            _check_clause([link.condition] if isinstance(link, steps.Filter) else link.expressions)
        if plan.aggregate is not None:
            _check_aggregate(plan.aggregate, merges_updates=query.plan.merges_updates and not is_joined)
    except _Refusal as refusal:
        return str(refusal)
    return plan


def like_parts(call: ir.Call) -> list[str] | None:
    """Return the parts around the wildcards of the patterns ``a%``, ``%a`` and ``%a%``; None for any other LIKE."""
    _, pattern, *escape = call.arguments
    if escape or not isinstance(pattern, ir.Constant) or pattern.value is None or "_" in pattern.value:
        return None
    parts: list[str] = pattern.value.split("%")
    match parts:
        case [_, ""] | ["", _] | ["", _, ""] if pattern.value.isprintable():
            return parts
    return None


def _require(condition: bool, reason: str) -> None:
    if not condition:
        raise _Refusal(reason)


def _leading_steps(query: Query) -> ColumnarPlan:
    every_step = list(steps.walk(query.plan.root))
    scan, *others = (step for step in every_step if isinstance(step, steps.Scan))
    _require(not others, "it has a join or a union")
    _require(scan.relation.kind == "STREAM", "it reads a table")
    readers = {id(step.input): step for step in every_step if hasattr(step, "input")}
    links = []
    step = readers.get(id(scan))
    while isinstance(step, steps.Filter | steps.Project):
        links.append(step)
        step = readers.get(id(step))
    if isinstance(step, steps.Aggregate):
        return ColumnarPlan(scan=scan, links=tuple(links), aggregate=step, sink=None)
    _require(step is None and query.sink is not None, "it is not a filter, a projection or a GROUP BY")
    return ColumnarPlan(scan=scan, links=tuple(links), aggregate=None, sink=query.sink)


def _check_source(plan: ColumnarPlan) -> None:
    relation = plan.scan.relation
    values = relation.value_format
    _require(values.name in ("JSON", "AVRO"), f"the values are {values.name}, not JSON or AVRO")
    is_wrapped = bool(relation.value_columns) and not Layout("value", relation.value_columns, values).is_unwrapped
    _require(is_wrapped and values.envelope is None, "the values are not plain records")
    _require(relation.window is None, "the keys have windows")
    for key in relation.key_columns:
        _require(relation.key_format.name == "KAFKA", f"the keys are {relation.key_format.name}, not KAFKA")
        _require(key.type.kind in _KEY_KINDS, f"the key is of type {key.type}")
        _require(key.name != relation.timestamp_column, "the timestamp column is the key")
    for column in plan.decoded:
        _require(column.type.kind in _KINDS, f"column {column.name} is of type {column.type}")
        if column.name == relation.timestamp_column:
            _require(column.type.kind in ("int64", "timestamp"), f"the timestamp column is of type {column.type}")
    for column in relation.value_columns:
        # A scanner must pass every field, so it would refuse each batch.
        is_flat = not column.type.is_container and (values.name, column.type.kind) != ("AVRO", "decimal")
        _require(is_flat, f"its source has column {column.name} of type {column.type}")
    readable = {ROWTIME, *(column.name for column in relation.columns if column.role != "headers")}
    for name in plan.scan.columns:
        _require(name in readable, f"it reads {name}")


def _check_aggregate(step: steps.Aggregate, *, merges_updates: bool) -> None:
    for call in step.calls:
        _require(not call.distinct, f"it uses {call.function}(DISTINCT)")
        _require(call.function in _AGGREGATED_KINDS and not call.exact, f"it uses {call.function}")
        for argument in call.arguments:
            is_exact = argument.type.kind in _AGGREGATED_KINDS[call.function]
            _require(is_exact, f"it uses {call.function} of {argument.type}")
    for value in step.group:
        _require(value.type.kind != "float64", f"it groups by a value of type {value.type}")
    _require(step.buffer is None and not step.by_time, "its rows can be delayed")
    _require(merges_updates, "it writes every update")
    _require(step.partial and not step.leading_timestamp, "it aggregates row by row")
    _check_clause([] if step.condition is None else [step.condition])
    _check_clause(step.group)
    _check_clause([argument for call in step.calls for argument in call.arguments])


def _check_clause(expressions: Sequence[ir.Expression]) -> None:
    for expression in expressions:
        _check(expression)
    parts = [part for expression in expressions for part in ir.walk(expression)]
    texts = [part.encoded for part in parts if isinstance(part, ir.Constant) and isinstance(part.encoded, str)]
    _require(8 * len(parts) + sum(map(len, texts)) <= CLAUSE_BYTES_MAX, "an expression is too long")
    _require(not is_metered(expressions), "its work for each row is limited")


def _check(expression: ir.Expression) -> None:
    if isinstance(expression, ir.Call):
        operands = _operands(expression)
        types = ", ".join(dict.fromkeys(str(argument.type) for argument in expression.arguments))
        of_types = f" of {types}" if types else ""
        _require(_is_translated(expression, operands), f"it uses {expression.function}{of_types}")
        for operand in operands:
            _check(operand)
    is_scalar = isinstance(expression, ir.Constant | ir.Column | ir.Call) and expression.type.kind in _KINDS
    _require(is_scalar, f"it has a value of type {expression.type}")


def _operands(call: ir.Call) -> list[ir.Expression]:
    """Return the arguments of a call, without the DECIMAL literals that it takes as doubles, as in ``x > 1.5``."""
    kinds = {argument.type.kind for argument in call.arguments}
    if "float64" not in kinds or call.function not in (*COMPARISONS, *ARITHMETIC):
        return list(call.arguments)
    return [part for part in call.arguments if not (isinstance(part, ir.Constant) and part.type.kind == "decimal")]


def _is_translated(call: ir.Call, operands: Sequence[ir.Expression]) -> bool:
    function = call.function
    kinds = {operand.type.kind for operand in operands}
    if function in ARITHMETIC:
        return kinds.issubset(INTEGERS if function == "%" else NUMBERS)
    if function in CASTS:
        return kinds == {call.type.kind} or (kinds.issubset(INTEGERS) and call.type.kind in NUMBERS)
    if function == "IN":
        are_known = all(isinstance(part, ir.Constant) and part.value is not None for part in call.arguments[1:])
        return are_known and "float64" not in kinds and _are_comparable(operands, is_equality=True)
    if function in COMPARISONS:
        return _are_comparable(operands, is_equality=function in EQUALITIES)
    if function == "CASE OF":
        return _are_comparable([operands[0], *operands[1:-1:2]], is_equality=True)
    if function == "LIKE":
        return like_parts(call) is not None
    if function == "AS_VALUE":
        return isinstance(operands[0], ir.Column)
    return function in _FOR_ANY_TYPE


def _are_comparable(operands: Sequence[ir.Expression], *, is_equality: bool) -> bool:
    kinds = {operand.type.kind for operand in operands}
    if kinds == {"string"} and not is_equality:
        # Arrow orders UTF-8, and Java UTF-16. Against ASCII text, they agree.
        return sum(not (isinstance(part, ir.Constant) and (part.value or "").isascii()) for part in operands) <= 1
    return kinds.issubset(NUMBERS) or len(kinds) == 1
