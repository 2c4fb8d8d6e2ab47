"""The types of a schema's value and of its top-level fields, in terms common to Avro, JSON Schema and Protobuf.

Text that has no types of its own, such as a cell of CSV, is converted by them.
"""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final, Literal

from msgspec import Struct
from msgspec.structs import replace

if TYPE_CHECKING:
    from ottla.formats.avro_schema import AvroSchema
    from ottla.formats.json_schema import JsonResolver
    from ottla.formats.proto.names import Names
    from ottla.formats.proto.schema import Field

Kind = Literal[
    "any", "null", "boolean", "integer", "number", "number-as-string", "string", "enum",
    "date", "time", "timestamp", "local-timestamp", "epoch", "array", "object",
]  # fmt: skip
"""``number`` includes decimals. ``epoch`` is a timestamp as its underlying integer."""


class FieldType(Struct, frozen=True, kw_only=True):
    """What a value may be."""

    kinds: tuple[Kind, ...]
    optional: bool = False
    """The field may be omitted."""
    symbols: tuple[str, ...] = ()
    """Of an enum."""
    fields: "Mapping[str, FieldType] | None" = None
    """Of the top-level record."""
    is_open: bool = False
    """The record may have other fields, too."""


def value_type(kind: str, text: str, references: Mapping[str, str], message: str = "") -> FieldType:
    """Return the type of a schema's values; of Protobuf, ``message`` is their full name. Raises ``ValueError``."""
    if kind == "AVRO":
        return _avro_value(text, references)
    return _proto_value(text, references, message) if kind == "PROTOBUF" else _json_value(text, references)


# Each format is loaded only where it is used.

_AVRO: Final[Mapping[str, tuple[Kind, ...]]] = {
    "null": ("null",),
    "boolean": ("boolean",),
    "enum": ("enum",),
    "array": ("array",),
    "date": ("date",),
    **dict.fromkeys(("int", "long"), ("integer",)),
    **dict.fromkeys(("float", "double", "decimal"), ("number",)),
    **dict.fromkeys(("string", "bytes", "fixed"), ("string",)),
    **dict.fromkeys(("record", "error", "map"), ("object",)),
    **dict.fromkeys(("time-millis", "time-micros"), ("time",)),
    **dict.fromkeys(("timestamp-millis", "timestamp-micros"), ("timestamp", "epoch")),
    **dict.fromkeys(("local-timestamp-millis", "local-timestamp-micros"), ("local-timestamp", "epoch")),
}


def _avro_value(text: str, references: Mapping[str, str]) -> FieldType:
    from ottla.formats.avro_schema import MISSING, parse_avro  # noqa: PLC0415

    schema = parse_avro(text, list(references.values()), check_names=False)
    branches = [branch for branch in schema.branches or [schema] if branch.kind != "null"]
    if [branch.kind for branch in branches] != ["record"]:
        return _avro(schema)
    fields = {
        field.name: replace(_avro(field.schema), optional=field.default is not MISSING) for field in branches[0].fields
    }
    return FieldType(kinds=("object",), fields=fields)


def _avro(schema: "AvroSchema") -> FieldType:
    branches = schema.branches if schema.kind == "union" else [schema]
    kinds = [_AVRO.get(str(branch.properties.get("logicalType"))) or _AVRO[branch.kind] for branch in branches]
    return FieldType(
        kinds=tuple(kind for group in kinds for kind in group),
        symbols=tuple(symbol for branch in branches for symbol in branch.symbols),
    )


_JSON_FORMATS: Final[Mapping[str, Kind]] = {"date": "date", "date-time": "timestamp", "decimal": "number-as-string"}
_JSON_CONSTANTS: Final[Mapping[type, Kind]] = {
    type(None): "null",
    bool: "boolean",
    int: "integer",
    float: "number",
    str: "enum",
    list: "array",
    dict: "object",
}


