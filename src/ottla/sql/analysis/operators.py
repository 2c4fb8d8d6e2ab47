"""The types of operators, CASE and constructors. Each function raises ``SqlError`` for operands that do not fit.

| ``Call.function`` | arguments |
|---|---|
| ``+ - * / %``, ``NEGATE``, ``||``, ``AND``, ``OR``, ``NOT``, ``IS NULL``, ``[]`` | as written |
| ``= <> < <= > >=``, ``IS DISTINCT FROM``, ``BETWEEN``, ``IN`` | as written; numbers and times keep their types |
| ``LIKE`` | the text, the pattern and the escape character, if any |
| ``CAST``, ``EXACT CAST`` | the value; the latter fails instead of rounding or narrowing it |
| ``->`` | the struct and the name of the field |
| ``CASE`` | each condition and its result, then the default |
| ``CASE OF`` | the operand, each value and its result, then the default |
| ``ARRAY``, ``MAP``, ``STRUCT`` | the elements; each key and its value; the fields |
"""

from collections.abc import Sequence
from itertools import chain
from typing import Final

from ottla.formats.types.model import INTEGER_BITS, DataType
from ottla.sql.errors import SqlError, first_duplicate, suggestion
from ottla.sql.functions.coercion import (
    TIMES,
    adapted,
    checked_decimal,
    common_type,
    converted,
    is_string_literal,
    literal,
    widened,
)
from ottla.sql.functions.operators.arithmetic import precision_and_scale
from ottla.sql.functions.operators.casts import NUMBERS
from ottla.sql.plan import ir
from ottla.sql.types import BOOLEAN, STRING, array_type, map_type, struct_type

OPERANDS_MAX: Final = 1_000
"""Of one chain of AND or OR, and of one call."""
BINARY_COMPARISONS: Final = ("=", "<>", "<", "<=", ">", ">=")
COMPARISONS: Final = (*BINARY_COMPARISONS, "IS DISTINCT FROM", "IN", "BETWEEN")
EQUALITIES: Final = ("=", "<>", "IS DISTINCT FROM", "IN")
_QUOTIENT_SCALE_MIN: Final = 6

Operands = Sequence[ir.Expression]


def operation(operator: str, operands: Operands) -> ir.Expression:
    """Return an operator of ``ast.Operation`` with its operands."""
    if operator in COMPARISONS:
        operands = _comparable(operands, is_list=operator == "IN")
        if operator not in EQUALITIES and (container := next((o.type for o in operands if o.type.is_container), None)):
            raise SqlError(f"values of type {container} cannot be ordered")
    elif operator in ("AND", "OR", "NOT"):
        if len(operands) > OPERANDS_MAX:
            limit = f"at most {OPERANDS_MAX} conditions, not {len(operands)}"
            raise SqlError(f"{operator} combines {limit}: use IN for a list of values")
        _require(operator, operands, "a boolean", "boolean")
    elif operator in ("||", "LIKE"):
        _require(operator, operands, "text", "string")
        if any(isinstance(escape, ir.Constant) and len(escape.value or "") != 1 for escape in operands[2:]):
            raise SqlError("ESCAPE takes one character")
    elif operator == "[]":
        return _element(*operands)
    elif operator != "IS NULL":
        return _arithmetic(operator, operands)
    return ir.Call(STRING if operator == "||" else BOOLEAN, operator, tuple(operands))


def field(struct: ir.Expression, name: str) -> ir.Expression:
    if struct.type.kind != "struct":
        raise SqlError(f"-> takes a field of a STRUCT, not of {struct.type}")
    if (found := struct.type.field(name)) is None:
        hint = suggestion(name, [field.name for field in struct.type.fields])
        raise SqlError(f"{struct.type} has no field {name!r}{hint}")
    return ir.Call(found.type, "->", (struct, literal(name)))


def case(operand: ir.Expression | None, tests: Operands, results: Operands) -> ir.Expression:
    """Return a CASE. ``results`` end with the default.

    Conditions that all compare the same operand become its values, so both spellings give the same expression.
    """
    if operand is not None:
        operand, *tests = _comparable([operand, *tests])
    else:
        for test in tests:
            if test.type.kind not in ("boolean", "null"):
                raise SqlError(f"WHEN needs a condition, not {test.type}")
        pairs = [test.arguments for test in tests if isinstance(test, ir.Call) and test.function == "="]
        if len(pairs) == len(tests) and all(left == pairs[0][0] for left, _ in pairs[1:]):
            operand, tests = pairs[0][0], [right for _, right in pairs]
    data_type = widened(result.type for result in results)
    *results, default = (converted(result, data_type) for result in results)
    arguments = (*chain.from_iterable(zip(tests, results, strict=True)), default)
    if operand is None:
        return ir.Call(data_type, "CASE", arguments)
    return ir.Call(data_type, "CASE OF", (operand, *arguments))


