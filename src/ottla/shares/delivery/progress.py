"""For how long the members of a share partition have had a backlog without completing a record."""

from collections.abc import Collection
from typing import Final

from ottla.shares.delivery.acknowledgements import AcknowledgeType

_COMPLETING: Final = frozenset((AcknowledgeType.ACCEPT, AcknowledgeType.REJECT))
"""A gap is not: with it, Ottla's worker ends a job that it has stored for a retry."""
DEFAULT_LOCK_MS: Final = 30_000


class ProgressClock:
    """Runs from the first moment at which a backlog is seen, and starts again with each completed record."""

    def __init__(self) -> None:
        self.members: set[str] = set()
        """Those that fetch from the partition."""
        self.completed_ms: int | None = None
        """When a record was last completed."""
        self._since_ms: int | None = None

    def record_fetch(self, member_id: str) -> None:
        self.members.add(member_id)

    def record_leave(self, member_id: str) -> None:
        self.members.discard(member_id)
        if not self.members:
            self._since_ms = None

    def record_acknowledgement(self, kinds: Collection[AcknowledgeType], now_ms: int) -> None:
        """A renewal is no progress: a handler that hangs renews its lock, and so does a worker during an outage."""
        if not _COMPLETING.isdisjoint(kinds):
            self.completed_ms = now_ms
            self._since_ms = None

    def observe(self, now_ms: int, *, has_backlog: bool) -> int | None:
        """Return the milliseconds without progress, or None if there is no backlog or no member."""
        if not (has_backlog and self.members):
            self._since_ms = None
            return None
        if self._since_ms is None:
            self._since_ms = now_ms
        return now_ms - self._since_ms


def may_be_long_job(waited_ms: int, lock_duration_ms: int) -> bool:
    """Return True if a member that holds a lock may still be working.

    A group that raises the lock duration expects jobs of that length, and they need no renewal.
    """
    return lock_duration_ms > DEFAULT_LOCK_MS and waited_ms < lock_duration_ms
