"""JSON values with a registered JSON Schema.

``JsonSerializer(registry, Order)`` derives the schema from a class; a text may be given instead. Objects of the derived
schema have no other properties than those of the class: otherwise a later version could not have a new one.
"""

import json
from collections.abc import Callable, Mapping
from typing import Any, Final, Unpack

import msgspec
from msgspec.structs import replace

from ottla.formats.json_schema import parse_json_schema, print_json_schema
from ottla.formats.python_values import model_values
from ottla.formats.registry.class_unions import untagged_classes
from ottla.formats.registry_client import RegisteredSchema, RegistryClient
from ottla.formats.schema_files import schema_text
from ottla.formats.serializer import Declared, SchemaSerializer, SerializerOptions
from ottla.formats.values.decimals import decimal_text
from ottla.formats.values.json_numbers import ExactFloat, decode_decimals, write_exact_float
from ottla.formats.values.json_validation import json_validator
from ottla.model.event_classes import EventClasses, type_name_of
from ottla.model.models import is_model

DRAFT: Final = "https://json-schema.org/draft/2020-12/schema"


class JsonSerializer(SchemaSerializer):
    """For ``Producer(value_serializer=...)``. ``schema`` is a class, a union of classes, a text or the ``Path`` of a
    file; without it, the newest of the subject is used. ``registry`` may be its address. Values are checked against the
    schema, unless ``validate`` is false. ``SerializerOptions`` has the other arguments."""

    def __init__(
        self,
        registry: RegistryClient | str,
        schema: Any = None,
        *,
        validate: bool = True,
        **options: Unpack[SerializerOptions],
    ) -> None:
        def read(latest: RegisteredSchema) -> Declared:
            return declared_json(latest.text, latest.references, validate=validate)

        schema = schema_text(schema)
        text = schema if schema is None or isinstance(schema, str) else json_schema_of(schema)
        declared = None if text is None else declared_json(text, {}, validate=validate)
        if declared is not None and (classes := untagged_classes(schema)):
            declared = _with_class_names(declared, classes)
        super().__init__(registry, declared, read, options)


def json_schema_of(kind: Any) -> str:
    """Return the schema of a class, a union of classes, or any type that ``msgspec`` knows."""
    classes = untagged_classes(kind)
    return json.dumps({"$schema": DRAFT, **(_union_schema(classes) if classes else _schema(kind))}, ensure_ascii=False)


def _union_schema(classes: list[Any]) -> dict[str, Any]:
    """Return a schema with a branch for each class, which requires the name of that class in ``type``."""
    branches = []
    parts: dict[str, Any] = {}
    for kind in classes:
        schema = _schema(kind)
        for name, part in schema.pop("$defs", {}).items():
            if parts.setdefault(name, part) != part:
                raise TypeError(f"two classes have the name {name}; in a JSON Schema each needs its own")
        properties = {name: part for name, part in schema["properties"].items() if name != "type"}
        required = [name for name in schema.get("required", ()) if name != "type"]
        schema["properties"] = {"type": {"type": "string", "enum": [type_name_of(kind)]}, **properties}
        schema["required"] = ["type", *required]
        branches.append(schema)
    return {"anyOf": branches, "$defs": parts} if parts else {"anyOf": branches}


def _schema(kind: Any) -> dict[str, Any]:
    parts: dict[str, Any] = {}

    def of_model(model: Any) -> Any:
        if not is_model(model):
            raise TypeError(f"{model!r} has no JSON Schema")
        found = model.model_json_schema(mode="serialization")
        parts.update(found.pop("$defs", {}))
        return found

    schema: dict[str, Any] = of_model(kind) if is_model(kind) else msgspec.json.schema(kind, schema_hook=of_model)
    parts |= schema.pop("$defs", {})
    name = schema.get("$ref", "").removeprefix("#/$defs/")
    if name in parts:
        # The class itself stands at the top, where its title names the record.
        schema = dict(parts[name] if _refers(parts, f"#/$defs/{name}") else parts.pop(name))
    if parts:
        schema["$defs"] = parts
    for one in (schema, *parts.values()):
        if "properties" in one:
            one.setdefault("additionalProperties", False)
    return schema


def json_writer(
    text: str, references: Mapping[str, str], *, validate: bool = True, decimals_as_numbers: bool = False
) -> Callable[[Any], bytes]:
    """Return what writes values of a schema. Raises ``JsonSchemaError``."""
    parse_json_schema(text, check=False)
    encoder = msgspec.json.Encoder(
        enc_hook=_json_object, decimal_format="number" if decimals_as_numbers else decimal_text
    )
    if not validate:
        return encoder.encode
    check = json_validator(text, references)

    def encode(value: Any) -> bytes:
        written = encoder.encode(value)
        check(decode_decimals(written))
        return written

    return encode


def declared_json(
    text: str, references: Mapping[str, str], *, validate: bool = True, decimals_as_numbers: bool = False
) -> Declared:
    """Return a schema that values are written with. Raises ``JsonSchemaError``."""
    schema = parse_json_schema(text, check=False)
    record = schema.get("title", "") if isinstance(schema, dict) else ""
    encode = json_writer(text, references, validate=validate, decimals_as_numbers=decimals_as_numbers)
    return Declared(kind="JSON", text=text, record=record, encode=encode)


def _with_class_names(declared: Declared, classes: list[Any]) -> Declared:
    """Return a schema that writes the objects of these classes with ``type``, and other values as they are."""
    events = EventClasses(classes, encode=json_writer(declared.text, {}, validate=False))

    def encode(value: Any) -> bytes:
        return declared.encode(msgspec.Raw(events.serialize(value)) if type(value) in classes else value)

    return replace(declared, encode=encode)


def _json_object(value: Any) -> Any:
    return write_exact_float(value) if isinstance(value, ExactFloat) else model_values(value)


def _refers(schema: Any, target: str) -> bool:
    return json.dumps(target) in print_json_schema(schema)
