"""Tell a slow upload from one that will never end.

``obstore`` does not reveal how much of a request it has sent, and its timeouts also count the time of sending. So an
upload has none of them. Instead the watchdog ends it for one of two reasons:

1. The bucket is frozen or cut off: it does not answer a small second request either.
2. Only this request hangs: it has lasted longer than the slowest link would take. The next attempt for that object
   gets twice the time, so an upload finishes on any link.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import suppress
from typing import Any, Final

from ottla.runtime.object_store import ObjectStoreError
from ottla.runtime.supervisor import Supervisor

SLOWEST_BYTES_PER_SECOND: Final = 16 * 1024
"""The share of one request when twenty have a link of 2.6 Mbit/s."""
_PROBES_PER_TIMEOUT: Final = 10
_OVERDUE_NAMES_MAX: Final = 1000


class Progress:
    """The time for which an upload has waited for the bucket."""

    def __init__(self) -> None:
        self._now = asyncio.get_running_loop().time
        self._waiting_since: float | None = self._now()

    @property
    def waited_seconds(self) -> float:
        return 0 if self._waiting_since is None else self._now() - self._waiting_since

    async def track(self, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        """Yield the chunks of a multipart upload. The client takes one only when an earlier part has arrived.

        The time that ``chunks`` takes, for a quota for example, does not count.
        """
        while True:
            self._waiting_since = None
            chunk = await anext(chunks, None)
            self._waiting_since = self._now()
            if chunk is None:
                return
            yield chunk


class UploadWatchdog:
    """Watches the uploads to one bucket. ``probe`` sends a small request about the object of that name."""

    def __init__(self, probe: Callable[[str], Awaitable[object]], timeout_seconds: float) -> None:
        self._probe = probe
        self._timeout_seconds = timeout_seconds
        self._overdue: dict[str, int] = {}
        """For each object, the number of attempts that were ended for the second reason."""

    async def run[T](self, name: str, request_bytes: int, send: Callable[[Progress], Coroutine[Any, Any, T]]) -> T:
        """Return the result of an upload whose requests have at most ``request_bytes`` each.

        Raises its error, or a retriable ``ObjectStoreError`` after cancelling it.
        """
        progress = Progress()
        tasks = Supervisor(log_failure=False)
        upload = tasks.spawn(send(progress), name="upload")
        watch = tasks.spawn(self._wait_until_stalled(name, request_bytes, progress), name="upload watchdog")
        try:
            await asyncio.wait([upload, watch], return_when=asyncio.FIRST_COMPLETED)
        finally:
            await tasks.stop()
        if upload.cancelled():
            raise ObjectStoreError(watch.result(), retriable=True)
        result: T = upload.result()
        self._overdue.pop(name, None)
        return result

    async def _wait_until_stalled(self, name: str, request_bytes: int, progress: Progress) -> str:
        """Return the reason to end an upload, as soon as there is one."""
        timeout = self._timeout_seconds
        attempts = self._overdue.get(name, 0)
        allowed_seconds = (timeout + request_bytes / SLOWEST_BYTES_PER_SECOND) * 2**attempts
        while True:
            await asyncio.sleep(timeout / 2)
            if progress.waited_seconds < timeout / 2:
                continue
            is_answered = await self._is_answered(name)
            # A part may have arrived during the probe.
            if not is_answered and progress.waited_seconds >= timeout:
                return f"the upload timed out: the bucket has not answered for {progress.waited_seconds:.0f} s"
            if progress.waited_seconds >= allowed_seconds:
                self._note_overdue(name, attempts + 1)
                return f"the upload timed out after {progress.waited_seconds:.0f} s; a retry gets twice the time"

    async def _is_answered(self, name: str) -> bool:
        """Return True if the bucket answers a probe within the timeout, even if it refuses it."""
        with suppress(TimeoutError):
            async with asyncio.timeout(self._timeout_seconds):
                while True:
                    try:
                        await self._probe(name)
                    except ObjectStoreError as error:
                        if error.retriable:
                            await asyncio.sleep(self._timeout_seconds / _PROBES_PER_TIMEOUT)
                            continue
                    return True
        return False

    def _note_overdue(self, name: str, attempts: int) -> None:
        self._overdue[name] = attempts
        if len(self._overdue) > _OVERDUE_NAMES_MAX:
            del self._overdue[next(iter(self._overdue))]
