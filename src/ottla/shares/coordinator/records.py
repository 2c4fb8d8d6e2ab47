"""The records of ``__share_group_state`` as values, and their bytes as Apache Kafka 4.4 writes them.

A key is ``int16 type`` and the share partition, a value ``int16 version`` and its body. The state of a share partition
is its last snapshot with the updates after it. A tombstone has the key of a snapshot.
"""

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple, Protocol

from msgspec import Struct
from msgspec.structs import replace

from ottla.shares.coordinator.batches import combine
from ottla.shares.state import DeliveryState, SharePartitionKey, StateBatch
from ottla.wire import DecodeError, decode, encode
from ottla.wire.messages import share_snapshot_value, share_update_value
from ottla.wire.messages.share_snapshot_key import ShareSnapshotKey
from ottla.wire.messages.share_snapshot_value import ShareSnapshotValue
from ottla.wire.messages.share_update_value import ShareUpdateValue
from ottla.wire.share_losses import NO_LOSSES, ShareLosses, decode_losses, encode_losses

UNSET: Final = -1
_SNAPSHOT_TYPE: Final = b"\x00\x00"
_UPDATE_TYPE: Final = b"\x00\x01"
_VERSION_0: Final = b"\x00\x00"


class ShareUpdate(Struct, frozen=True, kw_only=True):
    """A change since the last snapshot. A leader epoch or start offset that is ``UNSET`` keeps its value."""

    snapshot_epoch: int
    leader_epoch: int
    start_offset: int
    delivery_complete_count: int
    batches: tuple[StateBatch, ...]
    losses: ShareLosses = NO_LOSSES
    """Only set if they have changed."""


class ShareSnapshot(Struct, frozen=True, kw_only=True):
    """The whole state of a share partition. The defaults describe one that is not initialized."""

    snapshot_epoch: int = 0
    state_epoch: int = 0
    leader_epoch: int = 0
    start_offset: int = UNSET
    delivery_complete_count: int = UNSET
    create_timestamp: int = 0
    write_timestamp: int = 0
    """Later than ``create_timestamp`` in a snapshot that was only written so that the log can be pruned."""
    batches: tuple[StateBatch, ...] = ()
    losses: ShareLosses = NO_LOSSES

    def updated(self, update: ShareUpdate) -> "ShareSnapshot":
        """Return the state after ``update``."""
        start_offset = self.start_offset if update.start_offset == UNSET else update.start_offset
        return replace(
            self,
            leader_epoch=self.leader_epoch if update.leader_epoch == UNSET else update.leader_epoch,
            start_offset=start_offset,
            delivery_complete_count=update.delivery_complete_count,
            batches=combine(self.batches, update.batches, start_offset),
            losses=self.losses if update.losses == NO_LOSSES else update.losses,
        )


class ShareRecord(NamedTuple):
    """``value`` is None if the state was deleted."""

    key: SharePartitionKey
    value: ShareSnapshot | ShareUpdate | None


class BatchMessage(Protocol):
    """A state batch in a record, a request or a response. Each schema has its own class for it."""

    first_offset: int
    last_offset: int
    delivery_state: int
    delivery_count: int


def encode_record(record: ShareRecord) -> tuple[bytes, bytes | None]:
    """Return the bytes of key and value."""
    key, value = record
    # The keys of both types have the same fields.
    name = encode(ShareSnapshotKey(group_id=key.group_id, topic_id=key.topic_id, partition=key.partition), 0)
    if value is None:
        return _SNAPSHOT_TYPE + name, None
    if isinstance(value, ShareUpdate):
        update = ShareUpdateValue(
            snapshot_epoch=value.snapshot_epoch,
            leader_epoch=value.leader_epoch,
            start_offset=value.start_offset,
            delivery_complete_count=value.delivery_complete_count,
            state_batches=batch_messages(value.batches, share_update_value.StateBatch),
            unknown_tagged_fields=encode_losses(value.losses),
        )
        return _UPDATE_TYPE + name, _VERSION_0 + encode(update, 0)
    snapshot = ShareSnapshotValue(
        snapshot_epoch=value.snapshot_epoch,
        state_epoch=value.state_epoch,
        leader_epoch=value.leader_epoch,
        start_offset=value.start_offset,
        delivery_complete_count=value.delivery_complete_count,
        create_timestamp=value.create_timestamp,
        write_timestamp=value.write_timestamp,
        state_batches=batch_messages(value.batches, share_snapshot_value.StateBatch),
        unknown_tagged_fields=encode_losses(value.losses),
    )
    return _SNAPSHOT_TYPE + name, _VERSION_0 + encode(snapshot, 0)


def decode_record(key: bytes, value: bytes | None) -> ShareRecord | None:
    """Decode a record; return None for an unknown type. Raises ``DecodeError``."""
    record_type = key[:2]
    if record_type not in (_SNAPSHOT_TYPE, _UPDATE_TYPE):
        return None
    name = decode(ShareSnapshotKey, key[2:], 0)
    share_key = SharePartitionKey(name.group_id, name.topic_id, name.partition)
    if value is None:
        return ShareRecord(share_key, None)
    if value[:2] != _VERSION_0:
        raise DecodeError(f"unknown version {int.from_bytes(value[:2])} of a share state record")
    if record_type == _UPDATE_TYPE:
        return ShareRecord(share_key, _update_of(decode(ShareUpdateValue, value[2:], 0)))
    return ShareRecord(share_key, _snapshot_of(decode(ShareSnapshotValue, value[2:], 0)))


def batch_messages[MessageT](batches: Iterable[StateBatch], message: Callable[..., MessageT]) -> list[MessageT]:
    """Return the batches as instances of ``message``, a class with the fields of ``BatchMessage``."""
    return [
        message(first_offset=first, last_offset=last, delivery_state=state, delivery_count=count)
        for first, last, state, count in batches
    ]


def batches_of(messages: Iterable[BatchMessage]) -> tuple[StateBatch, ...]:
    """Reverse ``batch_messages``. Raises ``DecodeError`` for an unknown delivery state."""
    try:
        return tuple(
            StateBatch(batch.first_offset, batch.last_offset, DeliveryState(batch.delivery_state), batch.delivery_count)
            for batch in messages
        )
    except ValueError as error:
        raise DecodeError(str(error)) from None


def _update_of(stored: ShareUpdateValue) -> ShareUpdate:
    return ShareUpdate(
        snapshot_epoch=stored.snapshot_epoch,
        leader_epoch=stored.leader_epoch,
        start_offset=stored.start_offset,
        delivery_complete_count=stored.delivery_complete_count,
        batches=batches_of(stored.state_batches),
        losses=decode_losses(stored.unknown_tagged_fields),
    )


def _snapshot_of(stored: ShareSnapshotValue) -> ShareSnapshot:
    return ShareSnapshot(
        snapshot_epoch=stored.snapshot_epoch,
        state_epoch=stored.state_epoch,
        leader_epoch=stored.leader_epoch,
        start_offset=stored.start_offset,
        delivery_complete_count=stored.delivery_complete_count,
        create_timestamp=stored.create_timestamp,
        write_timestamp=stored.write_timestamp,
        batches=combine((), batches_of(stored.state_batches), stored.start_offset),
        losses=decode_losses(stored.unknown_tagged_fields),
    )
