"""Read the committed records of one key, a page at a time.

A record is *pending* while it is above the high watermark or in an open transaction. A history ends before the key's
first pending record, so it only ever grows at its end. Open transactions of other keys hide nothing: with the
partition's last stable offset as the limit, a writer would not see the record that it conflicts with.
"""

from msgspec import Struct

from ottla.keys.keyed_log import Hit, KeyedLog, Outcome, ReadBudget
from ottla.records.batch import BatchHeader
from ottla.records.builder import RECORD_OVERHEAD_MAX
from ottla.records.reader import Record
from ottla.wire.errors import ErrorCode, KafkaError


class Page(Struct, kw_only=True):
    """``next_offset`` is the ``from_offset`` of the next page, if there is one. A page before it may be empty."""

    hits: list[Hit] = []
    size: int = 0
    next_offset: int | None = None
    pending: Hit | None = None


def is_pending(log: KeyedLog, batch: BatchHeader, high_watermark: int) -> bool:
    """Return True if a batch is neither visible nor aborted."""
    return _is_pending(log.outcome(batch), batch, high_watermark)


def _is_pending(outcome: Outcome, batch: BatchHeader, high_watermark: int) -> bool:
    return outcome is Outcome.OPEN or (outcome is Outcome.COMMITTED and batch.last_offset >= high_watermark)


class PageReader:
    """Reads the pages of one response. Its partitions share the limits, and the first record is never too large."""

    def __init__(self, key: bytes, bytes_max: int) -> None:
        self._key = key
        self._bytes_left = bytes_max
        self._has_records = False
        self._is_full = False
        self._budget = ReadBudget()

    def history(self, log: KeyedLog, high_watermark: int, from_offset: int | None) -> Page:
        """Return the records from ``from_offset`` on. Raises OFFSET_OUT_OF_RANGE instead of skipping deleted ones."""
        start = log.start_offset if from_offset is None else from_offset
        if start < log.start_offset:
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE, f"The records before {log.start_offset} were deleted")
        if self._is_full or self._budget.is_spent:
            return Page(next_offset=start)
        page = Page()
        for hit in log.oldest_first(self._key, min(start, log.end_offset)):
            outcome = log.outcome(hit.batch)
            if _is_pending(outcome, hit.batch, high_watermark):
                self._budget.charge(hit)
                page.pending = hit
                break
            if not self._take(page, hit, is_visible=outcome is Outcome.COMMITTED):
                page.next_offset = hit.record.offset
                break
        self._budget.charge_lookup(self._key)
        return page

    def latest(self, log: KeyedLog, high_watermark: int, from_offset: int | None) -> Page:
        """Return the latest committed record below ``from_offset``. ``pending`` is the oldest pending one after it."""
        end = log.end_offset if from_offset is None else min(from_offset, log.end_offset)
        if self._is_full or self._budget.is_spent:
            return Page(next_offset=end)
        page = Page()
        for hit in log.newest_first(self._key, end):
            is_visible = log.outcome(hit.batch) is Outcome.COMMITTED
            if is_pending(log, hit.batch, high_watermark):
                is_visible = False
                page.pending = hit
            if not self._take(page, hit, is_visible=is_visible):
                page.next_offset = hit.record.offset + 1
                break
            if is_visible:
                break
        self._budget.charge_lookup(self._key)
        return page

    def _take(self, page: Page, hit: Hit, *, is_visible: bool) -> bool:
        """Add a record to the page, or skip it. Return False if it has to be left for the next page."""
        if not self._budget.charge(hit):
            return False
        if not is_visible:
            return True
        size = _size_of(hit.record)
        if size > self._bytes_left and self._has_records:
            self._is_full = True
            return False
        self._has_records = True
        self._bytes_left -= size
        page.hits.append(hit)
        page.size += size
        return True


def _size_of(record: Record) -> int:
    """Return about the bytes of a record in a response. Encoding its headers for that would slow down every load."""
    size = RECORD_OVERHEAD_MAX + len(record.value or b"")
    for name, value in record.headers:
        size += len(name) + len(value or b"") + 3  # Two lengths, and the count of tagged fields.
    return size
