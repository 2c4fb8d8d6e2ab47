"""The messages of the continuous balancer. Kafka's protocol has none, so they travel as JSON in a tagged field.

A broker sends its ``list[DirectoryLoad]`` in an AssignReplicasToDirs request without assignments, which needs only the
permission that every broker has. The tag in a ListPartitionReassignments request asks for the ``BalancerStatus``.
Apache Kafka ignores both.
"""

from typing import Final, Literal

from msgspec import Struct

BALANCER_TAG: Final = 10_406

BalancerState = Literal["off", "balanced", "moving", "waiting", "blocked"]
BrokerState = Literal["ok", "nearly full", "draining", "no report", "down", "lost"]
MoveState = Literal["copying", "completed", "cancelled"]


class DirectoryLoad(Struct, frozen=True, kw_only=True):
    """An online log directory. ``sizes`` has the bytes of its replicas, by topic and partition. ``total_bytes`` is -1
    if it is not known, and ``reserve_bytes`` is the broker's ``ottla.disk.reserve.bytes``."""

    total_bytes: int
    usable_bytes: int
    sizes: dict[str, dict[int, int]]
    reserve_bytes: int = -1
    cordoned: bool = False


class BrokerLoad(Struct, frozen=True, kw_only=True):
    """A broker at the last plan. ``size`` is in bytes, and ``leaders`` counts preferred leaders."""

    broker: int
    state: BrokerState
    size: int
    capacity: int
    bytes_per_second: int
    replicas: int
    leaders: int


class ReplicaMove(Struct, frozen=True, kw_only=True):
    """A replica that the balancer moves. ``detail`` says why a move was cancelled."""

    topic: str
    partition: int
    source: int
    target: int
    reason: str
    size: int
    copied: int = 0
    state: MoveState = "copying"
    detail: str | None = None


class BalancerStatus(Struct, frozen=True, kw_only=True):
    """``queued`` partitions wait for their turn. ``waiting_for`` says why the load is not evened out now, and
    ``problems`` what no move can repair. ``moves`` has those in progress, then the last ones that have ended."""

    state: BalancerState
    queued: int = 0
    waiting_for: str | None = None
    problems: list[str] = []
    brokers: list[BrokerLoad] = []
    moves: list[ReplicaMove] = []
