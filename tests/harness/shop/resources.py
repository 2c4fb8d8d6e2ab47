"""Memory, file descriptors and disk space over time, and the rule that they level off.

The shop keeps all its records, so its topics and its backup grow with the traffic. That growth must not speed up.
Everything else on a node's disk must level off (`cleanup`).

A slow leak is small beside the memory of a whole node, so the anonymous memory of each process is judged too.
"""

import os
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from statistics import median_low
from typing import NamedTuple

from harness.processes import anonymous_bytes, descendants, usage
from harness.shop.application import Shop
from harness.shop.cleanup import KEPT

MIB = 2**20
RESERVE = ".ottla_reserve"
"""Its fixed size would hide the growth of the other files."""
SAMPLE_SECONDS = 10.0
MEMORY_GROWTH_MAX = 0.1
ON_DEMAND_GROWTH_BYTES_MAX = 32 * MIB
"""A broker's decoder and its log cleaner come and go, with about 22 MiB each. One more is no growth, two are."""
LEAK_BYTES_PER_MINUTE = MIB
"""Bounded caches of keys and the fragmentation of the heap add up to half of that in the first half hour."""
PERIODS = 6
DESCRIPTOR_GROWTH_MAX = 0.1
DESCRIPTORS_OF_CLIENTS = 10
"""Connections come and go."""
KEPT_SPEEDUP_MAX = 1.5
CLEANED_GROWTH_MAX = 0.05
"""Of the size before any cleanup. Without one, a third adds 22%. The state of the queries grows with the orders."""


class Sample(NamedTuple):
    """The use of a program together with its child processes."""

    resident_bytes: dict[str, int]
    """Of all processes that run each module, so that a replaced worker is compared with its predecessor."""
    descriptors: int
    kept_bytes: int
    cleaned_bytes: int
    """The rest of the disk space: internal topics, the results of queries, their state, and the metadata."""
    anonymous_bytes: dict[str, int]
    """Of each of the processes."""


def take_samples(shop: Shop) -> dict[str, Sample]:
    directories = {node.name: shop.cluster.data(number) for number, node in shop.cluster.nodes.items()}
    samples = {}
    for program in shop.programs:
        if program.process is None:
            continue
        descriptors = 0
        resident: Counter[str] = Counter()
        anonymous = {}
        for pid in (program.process.pid, *descendants(program.process.pid)):
            with suppress(FileNotFoundError, ProcessLookupError):
                module = _module_of(pid)
                resident[module] += usage(pid).resident_bytes
                descriptors += len(os.listdir(f"/proc/{pid}/fd"))
                anonymous[f"{module} {pid}"] = anonymous_bytes(pid)
        kept_bytes = _disk_bytes(shop.backup_location) if program is shop.backup else 0
        cleaned_bytes = 0
        for entry in directories[program.name].iterdir() if program.name in directories else ():
            if entry.name.startswith(KEPT):
                kept_bytes += _disk_bytes(entry)
            elif entry.name != RESERVE:
                cleaned_bytes += _disk_bytes(entry)
        samples[program.name] = Sample(resident, descriptors, kept_bytes, cleaned_bytes, anonymous)
    return samples


def growth_breaches(name: str, samples: Sequence[Sample]) -> Iterator[str]:
    """Compare the thirds of a time without faults. The first allows restarted programs to fill their caches."""
    third = len(samples) // 3
    thirds = [samples[start : start + third] for start in (0, third, 2 * third)]
    first, middle, last = map(_typical, thirds)
    yield from _memory_breaches(name, thirds[1], thirds[2])
    if last.descriptors > middle.descriptors * (1 + DESCRIPTOR_GROWTH_MAX) + DESCRIPTORS_OF_CLIENTS:
        yield f"the descriptors of {name} grew from {middle.descriptors} to {last.descriptors}"
    earlier, later = middle.kept_bytes - first.kept_bytes, last.kept_bytes - middle.kept_bytes
    if later > earlier * KEPT_SPEEDUP_MAX:
        yield f"the records that {name} keeps grew by {earlier // MIB} MiB, and then by {later // MIB} MiB"
    if last.cleaned_bytes - middle.cleaned_bytes > samples[0].cleaned_bytes * CLEANED_GROWTH_MAX:
        yield f"the other files of {name} grew from {middle.cleaned_bytes // MIB} to {last.cleaned_bytes // MIB} MiB"


def _memory_breaches(name: str, earlier: Sequence[Sample], later: Sequence[Sample]) -> Iterator[str]:
    """Judge the modules that ran all the time apart from those that were started on demand."""
    modules = [set(sample.resident_bytes) for sample in (*earlier, *later)]
    lasting = set.intersection(*modules)
    before, after = (_typical_resident_bytes(samples, lasting) for samples in (earlier, later))
    if after > before * (1 + MEMORY_GROWTH_MAX):
        yield f"the memory of {name} grew from {before // MIB} to {after // MIB} MiB"
    before, after = (_typical_resident_bytes(samples, set.union(*modules) - lasting) for samples in (earlier, later))
    if after - before > ON_DEMAND_GROWTH_BYTES_MAX:
        yield f"the processes that {name} starts on demand grew from {before // MIB} to {after // MIB} MiB"


def leaks(name: str, samples: Sequence[Sample]) -> Iterator[str]:
    """Name the processes that grow from period to period, with at most one exception.

    The first period is for filling caches. A single step is no leak: an allocator keeps the memory of a peak.
    """
    length = len(samples) // PERIODS
    periods = [samples[number * length : (number + 1) * length] for number in range(1, PERIODS)]
    growth_max = LEAK_BYTES_PER_MINUTE * length * SAMPLE_SECONDS / 60
    for process in samples[-1].anonymous_bytes:
        if any(process not in sample.anonymous_bytes for period in periods for sample in period):
            continue  # It was started on demand.
        sizes = [median_low(sample.anonymous_bytes[process] for sample in period) for period in periods]
        if sum(later - earlier <= growth_max for earlier, later in pairwise(sizes)) <= 1:
            yield f"{process} of {name} grows steadily: {', '.join(f'{size / MIB:.1f}' for size in sizes)} MiB"


def describe(samples: dict[str, Sample]) -> str:
    return "; ".join(
        f"{name} {sum(sample.resident_bytes.values()) // MIB} MiB "
        f"(anonymous {' + '.join(f'{size / MIB:.1f}' for size in sample.anonymous_bytes.values())}), "
        f"{sample.descriptors} fds, disk {sample.kept_bytes // MIB} MiB kept + {sample.cleaned_bytes // MIB} MiB"
        for name, sample in samples.items()
    )


def _typical(samples: Sequence[Sample]) -> Sample:
    return Sample(
        resident_bytes={},
        descriptors=median_low(sample.descriptors for sample in samples),
        kept_bytes=median_low(sample.kept_bytes for sample in samples),
        # What a cleanup leaves. Retention runs every five minutes, so a median would depend on where a third begins.
        cleaned_bytes=min(sample.cleaned_bytes for sample in samples),
        anonymous_bytes={},
    )


def _typical_resident_bytes(samples: Sequence[Sample], modules: set[str]) -> int:
    return median_low(sum(sample.resident_bytes.get(module, 0) for module in modules) for sample in samples)


def _module_of(pid: int) -> str:
    arguments = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
    return arguments[arguments.index("-m") + 1] if "-m" in arguments else "process"


def _disk_bytes(root: Path) -> int:
    total = 0
    files = [Path(directory, name) for directory, _, names in os.walk(root) for name in names]
    for file in [root] if root.is_file() else files:
        with suppress(FileNotFoundError):
            total += file.stat().st_blocks * 512
    return total
