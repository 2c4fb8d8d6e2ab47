"""Generated histories of restore points and prunes, also encrypted and on stores without conditional puts."""

from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from random import Random

import pytest

from harness import seeds
from ottla.backup.keep_rules import KeepRules, kept_by_rules
from ottla.backup.layout import Entry, PartitionState, Point, Slice, TopicState, entry_name, part_id
from ottla.backup.prune import plan_prune, prune
from ottla.backup.rows import point_rows
from ottla.backup.store import BackupStore, open_store
from ottla.backup.verify import verify
from ottla.records.crc import crc32c
from ottla.runtime.buckets import directory
from ottla.runtime.buckets.directory import DirectoryBucket

HOUR_MS = 3_600_000


@pytest.fixture(autouse=True)
def _no_syncs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(directory, "sync_fully", lambda _: None)
    monkeypatch.setattr(directory, "sync_directory", lambda _: None)


def ms(text: str) -> int:
    return int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp() * 1000)


TIMES = ("2025-11-30T23:59", "2025-12-28T10:00", "2025-12-29T00:00", "2026-01-02T08:10", "2026-01-02T08:50")
TIMES += ("2026-01-02T09:00", "2026-01-02T09:30")


@pytest.mark.parametrize(
    ("rules", "kept"),
    [
        (KeepRules(periods={"hourly": 3}), [2, 4, 6]),
        (KeepRules(periods={"daily": 3}), [1, 2, 6]),
        (KeepRules(periods={"weekly": 2}), [1, 6]),
        (KeepRules(periods={"monthly": 9}), [0, 2, 6]),
        (KeepRules(periods={"monthly": 2}), [2, 6]),
        (KeepRules(within_ms=HOUR_MS, periods={"monthly": 2}), [2, 5, 6]),
        (KeepRules(newest=2, periods={"weekly": 3}), [0, 1, 5, 6]),
    ],
)
def test_the_last_point_of_each_period_stays(rules: KeepRules, kept: list[int]) -> None:
    moments = list(map(ms, TIMES))
    assert kept_by_rules(moments, rules, ms("2026-01-02T10:00")) == {moments[index] for index in kept}


def test_a_backup_keeps_its_oldest_point_until_it_has_all_periods() -> None:
    first_day = list(map(ms, TIMES[3:]))
    assert kept_by_rules(first_day, KeepRules(periods={"daily": 7}), first_day[-1]) == {first_day[0], first_day[-1]}
    assert kept_by_rules(first_day, KeepRules(periods={"daily": 1}), first_day[-1]) == {first_day[-1]}


