"""Casts, and the literals whose type PostgreSQL takes from the other operand."""

import math
import re
from contextlib import suppress
from decimal import Decimal
from typing import Final

from ottla.analytics.postgres.dialect.builder import Builder, is_constant, string_literal
from ottla.analytics.postgres.dialect.functions import PLACES
from ottla.analytics.postgres.dialect.names import has_star
from ottla.analytics.postgres.dialect.spelling import ROUNDED_PREFIX
from ottla.analytics.postgres.errors import PostgresError, SqlState, unsupported
from ottla.analytics.postgres.statements.trees import Node, constant_text, find, is_parameter, nodes

_SCALE_HINT: Final = "give a precision and a scale, as in numeric(38, 6)"
_TEXTS: Final = ("text", "varchar", "bpchar")
_INTEGERS: Final = ("smallint", "integer", "bigint", "int", "int2", "int4", "int8")
_DECIMALS: Final = ("decimal", "numeric")
_LOCAL_TIMES: Final = ("date", "timestamp", "timestamp_s", "timestamp_ms")
_INSTANTS: Final = ("timestamptz", "timestamp with time zone")
_ROUNDED: Final = {ROUNDED_PREFIX + name: name for name in ("timestamp", "timestamptz")}
# The suffixes of the definitions `_for_...` and `_each_for_...`, which round text or check its range.
_INPUTS: Final = {
    **dict.fromkeys(("double", "float8"), "double"),
    **dict.fromkeys(("float", "real", "float4"), "real"),
    **dict.fromkeys(_INSTANTS, "timestamptz"),
    **{name: name for name in ("time", "timestamp", "interval")},
}
_DIGITS_MAX: Final = 38
_PLACES_MAX: Final = 17
_FRACTION: Final = re.compile(r"-?\d{0,19}\.\d{1,18}")
# A time with an offset or a word behind it, a date that does not start with its year, and digits beyond microseconds.
_UNUSUAL_TIME: Final = re.compile(
    r"\d{4}-\d+-\d+[ T]\d+:[\d:.]+ ?(?!Z$)[A-Za-z+-][\w:+-]*|\d\d?[/.-]\d\d?[/.-]\d+( .*)?"
    r"|[\d T:-]+:\d\d\.\d{7,}Z?|-?\d*\.\d+ *(us|ms|microsec|millisec|sec)[a-z]*"
)
_PLAIN_TIME: Final = re.compile(r"\d{4}-\d+-\d+([ T][\d:]+(\.\d{1,6})?Z?)?")
_PLAIN_FLOAT: Final = re.compile(r"[^eE]{0,38}")
_HEXADECIMAL: Final = re.compile(r"\\x(?:[0-9a-fA-F]{2})*")
# Numbers with units, and then perhaps a time of day. PostgreSQL has more forms, some of which DuckDB misreads.
_INTERVAL: Final = re.compile(
    r"\s*@?(\s*[+-]?[\d.]+\s*[a-z]+)*(\s*[+-]?\d+:\d+(:[\d.]+)?)?( ago)?\s*|[+-]?[\d.]+", re.IGNORECASE
)


def translate_type(target: Node) -> Node:
    is_jsonb = target["type_name"].lower() == "jsonb"
    if not is_jsonb and target.get("schema") != "pg_catalog":
        return target
    name = "JSON" if is_jsonb else target["type_name"]
    return target | {"type_name": name, "schema": "", "qualified_name": {"path": [name]}, "is_jsonb": is_jsonb}


def has_exponent(node: Node) -> bool:
    literal = node.get("literal", {})
    return literal.get("kind") == "NUMERIC" and "e" in literal["text"].lower()


def is_large_literal(node: Node) -> bool:
    """Return True for a number such as ``1e20``, which leaves a decimal no room for the places of a quotient."""
    return has_exponent(node) and Decimal(node["literal"]["text"]).copy_abs() >= 10 ** (_DIGITS_MAX - PLACES[0])


def whole_digits_max(tree: Node) -> int:
    """Return how many digits a literal can have. With more, DuckDB would round the fractions in a list of values."""
    numbers = [node["text"] for node in nodes(tree) if node.get("kind") == "NUMERIC"]
    return _DIGITS_MAX + min([0, *(int(Decimal(text).as_tuple().exponent) for text in numbers)])


