"""Values with a registered schema as JSON texts, in both directions: what `ottla produce` reads and `ottla consume`
prints."""

import time
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache, partial
from math import inf
from typing import Final, Unpack

import msgspec

from ottla.formats.contracts.enforcement import as_stored
from ottla.formats.deserializer import reader_of
from ottla.formats.framing import Headers, Part, schema_header
from ottla.formats.registry.cache import Admits, SchemaCache, SchemaNeeded, UnknownSchemaError
from ottla.formats.registry.readers import Message, SchemaReaders, locate
from ottla.formats.registry_client import (
    RegisteredSchema,
    RegistryClient,
    RegistryClientError,
    SchemaKey,
    topic_subject,
)
from ottla.formats.serializer import Declared, SchemaSerializer, SerializerOptions
from ottla.formats.types.model import DataType
from ottla.formats.types.registered import schema_type
from ottla.formats.values.json_numbers import encode_json
from ottla.formats.values.json_output import to_json

IDS_MAX: Final = 20
"""New ids that are looked up at once. Bytes that only look like ids could be any number of them."""
RETRY_SECONDS: Final = 30.0
"""How long the registry is not asked again for an id that it does not have, or for anything if it did not answer."""
SUBJECTS_MAX: Final = 100
"""The subjects whose readers are kept."""


class TextSerializer(SchemaSerializer):
    """Writes values that come from JSON, with a schema of any type. ``schema`` is its type and its text; without one,
    it is the newest of the subject. ``message`` names one of those in a `.proto` file."""

    def __init__(
        self,
        registry: RegistryClient | str,
        schema: tuple[str, str] | None,
        *,
        message: str | None = None,
        **options: Unpack[SerializerOptions],
    ) -> None:
        def declare(kind: str, text: str, references: Mapping[str, str]) -> Declared:
            declared = declared_for_json(kind, text, references, message)
            self._in_use = kind, text, references, declared.record
            return declared

        declared = None if schema is None else declare(*schema, {})
        super().__init__(
            registry, declared, lambda latest: declare(latest.type, latest.text, latest.references), options
        )

    @property
    def schema_kind(self) -> str:
        """``AVRO``, ``JSON`` or ``PROTOBUF``; of the newest schema, after ``for_topic``."""
        return self._in_use[0]

    def value_type(self) -> DataType:
        """Return the type of the values and of their fields, whose parts are ``any``. Raises ``ValueError``."""
        return schema_type(*self._in_use, connect=False, depth=1)


def declared_for_json(
    kind: str, text: str, references: Mapping[str, str], message: str | None, *, standard_avro: bool = False
) -> Declared:
    """Return a schema that values of JSON are written with; with ``standard_avro`` they are in Avro's JSON encoding.
    Raises ``ValueError``."""
    # Each format is loaded only where it is used.
    if kind == "AVRO":
        from ottla.formats.avro import declared_avro  # noqa: PLC0415
        from ottla.formats.avro_schema import parse_avro  # noqa: PLC0415
        from ottla.formats.avro_text import from_json  # noqa: PLC0415

        schema = parse_avro(text, list(references.values()), check_names=False)
        return declared_avro(text, references, lambda value: from_json(schema, value, standard=standard_avro))
    if kind == "PROTOBUF":
        from ottla.formats.protobuf import declared_proto  # noqa: PLC0415

        return declared_proto(text, references, message, json=True)
    from ottla.formats.json_values import declared_json  # noqa: PLC0415

    return declared_json(text, references, decimals_as_numbers=True)


