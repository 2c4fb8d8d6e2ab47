"""The offsets that the scans of one statement read in a topic. Compaction moves their end.

Compaction removes a record only if a later one with its key is before the last stable offset. So what was read has
every key if it has no gaps, or if the reading goes on to end offsets that were looked up after the gaps were seen. The
part that this adds can have gaps again. It mostly has none, because the active segment is never compacted::

    read 0 to 100: gaps  ->  the end is now 160  ->  read 100 to 160: no gaps  ->  every key, as of offset 160

Kafka does not say when a gap was made, so a scan cannot tell whether it could have stopped at the first end.
"""

import threading
from collections.abc import Iterable
from typing import Final, NamedTuple

from ottla.analytics.errors import CompactedError, TopicChangedError
from ottla.analytics.scans.cluster import Snapshot
from ottla.analytics.scans.execution import Execution

EXTENSIONS_MAX: Final = 20
"""How often one run moves the end. A reader that is slower than the topic's cleaner would never reach it."""


class Gaps(NamedTuple):
    """Offsets that lack records. ``checksum`` is that of the offsets which have one; None if they were not read."""

    partition: int
    offsets: range
    checksum: int | None


class Extent:
    """Consecutive snapshots of a topic, which each scan reads in order. Methods may be called from any thread."""

    def __init__(self, first: Snapshot) -> None:
        self._parts = [first]
        self._covered: set[Gaps] = set()
        """The gaps that were seen before the end was looked up. Reading them again does not move it."""
        self._extensions = 0
        self._has_ended_scan = False
        self._lock = threading.Lock()

    def restart(self) -> None:
        """Begin another run of the statement."""
        self._extensions = 0
        self._has_ended_scan = False

    def part(self, index: int) -> Snapshot | None:
        """Return the part that a scan reads after ``index`` others. None ends the scan."""
        with self._lock:
            if index < len(self._parts):
                return self._parts[index]
            self._has_ended_scan = True
            return None

    def cover(self, execution: Execution, gaps: Iterable[Gaps]) -> None:
        """Add a part with the records that may have replaced those of the gaps. Raises ``TopicChangedError``."""
        with self._lock:
            uncovered = set(gaps) - self._covered
            if not uncovered:
                return
            added = execution.request(execution.cluster.snapshot_after(self._parts[-1]))
            has_grown = any(added.ranges[partition] for partition, _, _ in uncovered)
            if has_grown and self._extensions >= EXTENSIONS_MAX:
                raise TopicChangedError(added.topic, "it was compacted faster than it was read")
            self._covered |= uncovered
            if not has_grown:
                return
            # All partitions move, so that a transaction stays whole.
            self._parts.append(added)
            self._extensions += 1
            if self._has_ended_scan and execution.is_repeatable:
                raise CompactedError(added.topic, "it may have been compacted between two scans")
