"""The replicated machine of one ``__share_group_state`` partition: the state of its share partitions.

Invariants:
- Only ``Initialize`` lowers a start offset. A higher state epoch in it fences the writes that precede the reset.
- After a leader has read the state, no leader of an earlier epoch can change it.
- A replay from ``first_needed_offset``, or from any offset before it, gives the same state as one of the whole log.
"""

from collections.abc import Callable, Iterable
from typing import assert_never

from msgspec import Struct
from msgspec.structs import replace

from ottla.model import Decision
from ottla.shares.coordinator.batches import combine
from ottla.shares.coordinator.commands import DONE, Delete, Initialize, Read, ReadSummary, StateCommand
from ottla.shares.coordinator.records import UNSET, ShareRecord, ShareSnapshot, ShareUpdate
from ottla.shares.state import SharePartitionKey, ShareState, StateSummary, StateUpdate
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.share_losses import NO_LOSSES

type ShareDecision = Decision[ShareRecord, object]


class _Entry(Struct, kw_only=True):
    state: ShareSnapshot
    snapshot_offset: int
    updates: int = 0
    """The number of update records since the snapshot."""


class ShareShard:
    """The state of the share partitions in one partition.

    ``exists`` tells if the cluster has a key's topic partition.
    """

    def __init__(self, *, updates_per_snapshot: int, exists: Callable[[SharePartitionKey], bool]) -> None:
        self._updates_per_snapshot = updates_per_snapshot
        self._exists = exists
        self._entries: dict[SharePartitionKey, _Entry] = {}
        self._end_offset = 0

    # -- commands ----------------------------------------------------------------------------------------------------

    def decide(self, key: SharePartitionKey, command: StateCommand, now_ms: int) -> ShareDecision:
        """Decide a command. It depends only on earlier records of the same key. Raises ``KafkaError``."""
        _check_not_negative("partition id", key.partition)
        match command:
            case StateUpdate():
                decision = self._write(key, command, now_ms)
            case Read():
                decision = self._read(key, command.leader_epoch, now_ms)
            case Initialize():
                decision = self._initialize(key, command, now_ms)
            case ReadSummary():
                decision = Decision(response=self._summary(key))
            case Delete():
                decision = _deletion([key] if key in self._entries else [])
            case _:
                assert_never(command)
        # Apache Kafka reports the other errors first.
        if not self._exists(key):
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        return decision

    def drop_deleted_topics(self) -> ShareDecision:
        """Delete the state of the topics that no longer exist."""
        return _deletion(key for key in self._entries if not self._exists(key))

    def snapshot_cold(self, age_ms: int, now_ms: int) -> ShareDecision:
        """Repeat the snapshots that are at least ``age_ms`` old, because they keep the log from being pruned.

        An idle log stops growing: once it needs only one record for each key, no snapshot is written.
        """
        if self._end_offset - self.first_needed_offset() <= len(self._entries):
            return Decision(response=DONE)
        records = tuple(
            ShareRecord(key, _next_snapshot(entry.state, now_ms))
            for key, entry in self._entries.items()
            # A time in the future comes from a wrong clock, and must not delay the snapshot.
            if not 0 <= now_ms - entry.state.write_timestamp < age_ms
        )
        return Decision(records=records, response=DONE, atomic=False)

    def first_needed_offset(self) -> int:
        """Return the offset below which all records are redundant."""
        return min((entry.snapshot_offset for entry in self._entries.values()), default=self._end_offset)

    # -- the driver's calls ------------------------------------------------------------------------------------------

    def apply(self, record: ShareRecord, offset: int, /) -> None:
        key, value = record
        self._end_offset = offset + 1
        if value is None:
            self._entries.pop(key, None)
            return
        entry = self._entries.get(key)
        if entry is None:
            # An update comes first if its snapshot was pruned. A later snapshot or a tombstone replaces it then.
            entry = self._entries[key] = _Entry(state=ShareSnapshot(), snapshot_offset=offset)
        if isinstance(value, ShareUpdate):
            entry.state = entry.state.updated(value)
            entry.updates += 1
        else:
            entry.state = value
            entry.snapshot_offset = offset
            entry.updates = 0

    def on_loaded(self, now_ms: int, /) -> ShareDecision:
        return self.drop_deleted_topics()

    def next_deadline(self) -> int | None:
        return None

    def on_deadline(self, now_ms: int, /) -> ShareDecision:
        return Decision()

    def on_append_failed(self, records: Iterable[ShareRecord], now_ms: int, /) -> ShareDecision:
        return Decision()

    # -- private -----------------------------------------------------------------------------------------------------

    def _write(self, key: SharePartitionKey, write: StateUpdate, now_ms: int) -> ShareDecision:
        _check_not_negative("leader epoch", write.leader_epoch)
        _check_not_negative("state epoch", write.state_epoch)
        state = self._state_for_leader(key, write.leader_epoch, "Write")
        if write.state_epoch < state.state_epoch:
            raise KafkaError(ErrorCode.FENCED_STATE_EPOCH)
        # Writes can arrive out of order. The count belongs to its start offset, and grows while that stays.
        start_offset, complete_count = max(
            (state.start_offset, state.delivery_complete_count), (write.start_offset, write.delivery_complete_count)
        )
        losses = state.losses if write.losses == state.losses else state.losses.updated(write.losses, now_ms)
        update = ShareUpdate(
            snapshot_epoch=state.snapshot_epoch,
            leader_epoch=state.leader_epoch,
            start_offset=start_offset,
            delivery_complete_count=complete_count,
            batches=combine((), write.batches, start_offset),
            losses=NO_LOSSES if losses == state.losses else losses,
        )
        return Decision(records=(self._record_of(key, update, now_ms),), response=DONE)

    def _read(self, key: SharePartitionKey, leader_epoch: int, now_ms: int) -> ShareDecision:
        _check_not_negative("leader epoch", leader_epoch)
        state = self._state_for_leader(key, leader_epoch, "Read")
        response = ShareState(
            state_epoch=state.state_epoch, start_offset=state.start_offset, batches=state.batches, losses=state.losses
        )
        if leader_epoch == state.leader_epoch:
            return Decision(response=response)
        fence = ShareUpdate(
            snapshot_epoch=state.snapshot_epoch,
            leader_epoch=leader_epoch,
            start_offset=state.start_offset,
            delivery_complete_count=state.delivery_complete_count,
            batches=(),
        )
        return Decision(records=(self._record_of(key, fence, now_ms),), response=response)

    def _initialize(self, key: SharePartitionKey, command: Initialize, now_ms: int) -> ShareDecision:
        _check_not_negative("state epoch", command.state_epoch)
        state = ShareSnapshot(snapshot_epoch=-1)
        if key in self._entries:
            state = self._entries[key].state
            if command.state_epoch < state.state_epoch:
                raise KafkaError(ErrorCode.FENCED_STATE_EPOCH)
            if command.state_epoch == state.state_epoch and command.start_offset == UNSET:
                # This is a retry. A reset would apply share.auto.offset.reset again, and skip or repeat records.
                return Decision(response=DONE)
        state = replace(
            state,
            state_epoch=command.state_epoch,
            start_offset=command.start_offset,
            delivery_complete_count=UNSET if command.start_offset == UNSET else 0,
            create_timestamp=now_ms,
            batches=(),
        )
        return Decision(records=(ShareRecord(key, _next_snapshot(state, now_ms)),), response=DONE)

    def _summary(self, key: SharePartitionKey) -> StateSummary:
        state = self._entries[key].state if key in self._entries else ShareSnapshot()
        return StateSummary(
            state_epoch=state.state_epoch,
            leader_epoch=state.leader_epoch,
            start_offset=state.start_offset,
            delivery_complete_count=state.delivery_complete_count,
            losses=state.losses,
        )

    def _state_for_leader(self, key: SharePartitionKey, leader_epoch: int, operation: str) -> ShareSnapshot:
        entry = self._entries.get(key)
        if entry is None:
            message = f"{operation} operation on uninitialized share partition not allowed."
            raise KafkaError(ErrorCode.INVALID_REQUEST, message)
        if leader_epoch < entry.state.leader_epoch:
            raise KafkaError(ErrorCode.FENCED_LEADER_EPOCH)
        return entry.state

    def _record_of(self, key: SharePartitionKey, update: ShareUpdate, now_ms: int) -> ShareRecord:
        """Return the update, or a snapshot that includes it if one is due."""
        entry = self._entries[key]
        if entry.updates < self._updates_per_snapshot:
            return ShareRecord(key, update)
        state = replace(entry.state.updated(update), create_timestamp=now_ms)
        return ShareRecord(key, _next_snapshot(state, now_ms))


def _next_snapshot(state: ShareSnapshot, now_ms: int) -> ShareSnapshot:
    # The epoch is an int32 that no rule compares, so it may wrap.
    return replace(state, snapshot_epoch=(state.snapshot_epoch + 1) % 2**31, write_timestamp=now_ms)


def _deletion(keys: Iterable[SharePartitionKey]) -> ShareDecision:
    return Decision(records=tuple(ShareRecord(key, None) for key in keys), response=DONE, atomic=False)


def _check_not_negative(name: str, value: int) -> None:
    if value < 0:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"The {name} cannot be a negative number.")
