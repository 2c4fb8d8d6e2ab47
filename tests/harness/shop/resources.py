"""Memory, file descriptors and disk space over time, and the rule that they level off.

The shop keeps all its records, so its disks grow with the traffic. For them the rule is that the growth does not speed
up.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from statistics import median
from typing import NamedTuple

from harness.processes import descendants, usage
from harness.shop.application import Shop

MIB = 2**20
MEMORY_GROWTH_MAX = 0.1
DESCRIPTOR_GROWTH_MAX = 0.1
DESCRIPTORS_OF_CLIENTS = 10
"""Connections come and go."""
DISK_SPEEDUP_MAX = 1.5


class Sample(NamedTuple):
    """The use of a program together with its child processes."""

    resident_bytes: int
    descriptors: int
    disk_bytes: int


def take_samples(shop: Shop) -> dict[str, Sample]:
    directories = {node.name: shop.cluster.data(number) for number, node in shop.cluster.nodes.items()}
    directories[shop.backup.name] = shop.backup_location
    samples = {}
    for program in shop.programs:
        if program.process is None:
            continue
        resident_bytes = descriptors = 0
        for pid in (program.process.pid, *descendants(program.process.pid)):
            with suppress(FileNotFoundError, ProcessLookupError):
                resident_bytes += usage(pid).resident_bytes
                descriptors += len(os.listdir(f"/proc/{pid}/fd"))
        disk_bytes = _disk_bytes(directories[program.name]) if program.name in directories else 0
        samples[program.name] = Sample(resident_bytes, descriptors, disk_bytes)
    return samples


def growth_breaches(name: str, samples: Sequence[Sample]) -> Iterator[str]:
    """Compare the thirds of a time without faults. The first allows restarted programs to fill their caches."""
    third = len(samples) // 3
    first, middle, last = (_typical(samples[start : start + third]) for start in (0, third, 2 * third))
    if last.resident_bytes > middle.resident_bytes * (1 + MEMORY_GROWTH_MAX):
        yield f"the memory of {name} grew from {middle.resident_bytes // MIB} to {last.resident_bytes // MIB} MiB"
    if last.descriptors > middle.descriptors * (1 + DESCRIPTOR_GROWTH_MAX) + DESCRIPTORS_OF_CLIENTS:
        yield f"the descriptors of {name} grew from {middle.descriptors} to {last.descriptors}"
    earlier, later = middle.disk_bytes - first.disk_bytes, last.disk_bytes - middle.disk_bytes
    # Compaction frees space in steps, so the growth since the start counts too.
    if later > max(earlier, first.disk_bytes * third // len(samples)) * DISK_SPEEDUP_MAX:
        yield f"the disk of {name} grew by {earlier // MIB} MiB, and then by {later // MIB} MiB"


def describe(samples: dict[str, Sample]) -> str:
    return "; ".join(
        f"{name} {sample.resident_bytes // MIB} MiB, {sample.descriptors} fds, disk {sample.disk_bytes // MIB} MiB"
        for name, sample in samples.items()
    )


def _typical(samples: Sequence[Sample]) -> Sample:
    return Sample(*(int(median(values)) for values in zip(*samples, strict=True)))


def _disk_bytes(root: Path) -> int:
    total = 0
    for directory, _, names in os.walk(root):
        for name in names:
            with suppress(FileNotFoundError):
                total += os.stat(os.path.join(directory, name)).st_blocks * 512
    return total
