"""Debezium's mapping of PostgreSQL's column types. Every conversion starts from the value's text."""

import re
from collections.abc import Callable
from functools import partial
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from ottla.connect.api import DataType, Default, Values, array_of, map_of
from ottla.connect.connectors.debezium import settings
from ottla.connect.connectors.debezium.tables import Column
from ottla.connect.connectors.debezium.temporal_types import date_type, time_type, timestamp_type
from ottla.connect.connectors.debezium.value_types import (
    STRING,
    Loss,
    ValueType,
    binary_type,
    decimal_type,
    enum_type,
    optional,
    semantic,
    text_type,
    with_scale,
)
from ottla.connect.connectors.postgres import literals
from ottla.connect.connectors.postgres.catalog import Attribute, SqlType
from ottla.connect.connectors.postgres.settings import Options
from ottla.connect.connectors.postgres.spatial_types import SPATIAL_TYPES
from ottla.formats.types.debezium import POSTGRES_LITERAL

_UNLIMITED: Final = 2**31 - 1
_RANGES: Final = ("int4range", "int8range", "numrange", "daterange", "tsrange", "tstzrange")
_NETWORK: Final = ("inet", "cidr", "macaddr", "macaddr8")
_SHAPES: Final = ("box", "circle", "line", "lseg", "path", "polygon")
"""A sink needs PostGIS for their structs, or has no type for them at all."""
_TEXT: Final = ("text", "varchar", "bpchar", "char", "citext")
_ISN: Final = ("ean13", "isbn", "isbn13", "ismn", "ismn13", "issn", "issn13", "upc")
_IN_HOURS: Final = Loss(
    lambda text: not text.startswith("PT"), "months and days become hours", "interval.handling.mode=string"
)
_IN_UTC: Final = Loss(lambda text: not text.endswith("+00"), "times lose their offset", "timetz.handling.mode=offset")
_FIXED: Final = {
    "bool": ValueType(DataType("boolean"), "t".__eq__, False),
    "int2": ValueType(DataType("int16"), int, 0),
    "int4": ValueType(DataType("int32"), int, 0),
    "int8": ValueType(DataType("int64"), int, 0),
    "oid": ValueType(DataType("int64"), int, 0),
    "float4": ValueType(DataType("float32"), float, 0.0),
    "float8": ValueType(DataType("float64"), float, 0.0),
    "json": text_type("data.Json"),
    "jsonb": text_type("data.Json"),
    "uuid": text_type("data.Uuid"),
    "xml": text_type("data.Xml"),
    "ltree": text_type("data.Ltree"),
    "tsvector": text_type("data.Tsvector"),
    # Debezium has `varbit` as a number in bytes, which cannot tell 001 from 1.
    **dict.fromkeys((*_TEXT, "name", "varbit", *_NETWORK, *_RANGES, *_ISN), text_type()),
    **SPATIAL_TYPES,
}
_NUMBERS: Final = ("int2", "int4", "int8", "float4", "float8", "numeric")
_TIMES: Final = ("time", "timetz", "timestamp", "timestamptz")
_ARRAY_ELEMENTS: Final = frozenset(
    (*_NUMBERS, *_TIMES, *_TEXT, *_NETWORK, *_RANGES, "bool", "oid", "date", "bytea", "uuid", "json", "jsonb", "ltree")
)
"""Debezium treats an array of any other type, except an enum, as unknown."""

# Debezium gives a column whose default is a function call, such as now(), one of these.
_FUNCTION_DEFAULTS: Final = {
    **dict.fromkeys((*_NUMBERS, "bit", "varbit"), "0"),
    **dict.fromkeys(("text", "varchar", "bpchar"), ""),
    **dict.fromkeys(("json", "jsonb"), "{}"),
    "bool": "f",
    "uuid": "00000000-0000-0000-0000-000000000000",
    "date": "1970-01-01",
    "time": "00:00:00",
    "timestamp": "1970-01-01 00:00:00",
    "timestamptz": "1970-01-01 00:00:00+00",
    "interval": "PT0S",
}
_CONSTANT: Final = re.compile(r"""(?:'((?:[^']|'')*)'|(-?[\d.]+)|([tf])(?:rue|alse))(?:::[\w ."(),]+)?""")
_FUNCTION: Final = re.compile(r"\(?[\w.]+\(.*\).*|CURRENT_\w+|LOCALTIME\w*", re.DOTALL)
_DISPLAY_SIZES: Final = {
    "bool": (1, 0),
    "char": (1, 0),
    "int2": (5, 0),
    "int4": (10, 0),
    "oid": (10, 0),
    "int8": (19, 0),
    "float4": (8, 8),
    "float8": (17, 17),
    "date": (13, 0),
    "interval": (49, 6),
}
_SERIALS: Final = {"int2": "smallserial", "int4": "serial", "int8": "bigserial"}
_WHOLE_SECONDS_SIZES: Final = {"time": 8, "timetz": 14, "timestamp": 22, "timestamptz": 28}


