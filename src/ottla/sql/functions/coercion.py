"""Implicit casts: the common type of several expressions, and the conversion of each to it.

Numbers widen from INTEGER over BIGINT and DECIMAL to DOUBLE, a DATE widens to a TIMESTAMP, and containers widen with
their contents. A string literal may also stand for a number, a boolean, a date or a time.
"""

from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import Final

from ottla.formats.types.model import INTEGER_BITS, DataType, Kind
from ottla.sql.errors import SqlError
from ottla.sql.functions.operators.arithmetic import decimal_rounding, narrow, precision_and_scale
from ottla.sql.functions.operators.casts import NUMBERS, caster, field_origins
from ottla.sql.functions.operators.parsing import parse_boolean, parse_decimal
from ottla.sql.parser.data_types import PRECISION_MAX
from ottla.sql.plan import ir
from ottla.sql.types import (
    BIGINT,
    BOOLEAN,
    DOUBLE,
    INTEGER,
    NULL,
    STRING,
    TIMESTAMP,
    array_type,
    decimal_type,
    map_type,
    struct_type,
)

TIMES: Final[tuple[Kind, ...]] = ("date", "time", "timestamp")
_ASSIGNABLE: Final[frozenset[tuple[Kind, Kind]]] = frozenset(
    [(source, target) for source in NUMBERS for target in ("decimal", "float64")]
    + [(source, target) for source in INTEGER_BITS for target in (*INTEGER_BITS, "timestamp")]
    + [("string", target) for target in (*TIMES, "bytes")]
    + [("date", "timestamp")]
)


def literal(value: bool | float | Decimal | str | None) -> ir.Constant:
    """Return a literal with the narrowest type that holds it."""
    match value:
        case None:
            data_type = NULL
        case bool():
            data_type = BOOLEAN
        case int():
            data_type = INTEGER if narrow(value, 32) == value else BIGINT
        case Decimal():
            scale = max(0, -int(value.as_tuple().exponent))
            data_type = checked_decimal(max(1, value.adjusted() + 1) + scale, scale)
            value = decimal_rounding(data_type)(value)
        case _:
            data_type = DOUBLE if isinstance(value, float) else STRING
    return ir.constant(data_type, value)


def checked_decimal(precision: int, scale: int) -> DataType:
    if precision > PRECISION_MAX:
        raise SqlError(f"the result needs a DECIMAL of {precision} digits, and the limit is {PRECISION_MAX}: use CAST")
    return decimal_type(precision, scale)


def is_string_literal(expression: ir.Expression) -> bool:
    return isinstance(expression, ir.Constant) and expression.type.kind == "string" and expression.encoded is not None


def widened(types: Iterable[DataType]) -> DataType:
    """Return the type that holds the values of all. Raises ``SqlError`` if there is none."""
    known = [data_type for data_type in dict.fromkeys(types) if data_type.kind != "null"]
    if len(known) <= 1:
        return known[0] if known else NULL
    kinds = {data_type.kind for data_type in known}
    if kinds <= set(NUMBERS):
        widest = max(known, key=lambda data_type: NUMBERS.index(data_type.kind))
        if widest.kind != "decimal":
            return widest
        digits = list(map(precision_and_scale, known))
        scale = max(scale for _, scale in digits)
        return checked_decimal(max(precision - scale for precision, scale in digits) + scale, scale)
    if kinds == {"date", "timestamp"}:
        return TIMESTAMP
    if len(kinds) == 1:
        return common_type([ir.Column(data_type, 0) for data_type in known]) if known[0].is_container else known[0]
    raise incompatible(known[0], next(data_type for data_type in known if not _is_related(known[0], data_type)))


def widens(source: DataType, target: DataType) -> bool:
    """Return True if no number loses digits, other than by becoming a DOUBLE."""
    try:
        return widened([target, source]) == target
    except SqlError:
        return False


def incompatible(first: DataType, second: DataType) -> SqlError:
    return SqlError(f"{first} and {second} are incompatible types: use CAST")


def common_type(expressions: Sequence[ir.Expression]) -> DataType:
    """Return the type of a list of values, such as those of IN or of a constructor. Raises ``SqlError``.

    Literals adapt to the other expressions, or else to the first literal.
    """
    known = [expression for expression in expressions if expression.type.kind != "null"]
    if not known:
        return NULL
    leader = next((expression for expression in known if not isinstance(expression, ir.Constant)), known[0]).type
    if leader.is_container:
        return _common_container(leader, known)
    if leader.kind == "string":
        return widened(STRING if isinstance(expression, ir.Constant) else expression.type for expression in known)
    return widened(adapted(expression, leader).type for expression in known)


