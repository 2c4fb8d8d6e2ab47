"""The space that a broker keeps free on a disk, and the level at which it warns (docs/design/storage.md#the-reserve).

    usable bytes:  0 ------ floor ------ reserve ---- resume -------- warning ------------ total

The levels depend only on the size of the file system, so the nodes and log directories that share one agree on them.
"""

from typing import Final, NamedTuple

MIB: Final = 1024 * 1024
AUTOMATIC: Final = -1
"""The default of ``ottla.disk.reserve.bytes``."""
RESERVE_BYTES_MIN: Final = 16 * MIB
RESERVE_BYTES_MAX: Final = 1024 * MIB
"""The writes that continue at the reserve do not grow with the disk, and a laptop with 3 GB left has to work."""


class DiskLevels(NamedTuple):
    """Amounts of usable bytes."""

    floor: int
    """Compaction and replication may use the reserve down to here."""
    reserve: int
    """Below it the disk is full, and producers are refused."""
    resume: int
    """A full disk stays full until it has this much."""
    warning: int
    """Below it the disk is nearly full."""


def disk_levels(total_bytes: int, reserve_bytes: int = AUTOMATIC) -> DiskLevels:
    """Return the levels of a file system. The automatic reserve is 5% of it, between 16 MiB and 1 GiB, but at most a
    quarter. The warning begins at 10%, or at twice the reserve."""
    if reserve_bytes == AUTOMATIC or not total_bytes:
        share = min(max(total_bytes // 20, RESERVE_BYTES_MIN), RESERVE_BYTES_MAX)
        reserve_bytes = min(share, total_bytes // 4)
    return DiskLevels(
        floor=reserve_bytes // 2,
        reserve=reserve_bytes,
        resume=reserve_bytes + reserve_bytes // 4,
        warning=max(2 * reserve_bytes, total_bytes // 10),
    )
