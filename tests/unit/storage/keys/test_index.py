"""The costs and limits of the key index, and the faults that random histories are unlikely to meet."""

import errno
import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path

import pytest
from msgspec.structs import replace

from ottla.config.log import LogConfig
from ottla.keys.erasure import erasure_batches
from ottla.model import TopicPartition, Uuid
from ottla.records.batch import BATCH_OVERHEAD, CRC_POSITION, Codec, checksum, iter_headers, stamp
from ottla.records.builder import BatchBuilder
from ottla.storage.errors import CorruptLogError, KeyIndexNotReady
from ottla.storage.keys import buffer, entries, files, merge
from ottla.storage.log import Log
from ottla.storage.log_store import LogStore
from ottla.testing.crash_images import FaultyDisk, Killed

INDEXED = LogConfig(key_index=True, segment_index_bytes=1200, retention_ms=-1)
COMPACTED = replace(INDEXED, cleanup_policy=frozenset({"compact"}))


class CountingDisk(FaultyDisk):
    reads = 0

    def read(self, fd: int, size: int, position: int) -> bytes:
        self.reads += 1
        return super().read(fd, size, position)


class Broker:
    """A store that can be restarted, and the log of its first partition."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.store: LogStore | None = None

    def start(self, config: LogConfig = INDEXED, *, memory_bytes: int = 1 << 25, clean: bool = True) -> Log:
        if self.store is not None:
            self.stop(clean=clean)
        self.disk = CountingDisk(lambda *_: None)
        self.store = LogStore.open([self.root], cluster_id="c", node_id=1, disk=self.disk)
        self.store.key_index_buffer_bytes = memory_bytes
        self.store.load(lambda _: config, now_ms=0)
        return self.create(0, config)

    def stop(self, *, clean: bool) -> None:
        self.disk.gate = lambda *_: None
        self.store.close(clean=clean)

    def create(self, partition: int, config: LogConfig = INDEXED) -> Log:
        return self.store.create(TopicPartition("accounts", partition), Uuid(b"t" * 16), config, now_ms=0)

    def switch_on(self, log: Log) -> None:
        log.config = INDEXED
        self.store.update_key_index(log)

    def settle(self) -> None:
        self.store.key_indexes.retry()
        while self.store.key_indexes.work():
            pass

    def files(self) -> list[Path]:
        return sorted(self.root.rglob("*.keys*"))

    def reads_of(self, lookup: Iterator[object]) -> int:
        self.disk.reads = 0
        next(lookup, None)
        return self.disk.reads


@pytest.fixture
def broker(scratch: Path) -> Iterator[Broker]:
    broker = Broker(scratch)
    yield broker
    broker.stop(clean=False)


def batch_of(log: Log, keys: Iterable[bytes], **options: object) -> bytearray:
    builder = BatchBuilder(base_offset=log.log_end_offset, **options)
    for key in keys:
        builder.append(1, key, b"value of " + key)
    return bytearray(builder.build())


def append(log: Log, *keys: bytes, **options: object) -> None:
    batch = batch_of(log, keys, **options)
    log.append(batch, list(iter_headers(batch)), 0)


def refuse_index_writes(_number: int, kind: str, path: str) -> None:
    if kind == "write" and ".keys" in path:
        raise OSError(errno.ENOSPC, "No space left on device")


def offsets(log: Log, key: bytes) -> list[int]:
    return [hit.record.offset for hit in log.key_index.oldest_first(key)]


def test_the_cost_of_a_lookup_depends_neither_on_segments_nor_on_older_records(broker: Broker) -> None:
    log = broker.start()
    for segment in range(64):
        append(log, *(b"%d.%d" % (segment, number) for number in range(300)), *[b"hot"] * 300, leader_epoch=0)
        log.roll(0)
        broker.settle()
    log = broker.start()
    broker.settle()
    assert len(broker.files()) == 1
    assert broker.reads_of(log.key_index.newest_first(b"hot")) < 16
    assert broker.reads_of(log.key_index.oldest_first(b"hot", 20_000)) < 16
    assert max(broker.reads_of(log.key_index.newest_first(b"absent %d" % number)) for number in range(100)) < 16
    assert len(offsets(log, b"hot")) == 64 * 300
    assert not any(segment.open_handle for segment in log.segments[:-2])


def test_merges_keep_up_with_one_turn_per_large_append(broker: Broker) -> None:
    log = broker.start(memory_bytes=0)
    for turn in range(30):
        for batch in range(8):
            append(log, *(b"%d.%d.%d" % (turn, batch, number) for number in range(400)))
        broker.store.key_indexes.work()
        assert len(broker.files()) < 4 * merge.FAN_IN


def test_partitions_share_one_limit_on_memory_and_keep_no_files_open(broker: Broker) -> None:
    broker.start(memory_bytes=10_000)
    logs = [broker.create(partition) for partition in range(30)]
    descriptors = len(os.listdir("/dev/fd"))
    for log in logs * 10:
        append(log, b"a", b"b")
        assert broker.store.key_indexes.buffered_bytes <= 10_000
    assert all(offsets(log, b"b") == list(range(1, 20, 2)) for log in logs)
    assert len(os.listdir("/dev/fd")) <= descriptors
    broker.store.delete_all([log.topic_partition for log in logs], now_ms=0)
    assert broker.store.key_indexes.buffered_bytes == 0
    assert not broker.store.key_indexes.work()


def test_keys_with_the_same_hash_are_kept_apart(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(entries, "hash_key", lambda _: b"\xff" * 16)
    monkeypatch.setattr("ottla.keys.erasure.mmh3_x64_128_digest", lambda _: b"\xff" * 16)
    log = broker.start(memory_bytes=0)
    append(log, b"a", b"b", b"a")
    assert [offsets(log, key) for key in (b"a", b"b", b"c")] == [[0, 2], [1], []]


def test_lookups_with_one_reader_decompress_the_start_of_a_batch_and_then_all_of_it(broker: Broker) -> None:
    log = broker.start()
    append(log, b"a", b"b", b"e", b"padding" * 100, codec=Codec.ZSTD)
    append(log, b"c", b"d", b"padding" * 100, codec=Codec.GZIP)
    reader = log.key_index.reader()
    hits = [next(log.key_index.newest_first(key, reader=reader)) for key in (b"a", b"c", b"b", b"d", b"e")]
    assert [hit.bytes_read > 700 for hit in hits] == [False, True, True, False, False]


def test_a_damaged_record_fails_only_its_own_key(broker: Broker) -> None:
    log = broker.start()
    append(log, b"a", b"b")
    path = Path(log.active_segment.log_path)
    path.write_bytes(path.read_bytes().replace(b"value of a", b"valve of a"))
    with pytest.raises(CorruptLogError, match="damaged at position 0"):
        offsets(log, b"a")
    assert offsets(log, b"b") == [1]


def test_an_unreadable_batch_is_named_until_it_is_deleted(broker: Broker) -> None:
    log = broker.start()
    append(log, b"a")
    batch = batch_of(log, [b"a"])
    batch[BATCH_OVERHEAD] = 0x7E
    batch[CRC_POSITION : CRC_POSITION + 4] = checksum(batch).to_bytes(4)
    log.append(batch, list(iter_headers(batch)), 0)
    append(log, b"a")
    broker.settle()
    with pytest.raises(KeyIndexNotReady, match="the batch at offset 1 cannot be read"):
        offsets(log, b"a")
    log.advance_log_start(2)
    broker.store.key_indexes.work()
    assert offsets(log, b"a") == [2]
    broker.store.checkpoint_log_starts()
    log = broker.start()
    broker.settle()
    assert offsets(log, b"a") == [2]


def test_a_full_disk_fails_lookups_only_when_the_memory_is_full_too(broker: Broker) -> None:
    log = broker.start(memory_bytes=1000)
    broker.disk.gate = refuse_index_writes
    append(log, b"a")
    log.roll(0)
    broker.settle()
    assert offsets(log, b"a") == [0]
    append(log, *[b"a"] * 20)
    broker.settle()
    with pytest.raises(KeyIndexNotReady, match="No space left"):
        offsets(log, b"a")
    assert not broker.files()
    broker.disk.gate = lambda *_: None
    broker.settle()
    assert offsets(log, b"a") == list(range(21))


def test_an_erasure_that_is_trimmed_while_the_disk_is_full_is_found(broker: Broker) -> None:
    log = broker.start()
    append(log, b"a", b"b")
    erasure = bytearray(erasure_batches(b"a", 1))
    for offset, (position, _) in enumerate(iter_headers(erasure), log.log_end_offset):
        stamp(erasure, position, base_offset=offset, leader_epoch=0)
    log.append(erasure, list(iter_headers(erasure)), 0)
    log.flush()

    log = broker.start(memory_bytes=0, clean=False)
    broker.disk.gate = refuse_index_writes
    append(log, b"b")
    log.advance_log_start(4)
    broker.disk.gate = lambda *_: None
    broker.settle()
    assert offsets(log, b"b") == [4]
    assert [found.offset for found in log.key_index.erasures.in_order] == [2]


def test_a_log_that_was_rewritten_with_the_same_sizes_and_last_records_is_indexed_again(broker: Broker) -> None:
    log = broker.start(memory_bytes=0)
    for _ in range(merge.FAN_IN):
        append(log, b"a", leader_epoch=1)
    broker.settle()
    [path] = broker.files()
    stale = path.read_bytes()
    log = broker.start(replace(INDEXED, key_index=False))
    log.truncate_to(merge.FAN_IN - 2)
    append(log, b"b", leader_epoch=2)
    append(log, b"a", leader_epoch=2)
    path.write_bytes(stale)
    log = broker.start()
    broker.settle()
    assert offsets(log, b"b") == [merge.FAN_IN - 2]


def test_records_that_another_program_put_into_a_gap_of_offsets_are_found(broker: Broker) -> None:
    log = broker.start()
    append(log, b"a")
    log.roll(0, base_offset=3)
    log.log_end_offset = 3
    broker.settle()
    [path] = broker.files()
    stale = path.read_bytes()
    log = broker.start(replace(INDEXED, key_index=False))
    log.truncate_to(1)
    append(log, b"b", b"b")
    path.write_bytes(stale)
    log = broker.start()
    broker.settle()
    assert offsets(log, b"b") == [1, 2]


def test_files_go_with_their_records_and_large_ones_are_purged(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(files, "UNLINK_BYTES_MAX", 1000)
    log = broker.start(memory_bytes=0)
    append(log, b"a")
    append(log, *[b"a"] * 100)
    log.advance_log_start(log.log_end_offset)
    log.roll(0)
    log.retain(0, log.log_end_offset)
    assert [path.suffix for path in broker.files()] == [".deleted"]
    broker.store.key_indexes.purge()
    assert not broker.files()


@pytest.mark.slow
def test_a_kill_at_any_step_of_a_merge_or_a_compaction(broker: Broker, clean_log: Callable[..., int | None]) -> None:
    for calls in count(1):
        log = broker.start(COMPACTED, memory_bytes=0)
        log.truncate_fully_and_start_at(0)
        for key in (b"once", b"a"):
            append(log, key)
            append(log, b"a")
            log.roll(0)
        log = broker.start(COMPACTED, memory_bytes=0)
        broker.disk.gate = FaultyDisk.dying_at(broker.disk.calls + calls).gate
        with suppress(Killed):
            broker.settle()
            clean_log(log, None, 0)
            break
        log = broker.start(COMPACTED, clean=False)
        broker.settle()
        is_compacted = len(log.segments) == 2
        assert offsets(log, b"once") == [0]
        assert offsets(log, b"a") == ([3] if is_compacted else [1, 2, 3])
        assert {path.suffix for path in broker.files()} == {".keys"}
    assert calls > 20
    assert offsets(log, b"a") == [3]


@pytest.mark.parametrize("position", [2, 23], ids=["base offset", "last offset delta"])
def test_a_batch_with_damaged_offsets_does_not_hide_the_rest_of_its_segment(broker: Broker, position: int) -> None:
    log = broker.start(replace(INDEXED, key_index=False))
    append(log, b"a")
    append(log, b"b")
    with Path(log.active_segment.log_path).open("r+b") as file:
        file.seek(position)
        file.write(b"\1")
    broker.switch_on(log)
    broker.settle()
    with pytest.raises(KeyIndexNotReady, match="the batch at offset 0 cannot be read"):
        offsets(log, b"b")


def test_a_merge_without_room_does_not_keep_buffers_from_being_written(broker: Broker) -> None:
    log = broker.start(memory_bytes=0)
    broker.disk.usage = lambda _: (1 << 30, 500)
    for count_appended in range(1, 2 * merge.FAN_IN):
        append(log, b"a")
        assert len(offsets(log, b"a")) == count_appended
        broker.settle()
    assert len(broker.files()) == 2 * merge.FAN_IN - 1
    del broker.disk.usage
    broker.settle()
    assert len(broker.files()) <= merge.FAN_IN


def test_appends_to_another_partition_do_not_lengthen_the_turns_of_a_build(broker: Broker) -> None:
    log = broker.start(replace(INDEXED, key_index=False))
    for _ in range(4):
        append(log, bytes(buffer.STEP_BYTES))
    broker.switch_on(log)
    append(broker.create(1), *[b"a"] * 5000)
    assert broker.store.key_indexes.work()
    assert not log.key_index.ready
    broker.settle()
    assert log.key_index.ready


@pytest.mark.slow
def test_merges_keep_up_with_a_build(broker: Broker) -> None:
    log = broker.start(replace(INDEXED, key_index=False), memory_bytes=0)
    for _ in range(64):
        append(log, *(b"%d" % number for number in range(3500)))
    broker.switch_on(log)
    while broker.store.key_indexes.work():
        assert len(broker.files()) < 3 * merge.FAN_IN
