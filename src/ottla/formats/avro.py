"""Avro values with a registered schema.

``AvroSerializer(registry, Order)`` derives the schema from a class; a text may be given instead. Values are objects of
the class, or of any other one with these fields, or dictionaries.
"""

import io
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any, Unpack

import fastavro
from msgspec.structs import replace

from ottla.formats.avro_classes import avro_schema_of
from ottla.formats.avro_faults import fault_in
from ottla.formats.avro_schema import AvroError, AvroSchema, all_types, is_bare_bytes, parse_avro
from ottla.formats.python_values import plain
from ottla.formats.registry_client import RegisteredSchema, RegistryClient
from ottla.formats.schema_files import schema_text
from ottla.formats.serializer import Declared, SchemaSerializer, SerializerOptions
from ottla.formats.values.avro_decoding import avro_decoder
from ottla.formats.values.avro_expansion import with_bounded_expansion
from ottla.formats.values.avro_layout import fastavro_schema
from ottla.formats.values.avro_numbers import is_temporal_type
from ottla.formats.values.avro_record_names import RecordNames, has_record_union, record_names
from ottla.formats.values.avro_values import value_preparer


class AvroSerializer(SchemaSerializer):
    """For ``Producer(value_serializer=...)``. ``schema`` is a class, a union of classes, a text or the ``Path`` of a
    file; without it, the newest of the subject is used. ``registry`` may be its address. ``SerializerOptions`` has the
    other arguments.

    ``length_prefixed_bytes`` writes the schema ``"bytes"`` as Ottla 0.4.0 and earlier did.
    """

    def __init__(
        self,
        registry: RegistryClient | str,
        schema: Any = None,
        *,
        length_prefixed_bytes: bool = False,
        **options: Unpack[SerializerOptions],
    ) -> None:
        def declare(text: str, references: Mapping[str, str]) -> Declared:
            return replace(declared_avro(text, references), length_prefixed_bytes=length_prefixed_bytes)

        schema = schema_text(schema)
        text = schema if schema is None or isinstance(schema, str) else avro_schema_of(schema)
        declared = None if text is None else declare(text, {})
        super().__init__(registry, declared, lambda latest: declare(latest.text, latest.references), options)


def avro_reader(
    schema: RegisteredSchema, *, name_records: bool = False, versions: Callable[[], Sequence[RegisteredSchema]] = tuple
) -> Callable[[bytes], Any]:
    """Return what makes plain values of bytes that were written with a schema.

    With ``name_records``, the records of unions have the names that ``named_records`` finds with ``versions``.
    """
    declared = parse_avro(schema.text, list(schema.references.values()), check_names=False)
    if is_bare_bytes(declared):
        return bytes
    named = named_records(schema, declared, versions) if name_records else None
    return with_bounded_expansion(declared, avro_decoder(fastavro_schema(declared), named=named, clamp=True))


def named_records(
    schema: RegisteredSchema, declared: AvroSchema, versions: Callable[[], Sequence[RegisteredSchema]]
) -> RecordNames | None:
    """Return the records of a schema's unions that are read with their names. ``declared`` is the parsed schema.

    ``versions`` returns those of the topic's subject, from old to new. It is called only for a union of records.
    """
    if not has_record_union(declared):
        return None
    earlier: list[AvroSchema] = []
    for version in versions():
        if (version.text, version.references) == (schema.text, schema.references):
            return record_names([*earlier, declared])
        if version.type == "AVRO":
            with suppress(AvroError):  # Registries hold invalid schemas, with which nothing can have been read.
                earlier.append(parse_avro(version.text, list(version.references.values()), check_names=False))
    return record_names([declared])


def is_one_value(schema: RegisteredSchema, data: bytes) -> bool:
    """Return True if bytes are a value of a schema, with none left over."""
    decode = _whole_decoder(schema.text, tuple(schema.references.values()))
    try:
        decode(data)
    except Exception:  # Of any kind: fastavro raises whatever the bytes lead to.
        return False
    return True


@lru_cache(maxsize=64)
def _whole_decoder(text: str, references: tuple[str, ...]) -> Callable[[bytes], Any]:
    declared = parse_avro(text, list(references), check_names=False)
    if is_bare_bytes(declared):
        return bytes
    return with_bounded_expansion(declared, avro_decoder(fastavro_schema(declared), whole=True, clamp=True))


def declared_avro(
    text: str, references: Mapping[str, str], ready: Callable[[Any], Any] = plain, *, any_year: bool = False
) -> Declared:
    """Return a schema that is written with, after ``ready`` has made plain values of others. Raises ``AvroError``.

    With ``any_year``, the number of a date or a time is not checked. SQL and Connect have Java's range for them.
    """
    schema = parse_avro(text, list(references.values()), check_names=False)
    parsed = fastavro_schema(schema)
    prepare = value_preparer(_with_times_as_numbers(text, references) if any_year else schema)

    def encode(value: Any) -> bytes:
        buffer = io.BytesIO()
        try:
            made = ready(value)
            prepared = prepare(made, value)
        except AvroError as error:
            raise ValueError(f"the value does not match its schema: {error}") from None
        try:
            fastavro.schemaless_writer(buffer, parsed, prepared, strict_allow_default=True)
        except (ValueError, TypeError, OverflowError, AttributeError) as error:
            raise ValueError(f"the value does not match its schema: {fault_in(schema, made) or error}") from None
        return buffer.getvalue()

    def encode_bare(value: Any) -> bytes:
        encode(value)  # Raises if it is not bytes.
        return bytes(ready(value))

    return Declared(kind="AVRO", text=text, record=schema.name, encode=encode_bare if is_bare_bytes(schema) else encode)


def _with_times_as_numbers(text: str, references: Mapping[str, str]) -> AvroSchema:
    schema = parse_avro(text, list(references.values()), check_names=False)
    for part in filter(is_temporal_type, all_types(schema)):
        part.properties = {}
    return schema
