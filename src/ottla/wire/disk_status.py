"""How nodes report full disks. Apache Kafka and earlier releases ignore all of it.

| to | in |
|---|---|
| the leader of a partition | Fetch: a follower without room asks for ``NO_ROOM`` bytes of the partition |
| the controller | BrokerHeartbeat: a tagged field has the ids of the full directories, 16 bytes each |
| tools | DescribeLogDirs: if the request has the tag, the response has ``BrokerDisks`` as JSON under it |
"""

from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from ottla.model import Uuid

DISKS_TAG: Final = 10_928
NO_ROOM: Final = 0
"""Every leader answers this limit with at most one batch, and with the start of its log."""
_ID_BYTES: Final = 16


class DiskStatus(Struct, frozen=True, kw_only=True):
    """The file system of a directory. Sizes are in bytes.

    ``is_full``: the disk has fallen below its reserve, and has not had ``resume_bytes`` since. ``seconds_left``: the
    time until the reserve is reached at the recent rate of growth, or None if the disk does not grow.
    """

    path: str
    total_bytes: int
    usable_bytes: int
    reserve_bytes: int
    resume_bytes: int
    warning_bytes: int
    is_full: bool
    seconds_left: int | None


class BrokerDisks(Struct, frozen=True, kw_only=True):
    """The online log directories of a node, and that of its metadata log if it is not one of them."""

    logs: list[DiskStatus]
    metadata: DiskStatus | None = None
    offline: list[tuple[str, int]] = []
    """The replicas whose logs it could not open or create. The controller does not know of them."""


def full_directories_field(directories: Iterable[Uuid]) -> tuple[tuple[int, bytes], ...]:
    """Return the tagged fields of a heartbeat."""
    joined = b"".join(directories)
    return ((DISKS_TAG, joined),) if joined else ()


def full_directories_in(tagged_fields: Iterable[tuple[int, bytes]]) -> frozenset[Uuid]:
    """Return the full directories that a heartbeat names."""
    joined = bytes(dict(tagged_fields).get(DISKS_TAG, b""))
    return frozenset(Uuid(joined[end - _ID_BYTES : end]) for end in range(_ID_BYTES, len(joined) + 1, _ID_BYTES))
