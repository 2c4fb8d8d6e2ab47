"""The keys and values of records, embedded in JSON: the inverse of ``encoding``."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from typing import Any, Final

import msgspec
from msgspec import Raw

from ottla.formats.contracts.enforcement import with_read_rules
from ottla.formats.detection.detector import Detected, Sampled, detect, is_text, names_schema
from ottla.formats.detection.keys import PRIMITIVES, split_window
from ottla.formats.display.records import UNLIMITED
from ottla.formats.display.rendering import show, show_windowed
from ottla.formats.framing import Headers, Part, framed
from ottla.formats.registry.cache import SchemaCache, SchemaNeeded
from ottla.formats.registry.readers import Message, SchemaReaders
from ottla.formats.registry_client import RegisteredSchema, RegistryClient, RegistryClientError, topic_subject
from ottla.formats.texts import json_text_reader, payload_checker
from ottla.rest_proxy.encoding import NULL
from ottla.rest_proxy.media_types import Format

READERS_MAX: Final = 100
"""The combinations of format and subject whose readers are kept."""


class Decoder:
    """Reads keys and values for one user."""

    def __init__(
        self, registry: RegistryClient | None, in_thread: Callable[[Callable[[], Any]], Awaitable[Any]]
    ) -> None:
        """Without a registry, it reads only the formats that have no schemas."""
        self._registry = registry
        self._cache = SchemaCache(self._client)
        self._in_thread = in_thread
        self._readers = lru_cache(READERS_MAX)(self._readers_of)
        self._checkers = lru_cache(READERS_MAX)(self._checkers_of)

    async def detect_keys(self, topic: str, keys: Sequence[Sampled]) -> Detected:
        """Return the format of those of a topic's keys that begin like a schema id, as numbers also do.

        Raises ``RegistryClientError``.
        """
        sample = [key for key in keys if names_schema("key", *key) or not is_text(key.data)]
        if not any(names_schema("key", *key) for key in sample):
            return Detected("binary")
        if self._registry is None:
            return detect("key", sample)
        checkers = self._checkers(topic_subject(topic, "key"))

        def matches(data: bytes, headers: Headers) -> bool:
            try:
                return checkers.read_record("key", data, headers)
            except ValueError:
                return False
            except RegistryClientError as error:
                # A number may begin like the id of any schema, also of one that is hidden from the user.
                if error.status != 403:
                    raise
                return False

        detected: Detected = await self._in_thread(partial(detect, "key", sample, matches))
        return detected

    async def key(self, embedded: Format, topic: str, data: bytes | None, headers: Headers, detected: Detected) -> Raw:
        """Return a key as JSON. Raises as ``value`` does.

        The format of the values says little about the keys, which are mostly text. So a key that has no schema and is
        not in the format is returned as an event has it, and so is a window.
        """
        if data is None or embedded is Format.BINARY:
            return await self._decode(embedded, topic, "key", data, headers)
        if detected.name in PRIMITIVES or not _has_schema(data, headers):
            return _key_without_schema(embedded, data)
        windowed = None if detected.window is None else split_window(data, detected.window)
        if windowed is None:
            return await self._decode(embedded, topic, "key", data, headers)
        key = bytes(await self._decode(embedded, topic, "key", windowed.key, headers))
        return Raw(msgspec.json.encode(show_windowed(key.decode(), windowed, len(data), UNLIMITED).text))

    async def value(self, embedded: Format, topic: str, data: bytes | None, headers: Headers) -> Raw:
        """Return a value as JSON, after the rules of its schema have run.

        Raises ``ValueError`` if the record is at fault, and else ``RegistryClientError``.
        """
        return await self._decode(embedded, topic, "value", data, headers)

    async def _decode(self, embedded: Format, topic: str, part: Part, data: bytes | None, headers: Headers) -> Raw:
        if data is None:
            return NULL
        if embedded is Format.BINARY:
            return Raw(msgspec.json.encode(data))
        while True:
            try:
                if embedded is Format.JSON:
                    return msgspec.json.decode(data.decode(), type=Raw)
                return Raw(self._readers(embedded, topic_subject(topic, part)).read_record(part, data, headers))
            except SchemaNeeded as needed:
                await self._in_thread(needed.fetch)
            except ValueError, RegistryClientError:
                raise
            except Exception as error:  # Of any kind: the libraries raise whatever the bytes lead to.
                raise ValueError(f"not valid {embedded}: {str(error) or type(error).__name__}") from None

    def _client(self) -> RegistryClient:
        assert self._registry is not None
        return self._registry

    def _checkers_of(self, subject: str) -> SchemaReaders[bool]:
        """They block while they ask the registry."""
        return SchemaReaders(partial(self._cache.load, subject=subject), payload_checker)

    def _readers_of(self, embedded: Format, subject: str) -> SchemaReaders[bytes]:
        def schema_of(name: Any) -> RegisteredSchema:
            schema = self._cache.find(name, subject)
            if schema is None:
                # A schema that was unknown may have been registered since, so the registry is asked each time.
                raise SchemaNeeded(name, partial(self._cache.load, name, subject))
            return schema

        return SchemaReaders(schema_of, with_read_rules(_json_reader), embedded.schema_type)


def _has_schema(key: bytes, headers: Headers) -> bool:
    """Unlike detection, this believes any id but 0, with which small binary numbers begin."""
    try:
        return framed("key", key, headers).schema != 0
    except ValueError:
        return False


def _key_without_schema(embedded: Format, data: bytes) -> Raw:
    if embedded is Format.JSON:
        with suppress(ValueError, RecursionError):
            return msgspec.json.decode(data.decode(), type=Raw)
    rendered = show(data, UNLIMITED, "key")
    return Raw(data if rendered.form == "json" else msgspec.json.encode(rendered.text))


def _json_reader(schema: RegisteredSchema, message: Message) -> Callable[[bytes], bytes]:
    if schema.type == "AVRO":
        from ottla.formats.avro_json import avro_json_reader  # noqa: PLC0415 - only where it is used
        from ottla.formats.avro_schema import parse_avro  # noqa: PLC0415

        return avro_json_reader(parse_avro(schema.text, list(schema.references.values()), check_names=False))
    return json_text_reader(schema, message)
