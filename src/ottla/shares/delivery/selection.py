"""Choose the offsets that one fetch acquires from a share partition. Nothing is changed here.

- The lowest available offsets come first.
- The limit of locks counts the records that are locked or were released, however far apart they are.
- The limits on records and locks are rounded up to the end of a batch, unless the fetch is strict (KIP-1206). The
  member's share (``fair_share``) is never exceeded.
- From half of the delivery limit on, each attempt has half as many records as the one before, and the last attempt has
  one. So a record that crashes its consumers reaches the limit alone.
- Offsets without a record for the group are skipped: markers, aborted batches, and the gaps between batches.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.config.groups.share import ShareGroupConfig
from ottla.shares.delivery.batches import BatchCursor
from ottla.shares.delivery.window import ACQUIRED, ARCHIVING, AVAILABLE, Range, Window

OFFSET_MAX: Final = 2**63 - 1
SKIPS_MAX: Final = 2000
"""Bounds the time that one selection spends in a long aborted transaction."""
SPAN_MAX: Final = 2000
"""No range is taken that begins so many offsets after the first. The response has all the bytes between them."""
PENDING_DEAD_LETTERS_MAX: Final = 10_000
"""No new record is delivered while so many wait for the dead-letter topic. The stored state must fit in one record."""


class Demand(Struct, frozen=True, kw_only=True):
    """The records that a fetch still has room for."""

    member_id: str
    records_max: int
    batch_size: int
    """The preferred size of an acquired range."""
    is_strict: bool = False
    share: int = OFFSET_MAX
    """The most records that the member may get, even if that divides a batch."""
    is_first: bool = True
    """False if the fetch has records of another partition already."""


class Acquired(NamedTuple):
    first_offset: int
    last_offset: int
    delivery_count: int


class Selection(Struct, kw_only=True):
    """The batches of the acquired offsets lie in the bytes ``[position, end_position)``."""

    acquired: list[Acquired] = []
    count: int = 0
    skipped: list[tuple[int, int]] = []
    """First offset and end offset of each range without records."""
    position: int = 0
    end_position: int = 0
    is_exclusive: bool = False
    """True if the records have failed so often that the fetch must get no others."""


def available_ranges(window: Window, config: ShareGroupConfig) -> Iterator[Range]:
    """Yield the ranges that may be acquired. If the window has room, the last one is the rest of the log."""
    yield from window.having(AVAILABLE)
    if _room(window, config) > 0:
        yield Range(window.end, OFFSET_MAX)


def select(window: Window, batches: BatchCursor, demand: Demand, config: ShareGroupConfig) -> Selection:
    """Return the offsets for ``demand``. ``batches`` were read from the first available offset."""
    selection = Selection()
    span_end = OFFSET_MAX
    for part in available_ranges(window, config):
        if part.first >= span_end:
            break
        span_end = min(span_end, part.first + SPAN_MAX)
        count_max = min(demand.records_max, demand.share)
        if part.first == window.end:
            count_max = min(count_max, selection.count + _room(window, config))
        retry_size = _retry_size(part, config.delivery_count_limit)
        offset = part.first
        while offset < part.end:
            if len(selection.skipped) >= SKIPS_MAX or not batches.seek(offset):
                return selection
            wanted = count_max - selection.count
            if offset < batches.first or not batches.has_records:
                end = min(part.end, batches.first if batches.has_records else batches.end)
                selection.skipped.append((offset, end))
                offset = end
            elif wanted <= 0:
                return selection
            elif retry_size is None:
                size = wanted if demand.is_strict else min(wanted, max(1, demand.batch_size))
                size_max = size if demand.is_strict else demand.share - selection.count
                offset = _take(selection, batches, part, offset, size=size, size_max=size_max)
            else:
                if demand.is_first and not selection.acquired:
                    size = min(wanted, retry_size)
                    _take(selection, batches, part, offset, size=size, size_max=size)
                    selection.is_exclusive = True
                return selection
    return selection


def _room(window: Window, config: ShareGroupConfig) -> int:
    """Return the number of new records that may be locked."""
    counts = window.counts
    if counts[ARCHIVING] >= PENDING_DEAD_LETTERS_MAX:
        return 0
    return config.record_locks_max - counts[ACQUIRED] - counts[AVAILABLE]


def _retry_size(part: Range, delivery_count_limit: int) -> int | None:
    """Return the most records for the next delivery of a range that has failed often, or None for another range."""
    if part.delivery_count >= delivery_count_limit - 1:
        return 1
    halvings = part.delivery_count - (delivery_count_limit + 1) // 2 + 1
    return max(1, part.first_delivery_size >> halvings) if halvings > 0 else None


def _take(selection: Selection, batches: BatchCursor, part: Range, offset: int, *, size: int, size_max: int) -> int:
    """Add ``size`` offsets of ``part``, and up to ``size_max`` the rest of their last batch. Return their end."""
    if not selection.acquired:
        selection.position = batches.position
    target = min(offset + size, part.end)
    end, selection.end_position = batches.run_to(target)
    end = min(end, offset + size_max, part.end)
    selection.acquired.append(Acquired(offset, end - 1, part.delivery_count + 1))
    selection.count += end - offset
    return end
