"""The memory that the requests in progress hold. A request that does not fit is refused before its body is read."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from ottla.services.http_errors import HttpError


class RequestBuffer:
    """Counts bytes by user. As in ``is_within_share``, a user never holds more than is free."""

    def __init__(self, limit: int) -> None:
        self.used = 0
        self._limit = limit
        self._held: Counter[str | None] = Counter()

    @contextmanager
    def lease(self, user: str | None) -> Iterator["Lease"]:
        """Yield the part of one request, which is returned after the block. Without authentication ``user`` is None."""
        lease = Lease(self, user)
        try:
            yield lease
        finally:
            lease.release(lease.size)

    def share(self, user: str | None) -> int:
        """Return the most that a user can hold."""
        return self._limit if user is None else self._limit // 2

    def check(self, user: str | None, size: int) -> None:
        """Raise ``HttpError`` 429 unless a user may take ``size`` more bytes now."""
        free = self._limit - self.used - size
        if free < (0 if user is None else self._held[user] + size):
            raise HttpError(429, "the proxy's request.buffer.bytes are in use; nothing was written, retry later")

    def add(self, user: str | None, size: int) -> None:
        self.used += size
        self._held[user] += size
        if not self._held[user]:
            del self._held[user]


class Lease:
    """The bytes of one request. They are taken as they arrive, so announcing a large body takes nothing from others."""

    def __init__(self, buffer: RequestBuffer, user: str | None) -> None:
        self.size = 0
        self._buffer = buffer
        self._user = user

    def check(self, size: int) -> None:
        """Raise ``HttpError`` if ``take`` would."""
        if self.size + size > self._buffer.share(self._user):
            raise HttpError(413, "the request needs more memory than request.buffer.bytes allows: send several")
        self._buffer.check(self._user, size)

    def take(self, size: int) -> None:
        """Raises ``HttpError`` 429, or 413 if no later attempt would fit."""
        self.check(size)
        self.size += size
        self._buffer.add(self._user, size)

    def release(self, size: int) -> None:
        self.size -= size
        self._buffer.add(self._user, -size)
