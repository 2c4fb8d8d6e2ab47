"""The offset rules of a sink task, without I/O. A running sink and ``SinkTester`` both follow them.

1. An offset is committed only when the task has called it durable, and never beyond what the task was given.
2. Before a put, a task's checkpoint is committed as metadata, with the end of the batch. The offset stays. A task that
   finds such metadata at its start has to recover that batch.
3. A renewal repeats what the group has, metadata included. Only an offset that is gone is restored from memory.

A ``decide`` method changes no commit and returns one. The caller sends it, and then calls ``record_commit``.
"""

from collections.abc import Collection, Mapping

import msgspec
from msgspec import Struct

from ottla.client import OffsetAndMetadata, TopicPartition

Offsets = dict[TopicPartition, int]
Commit = dict[TopicPartition, OffsetAndMetadata]


class Begun(Struct, frozen=True):
    """Committed with an offset: records from there up to ``next`` may be written, after the checkpoint ``state``."""

    next: int
    state: str


class Recovery(Struct, frozen=True, kw_only=True):
    """A put that an earlier task began: the records up to ``ends`` may be written, after ``checkpoint``."""

    checkpoint: str
    ends: Offsets


class SinkOffsets:
    """How far one task has come in each of its partitions, and what its group has stored."""

    def __init__(self) -> None:
        self._consumed: Offsets = {}
        self._durable: Offsets = {}
        """The offset at which a restart has to begin, as the task has said last."""
        self._committed: Offsets = {}
        """The offset at which a restart would begin. Without a commit, that is what ``auto.offset.reset`` chose."""
        self._stored: Commit = {}

    @property
    def consumed(self) -> Mapping[TopicPartition, int]:
        """The offset after all that was put or skipped, in each partition of the task. Transaction markers count."""
        return self._consumed

    @property
    def committed(self) -> Mapping[TopicPartition, int]:
        """The offsets at which a restart would begin."""
        return self._committed

    @property
    def stored(self) -> Mapping[TopicPartition, OffsetAndMetadata]:
        """The commits that the group should have."""
        return self._stored

    def retain(self, partitions: Collection[TopicPartition]) -> None:
        """Forget all other partitions: their topics were deleted."""
        for offsets in (self._consumed, self._durable, self._committed, self._stored):
            for partition in offsets.keys() - set(partitions):
                del offsets[partition]

    def record_start(self, offered: Mapping[TopicPartition, int], chosen: Mapping[TopicPartition, int]) -> None:
        """Take on the partitions that were offered to ``SinkTask.assigned``, at the offsets that it has chosen."""
        for partition, offset in offered.items():
            self._committed[partition] = offset
            self._consumed[partition] = chosen.get(partition, offset)
            self._durable[partition] = self._consumed[partition]

    def record_consumed(self, ends: Mapping[TopicPartition, int]) -> None:
        """Note that all records before these offsets were put or skipped."""
        self._consumed.update(ends)

    def record_flush(self, offered: Mapping[TopicPartition, int], durable: Mapping[TopicPartition, int]) -> None:
        """Note what ``SinkTask.flush`` has returned for the offered offsets."""
        for partition in durable.keys() & offered.keys():
            self._durable[partition] = min(durable[partition], offered[partition])

    def record_commit(self, commit: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        """Note what the group has stored, from this task or from an earlier one."""
        for partition, stored in commit.items():
            self._stored[partition] = stored
            self._committed[partition] = stored.offset

    def moved(self, positions: Mapping[TopicPartition, int]) -> Offsets:
        """Return those of the consumer's positions that are known and differ from the consumed offsets."""
        return {
            partition: offset
            for partition, offset in positions.items()
            if offset >= 0 and offset != self._consumed[partition]
        }

    def recovery(self, partitions: Collection[TopicPartition]) -> Recovery | None:
        """Return the put that an earlier task has left unfinished in these new partitions, if there is one."""
        marks = {
            partition: mark
            for partition in partitions
            if partition in self._stored and (mark := _begun(self._stored[partition].metadata)) is not None
        }
        if not marks:
            return None
        # One request is stored whole or not at all, so the partitions of a batch have the same checkpoint.
        checkpoint = next(iter(marks.values())).state
        return Recovery(checkpoint=checkpoint, ends={partition: mark.next for partition, mark in marks.items()})

    def decide_checkpoint(self, checkpoint: str | None, ends: Mapping[TopicPartition, int]) -> Commit:
        """Return what to commit before a put of the records up to ``ends``."""
        if checkpoint is None:
            return {}
        return {
            partition: OffsetAndMetadata(self._durable[partition], msgspec.json.encode(Begun(end, checkpoint)).decode())
            for partition, end in ends.items()
        }

    def decide_commit(self) -> Commit:
        """Return the durable offsets that have changed. The others keep their metadata."""
        return {
            partition: OffsetAndMetadata(offset)
            for partition, offset in self._durable.items()
            if offset != self._committed[partition]
        }

    def decide_renewal(self, found: Mapping[TopicPartition, OffsetAndMetadata | None]) -> Commit:
        """Return what to commit again, given what the group has now. It is not recorded: nothing has moved."""
        return {
            partition: stored or self._stored[partition]
            for partition, stored in found.items()
            if partition in self._stored
        }


def _begun(metadata: str) -> Begun | None:
    """Return what a run of this kind has committed; other programs may commit what they like."""
    try:
        return msgspec.json.decode(metadata, type=Begun)
    except msgspec.DecodeError:
        return None