def adapted(expression: ir.Expression, other: DataType) -> ir.Expression:
    """Return a string literal as a value that is comparable with another type, and anything else as it is."""
    if not isinstance(expression, ir.Constant) or not is_string_literal(expression):
        return expression
    if other.kind in TIMES:
        return converted(expression, other)
    try:
        if other.kind == "boolean":
            return literal(parse_boolean(expression.value))
        if other.kind in NUMBERS:
            number = parse_decimal(expression.value)
            is_integer = number.as_tuple().exponent == 0 and -(1 << 63) <= number < 1 << 63
            return literal(float(number) if other.kind == "float64" else int(number) if is_integer else number)
    except ValueError as error:
        raise SqlError(f"{incompatible(other, STRING)}; {error}") from None
    return expression


def converted(expression: ir.Expression, to: DataType) -> ir.Expression:
    """Return an expression as one of a type that the rules here have chosen for it. Raises ``SqlError``."""
    if expression.type == to:
        return expression
    if isinstance(expression, ir.Constant):
        convert = caster(expression.type, to, exact=True)
        try:
            return ir.constant(to, None if expression.encoded is None else convert(expression.value))
        except (ValueError, OverflowError) as error:
            raise SqlError(str(error)) from None
    if isinstance(expression, ir.Call) and expression.function in ("ARRAY", "MAP") and to.kind == expression.type.kind:
        types = to.children
        parts = (converted(part, types[index % len(types)]) for index, part in enumerate(expression.arguments))
        return ir.Call(to, expression.function, tuple(parts))
    return ir.Call(to, "CAST" if widens(expression.type, to) else "EXACT CAST", (expression,))


def coerce(expression: ir.Expression, to: DataType, *, drops_fields: bool = False) -> ir.Expression:
    """Return an expression as a value for a column. Raises ``SqlError`` if the types do not allow that.

    A number that the column cannot hold exactly is an error, here for a literal and otherwise when it is computed.
    With ``drops_fields``, a STRUCT may have fields that the column lacks.
    """
    if not _is_assignable(expression.type, to, drops_fields):
        raise SqlError(f"expected {to}, not {expression.type}: use CAST")
    return converted(expression, to)


def _is_related(first: DataType, second: DataType) -> bool:
    kinds = {first.kind, second.kind}
    return len(kinds) == 1 or kinds <= set(NUMBERS) or kinds == {"date", "timestamp"}


def _is_assignable(source: DataType, target: DataType, drops_fields: bool) -> bool:
    if source.kind != target.kind:
        return source.kind == "null" or (source.kind, target.kind) in _ASSIGNABLE
    if source.kind != "struct":
        pairs = zip(source.children, target.children, strict=True)
        return all(_is_assignable(part, to, drops_fields) for part, to in pairs)
    origins = field_origins(source, target)
    if not drops_fields and len(set(origins.values())) < len(source.fields):
        return False
    return all(_is_assignable(origin.type, field.type, drops_fields) for field, origin in origins.items())


def _common_container(leader: DataType, containers: Sequence[ir.Expression]) -> DataType:
    """Return the container of the common types of the contents. A STRUCT gets the fields of all."""
    contents: dict[str | int, list[ir.Expression]] = {}
    for container in containers:
        data_type = container.type
        if data_type.kind != leader.kind:
            raise incompatible(leader, data_type)
        names: Sequence[str | int] = [field.name for field in data_type.fields] or range(len(data_type.children))
        if isinstance(container, ir.Call) and container.function == data_type.sql_name:
            parts = container.arguments
        else:
            parts = tuple(ir.Column(child, 0) for child in data_type.children)
        for index, part in enumerate(parts):
            contents.setdefault(names[index % len(names)], []).append(part)
    types = {name: _common_content(parts) for name, parts in contents.items()}
    if leader.kind == "struct":
        return struct_type((str(name), data_type) for name, data_type in types.items())
    return array_type(types[0]) if leader.kind == "array" else map_type(types[0], types[1])


def _common_content(parts: Sequence[ir.Expression]) -> DataType:
    """The NULL in ``ARRAY['9', NULL]`` is a STRING only because of the literal beside it, which may become a number."""
    deciding = [part for part in parts if part != ir.constant(STRING, None)]
    return common_type(deciding or parts)
