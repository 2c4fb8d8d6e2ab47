"""What the planner knows of a cluster: its partitions, and what each broker can take."""

from collections.abc import Sequence
from enum import StrEnum
from typing import Final

from msgspec import Struct

from ottla.model import TopicPartition
from ottla.model.disk_reserve import DiskLevels, disk_levels
from ottla.wire.balancer import DirectoryLoad

Replicas = tuple[int, ...]
Plan = dict[TopicPartition, Replicas]
"""The new replicas of each partition that changes, preferred leader first."""

UNLIMITED: Final = 2**63
HEADROOM: Final = 1.25
"""Moves leave this multiple of a disk's warning level free, so that a target does not need relief soon afterwards."""
LOG_MULTIPLE: Final = 10
"""A disk with this multiple of its logs free is not nearly full, whatever else is on it: think of a laptop."""


class Reason(StrEnum):
    """Why a partition changes, in the order of urgency."""

    REQUESTED = "requested"
    DRAIN = "broker is drained"
    LOST = "broker is lost"
    DISK = "disk is nearly full"
    RACK = "replicas share a rack"
    BYTES = "uneven bytes"
    TRAFFIC = "uneven traffic"
    REPLICAS = "uneven replica count"
    LEADER_TRAFFIC = "uneven leader traffic"
    LEADERS = "uneven leader count"


class Placement(Struct, frozen=True, kw_only=True, gc=False):
    """A partition as it is now. ``size`` is that of one replica in bytes, and ``bytes_per_second`` its growth."""

    replicas: Replicas
    isr: Replicas
    size: int = 0
    bytes_per_second: int = 0


class Broker(Struct, frozen=True, kw_only=True):
    """A broker as a place for replicas. Sizes are in bytes."""

    rack: str | None = None
    assignable: bool = True
    """False if it is down, cordoned or being decommissioned."""
    lost: bool = False
    """True if it has been down for so long that its replicas are replaced."""
    capacity: int = 0
    """0 if it is not known."""
    room: int = UNLIMITED
    """What it may receive; negative if not even an empty replica."""
    margin: int = 0
    """What it can receive in addition before its disks are full. Only a move that a user asks for may use it."""
    repair_margin: int = 0
    """The part of ``margin`` for replicas of lost brokers that no other broker has room for."""
    excess: int = 0
    """What has to leave its nearly full disks."""
    crowded: frozenset[TopicPartition] = frozenset()
    """The partitions on these disks."""
    full: bool = False
    """True if it may refuse producers, and so must not get leaders."""


class NotEnoughBrokers(Exception):
    """There are not enough brokers for the wanted replicas."""


def broker_with(directories: Sequence[DirectoryLoad], *, rack: str | None, assignable: bool = True) -> Broker:
    """Return a running broker with these log directories.

    A broker chooses the directory of a new replica itself, so its room is that of the fullest one that it may choose.
    """
    known = [directory for directory in directories if directory.total_bytes > 0]
    rooms = []
    repair_rooms = []
    free_bytes = 0
    excess = 0
    crowded: set[TopicPartition] = set()
    full = False
    for directory in known:
        levels = disk_levels(directory.total_bytes, directory.reserve_bytes)
        room = _room(directory, levels, HEADROOM)
        if not directory.cordoned:
            rooms.append(room)
            # A disk that a repair has filled up to its reserve would stop the producers that it was to protect.
            repair_rooms.append(max(room, directory.usable_bytes - (levels.warning + levels.reserve) // 2))
            free_bytes += max(directory.usable_bytes - levels.resume, 0)
        if _room(directory, levels, 1) < 0:
            excess -= room
            crowded.update(TopicPartition(topic, index) for topic, sizes in directory.sizes.items() for index in sizes)
        full = full or directory.usable_bytes < levels.resume
    return Broker(
        rack=rack,
        assignable=assignable and any(not directory.cordoned for directory in directories),
        capacity=sum(directory.total_bytes for directory in known),
        room=min(rooms, default=UNLIMITED),
        margin=free_bytes - min(rooms, default=0),
        repair_margin=min(repair_rooms, default=0) - min(rooms, default=0),
        excess=excess,
        crowded=frozenset(crowded),
        full=full,
    )


def _room(directory: DirectoryLoad, levels: DiskLevels, headroom: float) -> int:
    """Return the bytes that a directory can get until only ``headroom`` times its level is free.

    That level is the warning level, or ``LOG_MULTIPLE`` times the logs if that is less, but at least twice the reserve.
    """
    usable = directory.usable_bytes
    log_bytes = sum(size for sizes in directory.sizes.values() for size in sizes.values())
    multiple = headroom * LOG_MULTIPLE
    beside_logs = min((usable - multiple * log_bytes) / (1 + multiple), usable - headroom * 2 * levels.reserve)
    return int(max(usable - headroom * levels.warning, beside_logs))
