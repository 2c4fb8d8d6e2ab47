"""Families of column types. A copy widens a column within its family, and is rebuilt for most other changes.

A key is another key already in another notation, as 1.0 and 1.00 are: its records are in another partition, and the
source deletes the old one. A sink keeps these names in the comments of its columns, so they must not change.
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


@lru_cache(LAYOUTS_MAX)
def type_of(field: DataType, *, is_key: bool) -> str:
    """Return a field's family, and for a key also its notation if there are several: `number (scale 2)`."""
    notation = _notation(field) if is_key else None
    return f"{family_of(field)} ({notation})" if notation else family_of(field)


def keeps_json_text(field: DataType) -> bool:
    """Return True if the source says that its column is `json` or `json[]`, which unlike `jsonb` keeps any text."""
    is_json = (field.item if field.kind == "array" else field).name == f"{_DATA}Json"
    return is_json and dict(field.parameters).get("__debezium.source.column.type") in ("JSON", "_JSON")


def differ(first: str, second: str) -> bool:
    """Return True if two families are known to be different."""
    return first != second and _UNKNOWN not in (first, second)


def comment_for(field: DataType, *, is_key: bool = False) -> str:
    return _COMMENT_PREFIX + type_of(field, is_key=is_key)


def type_in(comment: str, *, is_key: bool) -> str | None:
    """Return the ``type_of`` the field for which a sink has created a column, or None if it is someone else's."""
    if not comment.startswith(_COMMENT_PREFIX):
        return None
    stored = comment.removeprefix(_COMMENT_PREFIX)
    return stored if is_key else stored.partition(" (")[0]


def _notation(field: DataType) -> str | None:
    """Integers of all widths are the same, because a topic's keys keep the first width that can hold them."""
    if field.name == f"{_DATA}Enum" or (field.name and logical_type(field)):
        return field.name.rpartition(".")[2]
    if field.kind == "decimal":
        return f"scale {field.scale}"
    if field.kind in ("time", "timestamp"):
        return field.unit
    return "32 bits" if field.kind == "float32" else None
