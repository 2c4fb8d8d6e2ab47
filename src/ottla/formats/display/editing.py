"""A key or a value with a registered schema as JSON, and edited JSON as bytes of that same schema.

The schema is the record's own, not the latest of a subject: the same id or GUID, the same Protobuf message, and named
in the same place, the prefix or a header. Functions block while they ask the registry.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from uuid import UUID

from msgspec import Struct

from ottla.formats.framing import HEADERS, Headers, Part, frame, header_value, write_indexes
from ottla.formats.registry.readers import Message, locate, split_message
from ottla.formats.registry_client import RegisteredSchema, RegistryClient, topic_subject
from ottla.formats.serializer import Declared, framed_writer, header_writer
from ottla.formats.texts import declared_for_json, json_text_reader
from ottla.formats.values.json_numbers import decode_decimals


class SchemaChoice(Struct, frozen=True, kw_only=True):
    """A registered schema: by an id, which is written as a prefix, or by a GUID, which is written in a header."""

    name: int | UUID
    subject: str
    """The subject in whose context an id is resolved."""
    message: Message = ()

    def header(self, part: Part) -> tuple[str, bytes] | None:
        """Return the header that a record with this schema needs, if any."""
        if isinstance(self.name, int):
            return None
        return HEADERS[part], header_value(self.name, write_indexes(self.message) if self.message else b"")


class Editable(Struct, frozen=True, kw_only=True):
    """A key or a value as JSON."""

    json: bytes
    schema: SchemaChoice
    schema_type: str
    is_exact: bool
    """False if writing ``json`` gives other bytes, for example without the Protobuf fields that the schema lacks."""


def editable(registry: RegistryClient, topic: str, part: Part, data: bytes, headers: Headers) -> Editable | None:
    """Return a key or a value as JSON; None unless the registry has its schema now, and the bytes match that."""
    subject = topic_subject(topic, part)
    schema_of = partial(registry.schema, subject=subject)
    try:
        name, payload, indexes = locate(part, data, headers, schema_of)
        schema = schema_of(name)
        message: Message = ()
        if schema.type == "PROTOBUF":
            message, payload = split_message(payload, indexes)
        document = json_text_reader(schema, message)(payload)
    except Exception:
        # Of any kind: these may be bytes of something else, which only look as if an id came first.
        return None
    choice = SchemaChoice(name=name, subject=subject, message=message)
    try:
        # The bytes of JSON Schema are the JSON itself, so nothing can be lost.
        is_exact = schema.type == "JSON" or _declared(schema, choice).encode(decode_decimals(document)) == payload
    except ValueError, TypeError:
        is_exact = False
    return Editable(json=document, schema=choice, schema_type=schema.type, is_exact=is_exact)


def json_writer(registry: RegistryClient, choice: SchemaChoice) -> Callable[[bytes], bytes]:
    """Return the function that writes JSON with a schema. Raises ``RegistryClientError``; both raise ``ValueError``."""
    schema = registry.schema(choice.name, choice.subject)
    declared = _declared(schema, choice)
    if isinstance(choice.name, int):
        write = framed_writer(declared, schema)
    else:
        write, _ = header_writer(declared, schema, choice.name)
    return lambda document: write(decode_decimals(document))


def subject_encodings(registry: RegistryClient, subject: str, document: bytes) -> Iterator[bytes]:
    """Yield the bytes of JSON with each schema of a subject that it fits: with the id as a prefix, and without a prefix
    as for a GUID in a header. Raises ``RegistryClientError``."""
    for schema in registry.versions(subject, deleted=True):
        for indexes, payload in _payloads(schema, document):
            yield frame(schema.id, indexes + payload)
            yield payload


def _declared(schema: RegisteredSchema, choice: SchemaChoice) -> Declared:
    if bool(choice.message) != (schema.type == "PROTOBUF"):
        raise ValueError(
            f"schema {schema.label} is of type {schema.type}; a message index is for PROTOBUF, and required"
        )
    return declared_for_json(schema.type, schema.text, schema.references, _message_name(schema, choice))


def _payloads(schema: RegisteredSchema, document: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the message indexes, which only Protobuf has, and the payload of each type that the JSON fits."""
    if schema.type == "JSON":
        yield b"", document
        return
    for indexes, name in _messages(schema) if schema.type == "PROTOBUF" else [(b"", None)]:
        with suppress(ValueError, TypeError):
            declared = declared_for_json(schema.type, schema.text, schema.references, name)
            yield indexes, declared.encode(decode_decimals(document))


def _messages(schema: RegisteredSchema) -> list[tuple[bytes, str | None]]:
    from ottla.formats.proto.descriptor_reader import proto_names  # noqa: PLC0415
    from ottla.formats.proto.indexes import message_indexes, message_names  # noqa: PLC0415 - only where it is used

    file = proto_names(schema.text, schema.references).file
    return [(write_indexes(message_indexes(file, name)), name) for name in message_names(file)]


def _message_name(schema: RegisteredSchema, choice: SchemaChoice) -> str | None:
    if not choice.message:
        return None
    from ottla.formats.proto.descriptor_reader import proto_names  # noqa: PLC0415
    from ottla.formats.proto.indexes import message_at  # noqa: PLC0415 - only where it is used

    return message_at(proto_names(schema.text, schema.references).file, choice.message)