def array(elements: Operands) -> ir.Expression:
    data_type, elements = _unified(elements, "an ARRAY needs an element", "ARRAY[CAST(NULL AS INT)]")
    return ir.Call(array_type(data_type), "ARRAY", tuple(elements))


def map_(keys: Operands, values: Operands) -> ir.Expression:
    key_type, keys = _unified(keys, "a MAP needs a key", "MAP('a' := 1)")
    value_type, values = _unified(values, "a MAP needs a value", "MAP('a' := CAST(NULL AS INT))")
    if key_type.is_container:
        raise SqlError(f"the keys of a MAP cannot be of type {key_type}")
    return ir.Call(map_type(key_type, value_type), "MAP", tuple(chain.from_iterable(zip(keys, values, strict=True))))


def struct(names: Sequence[str], values: Operands) -> ir.Expression:
    if duplicate := first_duplicate(names):
        raise SqlError(f"duplicate field name {duplicate!r}")
    fields = [(name, value.type) for name, value in zip(names, values, strict=True)]
    for name, data_type in fields:
        if data_type.kind == "null":
            raise SqlError(f"field {name!r} needs a type, as in CAST(NULL AS INT)")
    return ir.Call(struct_type(fields), "STRUCT", tuple(values))


def _require(operator: str, operands: Operands, wanted: str, *kinds: str) -> None:
    for operand in operands:
        if operand.type.kind not in (*kinds, "null"):
            raise SqlError(f"{operator} takes {wanted}, not {operand.type}")


def _comparable(operands: Operands, *, is_list: bool = False) -> Operands:
    """Return operands that can be compared with each other. In a list, any literal may stand for its text."""
    types = [o.type for o in operands if o.type.kind != "null" and not is_string_literal(o)]
    time = next((data_type for data_type in types if data_type.kind in TIMES), None)
    is_text_list = is_list and operands[0].type.kind == "string" and time is None
    if is_text_list or any(data_type.is_container for data_type in types):
        data_type = common_type(operands)
        return [converted(adapted(operand, data_type), data_type) for operand in operands]
    if time is not None:
        operands = [converted(operand, time) if operand.type.kind == "string" else operand for operand in operands]
    elif types:
        operands = [adapted(operand, types[0]) for operand in operands]
    widened(operand.type for operand in operands)
    return operands


def _unified(values: Operands, need: str, example: str) -> tuple[DataType, Operands]:
    data_type = common_type(values)
    if data_type.kind == "null":
        raise SqlError(f"{need} with a type, as in {example}")
    return data_type, [converted(adapted(value, data_type), data_type) for value in values]


def _arithmetic(operator: str, operands: Operands) -> ir.Expression:
    types = [operand.type for operand in operands]
    if operator == "+" and any(data_type.kind == "string" for data_type in types):
        return ir.Call(widened(types), operator, tuple(operands))
    _require({"NEGATE": "-", "PLUS": "+"}.get(operator, operator), operands, "a number", *NUMBERS)
    if operator == "PLUS":
        return operands[0]
    data_type = widened(types)
    if data_type.kind == "decimal" and operator != "NEGATE":
        data_type = _decimal_result(operator, *(data_type if known.kind == "null" else known for known in types))
    return ir.Call(data_type, operator, tuple(operands))


def _decimal_result(operator: str, left: DataType, right: DataType) -> DataType:
    (left_precision, left_scale), (right_precision, right_scale) = precision_and_scale(left), precision_and_scale(right)
    left_whole, right_whole = left_precision - left_scale, right_precision - right_scale
    scale = max(left_scale, right_scale)
    match operator:
        case "*":
            whole, scale = left_whole + right_whole + 1, left_scale + right_scale
        case "/":
            whole, scale = left_whole + right_scale, max(_QUOTIENT_SCALE_MIN, left_scale + right_precision + 1)
        case "%":
            whole = min(left_whole, right_whole)
        case _:
            whole = max(left_whole, right_whole) + 1
    return checked_decimal(whole + scale, scale)


def _element(container: ir.Expression, index: ir.Expression) -> ir.Expression:
    if container.type.kind == "array":
        _require("the index of an ARRAY", [index], "an integer", *INTEGER_BITS)
    elif container.type.kind == "map":
        key = container.type.key
        index = adapted(index, key)
        if widened([key, index.type]) == key:
            index = converted(index, key)
    else:
        raise SqlError(f"[...] takes an element of an ARRAY or a MAP, not of {container.type}")
    return ir.Call(container.type.item, "[]", (container, index))