class SchemaTexts:
    """Shows keys and values as JSON whose schemas the registry has. What it does not know, and everything while it does
    not answer, stays bytes."""

    def __init__(self, registry: RegistryClient, admits: Admits | None = None) -> None:
        self._cache = SchemaCache(lambda: registry, admits)
        self._readers = lru_cache(SUBJECTS_MAX)(self._readers_of)
        self._checkers = lru_cache(SUBJECTS_MAX)(self._checkers_of)
        self._failed_at = -inf

    async def fetch(
        self, topic: str, part: Part, column: Sequence[bytes | None], headers: Sequence[Headers] | None = None
    ) -> None:
        """Fetch the schemas of keys or values, given with the headers of each record. Raises ``RegistryClientError`` if
        the registry does not answer, and then not again for some time."""
        if time.monotonic() - self._failed_at < RETRY_SECONDS:
            return
        try:
            await self._cache.prefetch(topic, part, column, headers, choose=self._worth_asking)
        except RegistryClientError:
            self._failed_at = time.monotonic()
            raise

    def kind(self, topic: str, part: Part, data: bytes | None, headers: Headers = ()) -> str | None:
        """Return the type of the schema of a key or a value if that schema is here: AVRO, JSON or PROTOBUF."""
        if data is None or not _may_name_schema(part, data, headers):
            return None
        subject = topic_subject(topic, part)
        try:
            name = locate(part, data, headers, partial(self._cache.get, subject=subject)).schema
        except ValueError, SchemaNeeded:
            return None
        schema = self._cache.find(name, subject)
        return None if schema is None else schema.type

    def text(self, topic: str, part: Part, data: bytes, headers: Headers = ()) -> bytes | None:
        """Return a key or a value as JSON. Return None if its schema is not here. Raises an exception of any kind if it
        does not match its schema."""
        if not _may_name_schema(part, data, headers):
            return None
        try:
            return self._readers(topic, part).read_record(part, data, headers)
        except SchemaNeeded, UnknownSchemaError:
            return None

    def matches(self, topic: str, part: Part, data: bytes, headers: Headers = ()) -> bool:
        """Return True if the schema of a key or a value is here, and the bytes are exactly one value of it."""
        try:
            return self._checkers(topic, part).read_record(part, data, headers)
        except ValueError, SchemaNeeded:
            return False

    def _checkers_of(self, topic: str, part: Part) -> SchemaReaders[bool]:
        return SchemaReaders(partial(self._cache.get, subject=topic_subject(topic, part)), payload_checker)

    def _readers_of(self, topic: str, part: Part) -> SchemaReaders[bytes]:
        return SchemaReaders(partial(self._cache.get, subject=topic_subject(topic, part)), as_stored(json_text_reader))

    def _worth_asking(self, missing: list[SchemaKey]) -> list[SchemaKey]:
        """Here the format is not known. Most numbers begin with five zeros, and no schema has the id 0."""
        keys = [key for key in missing if key[0] != 0 and not self._cache.was_unknown(key, RETRY_SECONDS)]
        return keys[:IDS_MAX]


def _may_name_schema(part: Part, data: bytes, headers: Headers) -> bool:
    return data[:1] == b"\0" or schema_header(part, headers) is not None


def json_text_reader(schema: RegisteredSchema, message: Message) -> Callable[[bytes], bytes]:
    """Return the function that turns the payloads of a schema into JSON."""
    if schema.type == "JSON":
        return _checked_json
    read = reader_of(schema, message, for_json=True)
    # Looking for NaN takes time, and Avro without these types has none.
    has_floats = any('"float"' in text or '"double"' in text for text in (schema.text, *schema.references.values()))
    write = encode_json if schema.type == "AVRO" and not has_floats else to_json
    return lambda payload: write(read(payload))


def payload_checker(schema: RegisteredSchema, message: Message) -> Callable[[bytes], bool]:
    """Return the function that tells whether a payload is exactly one value of a schema."""
    if schema.type == "AVRO":
        from ottla.formats.avro import is_one_value  # noqa: PLC0415 - only where it is used

        return partial(is_one_value, schema)
    read = json_text_reader(schema, message)

    def check(payload: bytes) -> bool:
        try:
            read(payload)
        except Exception:  # Of any kind: the libraries raise whatever the bytes lead to.
            return False
        return True

    return check


def _checked_json(payload: bytes) -> bytes:
    msgspec.json.decode(payload.decode(), type=msgspec.Raw)
    return payload
