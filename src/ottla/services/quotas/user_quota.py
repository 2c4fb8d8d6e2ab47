"""A user's byte rates, as they apply to one job or one request of a service."""

import asyncio
from collections.abc import Awaitable, Callable
from math import inf
from time import monotonic
from typing import Final

from ottla.security.quotas.accounts import Account
from ottla.security.quotas.keys import CONSUMER_BYTE_RATE, PRODUCER_BYTE_RATE
from ottla.services.http_errors import HttpError
from ottla.services.quotas.meter import REPORT_SECONDS, Allowance, Meter, Usage

READS: Final = (CONSUMER_BYTE_RATE,)
WRITES: Final = (PRODUCER_BYTE_RATE,)
THROTTLED_SECONDS: Final = 5.0
"""How long after a pause a job still counts as throttled, so that its status does not flap."""
REQUEST_WAIT_SECONDS: Final = 20.0
"""How long a request without a streamed response waits for its quota. Clients wait for the response only so long."""


class UserQuota:
    """``keys`` are the quotas that pause the job. ``find`` returns the user's present account for a key."""

    def __init__(
        self, user: str | None, keys: tuple[str, ...], find: Callable[[str], Awaitable[Account | None]]
    ) -> None:
        self.user = user
        """None for work without a known user, which is not limited."""
        self._keys = keys if user is not None else ()
        self._find = find
        self._resume_at: dict[Account, float] = {}
        self._limited_by: Account | None = None
        self._throttled_until = -inf

    @property
    def throttled(self) -> str | None:
        """Why the job has been paused recently, or None."""
        account = self._limited_by
        if account is None or monotonic() >= self._throttled_until:
            return None
        return f"throttled by the {account.key} of user {self.user}, {account.per_second:,.0f} bytes/s"

    async def settle(self, usage: Usage) -> Allowance:
        """Charge the bytes of the job, and return how it may continue."""
        accounts = [account for key in self._keys if (account := await self._find(key)) is not None]
        now = monotonic()
        sizes = {CONSUMER_BYTE_RATE: usage.read, PRODUCER_BYTE_RATE: usage.written}
        self._resume_at = {account: self._charge(account, sizes[account.key], now) for account in accounts}
        if self._limited_by not in accounts:
            self._limited_by = None
        if not accounts:
            return Allowance()
        slowest = max(accounts, key=self._resume_at.__getitem__)
        pause_seconds = max(0.0, self._resume_at[slowest] - now)
        if pause_seconds:
            self._limited_by = slowest
            self._throttled_until = now + pause_seconds + THROTTLED_SECONDS
        fetch_bytes_max = max(1, int(min(account.per_second for account in accounts)))
        return Allowance(fetch_bytes_max=fetch_bytes_max, pause_seconds=pause_seconds, throttled=self.throttled)

    def meter(self) -> Meter | None:
        """Return a meter for work in this process; None without a user."""
        return None if self.user is None else Meter(self.settle)

    async def admit(self) -> None:
        """Wait for the quota before a request acts. Raises ``HttpError`` 429 if that would take too long."""
        while self.user is not None and (seconds := (await self.settle(Usage())).pause_seconds):
            if seconds > REQUEST_WAIT_SECONDS:
                raise HttpError(429, f"{self.throttled}: retry in {seconds:.0f} s")
            await asyncio.sleep(min(seconds, REPORT_SECONDS))

    async def record(self, *, read: int = 0, written: int = 0) -> None:
        """Charge the bytes of a request that was admitted. They delay the user's next work."""
        if self.user is not None:
            await self.settle(Usage(read, written))

    def _charge(self, account: Account, size: int, now: float) -> float:
        if account not in self._resume_at:
            # The job has not known this quota, so its bytes do not count. It queues behind the user's other jobs.
            return account.charge(0, now)
        return account.charge(size, now) if size else self._resume_at[account]
