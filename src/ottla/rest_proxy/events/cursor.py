"""The position of a stream in all partitions of its topic. Its text is the id of every event.

    5L6g3nShT-eMCtK--X86sw:12,0,7

That is the topic's id, and the next offset of the partitions 0, 1 and 2. An ``EventSource`` sends the last id back when
it reconnects, so the proxy stores nothing. Invariant: every move that skips or repeats offsets has a notice.
"""

import re
from collections.abc import Mapping
from typing import ClassVar, Final, Self

from msgspec import Struct

from ottla.model import Uuid

PARTITIONS_MAX: Final = 1000
"""Every event has an offset for each, and the last id has to fit into a request header."""
_TEXT: Final = re.compile(r"([\w-]{22}):(\d{1,18}(?:,\d{1,18})*)", re.ASCII)


class Gap(Struct, frozen=True, kw_only=True):
    """Records from ``offset`` on were deleted before they were sent. The partition continues at ``next_offset``."""

    event: ClassVar[str] = "gap"
    partition: int
    offset: int
    next_offset: int


class Truncated(Struct, frozen=True, kw_only=True):
    """The partition ends before ``offset``, for example after a restore. It continues at ``next_offset``, its end."""

    event: ClassVar[str] = "truncated"
    partition: int
    offset: int
    next_offset: int


class Recreated(Struct, frozen=True, kw_only=True):
    """The topic was deleted and created again. The stream continues with the first record of the new topic."""

    event: ClassVar[str] = "recreated"
    topic_id: str


Notice = Gap | Truncated | Recreated


class Cursor:
    """``offsets`` has the next offset of each partition, by its number."""

    def __init__(self, topic_id: Uuid, offsets: list[int]) -> None:
        self.topic_id = topic_id
        self.offsets = offsets

    @classmethod
    def parse(cls, text: str) -> Self:
        """Return the cursor of an event's id. Raises ``ValueError``."""
        match = _TEXT.fullmatch(text)
        if match is None or text.count(",") >= PARTITIONS_MAX:
            raise ValueError(f"{text!r:.80} is not the id of an event, such as '5L6g3nShT-eMCtK--X86sw:12,0,7'")
        return cls(Uuid.parse(match[1]), [int(offset) for offset in match[2].split(",")])

    def __str__(self) -> str:
        return f"{self.topic_id}:{','.join(map(str, self.offsets))}"

    def follow(self, topic_id: Uuid, partition_count: int) -> Recreated | None:
        """Adapt to the topic as it is now. Added partitions are read from offset 0: all their records are new."""
        notice = None
        if topic_id != self.topic_id:
            self.topic_id, self.offsets = topic_id, []
            notice = Recreated(topic_id=str(topic_id))
        # The cursor can have more partitions than a broker that has not heard of the added ones yet.
        self.offsets += [0] * (partition_count - len(self.offsets))
        return notice

    def advance(self, positions: Mapping[int, int]) -> None:
        """Pass offsets that have no record to send, such as those of aborted transactions. -1 is ignored."""
        for partition, position in positions.items():
            self.offsets[partition] = max(self.offsets[partition], position)

    def move_into(self, partition: int, start: int, end: int) -> Gap | Truncated | None:
        """Move to the nearest offset that a partition has."""
        offset = self.offsets[partition]
        if offset < start:
            self.offsets[partition] = start
            return Gap(partition=partition, offset=offset, next_offset=start)
        if offset > end:
            self.offsets[partition] = end
            return Truncated(partition=partition, offset=offset, next_offset=end)
        return None
