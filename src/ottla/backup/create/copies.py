"""How far each partition has been copied, and when its copy has to begin again.

The slices of one ``log_id`` are one history without gaps. If the source's log no longer continues them, the partition
gets a new ``log_id``. Earlier restore points keep the old one.
"""

from collections.abc import Container, Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from ottla.backup.create.batches import Batches
from ottla.backup.create.source import Topics, leaderless
from ottla.backup.layout import LogCopy
from ottla.backup.trimmed_topics import is_trimmed_by_its_reader
from ottla.model import TopicPartition
from ottla.operations.errors import Warn

GROWTH_MAX: Final = 3
OVERGROWN_BYTES_MIN: Final = 16 * 1024 * 1024
SMALL_SLICES_MAX: Final = 10_000
SMALL_SLICE_BYTES: Final = 64 * 1024


class Copies:
    def __init__(self, logs: Iterable[LogCopy], next_log_id: int, warn: Warn) -> None:
        self.logs = {TopicPartition(log.topic, log.partition): log for log in logs}
        self.next_log_id = next_log_id
        self._warn = warn
        self._begun_for_point: set[TopicPartition] = set()
        """The compacted partitions whose copies were restarted since the last restore point, not to miss tombstones."""

    def align(
        self, topics: Topics, starts: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int], now_ms: int
    ) -> None:
        """Begin, restart or drop copies to match the source's partitions and offsets, as listed after ``now_ms``."""
        offline = leaderless(topics)
        for partition in self.logs.keys() - starts.keys():
            if partition not in offline or self.logs[partition].topic_id != str(topics[partition.topic].topic_id):
                del self.logs[partition]
        for partition, start_offset in starts.items():
            topic_id = str(topics[partition.topic].topic_id)
            log = self.logs.get(partition)
            if log is None or not self._is_continued(log, topic_id, ends[partition]):
                self._begin(partition, topic_id, start_offset, now_ms)
            else:
                self.advance_start(partition, start_offset, now_ms)

    def advance_start(self, partition: TopicPartition, start_offset: int, now_ms: int) -> None:
        """Follow the source's log start offset. If that has passed the end of the copy, a new one begins there."""
        log = self.logs[partition]
        if start_offset > log.end_offset:
            if not is_trimmed_by_its_reader(log.topic):
                deleted = f"offsets {log.end_offset} to {start_offset - 1}"
                self._warn(f"{partition}: {deleted} were deleted before they were copied")
            self._begin(partition, log.topic_id, start_offset, now_ms)
        elif start_offset > log.start_offset:
            is_deleted = log.last_batch is not None and log.last_batch.next_offset <= start_offset
            last_batch = None if is_deleted else log.last_batch
            self.logs[partition] = replace(log, start_offset=start_offset, last_batch=last_batch)

    def new_log_id(self) -> int:
        self.next_log_id += 1
        return self.next_log_id - 1

    def discard(self, partition: TopicPartition, reason: str) -> None:
        """Let the next ``align`` begin a new copy of a partition."""
        del self.logs[partition]
        self._warn(f"{partition} is copied again: {reason}")

    def accepts(self, partition: TopicPartition, batches: Batches, delete_retention_ms: int, now_ms: int) -> bool:
        """Return True if the batches can extend the copy. Otherwise it is discarded.

        A tombstone or a transaction marker that compaction has removed unseen would leave a deleted key or an aborted
        record in the copy. The source keeps both for ``delete.retention.ms`` after they were written.
        """
        log = self.logs[partition]
        if not (batches.has_holes and log.size and now_ms - log.read_ms >= delete_retention_ms):
            return True
        if partition in self._begun_for_point:
            # A whole copy takes longer than ``delete.retention.ms``. Beginning again would never end.
            self.logs[partition] = replace(log, may_lack_tombstones=True)
            return True
        self._begun_for_point.add(partition)
        self.discard(partition, "it was compacted, and was last read more than delete.retention.ms ago")
        return False

    def extend(self, partition: TopicPartition, batches: Batches, *, is_new_slice: bool) -> None:
        log = self.logs[partition]
        self.logs[partition] = replace(
            log,
            end_offset=batches.end_offset,
            last_batch=batches.last_batch if batches.data else log.last_batch,
            size=log.size + len(batches.data),
            slice_count=log.slice_count + 1 if is_new_slice else log.slice_count,
        )

    def caught_up(self, partition: TopicPartition, listed_ms: int) -> None:
        """Record that the copy has reached a high watermark that was listed after ``listed_ms``."""
        log = self.logs[partition]
        if listed_ms > log.read_ms:
            self.logs[partition] = replace(log, read_ms=listed_ms)

    def may_be_overgrown(self, compacted_topics: set[str]) -> list[TopicPartition]:
        """Return the compacted partitions whose copies are so large that ``renew`` needs their sizes in the source."""
        return [
            partition
            for partition, log in self.logs.items()
            if partition.topic in compacted_topics and log.size * _needed_share(log) > OVERGROWN_BYTES_MIN
        ]

    def renew(self, source_sizes: Mapping[TopicPartition, int], offline: Container[TopicPartition] = ()) -> None:
        """Discard the copies that should be made again. Call this once for each restore point.

        These are copies that may lack tombstones, are much larger than their compacted source, or consist of very many
        small slices. Each rule needs growth in proportion to the size of the new copy, so the cost stays in proportion
        to new data.
        """
        self._begun_for_point.clear()
        for partition, log in list(self.logs.items()):
            if partition in offline:
                continue
            size = log.size * _needed_share(log)
            if log.may_lack_tombstones:
                self._begun_for_point.add(partition)
                self.discard(partition, "the previous copy may lack tombstones")
            elif partition in source_sizes and size > GROWTH_MAX * source_sizes[partition]:
                self.discard(partition, "compaction has made it much smaller than its copy")
            elif log.slice_count * _needed_share(log) > SMALL_SLICES_MAX + size / SMALL_SLICE_BYTES:
                self.discard(partition, "its copy consists of too many small slices")

    def _is_continued(self, log: LogCopy, topic_id: str, end_offset: int) -> bool:
        partition = TopicPartition(log.topic, log.partition)
        if log.topic_id != topic_id:
            self._warn(f"{partition} is copied again: its topic was recreated")
        elif end_offset < log.end_offset:
            self._warn(f"{partition} is copied again: it ends at {end_offset}, and its copy at {log.end_offset}")
        else:
            return True
        return False

    def _begin(self, partition: TopicPartition, topic_id: str, start_offset: int, now_ms: int) -> None:
        self.logs[partition] = LogCopy(
            topic=partition.topic,
            topic_id=topic_id,
            partition=partition.partition,
            log_id=self.new_log_id(),
            first_offset=start_offset,
            start_offset=start_offset,
            end_offset=start_offset,
            read_ms=now_ms,
        )


def _needed_share(log: LogCopy) -> float:
    """Return the share of the copied offsets that retention has not deleted in the source."""
    return (log.end_offset - log.start_offset) / max(log.end_offset - log.first_offset, 1)
