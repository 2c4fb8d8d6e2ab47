"""Deserializes keys and values that carry a schema id: Avro, JSON and Protobuf."""

from collections.abc import Callable
from functools import partial
from typing import Any

from ottla.formats.avro_bytes import with_bytes_form
from ottla.formats.contracts.enforcement import with_read_rules
from ottla.formats.framing import Headers, Part
from ottla.formats.python_values import object_maker, read_model
from ottla.formats.registry.cache import SchemaCache
from ottla.formats.registry.class_unions import classes_read_by_name, json_union_reader, record_union_reader
from ottla.formats.registry.readers import Message, SchemaReaders
from ottla.formats.registry_client import RegisteredSchema, RegistryClient, topic_subject
from ottla.formats.values.json_numbers import decode_json, exceeds_double, json_decoder
from ottla.model.models import is_model

Read = Callable[[bytes], Any]


class SchemaDeserializer:
    """For ``Consumer(value_deserializer=...)``. Values are dictionaries, or objects of ``kind``: a ``msgspec.Struct``,
    a dataclass, a pydantic model, a union of these, or a class that `protoc` generated.

    The first value with a schema waits for the registry, whose address ``registry`` may be.

    A schema id is unique only within a context of the registry. A consumer resolves it in the context where the subject
    TOPIC-key or TOPIC-value has it. ``subject`` names another subject, or a context (``":.shop:"``); without a consumer
    and without ``subject``, ids are those of the default context.

    ``length_prefixed_bytes`` reads the Avro schema ``"bytes"`` as Ottla 0.4.0 and earlier wrote it.
    """

    def __init__(
        self,
        registry: RegistryClient | str,
        kind: Any = None,
        *,
        subject: str | None = None,
        length_prefixed_bytes: bool = False,
    ) -> None:
        client = RegistryClient(registry) if isinstance(registry, str) else registry
        self._subject = subject
        self._cache = SchemaCache(lambda: client)
        self._compile_reader = with_bytes_form(
            with_read_rules(partial(reader_of, kind=kind)),
            length_prefixed=length_prefixed_bytes,
            setting="length_prefixed_bytes=True",
        )
        self._readers = SchemaReaders(lambda name: self._cache.load(name, subject), self._compile_reader)

    def __call__(self, data: bytes) -> Any:
        """Return the value that stands behind the id of its schema. Raises ``ValueError`` and
        ``RegistryClientError``."""
        return self._readers.read(data)

    def read_record(self, part: Part, data: bytes, headers: Headers) -> Any:
        """Return the ``"key"`` or the ``"value"`` of a record, whose headers may name its schema. Raises as a call."""
        return self._readers.read_record(part, data, headers)

    def for_part(self, part: Part, topic: str | None = None) -> Callable[[bytes, Headers], Any]:
        """Return the function that reads the keys or the values of a topic's records, given with their headers. It
        never blocks: it raises ``SchemaNeeded``."""
        subject = self._subject or (None if topic is None else topic_subject(topic, part))
        return partial(SchemaReaders(self._cache.lookup(subject), self._compile_reader).read_record, part)


def reader_of(schema: RegisteredSchema, message: Message = (), kind: Any = None, *, for_json: bool = False) -> Read:
    """Return the reader for a schema; of a Protobuf schema, ``message`` is the position of their message.

    ``for_json`` keeps what Python's values would lose: which record of a union it is, and nanoseconds.
    """
    classes = classes_read_by_name(kind)
    if schema.type == "JSON":
        return json_union_reader(classes, schema) if classes else _json_reader(kind)
    if schema.type == "PROTOBUF":
        from ottla.formats.protobuf import is_generated, protobuf_reader  # noqa: PLC0415 - only where it is used

        if is_generated(kind):
            return kind.FromString  # type: ignore[no-any-return]
        read = protobuf_reader(schema, message, json=for_json)
    elif schema.type == "AVRO":
        from ottla.formats.avro import avro_reader  # noqa: PLC0415 - only where it is used

        read = avro_reader(schema, name_records=for_json)
    else:
        raise ValueError(f"schema {schema.label} is of type {schema.type}, which is neither AVRO, JSON nor PROTOBUF")
    if kind is None:
        return read
    if classes:
        return record_union_reader(classes, schema, message, read)
    make = object_maker(kind)
    return lambda payload: make(read(payload))


def _json_reader(kind: Any) -> Read:
    if not is_model(kind):
        return json_decoder(Any if kind is None else kind, dec_hook=read_model)

    def read(payload: bytes) -> Any:
        # pydantic's own parser reads numbers as doubles, also for fields of type Decimal.
        if exceeds_double(payload):
            return kind.model_validate(decode_json(payload), strict=False)
        return kind.model_validate_json(payload)

    return read
