"""The messages between the broker and its cleaner process.

They are in a module of their own, so that the broker does not have to import the code that cleans logs.
"""

from collections.abc import Callable
from typing import Final

from msgspec import Struct

from ottla.keys.erasure_request import Erasure
from ottla.model.disk_reserve import AUTOMATIC
from ottla.records.last_record import LastRecord
from ottla.storage.segments.txn_index import AbortedTransaction

GO: Final = b"go"
STOP: Final = b"stop"


class Cleaning:
    """A cleaning (compaction) of a log that has begun. It is aborted if the log is truncated, moved or closed."""

    def __init__(self, on_aborted: Callable[[], None]) -> None:
        self.aborted = False
        self._on_aborted = on_aborted

    def abort(self) -> None:
        if not self.aborted:
            self.aborted = True
            self._on_aborted()


class Erasing(Struct, frozen=True, kw_only=True):
    """Makes a pass remove erased records instead of compacting (``keys.erasure.BatchEraser``)."""

    erasures: list[Erasure]
    tombstones_below: int
    log_start_offset: int
    offsets: list[int]
    """One in each segment to rewrite. In a job, these are the base offsets."""


class CleaningJob(Struct, frozen=True, kw_only=True):
    """The input of one ``CleaningPass``. Times are in milliseconds, sizes in bytes.

    ``segments`` has ``(base offset, size)`` of each segment that begins below ``upper_offset``, in order.
    """

    directory: str
    segments: list[tuple[int, int]]
    first_dirty_offset: int
    upper_offset: int
    now_ms: int
    delete_retention_ms: int
    last_records: dict[int, LastRecord]
    aborted_above: list[AbortedTransaction]
    """Aborted transactions whose marker lies at ``upper_offset`` or above."""
    entries_max: int
    segment_bytes: int
    segment_index_bytes: int
    index_interval_bytes: int
    io_bytes: int
    decompressed_bytes_max: int
    under_replicated: bool = False
    key_index: bool = False
    erasing: Erasing | None = None


class CleanedSegment(Struct, frozen=True, kw_only=True):
    """A segment under its ``.cleaned`` names. ``replaces`` has the base offsets of the segments it was made from."""

    base_offset: int
    size: int
    replaces: list[int]
    bytes_read: int
    records_read: int
    records_kept: int


class CleaningOrder(Struct, frozen=True, kw_only=True):
    """A job, the number of bytes that it may read and write each second, and ``ottla.disk.reserve.bytes``."""

    job: CleaningJob
    bytes_per_second_max: float
    reserve_bytes: int = AUTOMATIC


class Cleaned(Struct, frozen=True, kw_only=True, tag=True):
    """A cleaned segment is durable, and the broker can replace the old segments by it."""

    segment: CleanedSegment


class Finished(Struct, frozen=True, kw_only=True, tag=True):
    """The log is clean up to ``end_offset``."""

    end_offset: int
    keys: int
    keys_max: int


class Failed(Struct, frozen=True, kw_only=True, tag=True):
    """The cleaning ended early: after a disk error (``errno``), or because the broker ended it (``stopped``)."""

    reason: str
    errno: int | None = None
    stopped: bool = False


Reply = Cleaned | Finished | Failed
