"""The types of the columns that a sink creates."""

import re
from collections.abc import Mapping
from typing import Any, Final

from ottla.connect.api import DataType
from ottla.connect.connectors.changes.families import keeps_json_text
from ottla.connect.connectors.databases.model import Column, Dialect, Family, double_quoted
from ottla.connect.connectors.jdbc.sink.encoding.encoders import BITS, GEOMETRY, kind_of
from ottla.formats.types.debezium import POSTGRES_LITERAL, TIME, logical_type

_DIALECTS: Final[tuple[Dialect, ...]] = ("postgres", "mysql", "sqlite")
_TYPES: Final[Mapping[str | None, tuple[str, str, str]]] = {
    "boolean": ("BOOLEAN", "BOOLEAN", "BOOLEAN"),
    "int8": ("SMALLINT", "TINYINT", "INTEGER"),
    "int16": ("SMALLINT", "SMALLINT", "INTEGER"),
    "int32": ("INTEGER", "INT", "INTEGER"),
    "int64": ("BIGINT", "BIGINT", "INTEGER"),
    "float32": ("REAL", "FLOAT", "REAL"),
    "float64": ("DOUBLE PRECISION", "DOUBLE", "REAL"),
    "string": ("TEXT", "LONGTEXT", "TEXT"),
    "enum": ("TEXT", "LONGTEXT", "TEXT"),
    "bytes": ("BYTEA", "LONGBLOB", "BLOB"),
    "date": ("DATE", "DATE", "DATE"),
    "time": ("TIME", "TIME(6)", "TIME"),
    "timestamp": ("TIMESTAMP", "DATETIME(6)", "TIMESTAMP"),
    "number": ("NUMERIC", "DECIMAL(65, 30)", "NUMERIC"),
    "document": ("JSONB", "JSON", "TEXT"),
    f"{TIME}ZonedTimestamp": ("TIMESTAMPTZ", "DATETIME(6)", "TIMESTAMP"),
    f"{TIME}ZonedTime": ("TIMETZ", "TIME(6)", "TIME"),
    f"{TIME}MicroDuration": ("INTERVAL", "BIGINT", "INTEGER"),
    f"{TIME}Interval": ("INTERVAL", "LONGTEXT", "TEXT"),
    "io.debezium.data.Json": ("JSONB", "JSON", "TEXT"),
    "io.debezium.data.Uuid": ("UUID", "CHAR(36)", "TEXT"),
    "io.debezium.data.Xml": ("XML", "LONGTEXT", "TEXT"),
    f"{GEOMETRY}Point": ("POINT", "POINT", "TEXT"),
    f"{GEOMETRY}Geometry": ("geometry", "GEOMETRY", "TEXT"),
    f"{GEOMETRY}Geography": ("geography", "GEOMETRY", "TEXT"),
}
"""By kind or semantic name, for each of the dialects."""
_LITERAL_TYPES: Final = {
    **{name: name.upper() for name in ("numeric", "bytea", "uuid", "json", "jsonb", "date", "interval", "bpchar")},
    **{name: name.upper() for name in ("time", "timetz", "timestamp", "timestamptz")},
    "bool": "BOOLEAN",
    "int2": "SMALLINT",
    "int4": "INTEGER",
    "int8": "BIGINT",
    "oid": "BIGINT",
    "float4": "REAL",
    "float8": "DOUBLE PRECISION",
}
"""By the name in a record, which must not get into SQL itself. Any other type becomes text."""
_MYSQL_KEYS: Final = {"LONGTEXT": "VARCHAR(255)", "LONGBLOB": "VARBINARY(255)"}
"""A key needs a length."""
_FAMILIES: Final[Mapping[str, Family]] = {
    **dict.fromkeys(("TINYINT", "SMALLINT", "INT", "INTEGER", "BIGINT"), "integer"),
    **dict.fromkeys(("REAL", "FLOAT", "DOUBLE"), "float"),
    **dict.fromkeys(("NUMERIC", "DECIMAL"), "decimal"),
    **dict.fromkeys(("TEXT", "LONGTEXT", "CHAR", "VARCHAR", "BPCHAR"), "text"),
    **dict.fromkeys(("BYTEA", "BLOB", "LONGBLOB", "VARBINARY"), "binary"),
    **dict.fromkeys(("JSON", "JSONB"), "json"),
    **dict.fromkeys(("BIT", "VARBIT"), "bit"),
    **dict.fromkeys(("TIMESTAMP", "DATETIME"), "timestamp"),
    "BOOLEAN": "boolean",
    "DATE": "date",
    "TIME": "time",
    "TIMESTAMPTZ": "instant",
    "INTERVAL": "interval",
}
_DOUBLE_DIGITS: Final = 15
_MYSQL_BITS_MAX: Final = 64


