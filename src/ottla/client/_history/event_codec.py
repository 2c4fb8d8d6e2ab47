"""The keys and events of one topic as bytes, through the serializers that producers and consumers take."""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any
from uuid import UUID

from ottla.client._consumer.decode import (
    ConsumerRecord,
    DeserializationError,
    HeaderDeserializer,
    SchemaUnavailableError,
    record_maker,
)
from ottla.client._errors import ConfigError
from ottla.client._history.events import NewEvent
from ottla.client._producer.record import ProducerRecord, SerializedRecord, header_pairs
from ottla.client._producer.record_fields import header_fault
from ottla.client._serde import Deserializer, Serializer, deserialize_function
from ottla.client._serializers import Serializers
from ottla.model.event_classes import EventClasses, is_event_class, members_of
from ottla.model.round_trip import find_change
from ottla.records.reader import Header
from ottla.wire.conditions import EVENT_ID_HEADER, STORE_HEADERS, UNCHECKED_HEADER


class EventCodec:
    """Serializes and deserializes for an ``EventStore``, whose arguments it takes."""

    def __init__(
        self,
        topic: str,
        events: Any,
        *,
        serializer: Serializer | None,
        deserializer: Deserializer[Any] | None,
        key_serializer: Serializer | None,
        on_malformed: Callable[[ConsumerRecord], Any] | None = None,
    ) -> None:
        if events is not None:
            if serializer is not None or deserializer is not None:
                raise ConfigError("pass either the classes of the events, or serializer= and deserializer=")
            try:
                serializer = EventClasses(members_of(events))
            except TypeError as error:
                raise ConfigError(f"events: {error}, or pass serializer= and deserializer= instead") from error
            deserializer = serializer
        if (serializer is None) != (deserializer is None):
            raise ConfigError("serializer= and deserializer= must be passed together")
        self._topic = topic
        self._has_classes = events is not None
        # Separate, so that a load registers no schema of values.
        self._keys = Serializers(key_serializer or _text_as_bytes, None)
        self._values = Serializers(None, serializer)
        self._deserialize = deserialize_function(deserializer)
        self._make = record_maker(None, self._deserialize, can_seek=False)
        self._needs_only_values = not isinstance(self._deserialize, HeaderDeserializer)
        self._on_malformed = on_malformed

    async def key(self, key: Any) -> SerializedRecord:
        """Return a record without a value: the key's bytes, and the headers that its serializer adds."""
        if not self._keys.know(self._topic):
            await self._keys.bind(self._topic)
        data, _, headers = self._keys.content(ProducerRecord(self._topic, key=key))
        if not isinstance(data, bytes):
            raise TypeError(f"a key must be str or bytes, not {type(data).__name__}: pass key_serializer= for others")
        return SerializedRecord(key=data, value=None, headers=header_pairs(headers))

    async def encode(self, key: SerializedRecord, events: Iterable[Any]) -> list[SerializedRecord]:
        """Return the records of events. Raises ``TypeError``, ``ValueError`` and the serializer's errors."""
        if not self._values.know(self._topic):
            await self._values.bind(self._topic)
        records: list[SerializedRecord] = []
        for given in events:
            new = given if isinstance(given, NewEvent) else NewEvent(given)
            event = new.event
            if event is None:
                raise TypeError("an event cannot be None: a record without a value deletes its key")
            headers = (*key.headers, *_headers_of(new))
            _, value, headers = self._values.content(ProducerRecord(self._topic, event, headers=headers))
            if not isinstance(value, bytes):
                raise TypeError(f"an event must be bytes, not {type(value).__name__}: pass events= or serializer=")
            record = SerializedRecord(key=key.key, value=value, headers=header_pairs(headers))
            await self._check_readable(event, record, len(records))
            records.append(record)
        return records

    async def decode(self, records: list[ConsumerRecord]) -> tuple[list[Any], list[ConsumerRecord]]:
        """Return the events, and their records: all but those that ``on_malformed`` skips.

        Raises ``DeserializationError`` and ``SchemaUnavailableError``.
        """
        deserialize = self._deserialize
        if deserialize is None:
            return [record.value for record in records], records
        if self._needs_only_values:
            with suppress(Exception):  # The loop below finds the record and explains the error.
                return [deserialize(record.value) for record in records], records
        events = []
        kept = []
        for record in records:
            try:
                event = await self._decode_one(record)
            except DeserializationError as error:
                event = self._repair(record, error)
                if event is None:
                    continue
            events.append(event)
            kept.append(record)
        return events, kept

    async def _decode_one(self, raw: ConsumerRecord) -> Any:
        while True:
            try:
                made = self._make(raw.topic, raw.partition, raw.offset, raw.timestamp, raw.key, raw.value, raw.headers)
            except SchemaUnavailableError as error:
                if error.fetch is None:
                    raise
                await asyncio.to_thread(error.fetch)
            else:
                return made.value

    def _repair(self, record: ConsumerRecord, error: DeserializationError) -> Any:
        if self._on_malformed is not None:
            return self._on_malformed(record)
        raise DeserializationError(
            error.code,
            f"{error.message} (key {record.key!r:.200}). For an event of an older form, use upgrade_from. To replace "
            "or skip the record, pass on_malformed= to the store",
            topic=error.topic,
            partition=error.partition,
            offset=error.offset,
        ) from error.__cause__

    async def _check_readable(self, event: Any, record: SerializedRecord, index: int) -> None:
        """Refuse an event that later loads would get changed or fail on, as with a str in an int field."""
        stored = ConsumerRecord(self._topic, -1, -1, -1, record.key, record.value, record.headers)
        try:
            loaded = await self._decode_one(stored)
        except DeserializationError as error:
            message = f"the event at index {index} could not be loaded again: {error.__cause__}"
            raise ValueError(message) from error.__cause__
        written_as = type(event)
        loaded_as = type(loaded)
        if loaded_as is not written_as and is_event_class(written_as) and is_event_class(loaded_as):
            raise TypeError(
                f"the event at index {index} is of class {written_as.__name__}, but would be loaded as "
                f"{loaded_as.__name__}: give serializer and deserializer the union of all event classes"
            )
        # A deserializer of the application's may return another kind of object than its serializer takes.
        if loaded_as is written_as and (change := find_change(event, loaded, converts=not self._has_classes)):
            raise ValueError(
                f"the event at index {index} would change when it is loaded: {change}. Declare the exact type of that "
                "part, or convert it first"
            )


def _headers_of(new: NewEvent[Any]) -> list[Header]:
    """Return an event's own headers and its id. Raises ``TypeError`` and ``ValueError``."""
    try:
        headers: list[tuple[Any, Any]] = [(name, value) for name, value in header_pairs(new.headers)]
    except TypeError, ValueError:
        raise header_fault(new.headers) from None
    for name, value in headers:
        if not isinstance(name, str) or not isinstance(value, bytes | bytearray | memoryview | None):
            raise header_fault(headers)
        if name in STORE_HEADERS or name == UNCHECKED_HEADER:
            raise ValueError(f"the header {name} is reserved for the store")
    if new.id is None:
        return headers
    if not isinstance(new.id, str | UUID):
        raise TypeError(f"the id of an event must be str or UUID, not {type(new.id).__name__}")
    if new.id == "":
        raise ValueError("the id of an event cannot be empty")
    return [*headers, (EVENT_ID_HEADER, str(new.id).encode())]


def _text_as_bytes(key: Any) -> Any:
    return key.encode() if isinstance(key, str) else key
