"""Metrics in Prometheus' text exposition format, version 0.0.4 (docs/design/clients.md#metrics).

There is no registry: a scrape creates an ``Exposition`` and fills it from the state that the program has anyway.
"""

from bisect import bisect_left
from collections.abc import Iterable
from itertools import accumulate
from typing import Final

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
LATENCY_BOUNDS: Final = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 30.0)
"""In seconds."""

_HELP: Final = "# HELP "


def labels(**values: object) -> str:
    """Return labels in the form that ``Family.add`` takes. Several families can share the result."""
    return ",".join([f'{name}="{_escape(str(value))}"' for name, value in values.items()])


def partition_labels(topic: str, partition: int) -> str:
    """Return ``labels(topic=topic, partition=partition)``, faster: no valid topic name needs an escape."""
    return f'topic="{topic}",partition="{partition}"'


def _escape(value: str) -> str:
    return value.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n")


class Histogram:
    """Counts durations, in seconds, in the buckets of ``LATENCY_BOUNDS``."""

    __slots__ = ("counts", "sum")

    def __init__(self) -> None:
        self.counts = [0] * (len(LATENCY_BOUNDS) + 1)
        self.sum = 0.0

    def observe(self, seconds: float) -> None:
        self.counts[bisect_left(LATENCY_BOUNDS, seconds)] += 1
        self.sum += seconds


class Family:
    """The samples of one metric."""

    __slots__ = ("_common", "_name", "_prefix", "header", "lines")

    def __init__(self, name: str, kind: str, description: str, common: str) -> None:
        self.header = f"{_HELP}{name} {description}\n# TYPE {name} {kind}\n"
        self.lines: list[str] = []
        self._name = name
        self._common = common
        self._prefix = f"{{{common}," if common else "{"

    def add(self, value: float, sample_labels: str = "") -> None:
        """Add a sample. Integers keep all their digits, and a ``bool`` becomes 0 or 1."""
        if sample_labels:
            self.lines.append(f"{self._name}{self._prefix}{sample_labels}}} {+value}\n")
        elif self._common:
            self.lines.append(f"{self._name}{{{self._common}}} {+value}\n")
        else:
            self.lines.append(f"{self._name} {+value}\n")

    def add_histogram(self, histogram: Histogram, sample_labels: str) -> None:
        name, opened = self._name, f"{self._prefix}{sample_labels}"
        for bound, count in zip((*LATENCY_BOUNDS, "+Inf"), accumulate(histogram.counts), strict=True):
            self.lines.append(f'{name}_bucket{opened},le="{bound}"}} {count}\n')
        self.lines.append(f"{name}_sum{opened}}} {histogram.sum}\n{name}_count{opened}}} {sum(histogram.counts)}\n")


class Exposition:
    """The response to one scrape. Every sample gets the labels ``common``."""

    def __init__(self, **common: object) -> None:
        self._common = labels(**common)
        self._families: dict[str, Family] = {}

    def gauge(self, name: str, description: str) -> Family:
        return self._family(name, "gauge", description)

    def counter(self, name: str, description: str) -> Family:
        return self._family(name, "counter", description)

    def histogram(self, name: str, description: str) -> Family:
        return self._family(name, "histogram", description)

    def text(self) -> str:
        """Return the families that have samples."""
        return "".join([family.header + "".join(family.lines) for family in self._families.values() if family.lines])

    def _family(self, name: str, kind: str, description: str) -> Family:
        if name not in self._families:
            self._families[name] = Family(name, kind, description, self._common)
        return self._families[name]


def merge(texts: Iterable[str]) -> str:
    """Combine results of ``Exposition.text`` whose samples have different labels. A family may appear only once."""
    families: dict[str, list[str]] = {}
    for text in texts:
        for block in f"\n{text}".removesuffix("\n").split(f"\n{_HELP}")[1:]:
            help_line, type_line, samples = block.split("\n", 2)
            name = help_line.partition(" ")[0]
            families.setdefault(name, [_HELP + help_line, type_line]).append(samples)
    return "".join([f"{lines}\n" for family in families.values() for lines in family])
