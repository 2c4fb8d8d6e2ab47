"""Which offsets of a dead-letter partition a group has redriven or discarded. No I/O.

It is stored as a committed offset, before which all are done. The offset's metadata has the later ones that are done,
as alternating lengths of waiting and done runs, and the redrive that is under way::

    offsets 7, 10 and 11 wait; 8, 9 and 12 are done:  offset 7, {"offset":7,"runs":[1,2,2,1]}
"""

from collections.abc import Iterable
from typing import Annotated, Final, NamedTuple, Self

import msgspec
from msgspec import Meta, Struct
from msgspec.structs import replace

from ottla.client._consumer.offset_lookup import OffsetAndMetadata

METADATA_CHARACTERS_MAX: Final = 2400
"""Brokers take 4,096 by default. The rest is room for a redrive that is under way."""


class LogEnd(NamedTuple):
    """The end of a partition before jobs were sent to it."""

    topic: str
    partition: int
    offset: int


class _Stored(Struct, frozen=True, omit_defaults=True):
    offset: int
    runs: tuple[Annotated[int, Meta(ge=0)], ...] = ()
    sending: tuple[LogEnd, ...] = ()


class Progress(Struct, frozen=True, kw_only=True):
    """``done`` has ascending ranges after ``offset`` that do not touch."""

    offset: int = 0
    done: tuple[range, ...] = ()
    sending: tuple[LogEnd, ...] = ()
    """Where to look for jobs that were sent, but are not yet in ``done``."""

    @classmethod
    def of(cls, committed: OffsetAndMetadata | None, log: range) -> Self:
        """Return the stored progress in a partition that has the offsets ``log``."""
        # An offset beyond the end belongs to another history of the topic, and must not hide this one's dead letters.
        if committed is None or committed.offset > log.stop:
            return cls(offset=log.start)
        try:
            stored = msgspec.json.decode(committed.metadata, type=_Stored)
        except msgspec.DecodeError:
            stored = _Stored(committed.offset)
        if stored.offset != committed.offset:
            stored = _Stored(committed.offset)
        done = [range(log.start)]
        position = stored.offset
        for waiting, length in zip(stored.runs[::2], stored.runs[1::2], strict=False):
            start = position + waiting
            position = start + length
            done.append(range(start, min(position, log.stop)))
        return cls(offset=stored.offset, sending=stored.sending).with_done(done)

    def to_commit(self) -> OffsetAndMetadata:
        runs: list[int] = []
        position = self.offset
        for offsets in self.done:
            runs += (offsets.start - position, len(offsets))
            position = offsets.stop
        if not runs and not self.sending:
            return OffsetAndMetadata(self.offset)
        metadata = msgspec.json.encode(_Stored(self.offset, tuple(runs), self.sending)).decode()
        return OffsetAndMetadata(self.offset, metadata=metadata)

    def with_done(self, ranges: Iterable[range]) -> Self:
        done = merged([range(self.offset), *self.done, *ranges])
        if done and done[0].start == 0:
            return replace(self, offset=done[0].stop, done=tuple(done[1:]))
        return replace(self, done=tuple(done))

    def waiting(self, end: int) -> list[range]:
        """Return the offsets before ``end`` that are not done."""
        starts = [self.offset, *(offsets.stop for offsets in self.done)]
        stops = [*(offsets.start for offsets in self.done), end]
        return [offsets for start, stop in zip(starts, stops, strict=True) if (offsets := range(start, min(stop, end)))]

    def has_room_for(self, ranges: Iterable[range]) -> bool:
        """Return True if the progress can still be stored when these offsets are done too."""
        before = len(self.to_commit().metadata)
        after = len(self.with_done(ranges).to_commit().metadata)
        return after <= max(before, METADATA_CHARACTERS_MAX)


def merged(ranges: Iterable[range], gap: int = 0) -> list[range]:
    """Return ascending ranges that cover the given ones, and the gaps of up to ``gap`` offsets between them."""
    result: list[range] = []
    for offsets in sorted(filter(None, ranges), key=lambda offsets: offsets.start):
        if result and offsets.start <= result[-1].stop + gap:
            result[-1] = range(result[-1].start, max(result[-1].stop, offsets.stop))
        else:
            result.append(offsets)
    return result
