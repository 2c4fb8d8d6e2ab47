"""Limits that one user cannot exhaust for the others. Without authentication there is one user, None."""

import asyncio
from collections import Counter, deque
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar
from typing import Final

from ottla.services.http_errors import HttpError

CURRENT_USER: Final[ContextVar[str | None]] = ContextVar("user", default=None)
"""The user of the request that is being served."""
REQUESTS_MAX: Final = 1000
"""The users of one process share so many concurrent requests: as many as its server has connections."""


def is_within_share(held: int, total: int, limit: int) -> bool:
    """Return True if a user with ``held`` of the ``total`` places in use may take another one.

    A user never holds more places than are free: one user gets half of the limit, a second one half of the rest.
    """
    return held < limit - total


class RequestShares:
    """The requests that the users of one process have in progress. A streamed response counts until its end."""

    def __init__(self) -> None:
        self._held: Counter[str | None] = Counter()
        self._total = 0

    @contextmanager
    def request(self, user: str | None) -> Iterator[None]:
        """Serve a request as ``CURRENT_USER``. Raises ``HttpError`` 429 beyond the user's share."""
        held = self._held[user]
        if not is_within_share(held, self._total, REQUESTS_MAX):
            rest = f"the rest of the server's {REQUESTS_MAX} is kept for other users"
            raise HttpError(429, f"this user has {held} requests in progress, and {rest}")
        self._held[user] += 1
        self._total += 1
        token = CURRENT_USER.set(user)
        try:
            yield
        finally:
            CURRENT_USER.reset(token)
            self._total -= 1
            self._held[user] -= 1
            if not self._held[user]:
                del self._held[user]


class FairSlots:
    """A semaphore at which users take turns, so a request waits for at most one request of each other user.

    A user holds at most ``user_max`` slots. After ``turn_seconds`` a slot counts only towards that limit: its holder
    continues, and other users no longer wait for it. Neither applies to None, which has no other users.
    """

    def __init__(self, count: int = 1, *, user_max: int | None = None, turn_seconds: float | None = None) -> None:
        self._count = count
        self._user_max = user_max or count
        self._turn_seconds = turn_seconds
        self._held: Counter[str | None] = Counter()
        self._overdue: set[asyncio.Future[None]] = set()
        self._waiting: dict[str | None, deque[asyncio.Future[None]]] = {}
        """In the order of their turns."""

    @asynccontextmanager
    async def slot(self, user: str | None) -> AsyncIterator[None]:
        loop = asyncio.get_running_loop()
        granted = loop.create_future()
        self._waiting.setdefault(user, deque()).append(granted)
        self._grant()
        turn: asyncio.TimerHandle | None = None
        try:
            await granted
            if user is not None and self._turn_seconds is not None:
                turn = loop.call_later(self._turn_seconds, self._end_turn, granted)
            yield
        finally:
            if turn is not None:
                turn.cancel()
            self._overdue.discard(granted)
            if not granted.cancelled():
                self._release(user)

    def _end_turn(self, granted: asyncio.Future[None]) -> None:
        self._overdue.add(granted)
        self._grant()

    def _release(self, user: str | None) -> None:
        self._held -= Counter([user])
        if user in self._waiting:
            self._waiting[user] = self._waiting.pop(user)
        self._grant()

    def _grant(self) -> None:
        while self._held.total() - len(self._overdue) < self._count:
            users = [user for user in self._waiting if user is None or self._held[user] < self._user_max]
            if not users:
                return
            user = min(users, key=self._held.__getitem__)
            queue = self._waiting.pop(user)
            granted = queue.popleft()
            if queue:
                self._waiting[user] = queue
            if not granted.cancelled():
                self._held[user] += 1
                granted.set_result(None)
