"""When the journal is used, what limits it, and what happens to it after errors and stops."""

import asyncio
import errno
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random

import pytest

from harness.stepped_storage import SteppedDisk, SteppedStorage, open_store, turns
from ottla.cli.checks.data_directory import judge_directory
from ottla.config.log import LogConfig
from ottla.model import TopicPartition, Uuid
from ottla.storage.disk import UnsyncedDisk
from ottla.storage.journal import writer
from ottla.storage.log import Log
from ottla.testing.crash_images import PowerCut
from ottla.wire.errors import ErrorCode

CONFIG = LogConfig(segment_index_bytes=4800)
LOGS = 8


class Broker(SteppedStorage):
    """Storage with some logs. ``results`` collects the results of their flushes."""

    def __init__(self, root: Path, batches, journal_bytes: int) -> None:
        root.mkdir()
        super().__init__(SteppedDisk(str(root)), lambda _: CONFIG, journal_bytes)
        self.root = root
        self.batches = batches
        self.results = []
        topic_id = Uuid.random(Random(1))
        self.logs = [self.store.create(TopicPartition("t", index), topic_id, CONFIG, now_ms=0) for index in range(LOGS)]

    async def begin(self, logs: list[Log], size: int = 40) -> None:
        """Append one record to each log, and request its flush."""
        self.results.clear()
        for log in logs:
            self.batches.append(log, size=size)
            self.commit.when_flushed(log, log.log_end_offset, self.results.append)
        await turns()

    async def produce(self, logs: list[Log], size: int = 40) -> None:
        await self.begin(logs, size)
        await self.settle()
        assert self.results == [None] * len(logs)

    async def fill_journal(self) -> None:
        """Make all logs depend on the journal. The first flushes of a turn, and of a log, do not use it."""
        for logs in (self.logs, self.logs[::-1]):
            for _ in range(3):
                await self.produce(logs)
        assert all(log.depends_on_journal for log in self.logs)

    def journal_bytes(self) -> int:
        return sum(path.stat().st_size for path in self.root.glob(".ottla_journal_*"))

    def cut_power(self) -> Path:
        """Return a directory with only what is durable now."""
        image = self.root.with_name("image")
        PowerCut(self.disk.record).write_image(str(image), Random(0), keep=0.0)
        return image

    def assert_all_durable(self) -> None:
        store = open_store(str(self.cut_power()), UnsyncedDisk(), lambda _: CONFIG)
        store.close()
        assert [log.log_end_offset for log in store.logs.values()] == [log.log_end_offset for log in self.logs]


@pytest.fixture
def running(tmp_path, batches):
    @asynccontextmanager
    async def run(journal_bytes: int = 1 << 20) -> AsyncIterator[Broker]:
        broker = Broker(tmp_path / "data", batches, journal_bytes)
        try:
            yield broker
        finally:
            await broker.stop(clean=True)

    return run


async def test_one_sync_serves_all_logs(running):
    async with running() as broker:
        await broker.fill_journal()
        await broker.begin(broker.logs)
        assert len(broker.disk.running) == 1
        assert broker.results == []
        await broker.step()
        assert broker.results == [None] * LOGS
        broker.assert_all_durable()


@pytest.mark.parametrize(
    ("logs", "size", "journal_bytes"),
    [(2, 40, 1 << 20), (LOGS, writer.ENTRY_BYTES_MAX, 1 << 24), (LOGS, 40, 0), (LOGS, 40, 1)],
    ids=["few logs", "large batches", "switched off", "no room"],
)
async def test_other_flushes_sync_the_segments(running, logs, size, journal_bytes):
    async with running(journal_bytes) as broker:
        for _ in range(4):
            await broker.produce(broker.logs[:logs], size)
        assert [log.recovery_point for log in broker.logs[:logs]] == [4] * logs
        assert broker.journal_bytes() == 0


async def test_the_journal_keeps_to_its_limit_and_stays_in_use(running):
    async with running(20_000) as broker:
        journaled_rounds = 0
        for _ in range(100):
            await broker.produce(broker.logs)
            journaled_rounds += broker.logs[-1].depends_on_journal
            assert broker.journal_bytes() <= 20_000
        assert journaled_rounds > 70
        broker.assert_all_durable()


