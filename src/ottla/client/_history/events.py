"""The values that an event store takes and returns."""

from collections.abc import Iterable
from functools import cached_property
from typing import TYPE_CHECKING, Any, Generic
from uuid import UUID

from msgspec import Struct

from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._history.version import Version, header_value, version_of
from ottla.client._producer.record import Headers
from ottla.client._serde import EventT
from ottla.records.reader import Header
from ottla.wire.conditions import EVENT_ID_HEADER, STORE_HEADERS


class NewEvent(Struct, Generic[EventT], frozen=True):
    """An event to append, with its metadata. Without an ``id`` it gets a random UUID.

    An append whose events have ids of yours is written once, however often it is repeated. An id must be unique
    within its key.
    """

    event: EventT
    id: str | UUID | None = None
    headers: Headers = ()


class Append(Struct, Generic[EventT], frozen=True):
    """The part of ``EventStore.append_many`` for one key, with the arguments of ``append``."""

    key: Any
    events: Iterable[EventT | NewEvent[EventT]]
    expected: int | str


class RecordedEvent(Struct, Generic[EventT], frozen=True, kw_only=True):
    """A stored event with its metadata."""

    event: EventT
    id: str | None
    """None for an event that a plain producer or Ottla 0.4 has written."""
    version: Version
    """The key's version after this event."""
    timestamp: int
    """Milliseconds since the epoch."""
    headers: tuple[Header, ...]
    """Without the store's own."""


class History(Struct, Generic[EventT], frozen=True, kw_only=True, dict=True):
    """The committed events of one key, oldest first."""

    events: list[EventT]
    offsets: list[int]
    """The offset of each event."""
    if TYPE_CHECKING:
        version: Version
        """That of the key's latest record, or -1 if it has none: the ``expected`` of the next append."""
    else:
        version: int  # So that msgspec can decode a history.
    deleted_at: int | None = None
    """The offset of the key's last tombstone. ``events`` are those after it."""
    pending: bool = False
    """True if a later record of the key is not replicated yet, or is in an open transaction."""

    @cached_property
    def recorded(self) -> list[RecordedEvent[EventT]]:
        """The events with their ids, versions, timestamps and headers."""
        records = vars(self).get("_records")
        if records is None:
            raise AttributeError("only a history that load() has returned has the metadata of its events")
        return list(map(_recorded, self.events, records))

    def __reduce__(self) -> tuple[Any, ...]:
        return *super().__reduce__(), vars(self)


class LoadedState(Struct, frozen=True, kw_only=True):
    """The fold of all committed events of one key. The caller owns ``state``, and may change it."""

    state: Any
    version: Version
    """As in ``History``: the ``expected`` of the next append."""
    replayed: int
    """The number of events that were folded for this load, after the snapshot if there was a valid one."""
    pending: bool = False
    """As in ``History``."""


def with_records(history: History[EventT], records: list[ConsumerRecord]) -> History[EventT]:
    """Give a history the record of each event. They are no field, which would change its equality and its JSON."""
    vars(history)["_records"] = records
    return history


def _recorded(event: EventT, record: ConsumerRecord) -> RecordedEvent[EventT]:
    event_id = header_value(record.headers, EVENT_ID_HEADER)
    return RecordedEvent(
        event=event,
        id=None if event_id is None else event_id.decode(errors="replace"),
        version=version_of(record),
        timestamp=record.timestamp,
        headers=tuple((name, value) for name, value in record.headers if name not in STORE_HEADERS),
    )
