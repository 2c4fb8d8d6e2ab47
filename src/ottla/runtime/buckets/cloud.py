"""A bucket of Amazon S3 or Google Cloud Storage, or a container of Azure Blob Storage.

The asynchronous methods use no thread, so cancelling one ends its request.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Coroutine, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from threading import Thread
from typing import TYPE_CHECKING, Any, Final

from ottla.runtime.buckets.bucket import PART_BYTES, StoredObject, check_name, errors_at
from ottla.runtime.buckets.watchdog import Progress, UploadWatchdog
from ottla.runtime.object_store import (
    ObjectNotFoundError,
    ObjectRangeError,
    ObjectStoreError,
    StoreLocation,
    open_store,
    store_errors,
)

if TYPE_CHECKING:
    from obstore import ObjectMeta, PutResult

_PARTS_IN_FLIGHT: Final = 2
_SMALL_BYTES: Final = 16 * 1024
"""A body of this size is sent at once, so its put times out like any other request."""
_UNPARSABLE_KEY: Final = re.compile(r"contained empty path segment|illegal character sequence")
_CONTROL_CHARACTER: Final = re.compile(r"[\x00-\x1f\x7f]")


class CloudBucket:
    """Implements ``Bucket`` and ``AsyncBucket``."""

    def __init__(
        self, location: StoreLocation, *, part_bytes: int = PART_BYTES, conditional_writes: bool = True
    ) -> None:
        """Sends no request yet. Raises ``ValueError``, and ``ImportError`` without the extra ``objectstore``."""
        self.url = location.url.rstrip("/")
        self._location = location
        self._store = open_store(location)
        self._upload_store = open_store(location, for_uploads=True)
        self._watchdog = UploadWatchdog(self._probe, location.timeout_seconds)
        self._part_bytes = part_bytes
        self._conditional_writes = conditional_writes

    def list(self, directory: str) -> Iterator[StoredObject]:
        last = ""
        try:
            with self._request(directory, is_directory=True):
                for page in self._store.list(directory or None, chunk_size=1000):
                    for stored in map(_stored, page):
                        last = stored.name
                        yield stored
        except ObjectStoreError as error:
            if not _UNPARSABLE_KEY.search(str(error)):
                raise
            yield from self._list_any_keys(directory, last, error)

    def find(self, name: str) -> StoredObject | None:
        with suppress(ObjectNotFoundError), self._request(name):
            return _stored(self._store.head(name))
        return None

    def read(self, stored: StoredObject, start: int, end: int) -> bytes:
        if start >= end:
            return b""
        options: Any = {"range": (start, end)}
        if stored.etag:
            options["if_match"] = stored.etag
        with suppress(ObjectRangeError), self._request(stored.name):
            return bytes(self._store.get(stored.name, options=options).bytes())
        return b""

    def put(self, name: str, chunks: Iterable[bytes], size: int, tags: Mapping[str, str]) -> None:
        if size > self._part_bytes:
            _run_blocking(self._put_parts(name, _as_async(chunks), tags=dict(tags) or None))
        else:
            self._put_blocking(name, b"".join(chunks), tags=dict(tags) or None)

    def replace(self, name: str, data: bytes, previous: StoredObject | None) -> StoredObject:
        mode = _write_condition(previous) if self._conditional_writes else None
        result = self._put_blocking(name, data, mode=mode)
        return StoredObject(name, len(data), result["e_tag"], result["version"])

    def delete(self, name: str) -> None:
        with suppress(ObjectNotFoundError), self._request(name):
            self._store.delete(name)

    async def list_async(self, directory: str) -> Sequence[str]:
        with self._request(directory, is_directory=True):
            pages = self._store.list(directory or None, chunk_size=1000)
            return sorted([meta["path"] async for page in pages for meta in page])

    async def get_async(self, name: str, span: tuple[int, int] | None = None) -> memoryview:
        with suppress(ObjectRangeError), self._request(name):
            if span is None:
                response = await self._store.get_async(name)
                return memoryview(await response.bytes_async())
            start, end = span
            if start < end:
                return memoryview(await self._store.get_range_async(name, start=start, end=end))
        return memoryview(b"")

    async def put_async(self, name: str, data: bytes) -> None:
        await self._put_whole(name, data)

    async def create_async(self, name: str, data: bytes) -> None:
        await self._put_whole(name, data, mode="create")

    async def put_stream_async(self, name: str, chunks: AsyncIterator[bytes]) -> None:
        await self._put_parts(name, chunks)

    async def copy_async(self, source: str, target: str) -> None:
        # The bucket may be silent until it has copied a large object.
        with self._request(source):
            _check_key(target)
            await self._watchdog.run(target, self._part_bytes, lambda _: self._upload_store.copy_async(source, target))

    async def delete_async(self, names: Sequence[str]) -> None:
        # One by one: a bulk request fails as a whole on providers that report a missing object.
        for name in names:
            with suppress(ObjectNotFoundError), self._request(name):
                await self._store.delete_async(name)

    def close(self) -> None:
        pass

    def _put_blocking(self, name: str, data: bytes, **options: Any) -> "PutResult":
        if len(data) > _SMALL_BYTES:
            return _run_blocking(self._put_whole(name, data, **options))
        with self._request(name):
            return self._store.put(name, data, use_multipart=False, **options)

    async def _put_whole(self, name: str, data: bytes, **options: Any) -> "PutResult":
        with self._request(name):
            if len(data) <= _SMALL_BYTES:
                return await self._store.put_async(name, data, use_multipart=False, **options)
            return await self._watchdog.run(
                name, len(data), lambda _: self._upload_store.put_async(name, data, use_multipart=False, **options)
            )

    async def _put_parts(self, name: str, chunks: AsyncIterator[bytes], **options: Any) -> None:
        async def send(progress: Progress) -> None:
            await self._upload_store.put_async(
                name, progress.track(chunks), chunk_size=self._part_bytes, max_concurrency=_PARTS_IN_FLIGHT, **options
            )

        with self._request(name):
            await self._watchdog.run(name, self._part_bytes, send)

    async def _probe(self, name: str) -> None:
        with store_errors():
            await self._store.head_async(name)

    def _list_any_keys(self, directory: str, after: str, error: ObjectStoreError) -> Iterator[StoredObject]:
        """Continue a listing that has failed for a key which ``obstore`` cannot represent."""
        from ottla.runtime.buckets import s3_listing  # noqa: PLC0415 - rarely needed, and imports an XML parser

        key = s3_listing.access_key(self._location)
        if key is None:
            remedy = "rename or delete that object, or choose a directory without it; on S3, an access key also works"
            raise ObjectStoreError(f"{error}: {remedy}") from None
        with errors_at(self.url, directory):
            yield from s3_listing.list_objects(self._location, key, directory, after)

    @contextmanager
    def _request(self, name: str, *, is_directory: bool = False) -> Iterator[None]:
        """Check a name, and raise ``ObjectStoreError`` for the errors of the block."""
        with errors_at(self.url, name), store_errors():
            if name or not is_directory:
                _check_key(name)
            yield


def _run_blocking[T](upload: Coroutine[Any, Any, T]) -> T:
    """Return the result of an upload. ``obstore``'s blocking calls cannot be cancelled, so it gets an event loop."""
    outcome: Future[T] = Future()

    def run() -> None:
        try:
            outcome.set_result(asyncio.run(upload))
        except BaseException as error:
            outcome.set_exception(error)

    # The caller's thread may have a loop already. An executor's thread would delay the exit of the process.
    thread = Thread(target=run, name="upload", daemon=True)
    thread.start()
    thread.join()
    return outcome.result()


async def _as_async(chunks: Iterable[bytes]) -> AsyncIterator[bytes]:
    for chunk in chunks:
        yield chunk


def _check_key(name: str) -> None:
    check_name(name)
    if _CONTROL_CHARACTER.search(name):
        raise ObjectStoreError(f"the name {name!r} has a control character")


def _write_condition(previous: StoredObject | None) -> Any:
    """Return ``obstore``'s mode for a put that fails unless the object is ``previous``."""
    if previous is None:
        return "create"
    if previous.version:
        return {"e_tag": previous.etag, "version": previous.version}
    return {"e_tag": previous.etag}


def _stored(meta: "ObjectMeta") -> StoredObject:
    modified_ms = int(meta["last_modified"].timestamp() * 1000)
    return StoredObject(meta["path"], meta["size"], meta["e_tag"], meta["version"], modified_ms)