class ColumnTypes:
    """The mapping under a connector's handling modes."""

    def __init__(self, config: Values, options: Options, money_digits: int, *, is_sql_ascii: bool = False) -> None:
        self._is_sql_ascii = is_sql_ascii
        self._decimals = config[settings.DECIMAL_HANDLING_MODE]
        self._times = config[settings.TIME_PRECISION_MODE]
        binary = binary_type(config[settings.BINARY_HANDLING_MODE])
        unknown = text_type() if options.unknown_mode == "string" else binary.after(str.encode)
        self._unknown = unknown if config[settings.INCLUDE_UNKNOWN_DATATYPES] else None
        self._has_literal_numerics = options.numeric_mode == "literal" and self._decimals == "precise"
        self._has_literal_arrays = options.array_mode == "literal"
        scale = options.money_scale
        self._types = _FIXED | {
            "bytea": binary.after(literals.parse_bytea),
            "bpchar": _padded(options.char_mode),
            "json": _literal("json", zero="") if options.json_mode == "literal" else _FIXED["json"],
            "date": date_type(self._times).after(literals.parse_date),
            "hstore": _hstore(options.hstore_mode),
            "interval": _interval(options.interval_mode),
            "timetz": _zoned_time(options.timetz_mode),
            "money": decimal_type(self._decimals, None, scale).after(
                lambda text: with_scale(literals.parse_money(text, money_digits), scale)
            ),
        }

        if options.unknown_mode == "string":
            self._types |= dict.fromkeys(_SHAPES, text_type())

    def column(self, attribute: Attribute, sql_type: SqlType) -> Column | None:
        """Return None if the type is unknown, and such columns are left out."""
        modifier = max(attribute.modifier, sql_type.modifier)
        element = sql_type.element
        value_type = self._scalar(sql_type, modifier) if element is None else self._array(element, modifier)
        if value_type is None:
            return None
        if self._is_sql_ascii:
            value_type = value_type.after(literals.require_utf8)
        length, scale = _size((element or sql_type).base, modifier)
        if element is not None and scale is None:
            length, scale = 131_089, 0
        is_serial = (attribute.default or "").startswith("nextval(")
        return Column(
            name=attribute.name,
            type=value_type,
            optional=not attribute.not_null,
            default=_default(attribute, sql_type, value_type),
            type_name=_SERIALS.get(sql_type.name, sql_type.name) if is_serial else sql_type.name,
            length=length,
            scale=scale,
        )

    def _scalar(self, sql_type: SqlType, modifier: int) -> ValueType | None:
        length, scale = _size(sql_type.base, modifier)
        digits = scale or 0
        match sql_type.base:
            case _ if sql_type.labels is not None:
                return enum_type(sql_type.labels)
            case "numeric" if self._has_literal_numerics:
                return _literal("numeric", zero="0")
            case "numeric":
                return decimal_type(self._decimals, length, scale)
            case "time":
                return time_type(self._times, digits).after(literals.parse_time)
            case "timestamp":
                return timestamp_type(self._times, digits).after(literals.parse_timestamp)
            case "timestamptz":
                convert = partial(literals.zoned_timestamp, digits=digits)
                return ValueType(semantic("string", "time.ZonedTimestamp"), convert, "1970-01-01T00:00:00Z")
            case "bit" if length == 1:
                return replace(_FIXED["bool"], convert="1".__eq__)
            case "bit":
                return ValueType(semantic("bytes", "data.Bits", length=str(length)), literals.parse_bits, b"")
        return self._types.get(sql_type.base, self._unknown)

    def _array(self, element: SqlType, modifier: int) -> ValueType | None:
        is_known = element.base in _ARRAY_ELEMENTS and not element.is_domain
        item = self._scalar(element, modifier) if is_known or element.labels is not None else self._unknown
        if item is None:
            return None
        if self._has_literal_arrays and element.base != "box":  # Only boxes are separated by semicolons.
            return _literal(f"{element.base or 'text'}[]", zero="{}")
        convert: Callable[[str], Any] = item.convert or str

        def convert_array(text: str) -> list[Any]:
            elements = literals.parse_array(text)
            if not is_known and None in elements:
                raise ValueError("the elements of this array's field cannot be null")
            return [None if element is None else convert(element) for element in elements]

        schema = array_of(optional(item.schema) if is_known else item.schema)
        return ValueType(schema, convert_array, [], item.loss and _in_array(item.loss))


