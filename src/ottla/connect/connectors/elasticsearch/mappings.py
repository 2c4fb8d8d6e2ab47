"""Schemas as mappings, and values as the JSON that fits those mappings."""

from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.connectors.elasticsearch.semantic_fields import semantic_fields
from ottla.formats.types.conversion import Convert, to_entries, within
from ottla.formats.types.json_values import JsonStyle, is_object, json_writer
from ottla.formats.types.model import DataType, Kind, entry_of
from ottla.formats.types.temporal import epoch_days

_DAY_MS: Final = 86_400_000
_STYLE: Final = JsonStyle(decimals_as_numbers=True)
_TEXT: Final = {"type": "text", "fields": {"keyword": {"type": "keyword", "ignore_above": 256}}}
_PRIMITIVES: Final[dict[Kind, str]] = {
    "boolean": "boolean",
    "int8": "byte",
    "int16": "short",
    "int32": "integer",
    "int64": "long",
    "float32": "float",
    "float64": "double",
}
_OTHERS: Final[dict[Kind, str]] = {
    "decimal": "double",
    "bytes": "binary",
    "date": "date",
    "time": "date",
    "timestamp": "date",
}


def mapping_of(schema: DataType, *, compact_maps: bool) -> dict[str, Any] | None:
    """Return the mapping of a type, or None if it is left to dynamic mapping."""
    match schema.kind:
        case "string" | "enum":
            return _TEXT
        case "array":
            return mapping_of(schema.item, compact_maps=compact_maps)
        case "map" if not (compact_maps and is_object(schema)):
            return mapping_of(entry_of(schema), compact_maps=compact_maps)
        case "struct":
            # In a captured row, null is SQL's NULL, and a search for the column's default must not find it.
            is_captured = (schema.name or "").endswith(".Value")
            types = {
                field.name: replace(field.type, default=None) if is_captured else field.type for field in schema.fields
            }
            fields = {name: mapping_of(data_type, compact_maps=compact_maps) for name, data_type in types.items()}
            return {"properties": {name: mapping for name, mapping in fields.items() if mapping}}
        case kind if kind in _PRIMITIVES:
            default = {} if schema.default is None else {"null_value": schema.default.value}
            return {"type": _PRIMITIVES[kind], **default}
    return {"type": _OTHERS[schema.kind]} if schema.kind in _OTHERS else None


def index_mapping(schema: DataType, *, compact_maps: bool) -> dict[str, Any]:
    """Return the mapping of a new index for rows of a struct."""
    mapping = mapping_of(schema, compact_maps=compact_maps) or {}
    semantic = {name: field.mapping for name, field in semantic_fields(schema).items()}
    return {"properties": mapping["properties"] | semantic}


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
