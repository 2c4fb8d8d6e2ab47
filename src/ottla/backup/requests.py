"""The requests to a backup's bucket. Retriable errors are retried; all others become a ``BackupError``."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from ottla.backup.errors import BackupError, DamageError, UnavailableError
from ottla.runtime.backoff import Backoff
from ottla.runtime.buckets.bucket import AsyncBucket
from ottla.runtime.object_store import (
    NotImplementedByStoreError,
    ObjectChangedError,
    ObjectNotFoundError,
    ObjectStoreError,
)

ATTEMPTS: Final = 8
"""How often each request is tried, in addition to the retries of the bucket's client."""


class Requests:
    def __init__(self, bucket: AsyncBucket) -> None:
        self.url = bucket.url
        self.refuses_conditions = False
        """True once the store has refused a conditional put, as Backblaze B2 does."""
        self._bucket = bucket

    async def names(self, prefix: str) -> Sequence[str]:
        return await self._retry(lambda: self._bucket.list_async(prefix))

    async def get(self, name: str, span: tuple[int, int] | None = None) -> memoryview:
        """Raises ``DamageError`` if the object is missing."""
        try:
            return await self._retry(lambda: self._bucket.get_async(name, span), expected=ObjectNotFoundError)
        except ObjectNotFoundError:
            raise DamageError(f"{self.url}/{name} is missing: it was pruned or deleted") from None

    async def put(self, name: str, data: bytes) -> None:
        await self._retry(lambda: self._bucket.put_async(name, data))

    async def create(self, name: str, data: bytes) -> None:
        """Put an object unless it exists. Only reading it tells whose it is.

        The store may ignore the condition, so each attempt looks for the object first.
        """

        async def attempt() -> None:
            try:
                await self._bucket.get_async(name)
            except ObjectNotFoundError:
                await self._put_if_absent(name, data)

        await self._retry(attempt)

    async def refuses_to_replace(self, name: str, data: bytes) -> bool:
        """Return True if a conditional put of an existing object fails as it should."""
        return not await self._retry(lambda: self._put_if_absent(name, data))

    async def delete(self, name: str) -> None:
        await self._retry(lambda: self._bucket.delete_async([name]))

    async def _put_if_absent(self, name: str, data: bytes) -> bool:
        """Put an object, with a condition if the store takes one. Return False if that has failed."""
        if not self.refuses_conditions:
            try:
                await self._bucket.create_async(name, data)
            except ObjectChangedError:
                return False
            except NotImplementedByStoreError:
                self.refuses_conditions = True
            else:
                return True
        await self._bucket.put_async(name, data)
        return True

    async def _retry[T](self, request: Callable[[], Awaitable[T]], *, expected: type[Exception] | None = None) -> T:
        backoff = Backoff(0.05, 2.0)
        attempts = 0
        while True:
            attempts += 1
            try:
                return await request()
            except ObjectStoreError as error:
                if type(error) is expected:
                    raise
                if not error.retriable:
                    raise BackupError(str(error), self._fix_of_refusal()) from None
                if attempts == ATTEMPTS:
                    raise UnavailableError(str(error), "check the object store and --endpoint.") from None
            await asyncio.sleep(backoff.next_seconds())

    def _fix_of_refusal(self) -> str:
        if self.url.startswith("file:"):
            return "check the directory's permissions and free space."
        return "check that the bucket exists, and this machine's credentials (environment variables or --store-option)."
