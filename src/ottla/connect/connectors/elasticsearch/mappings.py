"""Schemas as mappings, and values as the JSON that fits those mappings."""

from typing import Any, Final

from ottla.connect.connectors.elasticsearch.semantic_fields import semantic_fields
from ottla.formats.types.conversion import Convert, to_entries, within
from ottla.formats.types.json_values import JsonStyle, is_object, json_writer
from ottla.formats.types.model import DataType, Kind, entry_of
from ottla.formats.types.temporal import epoch_days

_DAY_MS: Final = 86_400_000
_STYLE: Final = JsonStyle(decimals_as_numbers=True)
TEXT: Final = {"type": "text", "fields": {"keyword": {"type": "keyword", "ignore_above": 256}}}
_PRIMITIVES: Final[dict[Kind, str]] = {
    "boolean": "boolean",
    "int8": "byte",
    "int16": "short",
    "int32": "integer",
    "int64": "long",
    "float32": "float",
    "float64": "double",
}
_WIDEST: Final[dict[Kind, str]] = {
    **_PRIMITIVES,
    **dict.fromkeys(("int8", "int16", "int32"), "long"),
    "float32": "double",
}
"""For captured columns, which can be widened. An index stores a number in as many bits as its value needs."""
_OTHERS: Final[dict[Kind, str]] = {
    "decimal": "double",
    "bytes": "binary",
    "date": "date",
    "time": "date",
    "timestamp": "date",
}


def mapping_of(schema: DataType, *, compact_maps: bool, is_captured: bool) -> dict[str, Any] | None:
    """Return the mapping of a type, or None if it is left to dynamic mapping."""
    match schema.kind:
        case "string" | "enum":
            return TEXT
        case "array":
            return mapping_of(schema.item, compact_maps=compact_maps, is_captured=is_captured)
        case "map" if not (compact_maps and is_object(schema)):
            return mapping_of(entry_of(schema), compact_maps=compact_maps, is_captured=is_captured)
        case "struct":
            is_row = is_captured or (schema.name or "").endswith(".Value")
            fields = {
                field.name: mapping_of(field.type, compact_maps=compact_maps, is_captured=is_row)
                for field in schema.fields
            }
            return {"properties": {name: mapping for name, mapping in fields.items() if mapping}}
        case kind if kind in _PRIMITIVES and is_captured:
            # Null is SQL's NULL here, and a search for the column's default must not find it.
            return {"type": _WIDEST[kind]}
        case kind if kind in _PRIMITIVES:
            default = {} if schema.default is None else {"null_value": schema.default.value}
            return {"type": _PRIMITIVES[kind], **default}
    return {"type": _OTHERS[schema.kind]} if schema.kind in _OTHERS else None


def index_mapping(schema: DataType, *, compact_maps: bool, is_captured: bool) -> dict[str, Any]:
    """Return the mapping of each field, for documents that are values of a struct."""
    mapping = mapping_of(schema, compact_maps=compact_maps, is_captured=is_captured) or {}
    semantic = {name: field.mapping for name, field in semantic_fields(schema).items()}
    return {**mapping["properties"], **semantic}


def document_writer(schema: DataType, *, compact_maps: bool, mapped: bool) -> Convert | None:
    """Return the function that makes a value ready for ``encode_decimals``. It raises ``ValueError``."""

    def compile_part(part: DataType) -> Convert | None:
        match part.kind:
            case "map" if not (compact_maps and is_object(part)):
                return to_entries(part, compile_part)
            case "date" if mapped and not part.textual:
                # A field of the type date reads a number as milliseconds.
                return lambda value: epoch_days(value) * _DAY_MS
            case "decimal" | "date" | "time" | "timestamp" | "float32" | "float64":
                return json_writer(part, _STYLE)
        return within(part, compile_part)

    return compile_part(schema)