def translate_number(constant: Node, builder: Builder, digits_max: int) -> Node:
    """Return ``1e3`` as a decimal, if one holds it."""
    if not has_exponent(constant):
        return constant
    text = constant["literal"]["text"]
    number = Decimal(text) or Decimal(0)
    if number and float(number) in (0, math.inf, -math.inf):
        raise PostgresError(SqlState.NUMERIC_VALUE_OUT_OF_RANGE, f"{text} is out of range for type double precision")
    is_large = is_large_literal(constant)
    if number.adjusted() < -_PLACES_MAX or (is_large and number.adjusted() >= digits_max):
        return constant
    digits = format(number, "f")
    exact = builder.parser.expression(digits if "." in digits else f"{digits}::DECIMAL({len(digits.lstrip('-'))}, 0)")
    return builder.call("_large_literal", constant, exact) if is_large else exact


def translate_cast(cast: Node, builder: Builder) -> Node:
    target = cast["type_expr"]
    name = target["type_name"].lower()
    child = cast["child"]
    if name in _ROUNDED:
        exact = builder.parser.expression(f"$value::{_ROUNDED[name]}", value=child) | {"try_cast": cast["try_cast"]}
        return builder.call("_rounded_timestamp", translate_cast(exact, builder), *target["children"])
    if any(part["type_name"].lower() in _ROUNDED for part in find(target, "TYPE")):
        raise unsupported("a precision of timestamps in an array", "Cast each element, or leave out the precision.")
    if is_parameter(child):
        return cast  # The gateway has added this cast, to the type of the argument.
    if _is_plain_numeric(target) and not cast["try_cast"]:
        return _numeric(child, builder)
    if any(map(_is_plain_numeric, find(target, "TYPE"))):
        return _numeric_array(cast, builder)
    if cast["try_cast"]:
        return cast
    if name in _TEXTS:
        text = child if _is_text(child) else builder.call("_text", child)
        if target["children"]:
            template = "pg._characters($0, $1)" if name == "bpchar" else "left($0, $1)"
            return builder.apply(template, text, target["children"][0])
        return cast | {"child": text}
    if target.get("is_jsonb"):
        return builder.call("_jsonb", builder.call("_document", child))
    text = string_literal(child)
    if name == "list" and isinstance(value := builder.value(child), str) and value.startswith("{"):
        text = value
    source = _source(child, name, builder) if text is None else _input(text, name, builder)
    if name == "list" and (element := _INPUTS.get(target["children"][0]["type_name"].lower())):
        source = builder.call(f"_each_for_{element}", source)
    return cast | {"child": source}


def _is_text(node: Node) -> bool:
    """Return True for a string, for NULL and for a cast to text."""
    is_cast = node["class"] == "CAST" and node["type_expr"]["type_name"].lower() in _TEXTS
    return is_cast or _is_untyped(node)


def _numeric(child: Node, builder: Builder) -> Node:
    text = string_literal(child)
    if text is not None and _FRACTION.fullmatch(text):
        return builder.parser.expression(text)
    return builder.call("_numeric", child)


def _numeric_array(cast: Node, builder: Builder) -> Node:
    target = cast["type_expr"]
    if cast["try_cast"] or target["type_name"].lower() != "list" or not _is_plain_numeric(target["children"][0]):
        message = f"this cast would round to three decimal places: {_SCALE_HINT}"
        raise PostgresError(SqlState.FEATURE_NOT_SUPPORTED, message)
    text = string_literal(cast["child"])
    return builder.call("_numeric_array", cast["child"] if text is None else _input(text, "list", builder))


def _is_plain_numeric(target: Node) -> bool:
    return target["type_name"].lower() in _DECIMALS and not target["children"]


