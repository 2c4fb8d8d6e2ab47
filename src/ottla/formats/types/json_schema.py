"""Types to and from JSON Schemas, by the conventions of Confluent's JsonSchemaConverter.

``connect.type`` gives the width of a number, ``connect.index`` the order of fields, and ``title`` the name of a type.
Keywords that only restrict values (``minimum``, ``pattern``, ``if``) are left to validation. ``json_values`` converts
the values.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from msgspec.structs import replace

from ottla.formats.json_schema import JsonResolver
from ottla.formats.types.annotations import annotated, annotations_of
from ottla.formats.types.expansion import ANY, Expansion
from ottla.formats.types.json_values import JsonStyle, is_object, json_writer, with_json_default
from ottla.formats.types.model import (
    INTEGER_BITS,
    DataType,
    Field,
    Kind,
    array_of,
    entry_of,
    is_entry,
    map_of,
    union_of,
)
from ottla.formats.values.json_numbers import ExactFloat

_JSON_TYPES: Final[Mapping[Kind, str]] = {
    **dict.fromkeys(INTEGER_BITS, "integer"),
    "float32": "number",
    "float64": "number",
    "bytes": "string",
}
"""Of the kinds that need ``connect.type``."""
_DECIMAL_TITLE: Final = "org.apache.kafka.connect.data.Decimal"
_SCALARS: Final[Mapping[str, DataType]] = {
    "null": DataType("null"),
    "boolean": DataType("boolean"),
    "integer": DataType("int64"),
    "number": DataType("float64"),
    "string": DataType("string"),
}
_FORMATS: Final[Mapping[str, DataType]] = {
    "date": DataType("date", textual=True),
    "date-time": DataType("timestamp", unit="ns", textual=True),
    "decimal": DataType("decimal", textual=True),
}
_FORMAT_NAMES: Final = {textual.kind: name for name, textual in _FORMATS.items()}
_CONSTANTS: Final[Mapping[type, str]] = {
    type(None): "null",
    bool: "boolean",
    int: "integer",
    float: "number",
    ExactFloat: "number",
    list: "array",
    dict: "object",
}
Schema = Mapping[str, Any]


def to_json_schema(data_type: DataType, style: JsonStyle) -> dict[str, Any]:
    """Return the schema of the values that ``json_writer`` makes in a style. Raises ``ValueError``."""
    branches = [_branch(branch, style) for branch in data_type.branches or [data_type]]
    if data_type.optional and data_type.kind not in ("null", "any"):
        branches.insert(0, {"type": "null"})
    # The branches of a union may overlap, as integers and numbers do.
    schema = branches[0] if len(branches) == 1 else {"anyOf" if data_type.branches else "oneOf": branches}
    if data_type.default is not None:
        schema["default"] = json_writer(data_type, style)(data_type.default.value)
    return schema


def from_json_schema(schema: Any, resolver: JsonResolver, expansion: Expansion, *, connect: bool) -> DataType:
    """Return the type of a schema; without ``connect`` the annotations are ignored. Raises ``ValueError``."""
    return _Reader(resolver, expansion, connect=connect).type(schema)


def _branch(data_type: DataType, style: JsonStyle) -> dict[str, Any]:
    if data_type.textual:
        return {"type": "string", "format": _FORMAT_NAMES[data_type.kind]}
    annotations = annotations_of(data_type)
    physical = annotations.physical
    schema = _structure(data_type, physical, style)
    if data_type.kind == "decimal" and style.decimals_as_numbers:
        schema["type"] = "number"
    attributes = {
        "title": annotations.name,
        "description": data_type.doc,
        "connect.type": physical if physical in _JSON_TYPES or physical == "map" else None,
        "connect.version": annotations.version,
        "connect.parameters": annotations.parameters or None,
    }
    return schema | {name: value for name, value in attributes.items() if value is not None}


def _structure(data_type: DataType, physical: Kind, style: JsonStyle) -> dict[str, Any]:
    match data_type.kind:
        case "any":
            return {}
        case "enum":
            return {"type": "string", "enum": list(data_type.symbols)}
        case "array":
            return {"type": "array", "items": to_json_schema(data_type.item, style)}
        case "map" if is_object(data_type):
            return {"type": "object", "additionalProperties": to_json_schema(data_type.item, style)}
        case "map":
            return {"type": "array", "items": to_json_schema(entry_of(data_type), style)}
        case "struct":
            properties = {
                field.name: to_json_schema(field.type, style) | {"connect.index": index}
                for index, field in enumerate(data_type.fields)
            }
            return {"type": "object", "properties": properties}
    return {"type": _JSON_TYPES.get(physical, physical)}


class _Reader:
    def __init__(self, resolver: JsonResolver, expansion: Expansion, *, connect: bool) -> None:
        self._resolver = resolver
        self._expansion = expansion
        self._connect = connect

    def type(self, schema: Any) -> DataType:
        schema = self._resolver.resolve(schema)
        if not isinstance(schema, dict):
            return ANY
        data_type = self._expansion.expand(schema, lambda: self._declared(list(self._conjuncts(schema, set()))))
        return with_json_default(data_type, schema.get("default"))

    def _child(self, schema: Any) -> DataType:
        return self._expansion.child(lambda: self.type(schema))

    def _conjuncts(self, schema: Any, seen: set[int]) -> Iterator[Schema]:
        """Yield a schema, and those that it includes with ``allOf``."""
        schema = self._resolver.resolve(schema)
        if isinstance(schema, dict) and id(schema) not in seen:
            seen.add(id(schema))
            yield schema
            for part in schema.get("allOf", ()):
                yield from self._conjuncts(part, seen)

    def _declared(self, parts: Sequence[Schema]) -> DataType:
        stated: dict[str, Schema] = {}
        for part in parts:
            for name in _type_names(part):
                stated.setdefault(name, part)
        if not stated and any("properties" in part for part in parts):
            stated["object"] = parts[0]
        if stated:
            return union_of(
                self._annotated(name, self._plain(name, part, parts), part) for name, part in stated.items()
            )
        alternatives = [
            self.type(branch) for part in parts for key in ("anyOf", "oneOf") for branch in part.get(key, ())
        ]
        typed = [alternative for alternative in alternatives if alternative.kind != "any"]
        if any(alternative.kind != "null" for alternative in typed):
            return union_of(typed)
        return union_of(alternatives) if alternatives else ANY

    def _plain(self, name: str, schema: Schema, parts: Sequence[Schema]) -> DataType:
        is_map = self._connect and schema.get("connect.type") == "map"
        match name:
            case "enum":
                return DataType(
                    "enum", symbols=tuple(constant for constant in _constants(schema) if type(constant) is str)
                )
            case "array":
                items = self._child(schema.get("items"))
                return map_of(*items.children) if is_map and is_entry(items) else array_of(items)
            case "object" if is_map:
                return map_of(DataType("string"), self._child(schema.get("additionalProperties")))
            case "object":
                return self._struct(parts)
            case "string" if str(schema.get("format")) in _FORMATS:
                return _FORMATS[schema["format"]]
        return _SCALARS.get(name, ANY)

    def _struct(self, parts: Sequence[Schema]) -> DataType:
        required = {name for part in parts if isinstance(part.get("required"), list) for name in part["required"]}
        properties = {name: schema for part in reversed(parts) for name, schema in part.get("properties", {}).items()}
        names = sorted(properties, key=lambda name: _index(properties[name])) if self._connect else properties
        return DataType(
            "struct",
            fields=tuple(Field(name, self._child(properties[name]), omissible=name not in required) for name in names),
            open=all(part.get("additionalProperties") is not False or "patternProperties" in part for part in parts),
        )

    def _annotated(self, name: str, plain: DataType, schema: Schema) -> DataType:
        if not self._connect or plain.kind == "null":
            return plain
        physical = _physical_kind(name, schema)
        plain = plain if physical is None else DataType(physical)
        if isinstance(schema.get("description"), str):
            plain = replace(plain, doc=schema["description"])
        return annotated(plain, *map(schema.get, ("title", "connect.version", "connect.parameters")))


def _physical_kind(name: str, schema: Schema) -> Kind | None:
    """Return the kind that ``connect.type`` names, unless that contradicts the JSON type with this ``name``."""
    kind = next((kind for kind in _JSON_TYPES if kind == schema.get("connect.type")), None)
    is_number = name in ("integer", "number")
    if kind == "bytes":
        # A decimal is bytes to Connect, also where JSON has it as a number.
        fits = name == "string" or (is_number and schema.get("title") == _DECIMAL_TITLE)
        return kind if fits else None
    return kind if is_number else None


def _type_names(schema: Schema) -> list[str]:
    """Return the JSON types that a schema names or has constants of; for string constants, ``enum``."""
    if constants := _constants(schema):
        return [_CONSTANTS.get(type(constant), "enum") for constant in constants]
    declared = schema.get("type", [])
    return [str(name) for name in (declared if isinstance(declared, list) else [declared])]


def _constants(schema: Schema) -> Sequence[Any]:
    return schema.get("enum", [schema["const"]] if "const" in schema else [])


def _index(schema: Any) -> float:
    index = schema.get("connect.index") if isinstance(schema, dict) else None
    return index if isinstance(index, int) else float("inf")
