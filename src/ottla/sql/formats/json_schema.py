"""The JSON_SR format: a ``SchemaFormat``."""

from collections.abc import Mapping
from decimal import Decimal
from typing import Any, Final

from msgspec.structs import replace

from ottla.formats.registry_client import RegisteredSchema
from ottla.formats.serializer import Declared
from ottla.formats.types.conversion import Convert, nullable, within
from ottla.formats.types.json_values import JsonStyle, json_reader, json_writer
from ottla.formats.types.model import INTEGER_BITS, DataType, Kind
from ottla.formats.types.registered import declare_json, schema_type
from ottla.formats.values.json_numbers import encode_decimals
from ottla.sql.formats.coercion import Branch
from ottla.sql.formats.foreign_schemas import ForeignSchema, rewritten, with_union_structs
from ottla.sql.formats.json_rows import decode_value
from ottla.sql.formats.layout import Layout

_BRANCH_PREFIXES: Final = ("io.confluent.connect.json.OneOf.field.", "connect_union_field_")
"""Confluent's converter names a branch by one of these and its index."""
_KINDS: Final[Mapping[type, tuple[Kind, ...]]] = {
    bool: ("boolean",),
    int: (*INTEGER_BITS, "date", "time", "timestamp", "float64", "float32", "decimal"),
    Decimal: ("float64", "float32", "decimal"),
    str: ("string", "enum", "bytes", "decimal"),
    list: ("array", "map"),
    dict: ("struct", "map"),
}
"""The kinds of branches that a JSON value may belong to, the best first."""


def declare(layout: Layout) -> Declared:
    data_type = layout.type
    if layout.format.schema_name is not None and data_type.kind == "struct":
        data_type = replace(data_type, name=layout.format.schema_name)
    return declare_json(data_type, decimals_as_numbers=True)


def decoder(schema: RegisteredSchema, message: tuple[int, ...]) -> Convert | None:
    """Only unions, and decimals that are written as base64, need the schema."""
    convert = _reader(_type_of(schema))
    if convert is None:
        return None
    read = nullable(convert)
    return lambda payload: read(decode_value(payload))


def foreign(schema: RegisteredSchema, name: str | None) -> ForeignSchema:
    data_type = _type_of(schema)
    write = json_writer(data_type, JsonStyle(decimals_as_numbers=True))
    declared = Declared(kind="JSON", text=schema.text, record="", encode=lambda value: encode_decimals(write(value)))
    return ForeignSchema(with_union_structs(data_type, lambda index, _: f"{_BRANCH_PREFIXES[0]}{index}"), declared)


def _type_of(schema: RegisteredSchema) -> DataType:
    """As in Connect, a string stays one whatever its ``format``."""
    data_type = schema_type(schema.type, schema.text, schema.references)
    return rewritten(data_type, lambda part: DataType("string", part.optional) if part.textual else part)


def _reader(data_type: DataType) -> Convert | None:
    if data_type.kind == "union":
        return _union_reader(data_type)
    return json_reader(data_type) if data_type.kind == "decimal" else within(data_type, _reader)


def _union_reader(union: DataType) -> Convert:
    branches = [
        (branch, tuple(f"{prefix}{index}" for prefix in _BRANCH_PREFIXES), nullable(_reader(branch)))
        for index, branch in enumerate(union.branches)
    ]

    def read(value: Any) -> Any:
        kinds = _KINDS[type(value)]
        candidates = [candidate for candidate in branches if candidate[0].kind in kinds]
        if not candidates:
            return value
        # A value belongs to the branch that it names, even if it is otherwise invalid.
        candidates = [candidate for candidate in candidates if _has_symbols(candidate[0], value)] or candidates
        if len(candidates) > 1:
            candidates.sort(key=lambda candidate: _rank(candidate[0], value))
        _, names, convert = candidates[0]
        return Branch(names, convert(value))

    return read


def _has_symbols(branch: DataType, value: Any) -> bool:
    """Return False if a field of a value contradicts its ``enum`` or ``const``, as another event's ``type`` does."""
    return all(
        _satisfies(field.type, value[field.name])
        for field in branch.fields
        if field.type.kind == "enum" and field.name in value
    )


def _rank(branch: DataType, value: Any) -> tuple[bool, int, int]:
    """The branch with the lowest rank gets the value. It may satisfy several branches, or none."""
    return not _satisfies(branch, value), _KINDS[type(value)].index(branch.kind), _distance(branch, value)


def _satisfies(data_type: DataType, value: Any) -> bool:
    """Return True if a value is one of a type. Types lack bounds, patterns, and constants that are not strings."""
    if data_type.kind == "any":
        return True
    if value is None:
        return data_type.optional
    match data_type.kind, value:
        case "union", _:
            return any(_satisfies(branch, value) for branch in data_type.branches)
        case "enum", _:
            return value in data_type.symbols
        case "array", list():
            return all(_satisfies(data_type.item, item) for item in value)
        case "map", dict():
            return all(_satisfies(data_type.item, item) for item in value.values())
        case "struct", dict():
            if not data_type.open and value.keys() - {field.name for field in data_type.fields}:
                return False
            return all(
                _satisfies(field.type, value[field.name]) if field.name in value else field.omissible
                for field in data_type.fields
            )
        case _, Decimal() if value == value.to_integral_value():
            return data_type.kind in _KINDS[int]  # To JSON Schema, 1.0 is an integer.
    return data_type.kind in _KINDS[type(value)]


def _distance(branch: DataType, value: Any) -> int:
    """Return how many fields of a value a struct does not declare, or requires and does not find."""
    if branch.kind != "struct":
        return 0
    missing = sum(not field.omissible and field.name not in value for field in branch.fields)
    return missing + len(value.keys() - {field.name for field in branch.fields})
