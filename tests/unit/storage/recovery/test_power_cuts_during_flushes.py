"""After a power cut at any moment, every acknowledged record is in its log, and no truncated or deleted one is.

A seeded workload truncates, compacts and deletes logs while their syncs are under way. Half of the images lose power
again during their recovery, some of them on a full disk. ``OTTLA_CRASH_IMAGES`` sets the number of images.
"""

import asyncio
import os
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest
from msgspec.structs import replace

from harness import seeds
from harness.stepped_storage import SteppedDisk, SteppedStorage, open_store, turns
from ottla.config.log import LogConfig
from ottla.model import TopicPartition, Uuid
from ottla.records.batch import iter_headers
from ottla.records.builder import BatchBuilder
from ottla.storage.disk import UnsyncedDisk
from ottla.storage.log import Log
from ottla.storage.log_store import LogStore
from ottla.testing.crash_images import build_image, notes_before
from ottla.wire.errors import KafkaError

pytestmark = pytest.mark.slow

IMAGES = int(os.environ.get("OTTLA_CRASH_IMAGES", "80"))
IMAGES_PER_RUN = 10
STEPS = 80
PLAIN = LogConfig(
    segment_bytes=4000, index_interval_bytes=400, segment_index_bytes=480, file_delete_delay_ms=0, retention_bytes=3000
)
CONFIGS = {"orders": PLAIN, "users": replace(PLAIN, cleanup_policy=("compact",))}
PARTITIONS = [TopicPartition("orders", 0), TopicPartition("orders", 1), TopicPartition("users", 0)]


class Record(NamedTuple):
    partition: TopicPartition
    offset: int
    value: bytes


class Workload:
    """Notes in the disk's record which records are "written", "acknowledged", "leaving" and "gone"."""

    def __init__(self, root: Path, seed: int, values_in: Callable, clean_log: Callable) -> None:
        self.rng = Random(seed)
        self.disk = SteppedDisk(str(root))
        self.values_in = values_in
        self.clean_log = clean_log
        self.unflushed: dict[Log, list[Record]] = {}
        self.count = 0

    async def run(self) -> None:
        self.storage = SteppedStorage(self.disk, CONFIGS.get)
        changes = [self.roll, self.truncate, self.truncate, self.start_over, self.delete, self.checkpoint]
        changes += [self.shrink, self.shrink, self.shrink, self.fill_disk]
        for _ in range(STEPS):
            logs = [self.log_of(partition) for partition in PARTITIONS]
            for log in self.rng.choices(logs, k=self.rng.randint(1, 4)):
                self.append(log)
            await turns()
            if self.disk.is_full:
                self.disk.is_full = self.rng.random() < 0.5
            elif self.rng.random() < 0.25:
                self.rng.choice(changes)(self.rng.choice(logs))
            elif self.rng.random() < 0.03:
                await self.storage.stop(clean=self.rng.random() < 0.3)
                self.storage = SteppedStorage(self.disk, CONFIGS.get)
            while self.disk.running and self.rng.random() < 0.85:
                await self.storage.step(self.rng.randrange(len(self.disk.running)))
        await self.storage.stop(clean=False)

    def log_of(self, partition: TopicPartition) -> Log:
        # A deleted log comes back with the same topic id, as a replica does that is reassigned twice.
        topic_id = Uuid.random(Random(partition.topic))
        return self.storage.store.create(partition, topic_id, CONFIGS[partition.topic], now_ms=0)

    def append(self, log: Log) -> None:
        builder = BatchBuilder(base_offset=log.log_end_offset, leader_epoch=0)
        records = []
        # Few different sizes, so that a batch often fits exactly where a truncated one was.
        for index in range(self.rng.choice((1, 3))):
            self.count += 1
            value = f"record-{self.count}".encode().ljust(80, b".")
            builder.append(1000, bytes([self.rng.randrange(8)]), value)
            records.append(Record(log.topic_partition, log.log_end_offset + index, value))
        batch = builder.build()
        self.note("written", records)
        with suppress(KafkaError):  # The disk is full.
            log.append(batch, list(iter_headers(batch)), 0)
            self.unflushed.setdefault(log, []).extend(records)
            self.storage.commit.when_flushed(log, log.log_end_offset, partial(self.acknowledge, log))

    def acknowledge(self, log: Log, _error: KafkaError | None) -> None:
        """Acknowledge all records below the recovery point, as a partition does."""
        records = self.unflushed[log]
        self.note("acknowledged", [record for record in records if record.offset < log.recovery_point])
        self.unflushed[log] = [record for record in records if record.offset >= log.recovery_point]

    def roll(self, log: Log) -> None:
        log.roll(0)

    def checkpoint(self, _log: Log) -> None:
        self.storage.store.checkpoint_recovery_points()

    def fill_disk(self, _log: Log) -> None:
        self.disk.is_full = True

    def truncate(self, log: Log) -> None:
        starts = [header.base_offset for segment in log.segments for _, header in segment.headers()]
        # Compacted records are committed, and so never truncated.
        lowest = max(log.log_start_offset, self.storage.store.clean_point(log) or 0)
        offset = self.rng.choice([start for start in starts[-8:] if start >= lowest] or [log.log_end_offset])
        records = [record for record in records_in(log, self.values_in) if record.offset >= offset]
        self.remove(records, partial(log.truncate_to, offset))

    def start_over(self, log: Log) -> None:
        offset = max(log.active_segment.base_offset, log.log_start_offset)
        self.remove(records_in(log, self.values_in), partial(log.truncate_fully_and_start_at, offset))

    def delete(self, log: Log) -> None:
        self.remove(records_in(log, self.values_in), partial(self.storage.store.delete, log.topic_partition, now_ms=0))
        self.storage.store.purge(0)

    def shrink(self, log: Log) -> None:
        """Compact the log, or delete records at its start, also within a batch."""
        store = self.storage.store
        before = records_in(log, self.values_in)
        # Which records go is only known afterwards. Each of them may be missing from this moment on.
        leaving: list[Record] = []
        self.note("leaving", leaving)
        if log.config.compact:
            log.roll(0)
            log.flush()
            store.checkpoint_recovery_points()
            store.record_clean_point(log, self.clean_log(log, None, 2000) or 0)
        else:
            log.advance_log_start(max(0, log.recovery_point - self.rng.choice((0, 1, 5, 50))))
            store.checkpoint_log_starts()
        deleted = before - records_in(log, self.values_in)
        self.note("gone", deleted)
        store.retain(log, 0, log.recovery_point)
        store.purge(2000)
        leaving += before - records_in(log, self.values_in)

    def remove(self, records: Iterable[Record], action: Callable[[], object]) -> None:
        self.note("leaving", records)
        action()
        self.note("gone", records)

    def note(self, kind: str, records: Iterable[Record]) -> None:
        self.disk.note((kind, records))


