"""A rewrite removes exactly the erased records, and a power cut at any step of it loses no other one."""

import os
from pathlib import Path
from random import Random

import pytest

from harness import seeds
from harness.erasures import files_with
from ottla.config.cleaner import CleanerConfig
from ottla.config.log import LogConfig
from ottla.keys.erasure import erasure_batches
from ottla.model import TopicPartition, Uuid
from ottla.records.batch import Codec, iter_headers, stamp
from ottla.records.builder import BatchBuilder, batch_of_one
from ottla.records.control import EndTransaction, end_transaction_batch
from ottla.records.reader import Record, read_records
from ottla.storage.compaction.cleanable_range import swap_in
from ottla.storage.compaction.cleaner import CleaningPass
from ottla.storage.compaction.cleaner_protocol import Erasing
from ottla.storage.compaction.erasable import erasing_job, segments_below_start, segments_of
from ottla.storage.disk import Disk, UnsyncedDisk
from ottla.storage.errors import KeyIndexNotReady
from ottla.storage.log import Log
from ottla.storage.log_store import LogStore
from ottla.testing.crash_images import RecordingDisk, build_image

IMAGES = int(os.environ.get("OTTLA_CRASH_IMAGES", "300")) // 10
PARTITION = TopicPartition("people", 0)
ERASED = b"ann@example.org"
REUSED = b"used anew"
KEYS = (ERASED, REUSED, b"", b"bob", None)
CONFIG = LogConfig(key_index=True, segment_bytes=1500, index_interval_bytes=100, retention_ms=-1)


def open_log(root: Path, disk: Disk) -> tuple[LogStore, Log]:
    store = LogStore.open([str(root)], cluster_id="c", node_id=1, disk=disk, rng=Random(5))
    store.load(lambda _: CONFIG, now_ms=0)
    assert store.offline_logs == {}
    return store, store.create(PARTITION, Uuid(b"t" * 16), CONFIG, now_ms=0)


