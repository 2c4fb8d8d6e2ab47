"""The sessions of single sign-on, which hold the users' tokens in memory.

A token is refreshed when it is asked for, by a request or by one of the user's clients. So the clients outlive a token,
and a session that is not used sends nothing to the provider.
"""

import threading
from collections import Counter
from collections.abc import Callable
from time import monotonic
from typing import Final

from msgspec import Struct

from ottla.client import AuthenticationError, ErrorCode
from ottla.console.sso.discovery import ProviderError, ProviderUnavailable
from ottla.runtime.logging import get_logger

log = get_logger(__name__)

SESSIONS_MAX: Final = 1000
REFRESH_AT: Final = 0.7
"""The fraction of a token's lifetime after which it is refreshed: before a Kafka client renews its connection."""
RETRY_SECONDS: Final = 3.0
"""Between two refreshes while the provider is not available."""


class Tokens(Struct, frozen=True, kw_only=True):
    """``issued_at`` is monotonic time, so the provider's clock does not matter."""

    access: str
    refresh: str | None
    issued_at: float
    lifetime_seconds: float

    def __repr__(self) -> str:
        return "Tokens(...)"

    @property
    def expires_at(self) -> float:
        return self.issued_at + self.lifetime_seconds

    @property
    def refresh_at(self) -> float:
        return self.issued_at + self.lifetime_seconds * REFRESH_AT


class Session:
    """One login of one user. Several threads may use it."""

    def __init__(
        self, tokens: Tokens, refresh: Callable[[str], Tokens], *, name: str, principal: str | None, seconds_max: float
    ) -> None:
        self.name, self.principal = name, principal
        self.used_at = monotonic()
        self._tokens = tokens
        self._refresh = refresh
        self._ends_at = monotonic() + seconds_max
        self._refresh_at = tokens.refresh_at
        self._outage = "the identity provider is not available"
        self._lock = threading.Lock()

    @property
    def has_ended(self) -> bool:
        now = monotonic()
        return now >= self._ends_at or (self._tokens.refresh is None and now >= self._tokens.expires_at)

    def end(self) -> str | None:
        """End the session, and return its refresh token."""
        self._ends_at = -float("inf")
        return self._tokens.refresh

    def cached(self) -> str | None:
        """Return the access token unless ``token`` has to be called. This never blocks."""
        tokens = self._tokens
        # While another thread refreshes the token, it is used until it expires.
        due_at = tokens.expires_at if self._lock.locked() else min(self._refresh_at, tokens.expires_at)
        is_due = tokens.refresh is not None and monotonic() >= due_at
        return None if is_due or self.has_ended else tokens.access

    def token(self) -> str:
        """Return a valid access token. Blocking.

        Raises ``AuthenticationError`` once the session has ended, and ``ConnectionError`` if the token has expired
        during an outage of the provider, which does not end the session.
        """
        # A provider that rotates refresh tokens ends the session if one is used twice, so one thread refreshes. The
        # others wait for it only if they have no valid token.
        if self._lock.acquire(blocking=monotonic() >= self._tokens.expires_at):
            try:
                self._refresh_if_due()
            finally:
                self._lock.release()
        tokens = self._tokens
        if self.has_ended:
            raise AuthenticationError(ErrorCode.SASL_AUTHENTICATION_FAILED, "the session has ended")
        if monotonic() >= tokens.expires_at:
            raise ConnectionError(f"the session's token cannot be refreshed: {self._outage}")
        return tokens.access

    def _refresh_if_due(self) -> None:
        if self.has_ended or self._tokens.refresh is None or monotonic() < self._refresh_at:
            return
        try:
            self._tokens = self._refresh(self._tokens.refresh)
            self._refresh_at = self._tokens.refresh_at
        except ProviderUnavailable as error:
            log.warning("token not refreshed", principal=self.principal, reason=error)
            self._outage, self._refresh_at = str(error), monotonic() + RETRY_SECONDS
        except ProviderError as error:
            log.warning("token not refreshed; the session ends", principal=self.principal, reason=error)
            self.end()


class Sessions:
    """The sessions of one console, by a digest of the browser's credentials. Use it on one event loop."""

    def __init__(self) -> None:
        self._by_key: dict[str, Session] = {}

    def add(self, key: str, session: Session) -> None:
        """At the limit, the least recent session of the users that would have the most ends."""
        sessions = self._by_key
        for ended in [known for known, other in sessions.items() if other.has_ended]:
            self.remove(ended)
        if len(sessions) >= SESSIONS_MAX:
            counts = Counter([session.principal, *(other.principal for other in sessions.values())])
            self.remove(min(sessions, key=lambda known: (-counts[sessions[known].principal], sessions[known].used_at)))
        sessions[key] = session

    def find(self, key: str) -> Session | None:
        """Return a session that has not ended."""
        session = self._by_key.get(key)
        if session is None or session.has_ended:
            self.remove(key)
            return None
        session.used_at = monotonic()
        return session

    def remove(self, key: str) -> None:
        """End a session. Its clients get no further token, and are stopped later like any that are idle."""
        if (session := self._by_key.pop(key, None)) is not None:
            session.end()
