"""The rule by which a controller tells a crashed broker from one that is slow, paused or cut off.

A controller keeps an idle connection to each unfenced broker. The broker has crashed if all of this holds:

1. Its address has accepted that connection in the present broker epoch, and the connection ended less than a session
   timeout ago. An address that was never reachable, or has been refusing for long, proves nothing.
2. The same address refuses ``REFUSALS`` new connections in a row.
3. At each refusal, the broker has no open connection to the active controller.

Refusals are counted, not timed, so that a controller that stalls does not take its own delay for a broker's silence.
See docs/design/replication.md#crashes.
"""

from collections.abc import Set as AbstractSet
from enum import Enum, auto
from typing import Final

from ottla.model.backoff import backoff_delay

REFUSALS: Final = 5
PROBE_INTERVAL_MS: Final = 50
"""With ``REFUSALS``, this leaves a live broker 200 ms to connect again, or to find a new controller."""
BACKOFF_MS_MAX: Final = 5000
SHORT_LIVED_MS: Final = 1000


class Channel(Enum):
    """The purpose of a connection from a broker to the controller."""

    HEARTBEAT = auto()
    METADATA_FETCH = auto()
    REGISTRATION = auto()


def shows_life(channels: AbstractSet[Channel]) -> bool:
    """Return True if these open connections of a broker id belong to its registered process.

    A broker registers and sends heartbeats on one connection. So a registration without heartbeats comes from a
    restarted process, and the metadata fetches are those of that process too.
    """
    return Channel.HEARTBEAT in channels or channels == {Channel.METADATA_FETCH}


class CrashEvidence:
    """The outcomes of a controller's connections to one broker epoch."""

    def __init__(self, session_timeout_ms: int) -> None:
        self._session_timeout_ms = session_timeout_ms
        self._suspect_until_ms: int | None = None
        self._refusals = 0
        self._retries = 0

    def is_suspect(self, now_ms: int) -> bool:
        """Return True if a connection ended so recently that a refusal counts."""
        return self._suspect_until_ms is not None and now_ms < self._suspect_until_ms

    def record_closed(self, *, opened_ms: int, now_ms: int) -> int:
        """Record the end of an accepted connection. Return the milliseconds until the next attempt.

        The backoff grows while connections are short-lived, as behind a proxy that has no backend.
        """
        self._suspect_until_ms = now_ms + self._session_timeout_ms
        self._refusals = 0
        if now_ms - opened_ms >= SHORT_LIVED_MS:
            self._retries = 0
        return self._back_off()

    def record_failure(self, now_ms: int, *, refused: bool, channels: AbstractSet[Channel] | None) -> int:
        """Record a failed attempt to connect. Return the milliseconds until the next one.

        ``channels`` are the broker's open connections to this controller, or None if this controller is not active.
        """
        if not self.is_suspect(now_ms):
            self._refusals = 0
            return self._back_off()
        counts = refused and channels is not None and not shows_life(channels)
        self._refusals = self._refusals + 1 if counts else 0
        return PROBE_INTERVAL_MS

    @property
    def has_crashed(self) -> bool:
        return self._refusals >= REFUSALS

    def _back_off(self) -> int:
        """Return the next delay. The first retry has none."""
        self._retries += 1
        if self._retries == 1:
            return 0
        return backoff_delay(self._retries - 2, initial=PROBE_INTERVAL_MS, longest=BACKOFF_MS_MAX)
