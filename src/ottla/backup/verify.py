"""Checks every checksum of a backup, and that each restore point has all its offsets."""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence
from contextlib import aclosing

from ottla.backup.errors import DamageError
from ottla.backup.journal import Journal
from ottla.backup.layout import CHUNKS, Point, Slice, entry_name, part_number
from ottla.backup.read_ahead import read_ahead
from ottla.backup.rows import PointVerdict, Verdict
from ottla.backup.store import READS_IN_FLIGHT, BackupStore, neighbours
from ottla.model import TopicPartition


class Coverage:
    """The offsets of each log that a backup has."""

    def __init__(self, slices: Iterable[Slice], damaged: set[tuple[int, int]]) -> None:
        """``slices`` are ordered by log and offset. ``damaged`` has the log id and end offset of some of them."""
        self._starts: dict[int, list[int]] = {}
        self._ends: dict[int, list[int]] = {}
        for log_slice in slices:
            if (log_slice.log_id, log_slice.end_offset) in damaged:
                continue
            starts = self._starts.setdefault(log_slice.log_id, [])
            ends = self._ends.setdefault(log_slice.log_id, [])
            if ends and ends[-1] == log_slice.start_offset:
                ends[-1] = log_slice.end_offset
            else:
                starts.append(log_slice.start_offset)
                ends.append(log_slice.end_offset)

    def incomplete_partitions(self, point: Point) -> tuple[str, ...]:
        return tuple(
            str(TopicPartition(topic.name, index))
            for topic in point.topics
            for index, state in enumerate(topic.partitions)
            if not self._covers(state.log_id, state.start_offset, state.end_offset)
        )

    def _covers(self, log_id: int, start_offset: int, end_offset: int) -> bool:
        if start_offset == end_offset:
            return True
        ends = self._ends.get(log_id, [])
        index = bisect_left(ends, end_offset)
        return index < len(ends) and self._starts[log_id][index] <= start_offset


async def verify(store: BackupStore, on_read: Callable[[int, int], None]) -> Verdict:
    """Read the whole backup. ``on_read`` gets the bytes of each request, and those of the backup."""
    intact_chunks: set[str] = set()
    while True:
        # Before the journal, so that the chunks of a running `create` are for an entry that is read, or the next.
        newest_chunk = max((part_number(name) or 0 for name in await store.names(CHUNKS)), default=0)
        journal = await store.read_journal(skip_damaged=True)
        verdict = await _verify(store, journal, newest_chunk, intact_chunks, on_read)
        if verdict.is_intact or not await _was_pruned(store, journal):
            return verdict


async def _verify(
    store: BackupStore,
    journal: Journal,
    newest_chunk: int,
    intact_chunks: set[str],
    on_read: Callable[[int, int], None],
) -> Verdict:
    """Skip ``intact_chunks``, and add to them. Otherwise a follower that prunes often could outrun every pass."""
    damage = dict.fromkeys(str(error) for _, error in sorted(journal.damaged_entries.items()))
    newest_entry = max(journal.newest.number, *journal.damaged_entries, 0)
    if newest_chunk > newest_entry + 1:
        damage[f"{store.url}/{entry_name(newest_entry + 1)} is missing: there are chunks of later entries"] = None
    total = sum(entry.size for entry in journal.entries)

    async def read(adjacent: Sequence[Slice]) -> memoryview | DamageError:
        try:
            return await store.read_range(adjacent)
        except DamageError as error:
            return error

    damaged_slices: set[tuple[int, int]] = set()
    is_intact: dict[str, bool] = {}
    unread = (log_slice for log_slice in journal.slices_by_chunk() if log_slice.chunk not in intact_chunks)
    async with aclosing(read_ahead(neighbours(unread), read, READS_IN_FLIGHT)) as ranges:
        async for adjacent, data in ranges:
            is_intact.setdefault(adjacent[0].chunk, True)
            for log_slice in adjacent:
                if (fault := _fault(store, log_slice, data, adjacent[0].position)) is not None:
                    damage[fault] = None
                    is_intact[log_slice.chunk] = False
                    damaged_slices.add((log_slice.log_id, log_slice.end_offset))
            on_read(sum(log_slice.size for log_slice in adjacent), total)
    intact_chunks.update(chunk for chunk in is_intact if is_intact[chunk])
    coverage = Coverage(journal.slices_by_log(journal.newest.number), damaged_slices)
    points = tuple(
        PointVerdict(moment_ms=point.moment_ms, damaged_partitions=coverage.incomplete_partitions(point))
        for point in journal.points
    )
    return Verdict(size=total, damage=tuple(damage), points=points)


def _fault(store: BackupStore, log_slice: Slice, data: memoryview | DamageError, position: int) -> str | None:
    if isinstance(data, DamageError):
        return str(data)
    try:
        store.checked(log_slice, data, position)
    except DamageError as error:
        return str(error)
    return None


async def _was_pruned(store: BackupStore, journal: Journal) -> bool:
    """Return True if a prune has removed entries since the journal was read."""
    return not {entry.number for entry in journal.entries} <= set(await store.entry_numbers())
