"""The heartbeat of a streams group and its result."""

from collections.abc import Mapping
from enum import IntEnum
from typing import NamedTuple

from msgspec import Struct

from ottla.groups.streams.tasks import Task, Tasks
from ottla.wire.messages.streams_group_member_metadata_value import Endpoint
from ottla.wire.messages.streams_group_topology_value import StreamsGroupTopologyValue, TopicInfo

Topology = StreamsGroupTopologyValue


class StreamsHeartbeat(Struct, frozen=True, kw_only=True):
    """A field that is ``None`` (or -1) has not changed since the member's last heartbeat."""

    group_id: str
    member_id: str
    member_epoch: int
    client_id: str = ""
    client_host: str = ""
    instance_id: str | None = None
    rack_id: str | None = None
    rebalance_timeout_ms: int = -1
    topology: Topology | None = None
    owned: Tasks | None = None
    process_id: str | None = None
    endpoint: Endpoint | None = None
    endpoints_epoch: int = 0
    client_tags: Mapping[str, str] | None = None
    task_offsets: Mapping[Task, int] | None = None
    task_end_offsets: Mapping[Task, int] | None = None
    shutdown_application: bool = False

    @property
    def is_joining(self) -> bool:
        return self.member_epoch == 0


class StatusCode(IntEnum):
    STALE_TOPOLOGY = 0
    MISSING_SOURCE_TOPICS = 1
    INCORRECTLY_PARTITIONED_TOPICS = 2
    MISSING_INTERNAL_TOPICS = 3
    SHUTDOWN_APPLICATION = 4
    ASSIGNMENT_DELAYED = 5
    MISSING_CLIENT_TAGS = 6


class Status(NamedTuple):
    """A condition that a member is told in each heartbeat while it lasts."""

    code: StatusCode
    detail: str


class EndpointPartitions(Struct, frozen=True, kw_only=True):
    """The input partitions, by topic, whose state one member serves to interactive queries."""

    endpoint: Endpoint
    active: Mapping[str, list[int]]
    standby: Mapping[str, list[int]]


class StreamsHeartbeatResult(Struct, frozen=True, kw_only=True):
    """``assignment`` and ``endpoints`` are ``None`` if the member already knows them."""

    member_epoch: int
    heartbeat_interval_ms: int = 0
    task_offset_interval_ms: int = 0
    acceptable_recovery_lag: int = -1
    statuses: tuple[Status, ...] = ()
    assignment: Tasks | None = None
    endpoints_epoch: int = 0
    endpoints: tuple[EndpointPartitions, ...] | None = None
    missing_topics: tuple[TopicInfo, ...] = ()
    """The internal topics that the broker must create for the member."""
