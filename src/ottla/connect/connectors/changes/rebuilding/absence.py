"""Notices that a task may have missed a tombstone, because compaction removed it while the sink was away.

Offsets do not show that: transactions and replaced rows leave gaps too. But a tombstone stays for delete.retention.ms
after a later record has closed its segment, so the task then resumes at a record that is at least so old. A rebuild
finds out whether the copy has rows that the topic does not, and leaves it in place.
"""

import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from ottla.connect.api import SinkContext, SinkRecord, TopicPartition
from ottla.connect.connectors.changes.events import is_change_event

REASON: Final = "the sink was behind by more than delete.retention.ms, and may have missed a delete"


class Absence:
    """The partitions that a task has resumed, until it gets their first records."""

    def __init__(self, context: SinkContext) -> None:
        self._context = context
        self._resumed: set[TopicPartition] = set()

    def assigned(self, offsets: Mapping[TopicPartition, int]) -> None:
        self._resumed -= offsets.keys()
        self._resumed |= {partition for partition, offset in offsets.items() if offset > 0}

    def overdue(self, records: Sequence[SinkRecord]) -> Iterator[SinkRecord]:
        """Yield the records before which a tombstone may be gone. One whose handling raises is yielded again."""
        # Asking each record for its original topic would slow down every put.
        firsts = {(record.topic, record.partition): record for record in reversed(records)} if self._resumed else {}
        for record in firsts.values():
            if (partition := record.topic_partition) not in self._resumed:
                continue
            if record.timestamp_ms is not None and is_change_event(record):
                retention_ms = self._context.input.tombstone_retention_ms(partition.topic)
                if retention_ms is not None and time.time() * 1000 - record.timestamp_ms >= retention_ms:
                    yield record
            self._resumed.remove(partition)
