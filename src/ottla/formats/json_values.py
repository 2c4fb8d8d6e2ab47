"""JSON values with a registered JSON Schema.

``JsonSerializer(registry, Order)`` derives the schema from a class; a text may be given instead. Objects of the derived
schema have no other properties than those of the class: otherwise a later version could not have a new one.
"""

import json
from collections.abc import Callable, Mapping
from typing import Any, Final, Unpack

import msgspec

from ottla.formats.json_schema import JsonSchemaError, parse_json_schema, print_json_schema, with_draft
from ottla.formats.python_values import is_model, model_values
from ottla.formats.registry_client import RegisteredSchema, RegistryClient
from ottla.formats.schema_files import schema_text
from ottla.formats.serializer import Declared, SchemaSerializer, SerializerOptions
from ottla.formats.values.decimals import decimal_text, to_decimal
from ottla.formats.values.json_numbers import ExactFloat, decode_decimals, write_exact_float

DRAFT: Final = "https://json-schema.org/draft/2020-12/schema"
BASE: Final = "json-schema:///"
"""References between schemas are resolved as if all lay here, and never looked for in the network."""


class JsonMismatchError(ValueError):
    """A value is invalid. ``keyword_path`` is the place in the schema; unlike the message, it quotes no data."""

    def __init__(self, message: str, keyword_path: str = "") -> None:
        super().__init__(message)
        self.keyword_path = keyword_path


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


def json_validator(text: str, references: Mapping[str, str]) -> Callable[[Any], None]:
    """Return the function that raises ``ValueError`` for an invalid value. Raises ``JsonSchemaError``."""
    import jsonschema_rs  # noqa: PLC0415 - 11 MB

    from ottla.formats.values.json_patterns import PatternLimits  # noqa: PLC0415 - imports jsonschema_rs

    missing: list[str] = []

    def refuse(uri: str) -> Any:
        missing.append(uri.removeprefix(BASE))
        raise ValueError(uri)

    schema = _with_exact_bounds(text)
    resources = [
        (name if "://" in name else f"{BASE}{name}", with_draft(_with_exact_bounds(reference)))
        for name, reference in references.items()
    ]
    limits = PatternLimits([schema, *(resource for _, resource in resources)])
    options = limits.validator_options()
    if isinstance(schema, dict) and "$schema" not in schema:
        options["validate_formats"] = False  # Asserted only where a schema names draft 7 or an older one.
    try:
        known = jsonschema_rs.Registry(resources, retriever=refuse) if resources else None
        validator = jsonschema_rs.validator_for(with_draft(schema), registry=known, retriever=refuse, **options)
    except (ValueError, jsonschema_rs.ReferencingError) as error:  # an incomplete stub
        if missing:
            raise JsonSchemaError(f"$ref {missing[0]!r} is not among the schema's references") from None
        raise JsonSchemaError(str(error).partition("\n")[0]) from None

    def check(value: Any) -> None:
        limits.begin(value)
        error = next(iter(validator.iter_errors(value)), None)
        limits.end()
        if error is not None:
            place = "/".join(map(str, error.instance_path))
            keyword = "/".join(map(str, error.schema_path))
            raise JsonMismatchError(f"the value does not match its schema: /{place}: {error.message}", f"/{keyword}")

    return check


def _with_exact_bounds(text: str) -> Any:
    """Return a schema whose ``maximum`` and the like have all their digits. Raises ``JsonSchemaError``."""
    try:
        return json.loads(text.removeprefix("\ufeff"), parse_float=to_decimal)
    except ValueError as error:
        raise JsonSchemaError(str(error)) from None


def _refers(schema: Any, target: str) -> bool:
    return json.dumps(target) in print_json_schema(schema)
