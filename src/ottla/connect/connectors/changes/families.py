"""Families of column types. A copy widens a column within its family, and is rebuilt for most other changes.

A sink keeps the family in the comment of each column that it creates, so the names must not change.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Final

from ottla.connect.api import DataType
from ottla.connect.connectors.changes.rows import LAYOUTS_MAX
from ottla.formats.types.debezium import POSTGRES_LITERAL, TIME, logical_type

_COMMENT_PREFIX: Final = "Copied by Ottla, source type: "
_UNKNOWN: Final = "unknown"
"""The family of a field without a schema."""
_DATA: Final = "io.debezium.data."
_BY_NAME: Final[Mapping[str | None, str]] = {
    f"{TIME}ZonedTimestamp": "timestamptz",
    f"{TIME}ZonedTime": "timetz",
    f"{TIME}MicroDuration": "interval",
    f"{TIME}Interval": "interval",
    f"{_DATA}Bits": "bit",
    f"{_DATA}Json": "json",
    f"{_DATA}Uuid": "uuid",
    f"{_DATA}Xml": "xml",
    f"{_DATA}geometry.Point": "point",
    f"{_DATA}geometry.Geometry": "geometry",
    f"{_DATA}geometry.Geography": "geography",
}
_BY_KIND: Final[Mapping[str, str]] = {
    **dict.fromkeys(("int8", "int16", "int32", "int64", "decimal"), "number"),
    **dict.fromkeys(("float32", "float64"), "float"),
    **dict.fromkeys(("string", "enum"), "text"),
    **{kind: kind for kind in ("boolean", "bytes", "date", "time", "timestamp")},
}
"""Any other kind is a JSON document."""
_BY_LITERAL_TYPE: Final[Mapping[str, str]] = {
    **dict.fromkeys(("int2", "int4", "int8", "oid", "numeric"), "number"),
    **dict.fromkeys(("float4", "float8"), "float"),
    **{name: name for name in ("uuid", "date", "interval", "time", "timetz", "timestamp", "timestamptz")},
    "bool": "boolean",
    "bpchar": "char",
    "bytea": "bytes",
    "json": "jsontext",
    "jsonb": "json",
}
"""Any other type is text."""


@lru_cache(LAYOUTS_MAX)
def family_of(field: DataType) -> str:
    """Return the name of the types among which a column can be widened, such as `number` or `text[]`."""
    if field.kind == "any":
        return _UNKNOWN
    if field.name == POSTGRES_LITERAL:
        element, brackets, _ = dict(field.parameters).get("type", "").partition("[]")
        return _BY_LITERAL_TYPE.get(element, "text") + brackets
    if keeps_json_text(field):
        return "jsontext" + "[]" * (field.kind == "array")
    if field.name in _BY_NAME:
        return _BY_NAME[field.name]
    logical, _ = logical_type(field) or (field, None)
    if logical.kind != "array":
        return _BY_KIND.get(logical.kind, "json")
    item = "json" if logical.item.kind == "any" else family_of(logical.item)
    return item if item == "json" and logical.item.is_container else f"{item.removesuffix('[]')}[]"


def keeps_json_text(field: DataType) -> bool:
    """Return True if the source says that its column is `json` or `json[]`, which unlike `jsonb` keeps any text."""
    is_json = (field.item if field.kind == "array" else field).name == f"{_DATA}Json"
    return is_json and dict(field.parameters).get("__debezium.source.column.type") in ("JSON", "_JSON")


def differ(first: str, second: str) -> bool:
    """Return True if two families are known to be different."""
    return first != second and _UNKNOWN not in (first, second)


def comment_for(field: DataType) -> str:
    return _COMMENT_PREFIX + family_of(field)


def family_in(comment: str) -> str | None:
    """Return the family for which a sink has created a column, or None if the column is someone else's."""
    return comment.removeprefix(_COMMENT_PREFIX) if comment.startswith(_COMMENT_PREFIX) else None
