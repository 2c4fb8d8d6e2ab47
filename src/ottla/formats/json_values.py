"""JSON values with a registered JSON Schema.

``JsonSerializer(registry, Order)`` derives the schema from a class; a text may be given instead. Objects of the derived
schema have no other properties than those of the class: otherwise a later version could not have a new one.
"""

import json
from collections.abc import Callable, Mapping
from typing import Any, Final, Unpack

import msgspec

from ottla.formats.json_schema import parse_json_schema, print_json_schema
from ottla.formats.python_values import model_values
from ottla.formats.registry_client import RegisteredSchema, RegistryClient
from ottla.formats.schema_files import schema_text
from ottla.formats.serializer import Declared, SchemaSerializer, SerializerOptions
from ottla.formats.values.decimals import decimal_text
from ottla.formats.values.json_numbers import ExactFloat, decode_decimals, write_exact_float
from ottla.formats.values.json_validation import json_validator
from ottla.model.models import is_model

DRAFT: Final = "https://json-schema.org/draft/2020-12/schema"


class JsonSerializer(SchemaSerializer):
    """For ``Producer(value_serializer=...)``. ``schema`` is a class, a text or the ``Path`` of a file; without it, the
    newest of the subject is used. ``registry`` may be its address. Values are checked against the schema, unless
    ``validate`` is false. ``SerializerOptions`` has the other arguments."""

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
        super().__init__(registry, declared, read, options)


def json_schema_of(kind: Any) -> str:
    """Return the schema of a class, or of any type that ``msgspec`` knows."""
    parts: dict[str, Any] = {}

    def of_model(model: Any) -> Any:
        if not is_model(model):
            raise TypeError(f"{model!r} has no JSON Schema")
        found = model.model_json_schema(mode="serialization")
        parts.update(found.pop("$defs", {}))
        return found

    schema = of_model(kind) if is_model(kind) else msgspec.json.schema(kind, schema_hook=of_model)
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
    return json.dumps({"$schema": DRAFT, **schema}, ensure_ascii=False)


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


def _json_object(value: Any) -> Any:
    return write_exact_float(value) if isinstance(value, ExactFloat) else model_values(value)


def _refers(schema: Any, target: str) -> bool:
    return json.dumps(target) in print_json_schema(schema)
