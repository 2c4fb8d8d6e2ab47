"""Keys and values with a schema in a registry, in Confluent's wire format: ``value=Avro(Order, registry=URL)``.

An output topic's schema is registered under its usual subject. What the application serializes for itself, in stores
and repartition topics, is registered under a subject of its own for each schema, ``ottla-streams-CHECKSUM``. So it
never adds a version to the subject of an input topic, and never fails another application's compatibility check.

An input may name its schema in a header instead. Whatever is written has its id in a prefix, and needs no header.

The registry is asked when a schema is first needed, on the processing thread. An outage is a retriable error.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, partial
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, Unpack

from ottla import formats
from ottla.formats.deserializer import SchemaDeserializer
from ottla.formats.framing import Part
from ottla.formats.registry_client import RegistryClient, RegistryClientError, topic_subject
from ottla.formats.serdes import Serde
from ottla.streams.batch import HeaderSerde
from ottla.streams.errors import TopologyError

if TYPE_CHECKING:
    from ottla.formats.serializer import SchemaSerializer, SerializerOptions


class RegistrySerde(HeaderSerde, frozen=True, kw_only=True):
    """A serde whose subject depends on the topic."""

    kind: Any
    """The class of its values; ``Any`` if they are plain data."""
    for_input: Callable[[str, Part], Serde[Any]]
    for_output: Callable[[str, Part], Serde[Any]]


def Avro[T](  # noqa: N802 - used like a type
    kind: type[T] | None = None,
    *,
    registry: RegistryClient | str,
    schema: Any = None,
    length_prefixed_bytes: bool = False,
    **options: Unpack[SerializerOptions],
) -> Serde[T]:
    """Return the serde of Avro values.

    Values are objects of ``kind``, or dictionaries without one. They are written with ``schema`` (a text or a
    ``Path``), else with the one derived from ``kind``, else with the latest of the subject. ``options`` are those of
    ``AvroSerializer``. ``length_prefixed_bytes`` reads and writes the schema ``"bytes"`` as Ottla 0.4.0 did.
    """
    serializer_class = partial(formats.AvroSerializer, length_prefixed_bytes=length_prefixed_bytes)
    deserializer_class = partial(SchemaDeserializer, length_prefixed_bytes=length_prefixed_bytes)
    return _registry_serde(
        "Avro", serializer_class, registry, (kind, schema), options, deserializer_class=deserializer_class
    )


def JsonSchema[T](  # noqa: N802 - used like a type
    kind: type[T] | None = None,
    *,
    registry: RegistryClient | str,
    schema: Any = None,
    **options: Unpack[SerializerOptions],
) -> Serde[T]:
    """Return the serde of JSON values with a JSON Schema. The arguments are those of ``Avro``."""
    return _registry_serde("JSON Schema", formats.JsonSerializer, registry, (kind, schema), options)


def Protobuf[T](  # noqa: N802 - used like a type
    kind: type[T] | None = None,
    *,
    registry: RegistryClient | str,
    schema: Any = None,
    message: str | None = None,
    **options: Unpack[SerializerOptions],
) -> Serde[T]:
    """Return the serde of Protobuf values. ``kind`` may be a generated class; ``message`` selects one of ``schema``."""
    serializer_class = partial(formats.ProtobufSerializer, message=message)
    return _registry_serde("Protobuf", serializer_class, registry, (kind, schema), options)


def input_serde[T](serde: Serde[T], topic: str | None, part: Part) -> Serde[T]:
    """Return the serde for reading a topic, and for storing what was read. The topics of a pattern are None."""
    if isinstance(serde, RegistrySerde):
        return serde if topic is None else serde.for_input(topic, part)
    if isinstance(serde.deserialize, SchemaDeserializer):
        read_record = serde.deserialize.read_record
        return HeaderSerde(
            serde.name,
            serde.serialize,
            serde.deserialize,
            serde.immutable,
            deserialize_record=read_record,
            consumes_header=True,
        )
    return serde


def output_serde[T](serde: Serde[T], topic: str, part: Part) -> Serde[T]:
    """Return the serde for writing an output topic."""
    return serde.for_output(topic, part) if isinstance(serde, RegistrySerde) else serde


def _registry_serde(
    name: str,
    serializer_class: Callable[..., SchemaSerializer],
    registry: RegistryClient | str,
    types: tuple[Any, Any],
    options: SerializerOptions,
    *,
    deserializer_class: Callable[..., SchemaDeserializer] = SchemaDeserializer,
) -> Serde[Any]:
    if options.get("id_in_header"):
        raise TopologyError("id_in_header is not supported in streams: stores keep no headers")
    client = RegistryClient(registry) if isinstance(registry, str) else registry
    kind, schema = types[0], types[0] if types[1] is None else types[1]
    serializer = serializer_class(client, schema, **options)
    internal = None
    if serializer.schema_text is not None and options.get("register", True):
        subject = f"ottla-streams-{blake2b(serializer.schema_text.encode(), digest_size=8).hexdigest()}"
        internal = _on_first_use(serializer_class(client, schema, **{**options, "subject": subject}), "", "value")

    def make(serialize: Callable[[Any], bytes], subject: str | None) -> Serde[Any]:
        deserialize = deserializer_class(client, kind, subject=options.get("subject", subject))
        return RegistrySerde(
            name,
            serialize,
            deserialize,
            deserialize_record=deserialize.read_record,
            consumes_header=True,
            kind=Any if kind is None else kind,
            for_input=for_input,
            for_output=for_output,
        )

    @cache
    def for_output(topic: str, part: Part) -> Serde[Any]:
        return make(_on_first_use(serializer, topic, part), topic_subject(topic, part))

    def for_input(topic: str, part: Part) -> Serde[Any]:
        return make(internal or _on_first_use(serializer, topic, part), topic_subject(topic, part))

    def without_subject(_: object) -> bytes:
        raise TopologyError(f"{name} needs a class or a schema that it may register, or a subject, to write a store")

    return make(internal or (_on_first_use(serializer, "", "value") if "subject" in options else without_subject), None)


def _on_first_use(serializer: SchemaSerializer, topic: str, part: Part) -> Callable[[Any], Any]:
    """Return a function that serializes, after its first call has registered or looked up the schema."""

    @cache
    def prepared() -> Callable[[Any], Any]:
        try:
            return serializer.for_topic(topic, part)
        except RegistryClientError as error:
            if error.retriable:
                raise
            # Every record would fail alike, so none may be skipped.
            raise TopologyError(f"the {part} schema for {topic or 'a store'} is not available: {error}") from error

    def serialize(value: Any) -> Any:
        return prepared()(value)

    return serialize
