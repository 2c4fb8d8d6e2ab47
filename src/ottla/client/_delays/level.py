"""What a mover holds of one level of a delay topic."""

from collections import deque
from collections.abc import Sequence
from math import inf
from typing import Final

from msgspec import Struct

from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._delays.unfinished import CopySearch
from ottla.model import TopicPartition
from ottla.model.delay_moves import ORIGIN_HEADER, Move, origin_of, origin_prefix, without_origin
from ottla.model.delays import Delay, leaves_at, unwrap_delay
from ottla.records.reader import Header

RECORD_OVERHEAD: Final = 600
"""The memory that a held record takes besides its key, value and headers."""


class Waiting(Struct, frozen=True, gc=False):
    """A record that was read from a level."""

    level: TopicPartition
    offset: int
    appended_ms: int
    origin: bytes
    key: bytes | None
    value: bytes | None
    headers: Sequence[Header]
    """Those of its copy, with ``origin``."""
    delay: Delay
    due_ms: int
    leaves_ms: int
    size: int


class Level:
    """The first records of an assigned partition, and the mover's progress in it."""

    def __init__(self, partition: TopicPartition) -> None:
        self._partition = partition
        self._prefix = origin_prefix(partition.topic, partition.partition)
        self.records: deque[Waiting] = deque()
        self.size = 0
        self.is_known = False
        """True when the committed move has been looked up."""
        self.move: Move | None = None
        self.search: CopySearch | None = None
        self.copied: set[bytes] = set()
        """The origins of the copies that an earlier mover has written."""
        self.committed = 0
        self.committed_earlier = 0
        """At the last deletion. Deleting only up to it leaves a backup the time to copy what its restore point has."""
        self.deleted = 0
        self.checked_at = -inf
        """When the start offset was last looked up."""

    @property
    def is_ready(self) -> bool:
        """Return True if it is known which records have copies."""
        return self.is_known and self.search is None

    def add(self, record: ConsumerRecord[bytes, bytes]) -> None:
        delay, own_headers = unwrap_delay(record.headers)
        origin = origin_of(self._prefix, record.offset, record.timestamp)
        headers = (*without_origin(own_headers), (ORIGIN_HEADER, origin))
        due_ms = delay.due_at(record.timestamp)
        leaves_ms = leaves_at(record.partition, record.timestamp, due_ms)
        size = RECORD_OVERHEAD + len(record.key or b"") + len(record.value or b"")
        for _, value in headers:
            size += len(value or b"")
        self.records.append(
            Waiting(
                level=self._partition,
                offset=record.offset,
                appended_ms=record.timestamp,
                origin=origin,
                key=record.key,
                value=record.value,
                headers=headers,
                delay=delay,
                due_ms=due_ms,
                leaves_ms=leaves_ms,
                size=size,
            )
        )
        self.size += size

    def drop_before(self, offset: float) -> None:
        while self.records and self.records[0].offset < offset:
            self.size -= self.records.popleft().size

    def take_until(self, now_ms: int) -> list[Waiting]:
        """Remove the records that leave the level by then. Return those that have no copy yet."""
        taken = []
        while self.records and self.records[0].leaves_ms <= now_ms:
            record = self.records.popleft()
            self.size -= record.size
            if record.origin not in self.copied:
                taken.append(record)
        return taken

    def finish_before(self, offset: int) -> None:
        """Forget the move if all of its records are before ``offset``."""
        if self.move is not None and self.move.stop <= offset:
            self.move = None
            self.copied = set()
