"""After random operations and faults, a lookup equals a scan of the log, or says that the index is not ready."""

import errno
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from harness import seeds
from ottla.config.log import LogConfig
from ottla.model import TopicPartition, Uuid
from ottla.records.batch import BatchHeader, Codec, iter_headers
from ottla.records.builder import BatchBuilder
from ottla.records.control import EndTransaction, end_transaction_batch
from ottla.records.reader import Record, read_records
from ottla.storage.disk import Disk, UnsyncedDisk
from ottla.storage.errors import KeyIndexNotReady
from ottla.storage.keys import buffer, merge, runs
from ottla.storage.log import Log
from ottla.storage.log_store import LogStore
from ottla.testing.crash_images import FaultyDisk, RecordingDisk, build_image

PARTITION = TopicPartition("accounts", 0)
KEYS = [b"", b"\0\0\0\1", b"long" * 50, *(b"account-%d" % number for number in range(12))]
"""The second one is also the key of a commit marker."""
HOT_KEY = KEYS[-1]


@pytest.fixture(autouse=True)
def small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a few hundred records need many blocks, runs, merges and steps."""
    monkeypatch.setattr(runs, "BLOCK_ENTRIES", 4)
    monkeypatch.setattr(buffer, "ENTRIES_MAX", 12)
    monkeypatch.setattr(buffer, "STEP_BYTES", 400)
    monkeypatch.setattr(merge, "FAN_IN", 3)
    monkeypatch.setattr(merge, "STEP_ENTRIES", 16)


def scan(log: Log) -> list[tuple[BatchHeader, Record]]:
    found = []
    for segment in log.segments:
        data = segment.read(0, segment.size)
        for position, header in iter_headers(data):
            if not header.is_control:
                found += [(header, record) for record in read_records(data[position:])]
    return [(header, record) for header, record in found if record.offset >= log.log_start_offset]


def offsets_without_record(log: Log) -> set[int]:
    offsets = set(range(log.segments[0].base_offset, log.log_end_offset))
    for segment in log.segments:
        data = segment.read(0, segment.size)
        for position, _ in iter_headers(data):
            offsets -= {record.offset for record in read_records(data[position:])}
    return offsets


class History:
    """One indexed log, and the operations on it."""

    def __init__(self, root: Path, seed: int, clean_log: Callable[..., int | None]) -> None:
        self.root = root
        self.rng = Random(seed)
        self.clean_log = clean_log
        self.config = LogConfig(
            key_index=True,
            cleanup_policy=frozenset({self.rng.choice(("compact", "delete"))}),
            segment_bytes=self.rng.choice((1500, 6000, 50_000)),
            segment_index_bytes=1200,
            retention_ms=-1,
            file_delete_delay_ms=0,
        )
        self.memory_bytes = self.rng.choice((0, 800, 1 << 20))
        self.epoch = 0
        self.disk_is_full = False
        self.may_be_behind = False
        self.is_damaged = False
        self.open()

    def open(self, disk: Disk | None = None) -> None:
        disk = disk or FaultyDisk(self.refuse_if_full)
        self.store = LogStore.open([self.root], cluster_id="c", node_id=1, disk=disk, rng=self.rng)
        self.store.key_index_buffer_bytes = self.memory_bytes
        self.store.load(lambda _: self.config, now_ms=0)
        self.log = self.store.create(PARTITION, Uuid(b"t" * 16), self.config, now_ms=0)
        self.epoch += 1

    def refuse_if_full(self, _number: int, kind: str, path: str) -> None:
        if self.disk_is_full and kind == "write" and ".keys" in path:
            raise OSError(errno.ENOSPC, "No space left on device")

    def files(self) -> list[Path]:
        return sorted(Path(self.log.directory).glob("*.keys*"))

    # Operations after which a ready index is still ready -------------------------------------------------------------

    def append(self) -> None:
        """Append one batch as a leader does, or several as a follower does."""
        data = b""
        offset = self.log.log_end_offset
        for _ in range(self.rng.choice((1, 1, 4))):
            count = self.rng.choice((0, 1, 1, 3, 8, 15))
            data += self.batch(offset, count) if count else self.marker(offset)
            offset += count or 1
        self.log.append(memoryview(bytearray(data)), list(iter_headers(data)), 0)

    def batch(self, offset: int, count: int) -> bytes:
        rng = self.rng
        builder = BatchBuilder(
            base_offset=offset,
            leader_epoch=self.epoch,
            codec=rng.choice((Codec.NONE, rng.choice(list(Codec)))),
            log_append_time=rng.choice((None, None, 77)),
        )
        for _ in range(count):
            key = rng.choice((None, HOT_KEY, HOT_KEY, HOT_KEY, *KEYS))
            value = rng.choice((None, b"", rng.randbytes(8), rng.randbytes(90)))
            builder.append(rng.randrange(1000), key, value, rng.choice(((), (("a", b"1"), ("b", None)))))
        return bytes(builder.build())

    def marker(self, offset: int) -> bytes:
        commit = EndTransaction(committed=True, coordinator_epoch=0)
        return end_transaction_batch(
            commit, producer_id=5, producer_epoch=0, base_offset=offset, timestamp=1, leader_epoch=self.epoch
        )

    def work(self) -> None:
        for _ in range(self.rng.randrange(6)):
            self.store.key_indexes.work()

    def roll(self) -> None:
        self.log.roll(0)

    def delete_records(self) -> None:
        self.log.advance_log_start(min(self.log.log_start_offset + self.rng.randrange(40), self.log.log_end_offset))
        if self.rng.random() < 0.7:
            self.log.retain(0, self.log.log_end_offset)

    def compact(self) -> None:
        # Otherwise this stands for a topic whose cleanup.policy has just been changed.
        self.may_be_behind |= not self.config.compact
        self.clean_log(self.log, None, 10_000)
        self.store.checkpoint_recovery_points()

    def restart(self) -> None:
        self.store.close()
        self.open()

    # Operations after which the index may have to catch up -----------------------------------------------------------

    def append_after_gap(self) -> None:
        data = self.batch(self.log.log_end_offset + 5, 3)
        self.log.append(data, list(iter_headers(data)), 0)

    def truncate(self) -> None:
        self.log.truncate_to(max(0, self.log.log_end_offset - self.rng.randrange(40)))
        self.epoch += 1
        self.append()

    def start_over(self) -> None:
        if self.rng.random() < 0.3:
            self.log.truncate_fully_and_start_at(self.rng.randrange(self.log.log_end_offset + 9))
            self.epoch += 1

    def kill(self) -> None:
        self.store.close(clean=False)
        self.open()

    def cut_power(self) -> None:
        self.store.close()
        disk = RecordingDisk(str(self.root))
        self.open(disk)
        began = len(disk.record)
        for operation in self.rng.choices((self.append, self.work, self.log.flush, self.compact), (6, 4, 1, 1), k=8):
            operation()
        self.store.close(clean=False)
        shutil.rmtree(self.root)
        build_image(disk.record, self.rng.randint(began, len(disk.record)), str(self.root), self.rng.getrandbits(32))
        self.is_damaged = True
        self.open()

    def fill_disk(self) -> None:
        self.disk_is_full = True
        for _ in range(4):
            self.append()
            self.work()
        self.check()
        self.disk_is_full = False

    def damage_file(self) -> None:
        if not (files := self.files()):
            return
        path = self.rng.choice(files)
        data = path.read_bytes()
        cut = self.rng.randint(0, len(data))
        flipped = data[:cut] + self.rng.randbytes(1) + data[cut + 1 :]
        zeroed = data[:cut].ljust(len(data), b"\0")
        path.write_bytes(self.rng.choice((flipped, zeroed, data[:cut], self.rng.choice(files).read_bytes())))
        if self.rng.random() < 0.2:
            path.unlink()
        self.is_damaged = True

    def switch_off_and_on(self) -> None:
        self.log.config = replace(self.config, key_index=False)
        self.store.update_key_index(self.log)
        assert self.log.key_index is None
        assert not self.files()
        self.truncate()
        self.log.config = self.config
        self.store.update_key_index(self.log)

    def run_foreign_broker(self) -> None:
        """Change the log as a program that does not know the index, and leaves its files alone."""
        self.store.close()
        kept = {path: path.read_bytes() for path in self.files()}
        self.config = replace(self.config, key_index=False)
        self.open(UnsyncedDisk())
        assert not self.files()
        for operation in self.rng.choices((self.append, self.truncate, self.compact, self.delete_records), k=4):
            operation()
        self.store.close()
        for path, data in kept.items():
            path.write_bytes(data)
        self.config = replace(self.config, key_index=True)
        self.open()

    # Checks ----------------------------------------------------------------------------------------------------------

    def run(self, steps: int) -> None:
        routine = (self.append, self.work, self.roll, self.delete_records, self.compact, self.restart, self.catch_up)
        faults = (
            self.append_after_gap,
            self.truncate,
            self.start_over,
            self.kill,
            self.cut_power,
            self.fill_disk,
            self.damage_file,
            self.switch_off_and_on,
            self.run_foreign_broker,
        )
        for _ in range(steps):
            if self.rng.random() < 0.15:
                self.may_be_behind = True
                self.rng.choice(faults)()
            else:
                self.rng.choices(routine, (12, 5, 1, 1, 1, 1, 3))[0]()
            self.check()
        self.catch_up()

    def check(self) -> None:
        assert self.store.key_indexes.buffered_bytes <= self.memory_bytes
        try:
            self.compare(self.rng.sample(KEYS, 2))
        except KeyIndexNotReady:
            assert self.may_be_behind or self.is_damaged

    def catch_up(self) -> None:
        """Do all pending work. Each damaged file may fail one lookup."""
        for _ in range(10 if self.is_damaged else 1):
            self.store.key_indexes.retry()
            assert not all(self.store.key_indexes.work() for _ in range(10_000)), "the work does not end"
            with suppress(KeyIndexNotReady):
                self.compare([*KEYS, b"absent"])
                self.may_be_behind = False
                return
        pytest.fail("the index does not catch up")

    def compare(self, keys: list[bytes]) -> None:
        index = self.log.key_index
        records = scan(self.log)
        for key in keys:
            history = [(header, record) for header, record in records if record.key == key]
            assert [(hit.batch, hit.record) for hit in index.newest_first(key)] == history[::-1]
            start, end = sorted(self.rng.randint(0, self.log.log_end_offset + 1) for _ in range(2))
            below = [record for _, record in history if record.offset < end]
            assert [hit.record for hit in index.newest_first(key, end)] == below[::-1]
            within = [record for record in below if record.offset >= start]
            assert [hit.record for hit in index.oldest_first(key, start, end)] == within
        missing = offsets_without_record(self.log)
        if not missing:
            assert index.contiguous_from() <= self.log.log_start_offset
        elif max(missing) >= self.log.log_start_offset:
            assert index.contiguous_from() > max(missing)


@pytest.mark.parametrize(
    "count",
    [
        3,
        pytest.param(20, marks=pytest.mark.slow),
        pytest.param(300, marks=[pytest.mark.soak, pytest.mark.timeout(1800)]),
    ],
)
def test_lookups_equal_a_scan(scratch: Path, clean_log: Callable[..., int | None], count: int) -> None:
    for seed in seeds.several(count):
        history = History(scratch / f"seed-{seed}", seed, clean_log)
        try:
            history.run(100)
        except BaseException as error:
            error.add_note(f"seed {seed}")
            raise
        finally:
            history.store.close(clean=False)
        shutil.rmtree(history.root)