def notation(column: Column) -> str:
    """Return a short text that changes if a higher precision makes events write the same value differently."""
    schema = column.type.schema.items or column.type.schema
    name = (schema.name or schema.kind).rpartition(".")[2]
    return f"{name}({column.scale})" if name == "ZonedTimestamp" else name


def _literal(type_name: str, *, zero: str) -> ValueType:
    return ValueType(DataType("string", name=POSTGRES_LITERAL, parameters=(("type", type_name),)), zero=zero)


def _padded(mode: str) -> ValueType:
    if mode == "literal":
        return _literal("bpchar", zero="")
    return text_type().after(lambda text: text.rstrip(" ")) if mode == "trimmed" else text_type()


def _hstore(mode: str) -> ValueType:
    if mode == "map":
        return ValueType(map_of(STRING, optional(STRING)), literals.parse_hstore, {})
    return replace(_FIXED["json"], convert=lambda text: msgspec.json.encode(literals.parse_hstore(text)).decode())


def _interval(mode: str) -> ValueType:
    if mode == "string":
        iso = ValueType(semantic("string", "time.Interval"), literals.Interval.iso, "P0Y0M0DT0H0M0S")
        return iso.after(literals.parse_interval)
    duration = ValueType(semantic("int64", "time.MicroDuration"), literals.Interval.microseconds, 0)
    return replace(duration.after(literals.parse_interval), loss=_IN_HOURS)


def _zoned_time(mode: str) -> ValueType:
    schema = semantic("string", "time.ZonedTime")
    if mode != "utc":
        return ValueType(schema if mode == "offset" else STRING, literals.offset_time, "00:00:00Z")
    return ValueType(schema, literals.zoned_time, "00:00:00Z", _IN_UTC)


def _in_array(loss: Loss) -> Loss:
    return replace(loss, affects=lambda text: any(map(loss.affects, filter(None, literals.parse_array(text)))))


def _size(base: str, modifier: int) -> tuple[int, int | None]:
    """Return the length and the scale that the JDBC driver reports."""
    if base == "numeric":
        # The scale is a signed number of 11 bits.
        return (0, None) if modifier < 0 else ((modifier - 4) >> 16, ((modifier - 4) & 0x7FF ^ 0x400) - 0x400)
    if base in _WHOLE_SECONDS_SIZES:
        digits = 6 if modifier < 0 else modifier
        return _WHOLE_SECONDS_SIZES[base] + (digits and digits + 1), digits
    if modifier >= 0 and base in ("varchar", "bpchar", "bit", "varbit"):
        return modifier if "bit" in base else modifier - 4, 0
    return _DISPLAY_SIZES.get(base, (_UNLIMITED, 0))


def _default(attribute: Attribute, sql_type: SqlType, value_type: ValueType) -> Default | None:
    has_defaults = sql_type.base in _FUNCTION_DEFAULTS or sql_type.labels is not None
    if attribute.default is None or not has_defaults or sql_type.is_domain or value_type.schema.kind == "struct":
        return None
    text: str | None = None
    if constant := _CONSTANT.fullmatch(attribute.default):
        text = constant[2] or constant[3] or constant[1].replace("''", "'")
    elif _FUNCTION.fullmatch(attribute.default):
        text = _FUNCTION_DEFAULTS.get(sql_type.base)
    if text is None:
        return None
    try:
        if sql_type.base == "numeric" and (scale := _size("numeric", attribute.modifier)[1]) is not None:
            text = with_scale(text, scale)
        return Default((value_type.convert or str)(text))
    except ValueError, ArithmeticError:
        return None