def column_type(field: DataType, dialect: Dialect, *, is_key: bool, postgis_schema: str | None = None) -> str:
    """Return the type of a new column for a field that has a schema."""
    logical = (logical_type(field) or (field,))[0]
    if dialect == "postgres" and not is_key and keeps_json_text(field):
        name = "JSON[]" if field.kind == "array" else "JSON"
    elif field.name in _TYPES:
        name = _named(field.name, dialect)
        name = f"{double_quoted(postgis_schema)}.{name}" if postgis_schema and name.islower() else name
    elif field.name == POSTGRES_LITERAL and dialect == "postgres":
        element, brackets, _ = dict(field.parameters).get("type", "").partition("[]")
        name = _LITERAL_TYPES.get(element, "TEXT") + brackets
    elif field.name == BITS:
        name = _bits(field, dialect)
    elif logical.kind == "decimal":
        name = _decimal(logical, dialect)
    elif logical.kind == "array" and dialect == "postgres":
        item = column_type(logical.item, dialect, is_key=False, postgis_schema=postgis_schema)
        name = item if item == "JSONB" and logical.item.is_container else f"{item}[]"
    else:
        name = _named(logical.kind if logical.kind in _TYPES else "document", dialect)
    return _MYSQL_KEYS.get(name, name) if is_key else name


def inferred_type(field: DataType, value: Any, dialect: Dialect, *, is_key: bool) -> str:
    """Return the type of a new column for a field without a schema, from one of its values."""
    kind = kind_of(type(value))
    # In JSON, the 10 of this record may be followed by a 10.5.
    if field.name is None and (kind == "float64" or (kind == "int64" and not is_key)):
        return _named("number", dialect)
    return column_type(DataType("int64" if field.name else kind, name=field.name), dialect, is_key=is_key)


def new_column(name: str, declaration: str) -> Column:
    """Return what a column of one of these types will be, as far as the encoding of its values depends on it."""
    type_name, *numbers = re.findall(r"[A-Za-z]+|\d+", declaration)
    family = _FAMILIES.get(type_name, "other")
    return Column(
        name=name,
        type=type_name.lower(),
        family=family,
        is_array=declaration.endswith("[]"),
        precision=int(numbers[0]) if family == "bit" and numbers else None,
    )


def _named(name: str | None, dialect: Dialect) -> str:
    return _TYPES[name][_DIALECTS.index(dialect)]


def _bits(field: DataType, dialect: Dialect) -> str:
    length = int(dict(field.parameters).get("length", 0))
    if dialect == "postgres":
        return f"BIT({length})" if 0 < length < 2**31 - 1 else "VARBIT"
    return f"BIT({length})" if dialect == "mysql" and 0 < length <= _MYSQL_BITS_MAX else _named("bytes", dialect)


def _decimal(field: DataType, dialect: Dialect) -> str:
    precision, scale = field.precision, field.scale
    if dialect == "sqlite":
        # SQLite stores the values of a DECIMAL column as doubles.
        is_exact = precision is not None and precision <= _DOUBLE_DIGITS and (scale or 0) >= 0
        return f"DECIMAL({precision}, {scale or 0})" if is_exact else "TEXT"
    if dialect == "mysql" and scale is not None:
        return f"DECIMAL(65, {max(scale, 0)})"
    return _named("number", dialect)
