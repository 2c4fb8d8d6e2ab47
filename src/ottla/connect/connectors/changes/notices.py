"""Status lines about targets that may differ from their topics, which outlast a restart of the task.

The target stores the cause, in the same write as the rows. But transforms choose a record's target, so a new task only
finds a target when it gets a record for it. The last record of a target with a notice therefore stays uncommitted.
"""

from collections.abc import Collection, Mapping

from ottla.connect.api import SinkRecord, TopicPartition


class Notices:
    """The lines of each target of a task, and the offsets that keep them."""

    def __init__(self) -> None:
        self._lines: dict[str, list[str]] = {}
        self._last_records: dict[str, SinkRecord] = {}

    @property
    def targets(self) -> list[str]:
        return list(self._lines)

    @property
    def lines(self) -> list[str]:
        return [line for lines in self._lines.values() for line in lines]

    def routed(self, target: str, record: SinkRecord) -> None:
        """Note the latest record of a target."""
        self._last_records[target] = record

    def replace(self, target: str, lines: list[str]) -> None:
        """Set the lines of a target; none once it is repaired."""
        if lines:
            self._lines[target] = lines
        else:
            self._lines.pop(target, None)

    def release(self, partitions: Collection[TopicPartition]) -> None:
        """Stop holding the offsets of partitions whose topic was created again."""
        for target, record in list(self._last_records.items()):
            if record.topic_partition in partitions:
                del self._last_records[target]

    def committable(self, offsets: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Return the offsets, held back so that a new task gets a record for each target with a notice."""
        held = dict(offsets)
        for target in self._lines.keys() & self._last_records.keys():
            record = self._last_records[target]
            if record.topic_partition in held:
                held[record.topic_partition] = min(record.offset, held[record.topic_partition])
        return held
