"""The values that an event store takes and returns."""

from collections.abc import Iterable
from functools import cached_property
from typing import Any
from uuid import UUID

from msgspec import Struct

from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._history.version import Version, header_value, version_of
from ottla.client._producer.record import Headers
from ottla.records.reader import Header
from ottla.wire.conditions import EVENT_ID_HEADER, STORE_HEADERS


class NewEvent[EventT = Any](Struct, frozen=True):
    """An event to append, with its metadata. Without an ``id`` it gets a random UUID.

    An append whose events have ids of yours is written once, however often it is repeated. An id must be unique
    within its key.
    """

    event: EventT
    id: str | UUID | None = None
    headers: Headers = ()


class Append[EventT = Any](Struct, frozen=True):
    """The part of ``EventStore.append_many`` for one key, with the arguments of ``append``."""

    key: Any
    events: Iterable[EventT | NewEvent[EventT]]
    expected: int | str


class RecordedEvent[EventT = Any](Struct, frozen=True, kw_only=True):
    """A stored event with its metadata."""

    event: EventT
    id: str | None
    """None for an event that a plain producer or Ottla 0.4 has written."""
    version: int
    """The event's offset, which is the key's version after it."""
    version_id: str
    """As in ``History``."""
    timestamp: int
    """Milliseconds since the epoch."""
    headers: tuple[Header, ...]
    """Without the store's own."""


class History[EventT = Any](Struct, frozen=True, kw_only=True, dict=True):
    """The committed events of one key, oldest first."""

    events: list[EventT]
    offsets: list[int]
    """The offset of each event."""
    version: int
    """The offset of the key's latest record, or -1 if it has none: the ``expected`` of the next append."""
    deleted_at: int | None = None
    """The offset of the key's last tombstone. ``events`` are those after it."""
    pending: bool = False
    """True if a later record of the key is not replicated yet, or is in an open transaction."""

    @property
    def version_id(self) -> str:
        """The version with a digest of its record, such as ``41-9f3c2a7d1e0b5a64``: the one to keep in a snapshot, a
        database or an ETag. ``load`` and ``append`` take it too, and refuse it in any other history.
        """
        version_id: str = self._loaded("_version_id")
        return version_id

    @cached_property
    def recorded(self) -> list[RecordedEvent[EventT]]:
        """The events with their ids, versions, timestamps and headers."""
        return list(map(_recorded, self.events, self._loaded("_records")))

    def __reduce__(self) -> tuple[Any, ...]:
        return *super().__reduce__(), vars(self)

    def _loaded(self, name: str) -> Any:
        if name not in vars(self):
            raise AttributeError("only a history that load() has returned has a version id and the events' metadata")
        return vars(self)[name]


class LoadedState(Struct, frozen=True, kw_only=True):
    """The fold of all committed events of one key. The caller owns ``state``, and may change it."""

    state: Any
    version: int
    """As in ``History``: the ``expected`` of the next append."""
    version_id: str
    """As in ``History``."""
    replayed: int
    """The number of events that were folded for this load, after the snapshot if there was a valid one."""
    pending: bool = False
    """As in ``History``."""


def with_metadata[EventT](history: History[EventT], version: Version, records: list[ConsumerRecord]) -> History[EventT]:
    """Give a history its version id and the record of each event. Fields would change its equality and its JSON."""
    vars(history).update(_version_id=version.text, _records=records)
    return history


def _recorded[EventT](event: EventT, record: ConsumerRecord) -> RecordedEvent[EventT]:
    event_id = header_value(record.headers, EVENT_ID_HEADER)
    return RecordedEvent(
        event=event,
        id=None if event_id is None else event_id.decode(errors="replace"),
        version=record.offset,
        version_id=version_of(record).text,
        timestamp=record.timestamp,
        headers=tuple((name, value) for name, value in record.headers if name not in STORE_HEADERS),
    )