class History:
    """Each topic has one log, which gets one offset per entry. The record of an offset names its log and itself."""

    def __init__(self, store: BackupStore, rng: Random) -> None:
        self.points: dict[int, Point] = {}
        self.now_ms = 0
        self.number = 0
        self._store = store
        self._rng = rng
        self._logs = {0: range(0), 1: range(0)}
        self._next_log_id = 2

    async def add_entry(self, *, with_point: bool, deletes_topic: bool = False) -> None:
        self.number += 1
        self.now_ms += self._rng.randrange(1, HOUR_MS // 2)
        if deletes_topic:
            del self._logs[max(self._logs)]
            self._logs[self._next_log_id] = range(0)
            self._next_log_id += 1
        slices = []
        for log_id, offsets in self._logs.items():
            data = record(log_id, offsets.stop)
            chunk = part_id(self.number, log_id.to_bytes(8))
            await self._store.put_chunk(chunk, data)
            place = {"chunk": chunk, "position": 0, "size": len(data), "crc32c": crc32c(data)}
            slices.append(Slice(log_id=log_id, start_offset=offsets.stop, end_offset=offsets.stop + 1, **place))
            self._logs[log_id] = range(self._rng.choice([offsets.start, offsets.stop]), offsets.stop + 1)
        point = None
        if with_point:
            point = Point(moment_ms=self.now_ms, topics=tuple(map(self._topic, self._logs)))
            self.points[self.now_ms] = point
        ids = {"entry_id": str(self.number), "previous_id": str(self.number - 1 or "")}
        assert await self._store.append_entry(
            Entry(number=self.number, cluster_id="c", is_base=self.number == 1, slices=(*slices,), point=point, **ids)
        )

    def _topic(self, log_id: int) -> TopicState:
        offsets = self._logs[log_id]
        state = PartitionState(
            log_id=log_id, start_offset=offsets.start, cut_offset=offsets.stop, end_offset=offsets.stop
        )
        name = f"t{log_id}"
        return TopicState(
            name=name, topic_id=name, replication_factor=1, configs={}, inherited_configs={}, partitions=(state,)
        )


def record(log_id: int, offset: int) -> bytes:
    return b"%d:%d" % (log_id, offset)


def needed_offsets(points: list[Point]) -> dict[int, range]:
    """Return the offsets of each log from the first of these points that has it to the last."""
    needed: dict[int, range] = {}
    for state in (topic.partitions[0] for point in points for topic in point.topics):
        start = needed[state.log_id].start if state.log_id in needed else state.start_offset
        needed[state.log_id] = range(start, state.end_offset)
    return needed


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds.several(6))
async def test_prunes_keep_exactly_what_the_remaining_points_and_the_moments_between_them_need(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    rng = Random(seed)
    key = b"key" if seed % 2 else None
    if key:
        monkeypatch.setattr(pytest.importorskip("ottla.backup.encryption", exc_type=ImportError), "SCRYPT_COST", 1)
    if seed % 3:
        monkeypatch.setattr(DirectoryBucket, "create_async", DirectoryBucket.put_async)
    with closing(open_store(str(tmp_path), key=key)) as store:
        history = History(store, rng)
        for _ in range(5):
            for _ in range(rng.randrange(12)):
                await history.add_entry(with_point=rng.random() < 0.8, deletes_topic=rng.random() < 0.1)
            await history.add_entry(with_point=True)
            periods = {"hourly": rng.randint(1, 6)} if rng.random() < 0.8 else {}
            rules = KeepRules(newest=rng.randint(1, 5), periods=periods)
            before = [history.points[moment] for moment in (await store.read_journal()).moments]
            await prune(store, await plan_prune(store, rules, history.now_ms))

            journal = await store.read_journal()
            points = list(journal.points)
            assert points == [history.points[moment] for moment in journal.moments]
            assert set(journal.moments) >= kept_by_rules([point.moment_ms for point in before], rules, 0)
            assert len(await store.entry_numbers()) == len(journal.entries)
            # No record of a deleted topic is lost by thinning.
            needed = needed_offsets(points)
            assert needed.keys() == needed_offsets(before[before.index(points[0]) :]).keys()
            for log_id, offsets in needed.items():
                assert offsets.stop == needed_offsets(before)[log_id].stop
                found = [
                    bytes(data)
                    async for _, data in store.read_slices(journal.covering(log_id, offsets.start, offsets.stop))
                ]
                assert found == [record(log_id, offset) for offset in offsets]
            verdict = await verify(store, lambda *_: None)
            assert verdict.is_intact
            assert sum(row.new_bytes for row in point_rows(journal)) == verdict.size
            if journal.base == journal.newest.number:
                assert len(await store.names("chunks")) == sum(map(len, needed.values()))


async def test_a_restore_reads_only_the_points_around_its_moment(tmp_path: Path) -> None:
    with closing(open_store(str(tmp_path))) as store:
        history = History(store, Random(0))
        for _ in range(50):
            await history.add_entry(with_point=True)
        await prune(store, await plan_prune(store, KeepRules(periods={"hourly": 99}), history.now_ms))
        moments = (await store.read_journal()).moments
        assert 10 < len(moments) < 20
        assert (await store.read_entry(50)).version == 2, "a prune of 0.4.0 would delete the earlier points"
        assert (await store.read_journal_at(moments[4] + 1)).moments == [*moments[2:8], moments[-1]]
        assert (await store.read_journal_at(0)).moments == [*moments[:3], moments[-1]]

        oldest = (await store.entry_numbers())[0]
        await store.delete(entry_name(oldest))
        assert not (await store.read_journal_at(None)).damaged_entries
        assert f"{entry_name(oldest)} is missing" in (await verify(store, lambda *_: None)).damage[0]


async def test_a_reader_that_misses_the_base_does_not_ask_for_each_removed_entry(tmp_path: Path) -> None:
    """A reader also misses it if a prune has just written the next one."""
    with closing(open_store(str(tmp_path))) as store:
        for number in (5, 1001):
            await store.put_document(entry_name(number), Entry(number=number, cluster_id="c"))
        assert (await store.read_journal(skip_damaged=True)).damaged_entries.keys() == {4, 1000}
