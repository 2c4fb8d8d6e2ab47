"""Change events without a key, for a sink that writes by key.

A table has no key for a while when it is restored from a dump, which adds the primary key after the rows. Once it has
one, its source reads it again. So such events are skipped instead of failing all tables at every restart. Their offsets
stay uncommitted until a later event has a key, so nothing is lost if the table never gets one.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple

from ottla.connect.api import SinkRecord, TopicPartition
from ottla.connect.connectors.changes.events import is_captured, read_event


class _Run(NamedTuple):
    """The events without a key at the end of a partition."""

    first_offset: int
    last_timestamp_ms: int | None


class KeylessEvents:
    """Those of one task. ``needs_key`` says whether the sink writes a topic's records by their keys."""

    def __init__(self, needs_key: Callable[[str], bool]) -> None:
        self._needs_key = needs_key
        self._runs: dict[TopicPartition, _Run] = {}
        self._topics: set[str] = set()
        """Those that have had such events."""
        self._keyed_timestamps_ms: dict[str, int] = {}
        """The time of each topic's latest record with a key."""

    @property
    def lines(self) -> list[str]:
        """The lines for the task's status."""
        held = {partition.topic for partition in self._runs}
        return [
            f"the change events in {topic} have no key, and wait: give the source's table a primary key, "
            "or set message.key.columns"
            if topic in held
            else f"change events without a key in {topic} were skipped: the copy is right only if the source has read "
            "the table again since it has a key, as Ottla's do"
            for topic in sorted(self._topics)
        ]

    def others(self, records: Sequence[SinkRecord]) -> Sequence[SinkRecord]:
        """Return the records without those events."""
        kept = records
        if self._runs or any(record.key is None for record in records):
            kept = [record for record in records if not self._skips(record)]
        last_records = {(record.topic, record.partition): record for record in kept}
        for record in last_records.values():
            if record.key is not None and record.timestamp_ms is not None:
                topic = record.topic_partition.topic
                self._keyed_timestamps_ms[topic] = max(record.timestamp_ms, self._keyed_timestamps_ms.get(topic, 0))
        # The rows of a small table need not reach every partition again.
        for partition, run in list(self._runs.items()):
            keyed_ms = self._keyed_timestamps_ms.get(partition.topic, 0)
            if run.last_timestamp_ms is not None and keyed_ms > run.last_timestamp_ms:
                del self._runs[partition]
        return kept

    def release(self, partitions: Collection[TopicPartition]) -> None:
        """Stop holding the offsets of partitions whose topic was created again."""
        for partition in partitions:
            self._runs.pop(partition, None)

    def committable(self, offsets: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Return the offsets, held back at the events that no event with a key has followed."""
        held = {partition: run.first_offset for partition, run in self._runs.items()}
        return {partition: min(offset, held.get(partition, offset)) for partition, offset in offsets.items()}

    def _skips(self, record: SinkRecord) -> bool:
        partition = record.topic_partition
        if record.key is not None:
            self._runs.pop(partition, None)
            return False
        if not (self._needs_key(record.topic) and _changes_a_row(record)):
            return False
        first_offset = self._runs[partition].first_offset if partition in self._runs else record.offset
        self._runs[partition] = _Run(first_offset, record.timestamp_ms)
        self._topics.add(partition.topic)
        return True


def _changes_a_row(record: SinkRecord) -> bool:
    if record.value is None:
        # An unwrap transform has made this tombstone of a delete event.
        return record.original is not None and record.original.value is not None
    try:
        event = read_event(record)
    except ValueError:
        return False
    return event is not None and event.operation != "truncate" and is_captured(record, event)
