"""How many records one fetch may acquire, so that a burst reaches all members.

Java and librdkafka ask for 500 records, and get whole batches. The first of 20 idle workers would take all of 200 jobs.
So a fetch gets at most an equal share of the unfinished records, or as many as the member has just shown to handle in
a moment, which keeps the fetches of fast members large (docs/design/coordinators.md#fair-delivery).
"""

from math import inf
from typing import Final

MOMENT_MS: Final = 250
PACE_VALID_MS: Final = 1000
"""The next burst may have slower jobs."""


def equal_share(backlog: int, locks_max: int, members: int) -> float:
    """Return a member's share of one partition. ``backlog`` includes the locked records.

    Examples: 20 members get 10 each of 200 records, and 100 each of a million if 2,000 can be locked.
    """
    if members <= 1 and backlog:
        return inf
    return min(backlog, locks_max) / max(1, members)


class Pace:
    """How quickly a member has acknowledged its last delivery."""

    def __init__(self) -> None:
        self._delivered_ms = 0
        self._acknowledged_ms = 0
        self._acknowledged = 0

    def record_delivery(self, now_ms: int) -> None:
        self._delivered_ms = now_ms
        self._acknowledged = 0

    def record_acknowledged(self, count: int, now_ms: int) -> None:
        self._acknowledged_ms = now_ms
        self._acknowledged += count

    def quick_count(self, now_ms: int) -> int:
        """Return the number of records that the member is known to handle in ``MOMENT_MS``."""
        if now_ms - self._acknowledged_ms > PACE_VALID_MS:
            return 0
        return self._acknowledged * MOMENT_MS // max(1, self._acknowledged_ms - self._delivered_ms)
