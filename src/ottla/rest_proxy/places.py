"""A limit on what readers keep open: consumer instances, or event streams."""

from collections import Counter

from ottla.services.http_errors import HttpError
from ottla.services.quotas.fairness import is_within_share
from ottla.settings.setting import Setting


class Places:
    """A user never holds more places than are free. Without authentication the only user, None, can hold all."""

    def __init__(self, what: str, setting: Setting, limit: int) -> None:
        self._what = what
        self._setting = setting
        self._limit = limit
        self._held: Counter[str | None] = Counter()

    @property
    def used(self) -> int:
        return self._held.total()

    def take(self, user: str | None) -> None:
        """Raises ``HttpError`` 429."""
        held = self._held[user]
        if self.used >= self._limit:
            raise HttpError(429, f"the proxy has {self._limit} {self._what}, which is its {self._setting.name}")
        if user is not None and not is_within_share(held, self.used, self._limit):
            rest = f"the rest of the proxy's {self._setting.name} is kept for other users"
            raise HttpError(429, f"this user has {held} {self._what}, and {rest}")
        self._held[user] += 1

    def release(self, user: str | None) -> None:
        self._held -= Counter([user])
