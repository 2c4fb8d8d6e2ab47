"""The byte rates of the work that services do for users. Times are in seconds.

An account is a queue: each job pauses until the account has repaid all bytes up to the job's own. So the jobs of one
user take turns, and together they keep to the quota however many they are.
"""

from typing import Final

from ottla.security.quotas.entities import Quotas, find_limit

BURST_SECONDS: Final = 10.0
"""An idle user may use so much of the quota at once, as with the default windows of a broker."""


class Account:
    """One user's use of one quota value."""

    def __init__(self, key: str, per_second: float) -> None:
        self.key = key
        self.per_second = per_second
        self._repaid_at = 0.0

    def charge(self, size: int, now: float) -> float:
        """Record bytes that were transferred. Return the time from which their job may continue."""
        self._repaid_at = max(self._repaid_at, now) + size / self.per_second
        return self._repaid_at - BURST_SECONDS


class Accounts:
    """The accounts of all users. Users never share one, not even under a quota for a client id."""

    def __init__(self) -> None:
        self._accounts: dict[tuple[str, str, str | None], Account] = {}

    def find(self, quotas: Quotas, key: str, *, user: str, client_id: str) -> Account | None:
        """Return the account for a quota, or None without one. A changed value starts a new account without debt."""
        limit = find_limit(quotas, key, user=user, client_id=client_id)
        if limit is None:
            return None
        _, scope_client_id = limit.scope
        name = key, user, scope_client_id
        account = self._accounts.get(name)
        if account is None or account.per_second != limit.value:
            account = self._accounts[name] = Account(key, limit.value)
        return account
