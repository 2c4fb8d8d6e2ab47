"""The cores and the memory that a process may use, and the one rule by which defaults follow from them.

A default is made for a machine. Under a memory limit it shrinks, because the kernel kills a container that exceeds its
limit, and the broker with it. Each kind of work, such as the workers of the services or the log cleaner, gets at most
half of the limit. See docs/design/architecture.md#limits-of-a-container.
"""

from collections.abc import Iterable, Mapping
from math import ceil
from typing import Final, Self

from msgspec import Struct

LIMIT_FILES: Final = ("cpu.max", "memory.max", "cpu.cfs_quota_us", "cpu.cfs_period_us", "memory.limit_in_bytes")
"""The files of a cgroup that hold its limits: two of version 2, and three of version 1."""
_UNLIMITED_BYTES: Final = 1 << 62
"""Version 1 shows a missing memory limit as a number above this one."""


class Resources(Struct, frozen=True, kw_only=True):
    """``memory_bytes`` is None if there is no limit."""

    cores: int
    memory_bytes: int | None = None

    @classmethod
    def limited_by(cls, cgroups: Iterable[Mapping[str, str]], *, cores: int) -> Self:
        """Return what the ``cores`` of a process and all its cgroups allow. A cgroup is the text of its files."""
        core_limits, memory_limits = [cores], []
        for files in cgroups:
            quota, _, period = files.get("cpu.max", "").partition(" ")
            quota_us = _positive(files.get("cpu.cfs_quota_us", quota))
            period_us = _positive(files.get("cpu.cfs_period_us", period))
            if quota_us is not None and period_us is not None:
                # One process cannot use a quota of 1.5 cores.
                core_limits.append(ceil(quota_us / period_us))
            memory_bytes = _positive(files.get("memory.max") or files.get("memory.limit_in_bytes", ""))
            if memory_bytes is not None and memory_bytes < _UNLIMITED_BYTES:
                memory_limits.append(memory_bytes)
        return cls(cores=min(core_limits), memory_bytes=min(memory_limits, default=None))

    def fit_bytes(self, wanted: int) -> int:
        """Return how much of the ``wanted`` memory one kind of work may take."""
        return wanted if self.memory_bytes is None else min(wanted, self.memory_bytes // 2)

    def fit_count(self, wanted: int, *, bytes_each: int) -> int:
        """Return for how many of the ``wanted`` processes or entries one kind of work has memory; at least one."""
        return max(1, self.fit_bytes(wanted * bytes_each) // bytes_each)


def _positive(text: str) -> int | None:
    """Return the number in a file of a cgroup. "max" and "-1" mean that there is no limit."""
    text = text.strip()
    return int(text) if text.isdecimal() and int(text) > 0 else None
