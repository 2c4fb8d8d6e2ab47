"""The partitions whose records a task cannot write now, and those in which it has missed records. The rules are pure.

A held partition's records are dropped and its offset stays, until the task has read them again from the topic.
"""

from collections.abc import Collection, Mapping, Sequence

from msgspec import Struct

from ottla.connect.api import SinkRecord, TopicPartition
from ottla.connect.connectors.changes.events import is_change_event


class Hold(Struct, frozen=True, kw_only=True):
    offset: int
    """Of the first record that was not written."""
    table: str | None = None
    """The table for whose rebuild it waits."""
    error: Exception | None = None
    """What an operator has to fix, if anything."""
    retry_time: float = 0.0


class Holds:
    """Those of one task."""

    def __init__(self) -> None:
        self.held: dict[TopicPartition, Hold] = {}
        self.missed: dict[TopicPartition, range] = {}
        """The offsets that were deleted unread. None after them is committed, so that a new task notices them too."""

    @property
    def errors(self) -> list[str]:
        return list(dict.fromkeys(str(hold.error) for hold in self.held.values() if hold.error is not None))

    def covers(self, record: SinkRecord) -> bool:
        """Return True if a record is to be dropped."""
        hold = self.held.get(record.topic_partition)
        return hold is not None and record.offset >= hold.offset

    def note_missed(self, partition: TopicPartition, offsets: range) -> None:
        self.missed[partition] = range(self.missed.get(partition, offsets).start, offsets.stop)

    def forget_missed_plain_records(self, records: Sequence[SinkRecord]) -> None:
        """Only the copy of a table is wrong without old records. For other topics, the worker counts them."""
        for record in records if self.missed else ():
            if record.value is not None and record.topic_partition in self.missed and not is_change_event(record):
                del self.missed[record.topic_partition]

    def missed_lines(self, remedy: str) -> list[str]:
        """Return the lines for the task's status."""
        return [
            f"the copy of {topic} lacks changes that were deleted before the sink read them: {remedy}"
            for topic in sorted({partition.topic for partition in self.missed})
        ]

    def note_rebuilt(self, partition: TopicPartition, end: int) -> None:
        """Forget the missed records of a partition whose table was built from its records before ``end``."""
        if partition in self.missed and self.missed[partition].stop <= end:
            del self.missed[partition]

    def release(self, partitions: Collection[TopicPartition]) -> None:
        """Forget partitions whose topic was created again."""
        for partition in partitions:
            self.held.pop(partition, None)
            self.missed.pop(partition, None)

    def would_fail_all(self, failing: Collection[TopicPartition], partitions: Collection[TopicPartition]) -> bool:
        """Return True if, with these failing too, no topic is left that can proceed without an operator."""
        failed = {partition.topic for partition, hold in self.held.items() if hold.error is not None}
        failed |= {partition.topic for partition in failing}
        return all(partition.topic in failed for partition in partitions)

    def due(self, now: float, rebuilding: Collection[str]) -> list[TopicPartition]:
        """Return the partitions to read again."""
        held = self.held.items()
        return [partition for partition, hold in held if hold.retry_time <= now and hold.table not in rebuilding]

    def written(self, offsets: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Return the offsets before which no record is held."""
        return {**offsets, **{partition: hold.offset for partition, hold in self.held.items()}}

    def committable(self, written: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Return the offsets, held back at the missed records."""
        starts = {partition: offsets.start for partition, offsets in self.missed.items()}
        return {partition: min(offset, starts.get(partition, offset)) for partition, offset in written.items()}
