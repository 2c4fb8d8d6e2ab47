"""Removes old restore points, and the objects that the remaining ones do not need.

One put takes effect: it replaces the entry of the oldest remaining point with a base that also has the needed slices
of all earlier entries. Only then is anything deleted, so a killed prune leaves garbage that the next one removes.

A running ``create`` is not disturbed. It appends to the newest entry, whose copies are kept, and its chunks have a
higher number than that entry.
"""

from collections.abc import Iterator, Sequence
from contextlib import aclosing
from hashlib import blake2b
from itertools import islice
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.backup.errors import BackupError, DamageError
from ottla.backup.journal import EntrySummary, Journal
from ottla.backup.layout import (
    CHUNKS,
    SLICE_LISTS,
    Slice,
    SliceList,
    chunk_name,
    entry_name,
    part_id,
    part_number,
    slice_list_name,
)
from ottla.backup.read_ahead import read_ahead
from ottla.backup.store import BackupStore
from ottla.backup.verify import Coverage
from ottla.records.documents import encode_document

SLICES_PER_LIST: Final = 20_000
DELETES_IN_FLIGHT: Final = 8


class PrunePlan(Struct, frozen=True, kw_only=True):
    journal: Journal
    base: int
    """The number of the oldest entry that remains."""
    removed_moments: Sequence[int]
    kept_moments: Sequence[int]


async def plan_prune(store: BackupStore, *, keep: int | None, before_ms: int | None) -> PrunePlan:
    """Plan to keep the newest ``keep`` points, all from ``before_ms`` on, and in any case the newest one.

    Raises ``DamageError`` if a point that would remain is incomplete: an older one may be the last that is intact.
    """
    journal = await store.read_journal(skip_damaged=True)
    points = [entry for entry in journal.entries if entry.moment_ms is not None]
    removed = _removed_count(points, keep, before_ms)
    base = points[removed].number if removed else journal.entries[0].number
    for number, error in journal.damaged_entries.items():
        if number >= base or not removed:
            raise error
    if removed:
        await _require_complete(store, journal, points[removed:])
    moments = journal.moments
    return PrunePlan(journal=journal, base=base, removed_moments=moments[:removed], kept_moments=moments[removed:])


async def prune(store: BackupStore, plan: PrunePlan) -> int:
    """Carry out a plan. Return the number of deleted chunks."""
    journal = plan.journal
    with store.pruning():
        if plan.base not in await store.entry_numbers():
            raise BackupError(f"another prune has changed {store.url}", "run the command again.")
        needed = journal.chunks_after(plan.base)
        if plan.removed_moments:
            await _write_base(store, plan, needed)
        else:
            needed.update(log_slice.chunk for log_slice in journal.slices_by_log(plan.base))
        # Oldest first, and before the chunks: a reader detects a prune by the absence of the oldest entry.
        await _delete(store, [entry_name(number) for number in await store.entry_numbers() if number < plan.base])
        await _delete(store, _up_to(await store.names(SLICE_LISTS), plan.base - 1))
        needed_names = set(map(chunk_name, needed))
        chunks = [name for name in _up_to(await store.names(CHUNKS), journal.newest.number) if name not in needed_names]
        await _delete(store, chunks)
        await _delete(store, _up_to(store.interrupted_puts(), journal.newest.number))
    return len(chunks)


def _removed_count(points: Sequence[EntrySummary], keep: int | None, before_ms: int | None) -> int:
    if keep is None and before_ms is None:
        return 0
    removed = len(points) - max(keep or 1, 1)
    if before_ms is not None:
        removed = min(removed, sum(1 for point in points if (point.moment_ms or 0) < before_ms))
    return max(removed, 0)


async def _require_complete(store: BackupStore, journal: Journal, points: Sequence[EntrySummary]) -> None:
    stored = set(await store.names(CHUNKS))
    missing = {
        (log_slice.log_id, log_slice.end_offset)
        for log_slice in journal.slices_by_log(journal.newest.number)
        if log_slice.size and chunk_name(log_slice.chunk) not in stored
    }
    coverage = Coverage(journal.slices_by_log(journal.newest.number), missing)
    for point in points:
        if partitions := coverage.incomplete_partitions(journal.point(point.number)):
            name = f"{store.url}/{entry_name(point.number)}"
            raise DamageError(f"nothing was pruned: the restore point in {name} lacks records of {partitions[0]}")


async def _write_base(store: BackupStore, plan: PrunePlan, needed_chunks: set[str]) -> None:
    """Write the new base, and add the chunks to which it refers to ``needed_chunks``."""
    slice_lists = []
    slices = _needed_slices(plan.journal, plan.base)
    while some := tuple(islice(slices, SLICES_PER_LIST)):
        needed_chunks.update(log_slice.chunk for log_slice in some)
        listed = SliceList(slices=some)
        # Named by its content, so that a repeated prune leaves no second copy.
        slice_lists.append(part_id(plan.base, blake2b(encode_document(listed), digest_size=8).digest()))
        await store.put_document(slice_list_name(slice_lists[-1]), listed)
    base = replace(await store.read_entry(plan.base), is_base=True, slices=(), slice_lists=tuple(slice_lists))
    await store.put_document(entry_name(plan.base), base)


def _needed_slices(journal: Journal, base: int) -> Iterator[Slice]:
    """Yield the slices up to the base that its restore point has.

    Later points and the copies of a running ``create`` need no others: they continue these logs, whose start offsets
    only rise, or have logs that began later.
    """
    starts = {state.log_id: state.start_offset for topic in journal.point(base).topics for state in topic.partitions}
    for log_slice in journal.slices_by_log(base):
        if log_slice.log_id in starts and log_slice.end_offset > starts[log_slice.log_id]:
            yield log_slice


def _up_to(names: Sequence[str], entry_number: int) -> list[str]:
    """Return the chunks or slice lists that were written for entries up to this one. Other objects are not ours."""
    return [name for name in names if (number := part_number(name)) is not None and number <= entry_number]


async def _delete(store: BackupStore, names: Sequence[str]) -> None:
    async with aclosing(read_ahead(names, store.delete, DELETES_IN_FLIGHT)) as deletions:
        async for _ in deletions:
            pass
