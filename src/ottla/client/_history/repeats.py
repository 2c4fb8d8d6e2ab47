"""The rules by which an append finds its own events in a history, so that a repetition writes nothing.

Each event has an id. Events with ids of the application's also carry a digest of all ids of their append. That tells a
repetition from an append which only shares some ids with an earlier one. The digest leaves out the keys, so that
nothing of an erased key remains in the records of another. A random suffix tells which keys were written together.
"""

from collections.abc import Sequence
from uuid import uuid4

from msgspec import Struct
from msgspec.structs import replace

from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._errors import DuplicateEventError
from ottla.client._history.version import Version, digest_of, header_value, version_of
from ottla.client._producer.record import SerializedRecord
from ottla.records.reader import Header
from ottla.wire.conditions import APPEND_ID_HEADER, EVENT_ID_HEADER
from ottla.wire.errors import ErrorCode


class KeyAppend(Struct, frozen=True, kw_only=True):
    """The serialized events of one key."""

    key: bytes
    records: list[SerializedRecord]
    expected: Version


def identify(parts: Sequence[KeyAppend]) -> list[KeyAppend]:
    """Return an append with the headers by which it is found again. Raises ``ValueError`` for unfit ids."""
    ids = [[id_of(record) for record in part.records] for part in parts]
    has_id = {event_id is not None for of_key in ids for event_id in of_key}
    if True not in has_id:
        return [replace(part, records=[with_header(record, _random_id()) for record in part.records]) for part in parts]
    if False in has_id:
        raise ValueError("some events have an id and some have none: give one to all events of an append, or to none")
    if any(len(set(of_key)) < len(of_key) for of_key in ids):
        raise ValueError("two events of one key have the same id")
    append_id = digest_of(sorted(digest_of(of_key).encode() for of_key in ids))
    if len(parts) > 1:
        append_id += f"-{uuid4().hex}"
    header = (APPEND_ID_HEADER, append_id.encode())
    return [replace(part, records=[with_header(record, header) for record in part.records]) for part in parts]


def is_repeatable(part: KeyAppend) -> bool:
    """Return True if the application has chosen the ids, so that the events may be anywhere in the history."""
    return bool(part.records) and _append_id(part.records[0]) is not None


def find_last_event(part: KeyAppend, history: Sequence[ConsumerRecord]) -> ConsumerRecord | None:
    """Return the record of the part's last event if it was written. Raises ``DuplicateEventError``."""
    ids = [id_of(record) for record in part.records]
    wanted = set(ids)
    found = [record for record in history if id_of(record) in wanted]
    for record in found:
        if _ids_digest(record) != _ids_digest(part.records[0]):
            event_id = (id_of(record) or b"").decode(errors="replace")
            raise _overlap_error(part.key, f"has the event {event_id!r} at offset {record.offset}, from another append")
    return next((record for record in found if id_of(record) == ids[-1]), None)


def versions_of_append(last_events: Sequence[ConsumerRecord]) -> list[Version]:
    """Return the versions after each key's last event. Raises ``DuplicateEventError`` unless one append wrote all."""
    first, *others = last_events
    for record in others:
        if _append_id(record) != _append_id(first):
            raise _overlap_error(record.key, f"has its events from another append than key {first.key!r:.200}")
    return [version_of(record) for record in last_events]


def has_lost(part: KeyAppend, history: Sequence[ConsumerRecord]) -> bool:
    """Return True if another event has taken the only place where the part can be: next after ``expected``."""
    successor = next((record for record in history if record.offset > part.expected.offset), None)
    # The events before a tombstone may have been erased.
    return successor is not None and successor.value is not None and id_of(successor) != id_of(part.records[0])


def missing_events_error(key: bytes) -> DuplicateEventError:
    """Return the error for a key without the events that another key has. An erasure leaves no sign of them."""
    return DuplicateEventError(
        ErrorCode.INVALID_RECORD,
        f"key {key!r:.200} lacks the events of this append, although another key has them. Nothing was written. If "
        "the key was erased or its records were deleted, the append is complete: do not repeat it with new ids. "
        "Otherwise an append to other keys has used the same ids",
    )


def _overlap_error(key: bytes | None, fact: str) -> DuplicateEventError:
    return DuplicateEventError(
        ErrorCode.INVALID_RECORD,
        f"the append repeats only a part of an earlier one: key {key!r:.200} {fact}. Nothing was written. Repeat an "
        "append with the same keys and ids in the same order, and give new events new ids",
    )


def id_of(record: SerializedRecord | ConsumerRecord) -> bytes | None:
    return header_value(record.headers, EVENT_ID_HEADER)


def with_header(record: SerializedRecord, header: Header) -> SerializedRecord:
    return replace(record, headers=(*record.headers, header))


def _append_id(record: SerializedRecord | ConsumerRecord) -> bytes | None:
    return header_value(record.headers, APPEND_ID_HEADER)


def _ids_digest(record: SerializedRecord | ConsumerRecord) -> bytes:
    return (_append_id(record) or b"").partition(b"-")[0]


def _random_id() -> Header:
    return EVENT_ID_HEADER, str(uuid4()).encode()
