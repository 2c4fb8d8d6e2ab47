"""Decodes the key or the value of a job as the type that a handler declares, whichever way it was written.

Bytes that name a registered schema are read with it, and all others with ``serde_of``. Nothing here blocks.
"""

from functools import cache, partial
from types import NoneType
from typing import Annotated, Any, Final, Union, get_origin

from ottla.client._internal import TypeMismatch
from ottla.formats.contracts.enforcement import with_read_rules
from ottla.formats.deserializer import Read, reader_of
from ottla.formats.detection.detector import names_schema
from ottla.formats.framing import Headers, Part
from ottla.formats.registry.cache import SchemaCache, SchemaNeeded, UnknownSchemaError
from ottla.formats.registry.class_unions import record_union_reader
from ottla.formats.registry.readers import Message, SchemaReaders
from ottla.formats.registry_client import RegisteredSchema, RegistryClientError, topic_subject
from ottla.formats.serdes import serde_of
from ottla.formats.values.json_numbers import encode_json, json_decoder
from ottla.model.event_classes import is_event_class, members_of
from ottla.model.models import is_model

_NUMBERS: Final = (int, float, bool)
_NUMBER_BYTES: Final = 8


class NoRegistryError(Exception):
    """A job names a schema, and the command knows no registry. That is not the job's fault."""


_NOT_THE_JOB: Final = (SchemaNeeded, NoRegistryError, RegistryClientError, OSError, ImportError, MemoryError)


class Decoder:
    """Decodes keys or values as ``kind``. Raises ``TypeError`` for a type that cannot be decoded."""

    def __init__(self, part: Part, kind: Any, schemas: SchemaCache | None) -> None:
        members = members_of(kind)
        self.allows_null = NoneType in members or kind is Any
        members = [member for member in members if member is not NoneType]
        if not members:
            raise TypeError("None is not the type of a job")
        self._kind: Any = Union[tuple(members)]  # noqa: UP007 - made at run time
        self._part = part
        self._type_name = " | ".join(getattr(member, "__name__", str(member)) for member in members)
        self._schemas = schemas
        self._read_plain = _plain_reader(self._kind, kind)
        self._readers_of = cache(self._topic_readers)

    def decode(self, topic: str, data: bytes, headers: Headers) -> Any:
        """Return the object. Raises ``TypeMismatch`` if the bytes do not fit, and ``_NOT_THE_JOB``."""
        try:
            return self._read(topic, data, headers)
        except _NOT_THE_JOB:
            raise
        except Exception as error:  # Of any kind: fastavro raises whatever the bytes lead to.
            raise self.mismatch(str(error) or type(error).__name__) from None

    def mismatch(self, reason: str) -> TypeMismatch:
        return TypeMismatch(f"the {self._part} is not a valid {self._type_name}: {reason}")

    def _read(self, topic: str, data: bytes, headers: Headers) -> Any:
        if self._kind is bytes or not names_schema(self._part, data, headers):
            return self._read_plain(data)
        try:
            return self._readers_of(topic).read_record(self._part, data, headers)
        except Exception as error:
            # Java's numbers can begin like the id of a schema.
            may_be_number = self._kind in _NUMBERS and len(data) == _NUMBER_BYTES
            lacks_schema = isinstance(error, NoRegistryError | UnknownSchemaError)
            if may_be_number and (lacks_schema or not isinstance(error, _NOT_THE_JOB)):
                return self._read_plain(data)
            raise

    def _topic_readers(self, topic: str) -> SchemaReaders[Any]:
        schemas = self._schemas
        if schemas is None:
            raise NoRegistryError(f"the {self._part} names a registered schema: pass --registry URL")
        subject = topic_subject(topic, self._part)
        return SchemaReaders(schemas.lookup(subject), with_read_rules(self._schema_reader))

    def _schema_reader(self, schema: RegisteredSchema, message: Message) -> Read:
        members = members_of(self._kind)
        if len(members) > 1 and all(map(is_event_class, members)):
            return record_union_reader(members, schema, message, reader_of(schema, message), self._make_unnamed)
        return reader_of(schema, message, None if self._kind is Any else self._kind)

    def _make_unnamed(self, fields: Any) -> Any:
        """Choose the class of a record that has the name of none, as in JSON without a schema."""
        return self._read_plain(encode_json(fields))


def _plain_reader(kind: Any, declared: Any) -> Read:
    """Return the reader of bytes without a schema. ``kind`` is ``declared`` without ``None``."""
    if kind in _NUMBERS:
        return partial(_read_number, json_decoder(kind), serde_of(kind).deserialize)
    if hasattr(kind, "FromString"):
        return kind.FromString  # type: ignore[no-any-return]
    if get_origin(declared) is Annotated and all(map(is_model, members_of(kind))):
        from pydantic import TypeAdapter

        # The discriminator may be another field than ``type``.
        return TypeAdapter(declared).validate_json
    return serde_of(kind).deserialize


def _read_number(read_text: Read, read_binary: Read, data: bytes) -> Any:
    """Read a number as `ottla produce` writes it, or else as Java and ``serde_of`` do."""
    if data.isascii() and data.decode().strip().isprintable():
        return read_text(data)
    return read_binary(data)