def _input(text: str, type_name: str, builder: Builder) -> Node:
    """Return what DuckDB casts to the value that a string stands for in PostgreSQL."""
    if type_name == "list" and text.lstrip().startswith("{"):
        try:
            return builder.array(text)
        except ValueError as error:
            raise PostgresError(SqlState.INVALID_TEXT_REPRESENTATION, f"malformed array literal: {error}") from None
    if type_name == "interval":
        if not _INTERVAL.fullmatch(text):
            raise unsupported(f"the form of the interval '{text}'", "Write it as in '1 year 2 days 03:00:00'.")
        plain = builder.string(text.replace("+", ""))
        return _source(plain, type_name, builder) if "." in text else plain
    if _INPUTS.get(type_name) in ("double", "real") and _PLAIN_FLOAT.fullmatch(text):
        return builder.string(text)
    if type_name in _LOCAL_TIMES + _INSTANTS and _PLAIN_TIME.fullmatch(text):
        return builder.string(text)
    return _source(builder.string(text), type_name, builder)


def _source(child: Node, type_name: str, builder: Builder) -> Node:
    """Return the operand of a cast, converted or checked where DuckDB's cast would give another value."""
    is_number = child["class"] == "CONSTANT" and child["literal"]["kind"] != "STRING"
    if is_number and not has_exponent(child):
        return child
    if type_name in _INTEGERS and not str(constant_text(child)).isdecimal():
        return builder.call("_for_integer", child)
    if _INPUTS.get(type_name) in ("double", "real", "interval"):
        return builder.convert(f"_for_{_INPUTS[type_name]}", child)
    if type_name in ("bytea", "time", "timestamp") or (type_name == "json" and not is_constant(child)):
        return builder.call(f"_for_{type_name}", child)
    if type_name in _DECIMALS:
        return builder.call("_for_decimal", child)
    if type_name in _LOCAL_TIMES:
        return builder.call("_for_local_time", child)
    if type_name in _INSTANTS:
        return builder.call("_for_timestamptz", child)
    return child


def with_typed_literals(operands: list[Node], builder: Builder) -> list[Node]:
    """Return operands of one type, with each string read as PostgreSQL reads it for the type of the others.

    DuckDB would round ``'1.005'`` to the scale of a decimal, apply the offset of a time that is compared with a local
    one, and refuse ``'{1,2}'``.
    """
    typed = next((operand for operand in operands if not _is_untyped(operand)), None)
    if typed is None or has_star(typed):
        return operands
    return [_typed_literal(operand, typed, builder) for operand in operands]


def with_compared_literals(operands: list[Node], builder: Builder) -> list[Node]:
    """Like ``with_typed_literals``. A ``real`` is also compared with a fraction as a double: it is never 0.1."""
    first, *others = with_typed_literals(with_comparable_json(operands, builder), builder)
    if first["class"] not in ("COLUMN_REF", "CAST") or has_star(first):
        return [first, *others]
    return [
        first,
        *(builder.call_like("_fraction_like", first, other) if _is_fraction(other) else other for other in others),
    ]


def with_comparable_json(operands: list[Node], builder: Builder) -> list[Node]:
    """A literal that is compared with JSON has the text of ``jsonb``, so the other operands need it too."""
    if not any((string_literal(operand) or "").startswith(("{", "[")) for operand in operands):
        return operands
    return [node if _is_untyped(node) or has_star(node) else builder.convert("_comparable", node) for node in operands]


def _is_fraction(node: Node) -> bool:
    return node["class"] == "CONSTANT" and str(node["literal"]["kind"]) == "NUMERIC"


def _is_untyped(node: Node) -> bool:
    return node["class"] == "CONSTANT" and node["literal"]["kind"] in ("STRING", "NULL_LITERAL")


def _typed_literal(node: Node, typed: Node, builder: Builder) -> Node:
    text = string_literal(node) or ""
    if _FRACTION.fullmatch(text):
        return builder.call_like("_number_like", typed, node, builder.parser.expression(text))
    if _HEXADECIMAL.fullmatch(text):
        return builder.call_like("_bytes_like", typed, node)
    if _UNUSUAL_TIME.fullmatch(text):
        return builder.call_like("_time_like", typed, node)
    if text.startswith(("{", "[")):
        with suppress(ValueError):
            return builder.call("_array_like", typed, node, builder.array(text))
        return builder.call("_json_like", typed, node)
    return node
