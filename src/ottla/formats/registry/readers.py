"""Reads a key or a value with the registered schema that its record names.

This is the only code that goes from a record to its schema, its Protobuf message and its payload. Callers differ in two
functions: how a schema is found (a method of ``SchemaCache``), and what its payloads are decoded into.
``sql.columnar`` bypasses it only for whole batches of plain Avro: one id in every prefix, no such header, and no rules.
"""

from collections.abc import Callable
from typing import Final
from uuid import UUID

from ottla.formats.framing import Framed, Headers, Part, framed, may_have_prefix, read_indexes, schema_header, unframe
from ottla.formats.registry_client import RegisteredSchema

READERS_MAX: Final = 1_000
"""The compiled readers that one ``SchemaReaders`` keeps; those of more schemas are compiled again."""
SchemaOf = Callable[[int | UUID], RegisteredSchema]
Message = tuple[int, ...]
"""The position of a Protobuf message in its file. It is empty for the other formats."""


class SchemaReaders[T]:
    """Reads the keys or values whose ids belong to one context of the registry.

    ``compile_reader`` returns the function that decodes the payloads of a schema. With ``schema_type``, a schema of
    another type makes a record bad. Methods raise ``ValueError``, and what these functions raise.
    """

    def __init__(
        self,
        schema_of: SchemaOf,
        compile_reader: Callable[[RegisteredSchema, Message], Callable[[bytes], T]],
        schema_type: str | None = None,
    ) -> None:
        self._schema_of = schema_of
        self._compile_reader = compile_reader
        self._schema_type = schema_type
        self._by_name: dict[int | UUID, Callable[[bytes], T]] = {}
        """The readers of Avro and JSON, which have one for each schema."""
        self._by_message: dict[tuple[int | UUID, Message], Callable[[bytes], T]] = {}

    def read(self, data: bytes) -> T:
        """Read bytes that have no headers, as those in a store."""
        schema_id, payload = unframe(data)
        reader = self._by_name.get(schema_id)
        if reader is not None:
            return reader(payload)
        return self._read_with_schema(schema_id, payload, None)

    def read_record(self, part: Part, data: bytes, headers: Headers) -> T:
        """Read the key or the value of a record."""
        if not headers or schema_header(part, headers) is None:
            return self.read(data)
        name, payload, indexes = locate(part, data, headers, self._schema_of)
        reader = self._by_name.get(name)
        if reader is not None:
            return reader(payload)
        return self._read_with_schema(name, payload, indexes)

    def _read_with_schema(self, name: int | UUID, payload: bytes, indexes: bytes | None) -> T:
        schema = self._schema_of(name)
        if self._schema_type is not None and schema.type != self._schema_type:
            raise ValueError(f"schema {name} is of type {schema.type}, not {self._schema_type}")
        if schema.type != "PROTOBUF":
            self._make_room()
            compiled = self._by_name[name] = self._compile_reader(schema, ())
            return compiled(payload)
        message, payload = split_message(payload, indexes)
        reader = self._by_message.get((name, message))
        if reader is None:
            self._make_room()
            reader = self._by_message[name, message] = self._compile_reader(schema, message)
        return reader(payload)

    def _make_room(self) -> None:
        if len(self._by_name) + len(self._by_message) >= READERS_MAX:
            self._by_name.clear()
            self._by_message.clear()


def locate(part: Part, data: bytes, headers: Headers, schema_of: SchemaOf) -> Framed:
    """Return what names the schema of a key or a value. Raises ``ValueError``, and what ``schema_of`` raises.

    A header comes before a prefix, as in Confluent's deserializers. But a program that writes a value anew and copies
    the headers of its input leaves a stale header, with which Avro would decode the prefix into wrong values. So the
    prefix counts if the bytes cannot have been written with the header's schema.
    """
    value = framed(part, data, headers)
    is_in_header = value.indexes is not None
    if is_in_header and may_have_prefix(data) and not _fits(schema_of(value.schema), data):
        return Framed(*unframe(data))
    return value


def split_message(payload: bytes, indexes: bytes | None) -> tuple[Message, bytes]:
    """Return which Protobuf message the fields of a ``Framed`` name, and its bytes. Raises ``ValueError``."""
    if indexes is not None:
        return read_indexes(indexes)[0], payload
    return read_indexes(payload)


def _fits(schema: RegisteredSchema, data: bytes) -> bool:
    """Return True if bytes that begin with a zero can be a payload. No JSON text or Protobuf message begins so."""
    if schema.type != "AVRO":
        return False
    from ottla.formats.avro import is_one_value  # noqa: PLC0415 - only where it is used

    return is_one_value(schema, data)
