"""Packs batches into chunks, uploads those, and appends the entries that refer to them.

A chunk is stored until none of its slices is needed. So topics with different retention do not share chunks: a
compacted topic would keep the expired records of all others.

After an error or a conflict the writer must be closed and replaced.
"""

import asyncio
import secrets
import time
from typing import Final

from msgspec import Struct

from ottla.backup.create.batches import Batches
from ottla.backup.create.copies import Copies
from ottla.backup.layout import Entry, LogCopy, Point, Slice, TopicSelection, part_id
from ottla.backup.store import BackupStore
from ottla.backup.topic_selection import ALL_TOPICS
from ottla.records.crc import crc32c
from ottla.runtime.supervisor import Supervisor

CHUNK_BYTES: Final = 8 * 1024 * 1024
UPLOADS_IN_FLIGHT: Final = 4
ENTRY_SLICES_MAX: Final = 20_000
FIRST_CHECKPOINT_SECONDS: Final = 2.0
CHECKPOINT_SECONDS_MAX: Final = 16.0
_VIEW_BYTES_MIN: Final = 2 * 1024 * 1024
"""Smaller parts are copied, because a view keeps its whole fetch response in memory."""


class ConflictError(Exception):
    """Another writer has appended an entry."""


class _OpenSlice(Struct, kw_only=True):
    start_offset: int
    end_offset: int
    parts: list[bytes | memoryview] = []
    size: int = 0
    crc: int = 0
    compacted_below: int = 0


class _OpenChunk(Struct):
    slices: dict[int, _OpenSlice] = {}
    """The open slice of each log id."""
    size: int = 0


class Writer:
    def __init__(
        self,
        store: BackupStore,
        cluster_id: str,
        newest: Entry | None,
        newest_point: Point | None,
        selection: TopicSelection = ALL_TOPICS,
    ) -> None:
        self.newest_point = newest_point
        self.newest_moment_ms = 0 if newest is None else newest.newest_moment_ms
        self._store = store
        self._cluster_id = cluster_id
        self._selection = selection
        self._number = 1 if newest is None else newest.number + 1
        self._previous_id = "" if newest is None else newest.entry_id
        self._chunks: dict[str, _OpenChunk] = {}
        """The open chunk for each ``TopicSettings.retention``."""
        self._chunk_count = 0
        self._slices: list[Slice] = []
        self._supervisor = Supervisor(log_failure=False)
        self._uploads: set[asyncio.Task[None]] = set()
        self._checkpoint_seconds = FIRST_CHECKPOINT_SECONDS
        self._unsaved_since: float | None = None

    @property
    def needs_checkpoint(self) -> bool:
        """True if it is time for an entry, so that a killed run does not have to repeat much."""
        if self._unsaved_since is None:
            return False
        is_due = time.monotonic() - self._unsaved_since >= self._checkpoint_seconds
        return is_due or len(self._slices) >= ENTRY_SLICES_MAX

    def add(self, log: LogCopy, batches: Batches, retention: str, high_watermark: int) -> bool:
        """Add the batches that follow the end of a copy. Return True if they begin a new slice."""
        data = batches.data
        while self._chunks and sum(chunk.size for chunk in self._chunks.values()) + len(data) > CHUNK_BYTES:
            self._upload(max(self._chunks, key=lambda key: self._chunks[key].size))
        if self._unsaved_since is None:
            self._unsaved_since = time.monotonic()
        chunk = self._chunks.setdefault(retention, _OpenChunk())
        open_slice = chunk.slices.get(log.log_id)
        if open_slice is not None and open_slice.end_offset != log.end_offset:
            # The topic's retention has changed and changed back, so the batches in between are in another chunk.
            self._upload(retention)
            return self.add(log, batches, retention, high_watermark)
        is_new_slice = open_slice is None
        if open_slice is None:
            open_slice = chunk.slices[log.log_id] = _OpenSlice(start_offset=log.end_offset, end_offset=log.end_offset)
        open_slice.parts.append(data if len(data) >= _VIEW_BYTES_MIN else bytes(data))
        open_slice.end_offset = batches.end_offset
        open_slice.size += len(data)
        open_slice.crc = crc32c(data, open_slice.crc)
        if batches.has_holes:
            open_slice.compacted_below = max(open_slice.compacted_below, high_watermark)
        chunk.size += len(data)
        return is_new_slice

    async def wait_for_room(self) -> None:
        """Wait until another upload may begin. Raises the error of a failed one."""
        await self._wait_for_uploads(UPLOADS_IN_FLIGHT - 1)

    async def append_entry(self, copies: Copies, point: Point | None = None) -> Entry:
        """Upload everything, and then write its entry. Nothing may be added meanwhile. Raises ``ConflictError``."""
        for retention in list(self._chunks):
            self._upload(retention)
        await self._wait_for_uploads(0)
        entry = Entry(
            version=1 if self._selection == ALL_TOPICS else 2,
            number=self._number,
            entry_id=secrets.token_hex(8),
            previous_id=self._previous_id,
            cluster_id=self._cluster_id,
            is_base=self._number == 1,
            slices=tuple(self._slices),
            selection=self._selection,
            point=point,
            logs=tuple(copies.logs.values()),
            next_log_id=copies.next_log_id,
            newest_moment_ms=self.newest_moment_ms if point is None else point.moment_ms,
        )
        if not await self._store.append_entry(entry):
            raise ConflictError
        self.newest_moment_ms = entry.newest_moment_ms
        self.newest_point = point or self.newest_point
        self._number += 1
        self._previous_id = entry.entry_id
        self._chunk_count = 0
        self._slices.clear()
        self._unsaved_since = None
        self._checkpoint_seconds = min(2 * self._checkpoint_seconds, CHECKPOINT_SECONDS_MAX)
        return entry

    async def close(self) -> None:
        await self._supervisor.stop()

    def _upload(self, retention: str) -> None:
        chunk = self._chunks.pop(retention)
        # Names sort in the order of writing, and differ from those of any other writer.
        name = part_id(self._number, self._chunk_count.to_bytes(3, "big") + secrets.token_bytes(5))
        self._chunk_count += 1
        position = 0
        for log_id, open_slice in chunk.slices.items():
            closed = Slice(
                log_id=log_id,
                start_offset=open_slice.start_offset,
                end_offset=open_slice.end_offset,
                chunk=name if open_slice.size else "",
                position=position,
                size=open_slice.size,
                crc32c=open_slice.crc,
                compacted_below=open_slice.compacted_below,
            )
            self._slices.append(closed)
            position += open_slice.size
        if chunk.size:
            data = b"".join([part for open_slice in chunk.slices.values() for part in open_slice.parts])
            self._uploads.add(self._supervisor.spawn(self._store.put_chunk(name, data), "upload"))

    async def _wait_for_uploads(self, remaining: int) -> None:
        while True:
            for upload in [upload for upload in self._uploads if upload.done()]:
                upload.result()  # A failed upload stays in the set, so that no entry can be written.
                self._uploads.remove(upload)
            if len(self._uploads) <= remaining:
                return
            await asyncio.wait(self._uploads, return_when=asyncio.FIRST_COMPLETED)
