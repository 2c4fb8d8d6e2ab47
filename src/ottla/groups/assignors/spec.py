"""The input and the result of an assignor."""

from collections.abc import Callable, Mapping

from msgspec import Struct

from ottla.groups.consumer.records import Assignment
from ottla.model import Uuid

type TargetAssignments = Mapping[str, Assignment]
"""The target assignment of each member, by member id."""


class MemberSpec(Struct, frozen=True, kw_only=True):
    """A member: the existing topics to which it subscribes, and its present target."""

    topics: frozenset[Uuid]
    instance_id: str | None = None
    target: Assignment = {}


class GroupSpec(Struct, frozen=True, kw_only=True):
    """A group. ``is_homogeneous``: all members have the same topics. ``partitions``: the number of each topic."""

    members: Mapping[str, MemberSpec]
    is_homogeneous: bool
    partitions: Mapping[Uuid, int]
    is_targeted: Callable[[Uuid, int], bool]
    """Return True if a partition is in the present target of any member."""
