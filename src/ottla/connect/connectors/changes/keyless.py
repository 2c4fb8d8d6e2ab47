"""Change events without a key, for a sink that writes by key.

A table has no key for a while when it is restored from a dump, which adds the primary key after the rows. Such events
are skipped instead of failing all tables at every restart. Their offsets stay uncommitted until a later snapshot of the
same table has keys, so the status names them after each restart for as long as rows may be missing.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from ottla.connect.api import SinkRecord, TopicPartition
from ottla.connect.connectors.changes.events import (
    ChangeEvent,
    is_captured,
    is_envelope,
    is_keyless_tombstone,
    read_event,
)

OFFSETS_REMEDY: Final = "if this message remains after the snapshot, move the offsets past the events without a key"
"""A task sees no snapshot that has no row in its partitions."""


class _Origin(NamedTuple):
    partition: TopicPartition
    table: str | None
    """None if the events do not name it."""


class _Skipped(NamedTuple):
    first_offset: int
    last_timestamp_ms: int | None


class KeylessEvents:
    """Those of one task. ``needs_key`` says whether the sink writes a topic's records by their keys.

    With ``tombstones``, one without a key counts as an event: it is all that a source that unwraps leaves of a delete.
    """

    def __init__(self, needs_key: Callable[[str], bool], *, tombstones: bool = False) -> None:
        self._needs_key = needs_key
        self._tombstones = tombstones
        self._skipped: dict[_Origin, _Skipped] = {}

    @property
    def lines(self) -> list[str]:
        """The lines for the task's status."""
        return [
            f"change events in {topic} have no key, and were skipped: give the source's table a primary key, and take "
            f"a snapshot of it; {OFFSETS_REMEDY}"
            for topic in sorted({origin.partition.topic for origin in self._skipped})
        ]

    def others(self, records: Sequence[SinkRecord]) -> Sequence[SinkRecord]:
        """Return the records without those events."""
        keyless_topics = {record.topic for record in records if record.key is None}
        if self._skipped or any(map(self._needs_key, keyless_topics)):
            return [record for record in records if not self._skips(record)]
        return records

    def release(self, partitions: Collection[TopicPartition]) -> None:
        """Stop holding the offsets of partitions whose topic was created again."""
        self._skipped = {origin: run for origin, run in self._skipped.items() if origin.partition not in partitions}

    def committable(self, offsets: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Return the offsets, held back at the events that no snapshot has followed."""
        held = dict(offsets)
        for origin, run in self._skipped.items():
            if origin.partition in held:
                held[origin.partition] = min(run.first_offset, held[origin.partition])
        return held

    def _skips(self, record: SinkRecord) -> bool:
        try:
            event = read_event(_before_unwrapping(record))
        except ValueError:
            return False
        if event is None:
            return False
        origin = _Origin(record.topic_partition, _table_of(event))
        if record.key is not None:
            # A key that a transform has made does not show that the table has one.
            if event.operation == "read" and (record.original or record).key is not None:
                self._note_snapshot(origin, record.timestamp_ms)
            return False
        is_change = _changes_a_row(record, event) or (self._tombstones and is_keyless_tombstone(record))
        if not (is_change and self._needs_key(record.topic)):
            return False
        first_offset = self._skipped[origin].first_offset if origin in self._skipped else record.offset
        self._skipped[origin] = _Skipped(first_offset, record.timestamp_ms)
        return True

    def _note_snapshot(self, snapshot: _Origin, timestamp_ms: int | None) -> None:
        """Release the earlier events of the table. The rows of a small one need not reach every partition again."""
        for origin, run in list(self._skipped.items()):
            is_same_topic = origin.partition.topic == snapshot.partition.topic
            is_same_table = is_same_topic and origin.table in (snapshot.table, None)
            is_later = run.last_timestamp_ms is not None and (timestamp_ms or 0) > run.last_timestamp_ms
            if is_same_table and (is_later or origin.partition == snapshot.partition):
                del self._skipped[origin]


def _before_unwrapping(record: SinkRecord) -> SinkRecord:
    """Only the envelope shows that a row is from a snapshot, and names the table of a delete."""
    value = record.original_value
    if value is not record.value and isinstance(value, dict) and is_envelope(value, None):
        return replace(record, value=value, value_schema=None)
    return record


def _table_of(event: ChangeEvent) -> str | None:
    if isinstance(event.source, dict):
        return ".".join(str(event.source.get(part)) for part in ("db", "schema", "table"))
    return None if event.schema is None else event.schema.name


def _changes_a_row(record: SinkRecord, event: ChangeEvent) -> bool:
    if record.value is None:
        # An unwrap transform has made this tombstone of a delete event.
        return record.original is not None and record.original.value is not None
    return event.operation != "truncate" and is_captured(record, event)