def _json_value(text: str, references: Mapping[str, str]) -> FieldType:
    from ottla.formats.json_schema import JsonResolver, parse_json_schema  # noqa: PLC0415

    schema = parse_json_schema(text, check=False)
    resolver = JsonResolver(schema, {name: parse_json_schema(other, check=False) for name, other in references.items()})
    parts = list(_json_parts(schema, resolver, ("allOf",), set()))
    declared = _json(schema, resolver)
    if "object" not in declared.kinds and not any("properties" in part for part in parts):
        return declared
    required = {name for part in parts for name in part.get("required", ())}
    fields = {
        name: replace(_json(field, resolver), optional=name not in required)
        for part in reversed(parts)
        for name, field in part.get("properties", {}).items()
    }
    is_open = all(part.get("additionalProperties") is not False or "patternProperties" in part for part in parts)
    return replace(declared, fields=fields, is_open=is_open)


def _json(schema: Any, resolver: "JsonResolver") -> FieldType:
    kinds: list[Kind] = []
    symbols: list[str] = []
    for part in _json_parts(schema, resolver, ("allOf", "anyOf", "oneOf"), set()):
        constants = part.get("enum", [part["const"]] if "const" in part else [])
        kinds += [_JSON_CONSTANTS[type(constant)] for constant in constants]
        symbols += [constant for constant in constants if isinstance(constant, str)]
        if not constants:
            declared = part.get("type", [])
            names: list[Kind] = declared if isinstance(declared, list) else [declared]
            kinds += [_JSON_FORMATS.get(part.get("format"), name) if name == "string" else name for name in names]
    return FieldType(kinds=tuple(dict.fromkeys(kinds)) or ("any",), symbols=tuple(symbols))


def _json_parts(schema: Any, resolver: "JsonResolver", keywords: tuple[str, ...], seen: set[int]) -> Iterator[Any]:
    """Yield a schema, and the schemas that it combines with ``keywords``."""
    schema = resolver.resolve(schema)
    if isinstance(schema, dict) and id(schema) not in seen:
        seen.add(id(schema))
        yield schema
        for keyword in keywords:
            for part in schema.get(keyword, ()):
                yield from _json_parts(part, resolver, keywords, seen)


_PROTO: Final[Mapping[str, Kind]] = {
    "google.protobuf.Timestamp": "timestamp",
    "google.protobuf.ListValue": "array",
    "google.protobuf.Value": "any",
    **dict.fromkeys(("bool", "google.protobuf.BoolValue"), "boolean"),
    **dict.fromkeys(("float", "double", "confluent.type.Decimal", "google.type.Decimal"), "number"),
    **dict.fromkeys(("google.protobuf.FloatValue", "google.protobuf.DoubleValue"), "number"),
    **dict.fromkeys(("string", "bytes", "google.protobuf.Duration"), "string"),
    **dict.fromkeys(("google.protobuf.StringValue", "google.protobuf.BytesValue"), "string"),
    **{f"google.protobuf.{sign}Int{bits}Value": "integer" for sign in ("", "U") for bits in (32, 64)},
}


def _proto_value(text: str, references: Mapping[str, str], message: str) -> FieldType:
    from ottla.formats.proto.descriptor_reader import load_proto  # noqa: PLC0415
    from ottla.formats.proto.names import Names  # noqa: PLC0415
    from ottla.formats.proto.schema import Message  # noqa: PLC0415

    files = {name: load_proto(other) for name, other in references.items()}
    names = Names(load_proto(text, files), files)
    declared = names.find(f".{message}", "").type
    assert isinstance(declared, Message)
    fields = {}
    for field in declared.every_field:
        kind = _proto(field, names, message)
        fields[field.name] = kind if field.label == "required" else replace(kind, kinds=(*kind.kinds, "null"))
    return FieldType(kinds=("object",), fields=fields)


def _proto(field: "Field", names: "Names", scope: str) -> FieldType:
    from ottla.formats.proto.schema import SCALARS, Enum  # noqa: PLC0415

    if field.is_map or names.map_entry(field, scope) is not None:
        return FieldType(kinds=("object",))
    if field.label == "repeated":
        return FieldType(kinds=("array",))
    if field.type in SCALARS:
        return FieldType(kinds=(_PROTO.get(field.type, "integer"),))
    declared = names.find(field.type, scope)
    if isinstance(declared.type, Enum):
        return FieldType(kinds=("enum", "integer"), symbols=tuple(value.name for value in declared.type.values))
    return FieldType(kinds=(_PROTO.get(declared.name, "object"),))
