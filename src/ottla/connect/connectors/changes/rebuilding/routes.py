"""Which of a connector's topics fill which tables. Transforms decide that, so only records can tell."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from typing import Final

from ottla.connect.api import BadRecordError, SinkContext, SinkRecord, TopicPartition
from ottla.connect.connectors.changes.rows import Change

_SAMPLE_RECORDS_MAX: Final = 100_000
_TAIL_OFFSETS_MIN: Final = 100

ReadChanges = Callable[[Sequence[SinkRecord]], tuple[list[Change], int]]
"""Returns the changes of the valid records, and the number of the others."""


class Routes:
    """What a task has seen. Other topics are sampled when they are asked for, which raises ``KafkaError``."""

    def __init__(self, context: SinkContext, read: ReadChanges) -> None:
        self._context = context
        self._read = read
        self._tables: dict[str, set[str]] = {}
        self._sampled: set[str] = set()
        self._first_changes: dict[tuple[str, str], Change | None] = {}

    def note(self, changes: Iterable[Change]) -> None:
        # Asking each record for its original topic would slow down every put.
        samples = {(change.record.topic, change.table, change.layout): change for change in changes}
        for change in samples.values():
            self._tables.setdefault(change.record.topic_partition.topic, set()).add(change.table)

    def tables_of(self, topic: str) -> list[str]:
        if topic not in self._tables:
            self.sample(topic)
        return self.known_tables_of(topic)

    def known_tables_of(self, topic: str) -> list[str]:
        return sorted(self._tables.get(topic, ()))

    def topics_of(self, table: str) -> list[str]:
        """Return the topics of a table, also those that only other tasks read."""
        for topic in list(self._context.partition_counts):
            if topic not in self._tables:
                self.sample(topic)
        return self.known_topics_of(table)

    def known_topics_of(self, table: str) -> list[str]:
        return sorted(topic for topic, tables in self._tables.items() if table in tables)

    def first_change(self, topic: str, table: str) -> Change | None:
        """Return the oldest of a table's writes at the start of a topic's partitions, as of the first call."""
        if (topic, table) not in self._first_changes and (extent := self._context.input.extent(topic)) is not None:
            firsts: list[Change] = []
            for number, end in extent.ends.items():
                batches = self._context.input.read(topic, {number: extent.starts[number]}, {number: end})
                with closing(batches), suppress(BadRecordError):
                    changes, _ = self._read(next((batch.records for batch in batches if batch.records), []))
                    firsts += [each for each in changes if each.table == table and each.action == "upsert"][:1]
            oldest = min(firsts, key=lambda change: change.record.timestamp_ms or 0, default=None)
            self._first_changes[topic, table] = oldest
        return self._first_changes.get((topic, table))

    def last_change(self, topic: str, table: str, ends: Mapping[int, int]) -> Change | None:
        """Return the newest of a table's writes before some offsets of a topic's partitions."""
        if (extent := self._context.input.extent(topic)) is None:
            return None
        lasts = (
            self._last_write(topic, table, number, range(extent.starts[number], min(end, ends.get(number, 0))))
            for number, end in extent.ends.items()
        )
        return max(filter(None, lasts), key=lambda change: change.record.timestamp_ms or 0, default=None)

    def sample(self, topic: str) -> None:
        """Read the first records of a topic, unless that was done."""
        if topic in self._sampled or (extent := self._context.input.extent(topic)) is None:
            return
        batches = self._context.input.read(topic, extent.starts, extent.ends)
        count = 0
        # The task's ordinary reading reports a record that cannot be converted.
        with closing(batches), suppress(BadRecordError):
            for batch in batches:
                changes, _ = self._read(batch.records)
                self.note(changes)
                count += len(batch.records)
                if changes or count >= _SAMPLE_RECORDS_MAX:
                    self._sampled.add(topic)
                if topic in self._sampled or not batch.records:
                    return

    def _last_write(self, topic: str, table: str, number: int, offsets: range) -> Change | None:
        """Read ever longer ranges, from the end of the offsets backwards."""
        last = None
        size = _TAIL_OFFSETS_MIN
        while offsets and last is None:
            tail = offsets[-size:]
            batches = self._context.input.read(topic, {number: tail.start}, {number: tail.stop})
            with closing(batches), suppress(BadRecordError):
                for batch in batches:
                    changes, _ = self._read(batch.records)
                    writes = (each for each in reversed(changes) if each.table == table and each.action == "upsert")
                    last = next(writes, last)
            offsets = offsets[:-size]
            size *= 2
        return last


def has_earlier_records(
    context: SinkContext, firsts: Mapping[TopicPartition, int], with_gaps: Collection[TopicPartition]
) -> bool:
    """Return True if a new table whose records begin at these offsets may lack rows."""
    if context.config.get("consumer.override.auto.offset.reset", "").strip().lower() == "latest":
        return False  # The table is meant to begin now.
    for partition, offset in firsts.items():
        extent = context.input.extent(partition.topic) if offset else None
        if partition in with_gaps or (extent and offset > extent.starts.get(partition.partition, offset)):
            return True
    return False