def append(log: Log, batches: bytes) -> None:
    stamped = bytearray(batches)
    offset = log.log_end_offset
    for position, header in iter_headers(batches):
        stamp(stamped, position, base_offset=offset, leader_epoch=log.log_end_offset // 30)
        offset += header.last_offset_delta + 1
    log.append(stamped, list(iter_headers(stamped)), 0)


def write(log: Log, rng: Random, keys: tuple[bytes | None, ...], count: int) -> None:
    """Append plain batches and transactions, some of which stay open."""
    for _ in range(count):
        builder = BatchBuilder(codec=rng.choice(list(Codec)))
        producer_id = log.log_end_offset if rng.random() < 0.4 else None
        if producer_id is not None:
            builder = BatchBuilder(producer_id=producer_id, producer_epoch=0, base_sequence=0, transactional=True)
        for key in rng.choices(keys, k=rng.choice((1, 1, 3, 9))):
            builder.append(rng.randrange(1000), key, rng.randbytes(20))
        append(log, builder.build())
        if producer_id is not None and rng.random() < 0.9:
            end = EndTransaction(rng.random() < 0.5, 0)
            append(log, end_transaction_batch(end, producer_id=producer_id, producer_epoch=0, timestamp=5))


def fill(log: Log, rng: Random) -> list[Record]:
    """Return the records that must stay."""
    write(log, rng, KEYS, 20)
    for key in (ERASED, REUSED):
        append(log, erasure_batches(key, 7))
    end_offset = log.log_end_offset
    write(log, rng, KEYS[1:], 4)
    log.advance_log_start(rng.choice((0, rng.randrange(15))))
    return [record for record in records_of(log) if record.key not in (ERASED, REUSED) or record.offset >= end_offset]


def records_of(log: Log) -> list[Record]:
    return [
        record
        for segment in log.segments
        for position, header in segment.headers()
        if not header.is_control
        for record in read_records(segment.read(position, header.size))
        if record.offset >= log.log_start_offset
    ]


def outline_of(log: Log) -> object:
    """Return what replication, producers and transactions depend on."""
    batches = [
        (
            header.base_offset,
            header.last_offset,
            header.partition_leader_epoch,
            header.producer_id,
            header.last_sequence,
        )
        for segment in log.segments
        for _, header in segment.headers()
        if header.last_offset >= log.log_start_offset
    ]
    aborted = [transaction.first_offset for transaction in log.aborted_transactions(log.log_start_offset, 2**62)]
    return batches, aborted, log.producers.first_undecided_offset, log.log_end_offset


def erase(store: LogStore, log: Log) -> bool:
    """Rewrite the segments as a broker does. Return False if none needed it."""
    assert store.key_indexes is not None
    assert log.key_index is not None
    while store.key_indexes.work():
        pass
    erasures = log.key_index.erasures.in_order
    try:
        offsets = [offset for erasure in erasures for offset in segments_of(log, erasure, erasure.offset + 1)]
    except KeyIndexNotReady:
        return erase(store, log)  # The lookup has found a run that the power cut has damaged.
    offsets += segments_below_start(log)
    if not offsets:
        return False
    log.roll(0)
    log.flush()
    store.checkpoint_recovery_points()
    erasing = Erasing(erasures=erasures, tombstones_below=2**62, log_start_offset=log.log_start_offset, offsets=offsets)
    work = CleaningPass(erasing_job(log, erasing, CleanerConfig.resolve({}), 0), log.disk, lambda _size: None)
    work.build_map()
    for group in work.groups():
        swap_in(log, work.clean(group), 0)
    log.purge(2**62)
    return True


def assert_erases(root: Path, store: LogStore, log: Log, kept: list[Record], outline: object) -> None:
    erase(store, log)
    assert not erase(store, log)
    assert records_of(log) == kept
    assert outline_of(log) == outline
    assert log.key_index is not None
    assert log.key_index.contiguous_from() <= log.log_start_offset
    assert files_with(root, [ERASED]) == []
    store.close(clean=False)


@pytest.mark.slow
@pytest.mark.parametrize("number", range(IMAGES // 10))
def test_a_power_cut_during_the_rewrite_leaves_a_log_that_is_erased_again(scratch: Path, number: int) -> None:
    rng = Random(f"{seeds.seed()} {number}")
    root = scratch / "original"
    root.mkdir()
    disk = RecordingDisk(str(root))
    store, log = open_log(root, disk)
    kept = fill(log, rng)
    outline = outline_of(log)
    log.flush()
    store.checkpoint_recovery_points()
    store.checkpoint_log_starts()
    before = len(disk.record)
    assert_erases(root, store, log, kept, outline)

    for moment in rng.sample(range(before, len(disk.record) + 1), 10):
        image = scratch / f"image-{moment}"
        build_image(disk.record, moment, str(image), rng.randrange(2**32))
        assert_erases(image, *open_log(image, UnsyncedDisk()), kept, outline)


@pytest.mark.slow
def test_frequent_erasures_do_not_leave_a_segment_each(scratch: Path) -> None:
    store, log = open_log(scratch, UnsyncedDisk())
    for number in range(20):
        append(log, erasure_batches(b"%d" % number, 7))
        erase(store, log)
    assert len(log.segments) <= 2 + log.size // 1000
    store.close(clean=False)


@pytest.mark.slow
@pytest.mark.parametrize("clean", [False, True])
@pytest.mark.parametrize("later_records", [0, 1])
def test_an_erasure_below_the_log_start_outlasts_a_restart(scratch: Path, later_records: int, clean: bool) -> None:
    store, log = open_log(scratch, UnsyncedDisk())
    append(log, batch_of_one(7, ERASED, b"private") + erasure_batches(ERASED, 7))
    assert log.key_index is not None
    log.key_index.evict()
    for _ in range(later_records):
        append(log, batch_of_one(7, b"bob", b"kept"))
    log.advance_log_start(3)
    store.checkpoint_log_starts()
    store.close(clean=clean)

    store, log = open_log(scratch, UnsyncedDisk())
    assert store.key_indexes is not None
    assert log.key_index is not None
    while store.key_indexes.work():
        pass
    assert log.log_start_offset == 3
    assert [erasure.offset for erasure in log.key_index.erasures.in_order] == [1]
    assert_erases(scratch, store, log, records_of(log), outline_of(log))


def test_a_truncated_erasure_is_forgotten(scratch: Path) -> None:
    store, log = open_log(scratch, UnsyncedDisk())
    assert log.key_index is not None
    append(log, erasure_batches(ERASED, 7) + erasure_batches(ERASED, 8))
    log.truncate_to(3)
    assert [erasure.offset for erasure in log.key_index.erasures.in_order] == [0]
    assert not log.key_index.erasures.covers(ERASED, 1)
    store.close(clean=False)
