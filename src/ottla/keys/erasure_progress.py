"""How far one replica has applied the erasures of its log (docs/design/storage.md#erasure).

::

    request            half of the deadline            deadline
       |-- remove the records --|-- remove the tombstone --|-- overdue -->

Progress is not stored. After a start or a truncation, every erasure is compared with the key index again.
"""

from collections.abc import Collection
from typing import Final, NamedTuple

from ottla.keys.erasure import Erasures
from ottla.keys.erasure_request import Erasure

NEVER: Final = -1


class Round(NamedTuple):
    """Erasures whose records must be gone, as must the tombstones below ``tombstones_below``."""

    erasures: list[Erasure]
    tombstones_below: int

    def end_of(self, erasure: Erasure) -> int:
        """Return the offset below which the key must have no record."""
        return erasure.offset + 1 if erasure.offset < self.tombstones_below else erasure.offset


class ErasureProgress:
    """``erasures`` may grow at its end. ``deadline_ms`` is the topic's ``ottla.erasure.deadline.ms``."""

    def __init__(self, erasures: Erasures, deadline_ms: int, now_ms: int) -> None:
        self.erasures = erasures
        self.deadline_ms = deadline_ms
        self.records_below = 0
        """The erasures below this offset have left no record but their tombstones."""
        self.complete_below = 0
        self._started_ms = now_ms
        self._behind_since_ms: int | None = None
        self._in_sync_ms: dict[int, int] = {}
        """When each replica was last seen in the ISR."""

    @property
    def unfinished(self) -> list[Erasure]:
        return self.erasures.in_order[self.erasures.count_below(self.complete_below) :]

    @property
    def has_records(self) -> bool:
        return bool(self.erasures) and self.erasures.in_order[-1].offset >= self.records_below

    def due_ms(self, erasure: Erasure) -> int:
        return erasure.timestamp + self.deadline_ms

    def keeps_tombstone(self, erasure: Erasure, now_ms: int) -> bool:
        return now_ms < erasure.timestamp + self.deadline_ms // 2

    def next_round(self, now_ms: int, *, high_watermark: int, last_stable_offset: int) -> Round | None:
        """Return the work that may be done now.

        A marker above the high watermark may still be truncated. A tombstone at the last stable offset or above has not
        reached the consumers with ``read_committed``.
        """
        committed = [erasure for erasure in self.unfinished if erasure.offset + 1 < high_watermark]
        tombstones_below = self.complete_below
        for erasure in committed:
            if self.keeps_tombstone(erasure, now_ms) or erasure.offset >= last_stable_offset:
                break
            tombstones_below = erasure.offset + 1
        due = [erasure for erasure in committed if not tombstones_below <= erasure.offset < self.records_below]
        return Round(due, tombstones_below) if due else None

    def record_done(self, done: Round) -> None:
        self.records_below = max(self.records_below, done.erasures[-1].offset + 1)
        if done.tombstones_below > self.complete_below:
            self.complete_below = done.tombstones_below
            self._behind_since_ms = None

    def record_time(self, now_ms: int, isr: Collection[int]) -> None:
        self._in_sync_ms |= dict.fromkeys(isr, now_ms)
        if self._behind_since_ms is None and self.unfinished:
            self._behind_since_ms = now_ms

    def overdue_ms(self, now_ms: int) -> int:
        """Return for how long the oldest unfinished erasure is late. Only the time counts for which it was known here:
        a replica that has just started or joined finds erasures that are years old."""
        if not (unfinished := self.unfinished) or self._behind_since_ms is None:
            return 0
        return max(now_ms - max(self.due_ms(unfinished[0]), self._behind_since_ms), 0)

    def first_unconfirmed(self, replica: int) -> Erasure | None:
        """Return the first erasure that another replica may not have finished, if it cannot be asked.

        One that was in sync at the deadline had the marker, and reported by itself if it was late.
        """
        seen_ms = self._in_sync_ms.get(replica, NEVER)
        first = None
        for erasure in reversed(self.erasures.in_order):
            if self.due_ms(erasure) <= seen_ms:
                break
            first = erasure
        return first

    def unconfirmed_ms(self, erasure: Erasure, now_ms: int) -> int:
        """Return ``overdue_ms`` for the result of ``first_unconfirmed``."""
        return max(now_ms - max(self.due_ms(erasure), self._started_ms), 0)
