"""Removes old restore points, and the objects that the remaining ones do not need.

One put takes effect: it replaces the entry of a remaining point with a base that also has the needed slices of all
earlier entries. Only then is anything deleted, so a killed prune leaves garbage that the next one removes.

If only the oldest points are removed, the base is the oldest remaining one. Otherwise it is the newest point, and lists
the others, so that a restore reads only those around its moment. The records between them stay, for ``--at``.

A running ``create`` is not disturbed. It appends to the newest entry, whose copies are kept, and its chunks have a
higher number than that entry.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import aclosing, closing
from hashlib import blake2b
from itertools import islice
from math import inf
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.backup.errors import BackupError, DamageError
from ottla.backup.journal import EntrySummary, Journal
from ottla.backup.keep_rules import KeepRules, kept_by_rules, last_with_partition, last_with_topic
from ottla.backup.layout import (
    CHUNKS,
    SLICE_LISTS,
    EarlierPoint,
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
    """The number of the oldest entry whose slices count afterwards."""
    kept: Sequence[EntrySummary]
    """The entries of the remaining points."""
    removed_moments: Sequence[int]
    last_before_loss: int = 0
    """How many points stay only because the next one lacks a topic, all its records, or a partition."""

    @property
    def earlier(self) -> list[EntrySummary]:
        return [point for point in self.kept if point.number < self.base]

    @property
    def thins(self) -> bool:
        """Return True if points are removed between remaining ones."""
        return bool(self.removed_moments) and self.removed_moments[-1] > (self.kept[0].moment_ms or 0)


async def plan_prune(store: BackupStore, rules: KeepRules, now_ms: int) -> PrunePlan:
    """Raises ``DamageError`` if a point that would remain is incomplete: an older one may be the last intact one."""
    journal = await store.read_journal(skip_damaged=True)
    try:
        plan = _plan(journal, rules, now_ms)
        for number, error in journal.damaged_entries.items():
            if number >= plan.base or not plan.removed_moments:
                raise error
        if plan.removed_moments:
            await _require_complete(store, journal, plan.kept)
    except BackupError:
        journal.close()
        raise
    return plan


async def prune(store: BackupStore, plan: PrunePlan) -> int:
    """Carry out a plan, and close its journal. Return the number of deleted chunks."""
    journal = plan.journal
    with closing(journal), store.pruning():
        if not {entry.number for entry in journal.entries} <= set(await store.entry_numbers()):
            raise BackupError(f"another prune has changed {store.url}", "run the command again.")
        needed = journal.chunks_after(plan.base)
        if plan.removed_moments:
            await _write_base(store, plan, needed)
        else:
            needed.update(log_slice.chunk for log_slice in journal.slices_by_log(plan.base))
        # Before the chunks: a reader detects a prune by the absence of an entry.
        outdated = {number for number in await store.entry_numbers() if number < plan.base}
        outdated.difference_update(point.number for point in plan.earlier)
        await _delete(store, [entry_name(number) for number in sorted(outdated)])
        await _delete(store, _up_to(await store.names(SLICE_LISTS), plan.base - 1))
        needed_names = set(map(chunk_name, needed))
        chunks = [name for name in _up_to(await store.names(CHUNKS), journal.newest.number) if name not in needed_names]
        await _delete(store, chunks)
        await _delete(store, _up_to(store.interrupted_puts(), journal.newest.number))
    return len(chunks)


def _plan(journal: Journal, rules: KeepRules, now_ms: int) -> PrunePlan:
    moments = journal.moments
    by_rules = kept_by_rules(moments, rules, now_ms)
    oldest = bisect_left(moments, min(by_rules, default=0))
    kept_moments = set(by_rules)
    if len(by_rules) < len(moments) - oldest:
        kept_moments |= last_with_topic(journal.points[oldest:])
    if moments:
        kept_moments |= last_with_partition(journal.points[-1]).intersection(moments)
    kept = [entry for entry in journal.entries if entry.moment_ms in kept_moments]
    removed = [moment for moment in moments if moment not in kept_moments]
    if not removed:
        base = journal.base
    elif removed == moments[: len(removed)] and kept[0].number >= journal.base:
        base = kept[0].number
    else:
        base = kept[-1].number
    spared = len(kept_moments - by_rules)
    return PrunePlan(journal=journal, base=base, kept=kept, removed_moments=removed, last_before_loss=spared)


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
    chunk_sizes = Counter[str]()
    slices = _needed_slices(plan)
    while some := tuple(islice(slices, SLICES_PER_LIST)):
        for log_slice in some:
            chunk_sizes[log_slice.chunk] += log_slice.size
        listed = SliceList(slices=some)
        # Named by its content, so that a repeated prune leaves no second copy.
        slice_lists.append(part_id(plan.base, blake2b(encode_document(listed), digest_size=8).digest()))
        await store.put_document(slice_list_name(slice_lists[-1]), listed)
    needed_chunks.update(chunk_sizes)
    entry = await store.read_entry(plan.base)
    earlier = _earlier_points(plan.earlier, chunk_sizes)
    base = replace(
        entry,
        version=2 if earlier else entry.version,
        is_base=True,
        slices=(),
        slice_lists=tuple(slice_lists),
        earlier_points=earlier,
    )
    await store.put_document(entry_name(plan.base), base)


def _needed_slices(plan: PrunePlan) -> Iterator[Slice]:
    """Yield the slices up to the base that the remaining points have, and those of the same logs between them.

    Later points and the copies of a running ``create`` need no others: they continue the logs of the base, whose start
    offsets only rise, or have logs that began later.
    """
    starts: dict[int, int] = {}
    ends: dict[int, float] = {}
    for number in [*(point.number for point in plan.earlier), plan.base]:
        for topic in plan.journal.point(number).topics:
            for state in topic.partitions:
                starts.setdefault(state.log_id, state.start_offset)
                ends[state.log_id] = inf if number == plan.base else state.end_offset
    for log_slice in plan.journal.slices_by_log(plan.base):
        log_id = log_slice.log_id
        if log_id in starts and log_slice.end_offset > starts[log_id] and log_slice.start_offset < ends[log_id]:
            yield log_slice


def _earlier_points(points: Sequence[EntrySummary], chunk_sizes: Mapping[str, int]) -> tuple[EarlierPoint, ...]:
    numbers = [point.number for point in points]
    sizes = Counter[int]()
    for chunk, size in chunk_sizes.items():
        sizes[bisect_left(numbers, part_number(chunk_name(chunk)) or 0)] += size
    return tuple(EarlierPoint(point.number, point.moment_ms or 0, sizes[index]) for index, point in enumerate(points))


def _up_to(names: Sequence[str], entry_number: int) -> list[str]:
    """Return the chunks or slice lists that were written for entries up to this one. Other objects are not ours."""
    return [name for name in names if (number := part_number(name)) is not None and number <= entry_number]


async def _delete(store: BackupStore, names: Sequence[str]) -> None:
    async with aclosing(read_ahead(names, store.delete, DELETES_IN_FLIGHT)) as deletions:
        async for _ in deletions:
            pass