def records_in(log: Log, values_in: Callable) -> set[Record]:
    return {Record(log.topic_partition, offset, value) for offset, value in values_in(log).items()}


def interrupt_recovery(image: Path, rng: Random) -> None:
    """Replace an image by one of a power cut during or after its recovery."""
    disk = SteppedDisk(str(image))
    begin = len(disk.record)
    store = LogStore.open([image], cluster_id="c", node_id=1, disk=disk, rng=rng)
    disk.is_full = rng.random() < 0.3
    store.load(CONFIGS.get, now_ms=0)
    store.close(clean=disk.is_full)
    shutil.rmtree(image)
    build_image(disk.record, rng.randint(begin, len(disk.record)), str(image), rng.getrandbits(32))


def flaws_of(image: Path, notes: list, values_in: Callable) -> Iterator[str]:
    noted: dict[str, set[Record]] = {"written": set(), "acknowledged": set(), "leaving": set(), "gone": set()}
    for kind, records in notes:
        noted[kind].update(records)
    store = open_store(str(image), UnsyncedDisk(), CONFIGS.get)
    found: set[Record] = set()
    for log in store.logs.values():
        try:
            records = records_in(log, values_in)
        except KafkaError as error:
            yield f"unreadable: {error}"
            continue
        if not log.config.compact and len(records) != log.log_end_offset - log.log_start_offset:
            yield f"a gap in {log.topic_partition}"
        found |= records
    store.close(clean=False)
    yield from (f"offline: {error}" for error in (*store.offline_logs.values(), *store.offline_directories.values()))
    yield from (f"lost: {record}" for record in sorted(noted["acknowledged"] - noted["leaving"] - found))
    yield from (f"revived: {record}" for record in sorted(found & noted["gone"]))
    yield from (f"never written: {record}" for record in sorted(found - noted["written"]))


@pytest.fixture
def search(scratch, values_in, clean_log) -> Callable[[range], list[str]]:
    """Returns the flaws of the first image that has any."""

    def first_flaws(run_seeds: range) -> list[str]:
        for seed in run_seeds:
            root = scratch / "run"
            root.mkdir()
            workload = Workload(root, seed, values_in, clean_log)
            asyncio.run(workload.run())
            shutil.rmtree(root)
            record, rng = workload.disk.record, workload.rng
            for number in range(IMAGES_PER_RUN):
                moment = rng.randint(1, len(record))
                build_image(record, moment, str(root), rng.getrandbits(32))
                if number % 2:
                    interrupt_recovery(root, rng)
                flaws = list(flaws_of(root, notes_before(record, moment), values_in))
                shutil.rmtree(root)
                if flaws:
                    return [f"seed {seed}, image {number}, moment {moment}: {flaw}" for flaw in flaws]
        return []

    return first_flaws


def test_no_acknowledged_record_is_lost_and_no_removed_one_comes_back(search):
    assert search(seeds.several(IMAGES // IMAGES_PER_RUN)) == []


def count_later_appends(log, pending):
    log.mark_flushed(log.log_end_offset)


BUGS = {
    "a sync covers later appends": (Log, "end_flush", count_later_appends),
    "log start offsets are not written": (LogStore, "checkpoint_log_starts", lambda store: {}),
}


@pytest.mark.parametrize("bug", BUGS)
def test_an_injected_bug_is_caught(search, monkeypatch, bug):
    monkeypatch.setattr(*BUGS[bug])
    assert search(range(40))