async def test_an_idle_journal_becomes_empty(running, monkeypatch):
    monkeypatch.setattr(writer, "CHECKPOINT_SECONDS", 0.05)
    async with running() as broker:
        await broker.fill_journal()
        async with asyncio.timeout(10):
            while broker.journal_bytes():
                await asyncio.sleep(0.01)
                await broker.settle()
        assert not any(log.depends_on_journal for log in broker.logs)
        broker.assert_all_durable()


async def test_a_sync_that_ends_after_a_truncation_does_not_cover_new_records(running):
    async with running() as broker:
        await broker.fill_journal()
        log = broker.logs[0]
        end = log.log_end_offset
        await broker.begin([log])
        log.truncate_to(end)
        broker.batches.append(log)
        await broker.settle()
        assert log.flushed_offset == end
        assert [error.code for error in broker.results] == [ErrorCode.NOT_LEADER_OR_FOLLOWER]


async def test_a_failed_sync_takes_the_directory_offline_and_keeps_the_journal(running):
    async with running() as broker:
        await broker.fill_journal()
        broker.disk.sync_error = errno.EIO
        await broker.begin(broker.logs)
        await broker.settle()
        assert [error.code for error in broker.results] == [ErrorCode.KAFKA_STORAGE_ERROR] * LOGS
        assert ".ottla_journal_0" in str(broker.store.offline_directories[str(broker.root)])
    assert broker.journal_bytes() > 0


async def test_a_journal_that_cannot_grow_only_costs_speed(running, monkeypatch):
    def full(file, entries):
        raise OSError(errno.ENOSPC, "the disk is full")

    async with running() as broker:
        await broker.fill_journal()
        monkeypatch.setattr(writer.JournalFile, "append", full)
        await broker.produce(broker.logs)
        assert broker.store.offline_directories == {}
        broker.assert_all_durable()


async def test_a_clean_stop_answers_all_requests_and_leaves_only_kafkas_files(running):
    async with running() as broker:
        await broker.fill_journal()
        await broker.begin(broker.logs)
        await broker.begin(broker.logs)
    assert broker.results == [None] * (2 * LOGS)
    assert list(broker.root.rglob("*journal*")) == []
    broker.assert_all_durable()


async def test_removed_links_are_made_again_after_the_next_checkpoint(running):
    async with running(40_000) as broker:
        await broker.fill_journal()
        for path in broker.root.rglob("*.deleted"):
            broker.disk.unlink(str(path))
            broker.disk.sync_directory(str(path.parent))
        for _ in range(12):
            await broker.produce(broker.logs)
        assert broker.logs[-1].depends_on_journal
        broker.assert_all_durable()


async def test_a_log_that_another_program_has_opened_is_left_alone(running, batches, values_in, caplog):
    async with running() as broker:
        await broker.fill_journal()
        image = broker.cut_power()
    expected = {}
    for partition in broker.store.logs:
        # This is what a release without a journal does.
        log = Log.open(image / str(partition), partition, CONFIG, disk=UnsyncedDisk())
        batches.append(log)
        expected[partition] = values_in(log)
        log.release()
    store = open_store(str(image), UnsyncedDisk(), lambda _: CONFIG)
    assert {partition: values_in(log) for partition, log in store.logs.items()} == expected
    store.close()
    assert "another program has opened them" in caplog.text


async def test_doctor_says_when_only_the_journal_has_some_records(running):
    def findings(directory: Path) -> list[str]:
        return [row.finding for row in judge_directory(directory) if row.check == "journal"]

    async with running() as broker:
        await broker.fill_journal()
        assert findings(broker.root) == []
        image = broker.cut_power()
    (finding,) = findings(image)
    assert "only in the journal" in finding
    assert "t-0" in finding
    open_store(str(image), UnsyncedDisk(), lambda _: CONFIG).close(clean=False)
    assert findings(image) == []
