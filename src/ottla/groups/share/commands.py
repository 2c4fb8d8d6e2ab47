"""The commands of share groups and their results, independent of the wire protocol."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.groups.consumer.records import Assignment
from ottla.model import Uuid

JOIN_EPOCH: Final = 0
LEAVE_EPOCH: Final = -1
NO_START_OFFSET: Final = -1
"""The start offset of a partition whose leader has yet to apply ``share.auto.offset.reset``."""


class PartitionId(NamedTuple):
    topic_id: Uuid
    partition: int


class ShareHeartbeat(Struct, frozen=True, kw_only=True):
    """A heartbeat. A field that is ``None`` has not changed since the last one."""

    group_id: str
    member_id: str
    member_epoch: int
    client_id: str = ""
    client_host: str = ""
    rack_id: str | None = None
    topics: tuple[str, ...] | None = None


class ShareHeartbeatResult(Struct, frozen=True, kw_only=True):
    """The answer to a heartbeat; ``assignment`` is ``None`` if the member knows it."""

    member_epoch: int
    heartbeat_interval_ms: int = 0
    assignment: Assignment | None = None
    needs_initialization: bool = False
    """True if the caller must now initialize the state of subscribed partitions."""


class StateChange(Struct, frozen=True, kw_only=True):
    """The requests that one group has for the share coordinator."""

    group_id: str
    state_epoch: int
    start_offsets: Mapping[PartitionId, int] = {}
    """The partitions to initialize."""
    deleted: Assignment = {}
    """The partitions whose state is to be deleted."""


class DescribedShareMember(Struct, frozen=True, kw_only=True):
    member_id: str
    member_epoch: int
    rack_id: str | None
    client_id: str
    client_host: str
    topics: tuple[str, ...]
    assigned: tuple[tuple[Uuid, str, tuple[int, ...]], ...]
    """Topic id, topic name and partitions. Deleted topics are left out."""


class DescribedShareGroup(Struct, frozen=True, kw_only=True):
    state: str
    epoch: int
    assignment_epoch: int
    assignor: str
    members: tuple[DescribedShareMember, ...]
