"""The stored state of a share partition, as partition leaders and the share coordinator exchange it.

A share partition is one topic partition as one share group sees it. Every record below its start offset is done. Above
it, state batches describe the records that have been delivered; a record in no batch is available.
"""

from enum import IntEnum
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.model import Uuid
from ottla.wire.share_losses import NO_LOSSES, ShareLosses

COMPLETE_COUNT_MAX: Final = 2**31 - 1
"""Kafka's formats have an int32 for the complete offsets behind the start offset. Any more count towards the lag."""


class SharePartitionKey(NamedTuple):
    group_id: str
    topic_id: Uuid
    partition: int


class DeliveryState(IntEnum):
    """The state of a record, with its number in Kafka's protocol."""

    AVAILABLE = 0
    ACQUIRED = 1
    ACKNOWLEDGED = 2
    ARCHIVING = 3
    """On its way to the dead-letter topic."""
    ARCHIVED = 4


class StateBatch(NamedTuple):
    """Consecutive offsets, including ``last_offset``, that have one state and one delivery count."""

    first_offset: int
    last_offset: int
    state: DeliveryState
    delivery_count: int


class ShareState(Struct, frozen=True, kw_only=True):
    """All that a new leader needs to continue the delivery."""

    state_epoch: int
    start_offset: int
    """-1 until a leader has applied ``share.auto.offset.reset``."""
    batches: tuple[StateBatch, ...] = ()
    losses: ShareLosses = NO_LOSSES


class StateUpdate(Struct, frozen=True, kw_only=True):
    """A change by the partition leader. The epochs fence former leaders, and state from before a reset."""

    state_epoch: int
    leader_epoch: int
    start_offset: int
    delivery_complete_count: int
    """The number of offsets from the start offset on that are acknowledged or archived (KIP-1226)."""
    batches: tuple[StateBatch, ...] = ()
    losses: ShareLosses = NO_LOSSES


class StateSummary(Struct, frozen=True, kw_only=True):
    """The state without its batches, from which the lag follows."""

    state_epoch: int
    leader_epoch: int
    start_offset: int
    delivery_complete_count: int
    losses: ShareLosses = NO_LOSSES
