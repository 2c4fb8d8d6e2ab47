"""The rule by which a leader that is cut off stops serving its clients (docs/design/replication.md#self-fencing).

A leader fences itself for a partition if all of this holds:

1. For a session timeout, no controller has confirmed that the broker is unfenced. A controller that is running has
   elected another leader by then.
2. The partition has followers in its maximal ISR. Without one, the controller has no replica to elect.
3. None of them has fetched the partition for ``follower_timeout_ms``. A follower that fetches knows of no other leader,
   so an outage of the controllers alone stops nothing.

It resumes when such a follower fetches steadily again, or when the controller has confirmed the broker for a whole
session. The first sign of either is not enough: it may be a fetch that the network has held up, or a heartbeat that is
answered before the metadata with the new leader arrives.

Time counts only while checks run on schedule, so a pause of this process is not taken for the silence of others.
The rule affects only availability: acks=all never depends on it.
"""

from typing import Final

from msgspec import Struct

from ottla.replication.leader import LeaderLedger

CHECK_INTERVAL_MS: Final = 500
COUNTED_MS_MAX: Final = 2 * CHECK_INTERVAL_MS
"""The most that the time between two checks counts for."""
FETCHES_TO_RESUME: Final = 3
"""The checks that must find a new fetch. One delayed fetch can show in two: when it arrives and when it is answered."""


def follower_timeout_ms(*, fetch_wait_ms_max: int, fetch_backoff_ms: int) -> int:
    """Return twice the longest regular time between two fetches of a follower."""
    return 2 * (fetch_wait_ms_max + fetch_backoff_ms)


class FollowerContact(Struct, kw_only=True):
    """What the checks have seen of the in-sync followers of one partition, in one leader epoch."""

    fetch_times_ms: tuple[int, ...]
    """Only compared with those of the next check, because they are from another clock."""
    heard_ms: int
    fetches: int = 0
    """The checks that have found a new fetch since the followers were last silent."""
    is_fenced: bool = False


class SelfFencingRule:
    """The contact of one broker with the controller. Times are counted milliseconds since its creation."""

    def __init__(self, *, session_timeout_ms: int, follower_timeout_ms: int) -> None:
        self._session_timeout_ms = session_timeout_ms
        self._follower_timeout_ms = follower_timeout_ms
        self._now_ms = 0
        self._confirmed_ms = 0
        self._confirmed_since_ms = -session_timeout_ms
        """The first confirmation after the last expired session."""

    def record_check(self, elapsed_ms: int) -> None:
        """Begin a check, ``elapsed_ms`` after the previous one."""
        self._now_ms += min(elapsed_ms, COUNTED_MS_MAX)

    def record_confirmation(self) -> None:
        """Record the answer to a heartbeat that says that this broker is not fenced."""
        if self._session_has_expired:
            self._confirmed_since_ms = self._now_ms
        self._confirmed_ms = self._now_ms

    @property
    def watches_followers(self) -> bool:
        """False while the controller answers on time. No partition is fenced then, and none needs a check."""
        is_overdue = self._now_ms - self._confirmed_ms > self._session_timeout_ms // 2
        return is_overdue or not self._is_confirmed_for_a_session

    def check(self, ledger: LeaderLedger, contact: FollowerContact | None) -> FollowerContact | None:
        """Return the new state of a partition, given that of the previous check. None: it has no in-sync follower."""
        fetch_times_ms = tuple(
            ledger.followers[node_id].last_fetch_ms for node_id in ledger.maximal_isr if node_id != ledger.node_id
        )
        if not fetch_times_ms:
            return None
        if contact is None:
            return FollowerContact(fetch_times_ms=fetch_times_ms, heard_ms=self._now_ms)
        if fetch_times_ms != contact.fetch_times_ms:
            contact.fetch_times_ms = fetch_times_ms
            contact.heard_ms = self._now_ms
            contact.fetches += 1
        if self._now_ms - contact.heard_ms >= self._follower_timeout_ms:
            contact.fetches = 0
            if self._session_has_expired:
                contact.is_fenced = True
        elif contact.fetches >= FETCHES_TO_RESUME:
            contact.is_fenced = False
        return contact

    @property
    def _session_has_expired(self) -> bool:
        return self._now_ms - self._confirmed_ms >= self._session_timeout_ms

    @property
    def _is_confirmed_for_a_session(self) -> bool:
        return self._confirmed_ms - self._confirmed_since_ms >= self._session_timeout_ms
