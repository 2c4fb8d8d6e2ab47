"""Download manifests, indexes and chunks of remote segments, verify their checksums, and cache them.

Requests for the same object share one download. The cache holds at most ``ottla.remote.storage.cache.bytes``, apart
from the downloads in progress; no reader depends on finding an entry there.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import Any, Final, cast

from ottla.broker.tiered.parts import ConcurrencyLimit, Quota, TieredParts
from ottla.records.crc import crc32c
from ottla.records.documents import decode_document
from ottla.runtime.garbage_collector import reuse_large_buffers
from ottla.runtime.object_store import ObjectNotFoundError, ObjectStoreError
from ottla.tiering.layout import Indexes, Manifest, SegmentKeys, parse_segment_key
from ottla.wire.codec import Gathered

BLOCK_CHUNKS: Final = 2
PARALLEL_BLOCKS_MIN: Final = 4
"""A read-ahead downloads blocks instead of single chunks if it is long enough for this many parallel requests."""
DAMAGED_MAX: Final = 20
ENTRY_OVERHEAD_BYTES: Final = 1024

type _Span = tuple[int, int]
type _Range = tuple[str, _Span | None]
"""The key of an object, and the start and end of its bytes or None for all."""


class DamagedObjectError(ObjectStoreError):
    """An object of a finished upload is missing, or its content is wrong."""


class Downloads:
    """The coroutines raise ``ObjectStoreError``."""

    def __init__(self, parts: TieredParts) -> None:
        self._parts = parts
        self._limit = ConcurrencyLimit(lambda: parts.config().downloads_max)
        self._quota = Quota(
            lambda: parts.config().download_bytes_per_second_max, parts.config().download_quota_window, parts.clock
        )
        self._running: dict[_Range, asyncio.Task[Any]] = {}
        self._cached: OrderedDict[_Range, tuple[object, int]] = OrderedDict()
        self.cached_bytes = 0
        self.downloaded_bytes = 0
        self._damaged: dict[_Range, str] = {}
        reuse_large_buffers()

    def damaged(self) -> list[str]:
        """Return the errors of the latest damaged objects, unless they were read without one or deleted since."""
        segments = ((parse_segment_key(key), message) for (key, _), message in self._damaged.items())
        metadata = self._parts.metadata
        messages = (
            message for (partition, segment), message in segments if metadata.get(partition).is_finished(segment)
        )
        return list(dict.fromkeys(messages))

    async def manifest(self, keys: SegmentKeys) -> Manifest:
        return await self._get((keys.manifest, None), partial(decode_document, kind=Manifest))

    async def indexes(self, keys: SegmentKeys, manifest: Manifest) -> Indexes:
        return await self._get((keys.indexes, None), partial(Indexes.split, manifest=manifest))

    async def read(self, keys: SegmentKeys, manifest: Manifest, start: int, end: int) -> Gathered:
        """Return the bytes ``[start, end)`` of a ``.log`` object, as far as it has them, without copying them."""
        parts = []
        for span in self.read_ahead(keys, manifest, start, end):
            data = await self._get((keys.log, span), partial(_verified, manifest, span))
            parts.append(data[max(0, start - span[0]) : end - span[0]])
        return Gathered(parts)

    def read_ahead(self, keys: SegmentKeys, manifest: Manifest, start: int, end: int) -> list[_Span]:
        """Begin to download the bytes ``[start, end)`` of a ``.log`` object. Return the ranges that have them."""
        spans = self._spans(keys, manifest, start, end)
        for span in spans:
            if (keys.log, span) not in self._cached:
                self._task((keys.log, span), partial(_verified, manifest, span))
        return spans

    def evict(self, keys: SegmentKeys, manifest: Manifest, start: int, end: int) -> None:
        """Remove the ranges of a ``.log`` object that end in ``(start, end]`` from the cache."""
        for span in self._spans(keys, manifest, start, end):
            if span[1] <= end and (keys.log, span) in self._cached:
                self.cached_bytes -= self._cached.pop((keys.log, span))[1]

    def _spans(self, keys: SegmentKeys, manifest: Manifest, start: int, end: int) -> list[_Span]:
        """Return the ranges that cover ``[start, end)``, preferring those that are cached or being downloaded."""
        chunk_bytes, block_bytes = manifest.chunk_bytes, manifest.chunk_bytes * BLOCK_CHUNKS
        in_blocks, spans = end - start >= PARALLEL_BLOCKS_MIN * block_bytes, []
        while start < min(end, manifest.size):
            span, block = _span(manifest, start, chunk_bytes), _span(manifest, start, block_bytes)
            if self._has((keys.log, block)) or (in_blocks and block[0] == span[0] and not self._has((keys.log, span))):
                span = block
            spans.append(span)
            start = span[1]
        return spans

    def _has(self, wanted: _Range) -> bool:
        return wanted in self._cached or wanted in self._running

    async def _get[T](self, wanted: _Range, parse: Callable[[memoryview], T]) -> T:
        if wanted in self._cached:
            self._cached.move_to_end(wanted)
            return cast("T", self._cached[wanted][0])
        outcome: T | ObjectStoreError = await asyncio.shield(self._task(wanted, parse))
        if isinstance(outcome, ObjectStoreError):
            raise type(outcome)(str(outcome), retriable=outcome.retriable)
        return outcome

    def _task(self, wanted: _Range, parse: Callable[[memoryview], object]) -> "asyncio.Task[Any]":
        if wanted not in self._running:
            self._running[wanted] = self._parts.supervisor.spawn(self._download(wanted, parse), name="download")
        return self._running[wanted]

    async def _download(self, wanted: _Range, parse: Callable[[memoryview], object]) -> object:
        """Return the content, or the error: the failure of a task would stop the node."""
        key, span = wanted
        bucket = self._parts.bucket
        try:
            async with self._limit.slot():
                await self._quota.spend(0 if span is None else span[1] - span[0])
                data = await bucket.get_async(key, span)
            self.downloaded_bytes += len(data)
            content = parse(data)
        except ObjectNotFoundError:
            return self._note_damaged(wanted, f"{bucket.url}/{key} is missing")
        except ValueError as error:
            return self._note_damaged(wanted, f"{bucket.url}/{key} is corrupt: {error}")
        except ObjectStoreError as error:
            return error.with_traceback(None)
        finally:
            del self._running[wanted]
        self._damaged.pop(wanted, None)
        self._cache(wanted, content, len(data) + ENTRY_OVERHEAD_BYTES)
        return content

    def _cache(self, wanted: _Range, content: object, size: int) -> None:
        self._cached[wanted] = content, size
        self.cached_bytes += size
        while self.cached_bytes > self._parts.config().cache_bytes:
            self.cached_bytes -= self._cached.popitem(last=False)[1][1]

    def _note_damaged(self, wanted: _Range, message: str) -> DamagedObjectError:
        self._damaged[wanted] = message
        if len(self._damaged) > DAMAGED_MAX:
            del self._damaged[next(iter(self._damaged))]
        return DamagedObjectError(message)


def _span(manifest: Manifest, position: int, size: int) -> _Span:
    start = position - position % size
    return start, min(start + size, manifest.size)


def _verified(manifest: Manifest, span: _Span, data: memoryview) -> memoryview:
    size = manifest.chunk_bytes
    for position in range(*span, size):
        if crc32c(data[position - span[0] :][:size]) != manifest.chunk_checksums[position // size]:
            raise ValueError(f"the chunk at position {position} has a wrong checksum")
    return data
