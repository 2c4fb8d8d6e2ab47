"""`prune` and `verify` on a backup in a directory."""

import asyncio
from collections.abc import Iterator
from contextlib import closing
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from ottla.backup import prune as prune_module
from ottla.backup.errors import BackupError, DamageError
from ottla.backup.keep_rules import KeepRules
from ottla.backup.layout import Entry, PartitionState, Point, Slice, TopicState, chunk_name, entry_name, part_id
from ottla.backup.prune import plan_prune, prune
from ottla.backup.rows import Verdict
from ottla.backup.store import BackupStore, open_store
from ottla.backup.verify import verify
from ottla.records.crc import crc32c
from ottla.runtime.buckets import directory

POINTS = 4


@pytest.fixture(autouse=True)
def _no_syncs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(directory, "sync_fully", lambda _: None)
    monkeypatch.setattr(directory, "sync_directory", lambda _: None)


@pytest.fixture
def store(tmp_path: Path) -> Iterator[BackupStore]:
    with closing(open_store(str(tmp_path))) as opened:
        yield opened


def chunk(number: int, log_id: int) -> str:
    return chunk_name(part_id(number, bytes([log_id]) * 8))


async def fill(store: BackupStore) -> None:
    """Write a point each second, with one new offset in two partitions. The second retains only two offsets."""
    for number in range(1, POINTS + 1):
        slices = []
        for log_id in (0, 1):
            await store.put_chunk(chunk(number, log_id).removeprefix("chunks/"), b"data")
            place = {"chunk": chunk(number, log_id).removeprefix("chunks/"), "position": 0, "size": 4}
            slices.append(
                Slice(log_id=log_id, start_offset=number - 1, end_offset=number, crc32c=crc32c(b"data"), **place)
            )
        partitions = tuple(
            PartitionState(log_id=log_id, start_offset=start, cut_offset=number, end_offset=number)
            for log_id, start in enumerate((0, max(0, number - 2)))
        )
        topic = TopicState(
            name="t", topic_id="id", replication_factor=1, configs={}, inherited_configs={}, partitions=partitions
        )
        point = Point(moment_ms=number * 1000, topics=(topic,))
        await store.append_entry(
            Entry(number=number, cluster_id="c", is_base=number == 1, slices=tuple(slices), point=point)
        )


async def checked(store: BackupStore) -> Verdict:
    return await verify(store, lambda *_: None)


async def keep(store: BackupStore, points: int | None) -> None:
    await prune(store, await plan_prune(store, KeepRules(newest=points), 0))


@pytest.mark.parametrize(
    ("points", "before_ms", "kept"),
    [(2, None, 2), (9, None, 4), (None, 2000, 3), (None, 9000, 1), (3, 9000, 3), (1, 3000, 2), (None, None, 4)],
)
async def test_a_point_stays_if_any_rule_keeps_it(
    store: BackupStore, points: int | None, before_ms: int | None, kept: int
) -> None:
    await fill(store)
    rules = KeepRules(newest=points, within_ms=None if before_ms is None else 9000 - before_ms)
    await prune(store, await plan_prune(store, rules, now_ms=9000))
    verdict = await checked(store)
    assert verdict.is_intact
    assert [point.moment_ms for point in verdict.points] == [1000, 2000, 3000, 4000][-kept:]


async def test_only_unneeded_objects_of_the_backup_are_deleted(store: BackupStore, tmp_path: Path) -> None:
    await fill(store)
    spared = [chunk(POINTS + 1, 9), chunk(POINTS + 1, 8) + ".partial", "chunks/notes.txt"]
    for name in (chunk(POINTS, 9), chunk(POINTS, 8) + ".partial", *spared):
        (tmp_path / name).touch()
    await keep(store, 2)
    await keep(store, 1)
    needed = [*(chunk(number, 0) for number in (1, 2, 3, 4)), chunk(3, 1), chunk(4, 1)]
    assert {f"chunks/{file.name}" for file in (tmp_path / "chunks").iterdir()} == {*needed, *spared}
    assert (await store.entry_numbers(), len(await store.names("slices"))) == ([POINTS], 1)


async def test_a_prune_can_be_killed_at_any_request(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(prune_module, "SLICES_PER_LIST", 3)
    monkeypatch.setattr(prune_module, "DELETES_IN_FLIGHT", 1)

    class Killed(BackupStore):
        requests_left = 0

        async def put_document(self, name: str, document: Any) -> None:
            self.count()
            await super().put_document(name, document)

        async def delete(self, name: str) -> None:
            self.count()
            await super().delete(name)

        def count(self) -> None:
            self.requests_left -= 1
            if self.requests_left < 0:
                raise InterruptedError

    outcomes = set()
    for requests in count():
        with closing(open_store(str(tmp_path / str(requests)))) as store, closing(Killed(store._bucket)) as killed:
            await fill(store)
            killed.requests_left = requests
            (error,) = await asyncio.gather(keep(killed, 2), return_exceptions=True)
            verdict = await checked(store)
            assert verdict.is_intact
            await keep(store, 2)
            outcomes.add((len(verdict.points), tuple(await store.names(""))))
            if error is None:
                break
            assert isinstance(error, InterruptedError)
    assert sorted(points for points, _ in outcomes) == [2, 4]
    assert len({names for _, names in outcomes}) == 1


async def test_damage_is_named_with_the_points_that_it_affects(store: BackupStore, tmp_path: Path) -> None:
    await fill(store)
    (tmp_path / chunk(1, 1)).write_bytes(b"date")
    await store.delete(chunk(4, 0))
    verdict = await checked(store)
    assert [point.damaged_partitions for point in verdict.points] == [("t-1",), ("t-1",), (), ("t-0",)]
    assert f"{chunk(1, 1)} is damaged" in verdict.damage[0]
    assert f"{chunk(4, 0)} is missing" in verdict.damage[1]
    with pytest.raises(DamageError, match=r"nothing was pruned: .* lacks records of t-0"):
        await keep(store, 1)


async def test_damaged_and_lost_entries_are_named(store: BackupStore, tmp_path: Path) -> None:
    await fill(store)
    (tmp_path / entry_name(2)).write_bytes((tmp_path / entry_name(2)).read_bytes().replace(b"2000", b"2001"))
    verdict = await checked(store)
    assert verdict.damage == (f"{store.url}/{entry_name(2)} is damaged: its checksum is wrong",)
    assert [point.damaged_partitions for point in verdict.points] == [(), ("t-0", "t-1"), ("t-0",)]
    for number in (2, 3, 4):
        await store.delete(entry_name(number))
    assert "is missing: there are chunks of later entries" in (await checked(store)).damage[0]


@pytest.mark.parametrize("request_name", ["read_entry", "read_range"])
async def test_a_prune_during_a_verification_is_not_damage(
    store: BackupStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request_name: str
) -> None:
    await fill(store)
    request = getattr(store, request_name)
    lock = asyncio.Lock()

    async def pruned_after(*arguments: Any) -> Any:
        async with lock:
            result = await request(*arguments)
            await keep(other, 1)
            return result

    monkeypatch.setattr(store, request_name, pruned_after)
    with closing(open_store(str(tmp_path))) as other:
        verdict = await checked(store)
    assert (verdict.is_intact, len(verdict.points)) == (True, 1)


async def test_two_prunes_of_a_directory_exclude_each_other(store: BackupStore) -> None:
    await fill(store)
    with store.pruning(), pytest.raises(BackupError, match="another prune"):
        await keep(store, 1)
