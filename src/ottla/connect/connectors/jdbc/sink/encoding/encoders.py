"""Values of fields as values for columns. Both types decide: a `MicroTimestamp` stays a number in a BIGINT column.

An encoder returns a bool, a number, a string or bytes. It raises ``ValueError`` where a database would change a value
without notice, and leaves all other checks to the database.
"""

import math
import struct
from base64 import b64decode
from collections.abc import Mapping
from datetime import date, datetime, time
from decimal import Decimal
from functools import cache
from typing import Any, Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import DataType
from ottla.connect.connectors.changes.times import time_text
from ottla.connect.connectors.databases.model import Column, Dialect
from ottla.connect.connectors.jdbc.sink.changes import ANY
from ottla.connect.connectors.jdbc.sink.encoding.geometries import geometry_encoder
from ottla.connect.connectors.jdbc.sink.encoding.temporal_text import temporal_encoder
from ottla.formats.java.datetimes.zones import Zone
from ottla.formats.types.conversion import Convert
from ottla.formats.types.debezium import TIME, VARIABLE_SCALE_DECIMAL, logical_type, with_logical_types
from ottla.formats.types.json_values import schemaless_json
from ottla.formats.types.model import INTEGER_BITS, Kind
from ottla.formats.types.temporal import TO_INTEGER
from ottla.formats.values.decimals import abbreviated, decimal_text, to_decimal
from ottla.formats.values.json_numbers import encode_json

BITS: Final = "io.debezium.data.Bits"
GEOMETRY: Final = "io.debezium.data.geometry."
ENCODING_ERRORS: Final = (
    ValueError,
    TypeError,
    ArithmeticError,
    LookupError,
    AttributeError,
    RecursionError,
    struct.error,
)
"""What an encoder raises for a value that its field's type does not describe."""
_NUMERIC_FAMILIES: Final = ("integer", "float", "decimal")
_INFINITIES: Final = {"POSITIVE_INFINITY": "Infinity", "NEGATIVE_INFINITY": "-Infinity"}
"""As Debezium writes them with `decimal.handling.mode=string`."""
_KINDS: Final[Mapping[type, Kind]] = {
    bool: "boolean",
    int: "int64",
    float: "float64",
    Decimal: "decimal",
    str: "string",
    bytes: "bytes",
    datetime: "timestamp",
    date: "date",
    time: "time",
}
"""Subclasses come before their base classes."""


def kind_of(value_type: type) -> Kind:
    """Return the kind of a schemaless value; `map` for any container."""
    return next((kind for base, kind in _KINDS.items() if issubclass(value_type, base)), "map")


