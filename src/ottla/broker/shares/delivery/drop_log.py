"""Name in the broker's log the records that share groups give up without a dead letter.

The first are logged at once. Those that follow within a second share a line for each partition and cause.
"""

import asyncio
from collections.abc import Iterable
from itertools import islice
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.model import TopicPartition
from ottla.runtime.logging import get_logger
from ottla.shares.delivery.ledger import Undeliverable

log = get_logger(__name__)

INTERVAL_SECONDS: Final = 1.0
LINES_MAX: Final = 20
"""In one interval. The other lines wait for the next."""
RANGES_MAX: Final = 500
"""In one line. Further records are named only by their lowest and highest offset."""


class _Subject(NamedTuple):
    group_id: str
    partition: TopicPartition
    is_rejected: bool


class _Line(Struct):
    count: int = 0
    ranges: list[range] = []
    rest: range | None = None

    def add(self, first: int, end: int) -> None:
        self.count += end - first
        if self.ranges and self.ranges[-1].stop == first:
            self.ranges[-1] = range(self.ranges[-1].start, end)
        elif len(self.ranges) < RANGES_MAX:
            self.ranges.append(range(first, end))
        elif self.rest is None:
            self.rest = range(first, end)
        else:
            self.rest = range(min(first, self.rest.start), max(end, self.rest.stop))

    def offsets(self) -> str:
        """Return a text such as ``3,7-9``."""
        named = ",".join(map(_text, self.ranges))
        return named if self.rest is None else f"{named} and some of {_text(self.rest)}"


class DropLog:
    """The lines of all share partitions of a broker."""

    def __init__(self) -> None:
        self._lines: dict[_Subject, _Line] = {}
        self._timer: asyncio.TimerHandle | None = None

    def add(self, group_id: str, partition: TopicPartition, dropped: Iterable[Undeliverable]) -> None:
        for first, end, _, is_rejected in dropped:
            self._lines.setdefault(_Subject(group_id, partition, is_rejected), _Line()).add(first, end)
        if self._timer is None:
            self._write_due()

    def close(self) -> None:
        """Write the lines that wait."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._write(len(self._lines))

    def _write_due(self) -> None:
        self._timer = None
        if self._lines:
            self._write(LINES_MAX)
            self._timer = asyncio.get_running_loop().call_later(INTERVAL_SECONDS, self._write_due)

    def _write(self, count: int) -> None:
        for subject in list(islice(self._lines, count)):
            line = self._lines.pop(subject)
            log.warning(
                "a share group has given up records, and has no dead-letter topic",
                group=subject.group_id,
                topic=subject.partition.topic,
                partition=subject.partition.partition,
                offsets=line.offsets(),
                count=line.count,
                cause="rejected" if subject.is_rejected else "delivery limit reached",
            )


def _text(offsets: range) -> str:
    return str(offsets.start) if len(offsets) == 1 else f"{offsets.start}-{offsets[-1]}"
