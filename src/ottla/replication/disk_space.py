"""What a broker may still write to a disk that fills up (docs/design/storage.md#the-reserve).

| state | begins | stops |
|---|---|---|
| full | below the reserve | producers, and followers that their partition can do without |
| below the floor | at half the reserve | compaction, and followers except for transaction markers |
| exhausted | when the reserve file is nearly used up too | all logs but the metadata log |

*Exempt* topics hold the state of the brokers and services. They stop only when the disk is exhausted.
"""

from collections import deque
from itertools import pairwise
from typing import Final, NamedTuple

from ottla.model.disk_reserve import MIB, DiskLevels, disk_levels

METADATA_BYTES: Final = MIB // 2
"""The last space is kept for the metadata log and the next start."""
WRITERS_MAX: Final = 8
"""So many log directories or nodes can write to one file system at any speed, and stop above its floor."""
MINUTE_SECONDS: Final = 60
GROWTH_MINUTES: Final = 10
QUIET_SHARE: Final = 10
"""A minute with less than the mean growth divided by this is a pause of the load."""


class DiskSpace:
    """The last measurement of a disk, and the state that follows from it. It has room until it is measured."""

    __slots__ = ("is_below_floor", "is_exhausted", "is_full", "levels", "total_bytes", "usable_bytes")

    def __init__(self) -> None:
        self.total_bytes = 0
        self.usable_bytes = 0
        self.levels = disk_levels(0)
        self.is_full = False
        self.is_below_floor = False
        self.is_exhausted = False

    def record(self, *, total_bytes: int, usable_bytes: int, file_bytes: int, levels: DiskLevels) -> None:
        """Record a measurement. ``file_bytes`` is the size of the reserve file, which is not among the usable bytes."""
        self.total_bytes = total_bytes
        self.usable_bytes = usable_bytes
        self.levels = levels
        self.is_full = usable_bytes < (levels.resume if self.is_full else levels.reserve)
        self.is_below_floor = usable_bytes < levels.floor
        self.is_exhausted = self.is_full and usable_bytes + file_bytes < METADATA_BYTES

    @property
    def is_nearly_full(self) -> bool:
        """True below the warning level, and so also on a full disk."""
        return self.usable_bytes < self.levels.warning

    @property
    def unmeasured_bytes_max(self) -> int:
        """The bytes that may be written before the next measurement: a share of those above the next level.

        Other writers may use up the rest meanwhile, so it is never more than a share of those above the floor.
        """
        next_level = max(level for level in (0, self.levels.floor, self.levels.reserve) if level <= self.usable_bytes)
        overrun_max = self.levels.reserve - self.levels.floor if self.levels.reserve else self.usable_bytes
        return min(self.usable_bytes - next_level, overrun_max) // WRITERS_MAX

    def has_room(self, *, is_exempt: bool) -> bool:
        """Return True if a topic on this disk takes new records."""
        return not (self.is_exhausted if is_exempt else self.is_full)

    def may_copy_without_room(self, *, is_needed: bool, only_markers: bool) -> bool:
        """Return True if a follower without room copies batches nevertheless.

        ``is_needed``: the partition commits nothing without it. Its leader then refuses producers, so only the batches
        in flight and the ends of transactions remain to be copied.
        """
        return is_needed and not self.is_exhausted and (only_markers or not self.is_below_floor)


class _Sample(NamedTuple):
    seconds: float
    usable_bytes: int


class DiskGrowth:
    """Estimates from recent measurements when a disk will reach its reserve. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._samples: deque[_Sample] = deque()

    def record(self, usable_bytes: int, now_seconds: float) -> None:
        """Record a measurement, unless the last one is less than a second old."""
        if self._samples and now_seconds - self._samples[-1].seconds < 1:
            return
        self._samples.append(_Sample(now_seconds, usable_bytes))
        while now_seconds - self._samples[0].seconds > GROWTH_MINUTES * MINUTE_SECONDS:
            self._samples.popleft()

    def seconds_until(self, level: int) -> int | None:
        """Return the time until only ``level`` bytes are usable at the recent growth, or None without any.

        The last minute shows a new load soon. All minutes count if they give a shorter time and the load goes on: it
        may come in bursts.
        """
        if len(self._samples) < 2:
            return None
        last = self._samples[-1]
        starts = [
            next(sample for sample in self._samples if last.seconds - sample.seconds <= minutes * MINUTE_SECONDS)
            for minutes in range(GROWTH_MINUTES + 1)
        ]
        by_minute = [earlier.usable_bytes - later.usable_bytes for later, earlier in pairwise(starts)]
        bytes_per_second = 0.0
        for first in (starts[1], starts[-1]) if _goes_on(by_minute) else (starts[1],):
            if first is not last:
                grown = first.usable_bytes - last.usable_bytes
                bytes_per_second = max(bytes_per_second, grown / (last.seconds - first.seconds))
        return round(max(last.usable_bytes - level, 0) / bytes_per_second) if bytes_per_second else None


def _goes_on(by_minute: list[int]) -> bool:
    """Return False if a load has paused for more than twice as long as before. The latest minute comes first."""
    quiet_bytes = sum(by_minute) / len(by_minute) / QUIET_SHARE
    busy = [age for age, grown in enumerate(by_minute) if grown > quiet_bytes]
    longest_pause = max((older - newer - 1 for newer, older in pairwise(busy)), default=0)
    return bool(busy) and busy[0] <= 2 * longest_pause