class Encoders(Struct, frozen=True):
    """Creates the encoders for one database."""

    dialect: Dialect
    zone: Zone

    def of(self, field: DataType, column: Column) -> Convert | None:
        """Return the conversion of a field's values other than null, or None if they need none."""
        if column.is_array:
            return self._array(field, column)
        if field.kind in ("any", "union", "null"):
            return self._schemaless(field, column)
        if column.family in _NUMERIC_FAMILIES:
            if field.kind in TO_INTEGER:
                return TO_INTEGER[field.kind]
        elif (encode := temporal_encoder(field, column, self.zone)) is not None:
            return encode
        if field.is_container:
            return self._container(field, column)
        if field.kind == "bytes":
            return self._bytes(field, column)
        if field.kind in ("string", "enum"):
            return _string_encoder(column)
        return self._number(field, column)

    def _number(self, field: DataType, column: Column) -> Convert | None:
        is_integer = field.kind in INTEGER_BITS
        if field.name == f"{TIME}MicroDuration" and column.family in ("interval", "time"):
            return lambda value: time_text(int(value))
        if column.family in ("text", "json") or (self.dialect == "mysql" and column.family in ("other", "binary")):
            return _number_text
        if field.kind == "boolean":
            return None if column.family == "boolean" else int
        if is_integer:
            return None
        # SQLite keeps a fraction in an integer column.
        if column.family == "integer" and self.dialect != "sqlite":
            return _whole
        if field.kind == "decimal":
            return decimal_text if self.dialect == "sqlite" else None
        return self._float(column)

    def _float(self, column: Column) -> Convert:
        def encode(value: float) -> Any:
            if math.isfinite(value):
                if column.family == "decimal" and self.dialect != "sqlite":
                    return to_decimal(value)
                # The shortest text of the largest FLOAT is slightly beyond MySQL's range.
                is_single = self.dialect == "mysql" and column.type == "float"
                return struct.unpack("<f", struct.pack("<f", value))[0] if is_single else float(value)
            if self.dialect == "mysql" or (self.dialect == "sqlite" and math.isnan(value)):
                raise ValueError(f"the database cannot store {value}")
            return value

        return encode

    def _bytes(self, field: DataType, column: Column) -> Convert | None:
        if field.name != BITS or column.family == "binary":
            return bytes.decode if column.family in ("text", "json") else None
        if self.dialect != "postgres" or column.family in _NUMERIC_FAMILIES:
            return lambda value: int.from_bytes(value, "little")
        length = column.precision or 1
        return lambda value: format(int.from_bytes(value, "little"), f"0{length}b")

    def _container(self, field: DataType, column: Column) -> Convert:
        if field.name == VARIABLE_SCALE_DECIMAL and (found := logical_type(field)):
            read, write = found[1], self._number(found[0], column)
            return read if write is None else lambda value: write(read(value))
        if column.family == "geometry" and (field.name or "").startswith(GEOMETRY):
            return geometry_encoder(column, self.dialect)
        if column.type == "hstore":
            return _hstore
        logical = with_logical_types(field)
        return _json if logical is None else lambda value: _json(logical[1](value))

    def _array(self, field: DataType, column: Column) -> Convert:
        items = field
        while items.kind == "array":
            items = items.item
        encode_item = self.of(ANY if items is field else items, replace(column, is_array=False))

        def element(item: Any) -> str:
            if item is None:
                return "NULL"
            if isinstance(item, list | tuple):
                return "{" + ",".join(map(element, item)) + "}"
            encoded = item if encode_item is None else encode_item(item)
            return _escaped(f"\\x{encoded.hex()}" if isinstance(encoded, bytes) else str(encoded))

        return lambda value: value if isinstance(value, str) else element(value)

    def _schemaless(self, field: DataType, column: Column) -> Convert:
        @cache
        def encoder_of(value_type: type) -> Convert | None:
            kind = kind_of(value_type)
            if kind == "string" and column.family == "binary":
                return lambda text: b64decode(text, validate=True)
            if kind == "string" and column.family == "json":
                return _json_document
            return self.of(DataType(kind, name=field.name), column)

        def encode(value: Any) -> Any:
            encode_value = encoder_of(type(value))  # type: ignore[arg-type]
            return value if encode_value is None else encode_value(value)

        return encode


def _string_encoder(column: Column) -> Convert | None:
    if column.type == "hstore":
        # By default Debezium writes an hstore as a JSON object.
        return lambda text: _hstore(msgspec.json.decode(text)) if text.startswith("{") else text
    if column.family == "decimal":
        return lambda text: _INFINITIES.get(text, text)
    return str.encode if column.family == "binary" else None


def _whole(value: float | Decimal) -> int:
    number = to_decimal(value)
    if number != number.to_integral_value():
        raise ValueError(f"{abbreviated(value)} is not an integer")
    return int(number)


def _number_text(value: bool | float | Decimal) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    return decimal_text(value) if isinstance(value, Decimal) else str(value)


def _json(value: Any) -> str:
    return encode_json(schemaless_json(value)).decode()


def _json_document(text: str) -> str:
    """Return a string as it is if it holds a JSON object or array, and otherwise as a JSON string."""
    try:
        msgspec.json.decode(text, type=dict[str, msgspec.Raw] | list[msgspec.Raw])
    except msgspec.DecodeError:
        return _json(text)
    return text


def _hstore(entries: Mapping[str, Any]) -> str:
    return ",".join(
        f"{_escaped(key)}=>{'NULL' if item is None else _escaped(str(item))}" for key, item in entries.items()
    )


def _escaped(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
