"""A bucket that refuses some requests stops no other work, and each failure is reported."""

import asyncio
import shutil
import time
from collections.abc import Awaitable, Callable, Sequence
from fnmatch import fnmatch
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from harness.tiering import FIRST_MS, PARTITION, TIERED, TOPIC, Tiered, eventually, tiered, value_of
from ottla.broker.metrics.tiering import add_tiering_metrics
from ottla.broker.tiered.owned_bucket import OwnedBucket
from ottla.broker.tiered.uploads import RemoteWriter
from ottla.client import Producer
from ottla.model import Uuid
from ottla.operations.tiering import check_tiering, partition_tiers
from ottla.records.builder import build_batch
from ottla.records.documents import decode_document, encode_document
from ottla.runtime.metrics import Exposition
from ottla.runtime.object_store import ObjectStoreError
from ottla.tiering.layout import Indexes, Manifest, Origin
from ottla.transactions.producer_state import ProducerStateTable

pytestmark = pytest.mark.slow


class Refusals:
    """Patterns of the names for which the broker's bucket refuses a request."""

    def __init__(self, cluster: Tiered, monkeypatch: pytest.MonkeyPatch) -> None:
        self.puts = self.deletes = self.listings = "nothing"
        bucket = cluster.nodes[1]._bucket
        assert bucket is not None
        put, delete, list_names = bucket.put_async, bucket.delete_async, bucket.list_async

        async def put_async(name: str, data: bytes) -> None:
            _refuse(name, self.puts)
            await put(name, data)

        async def delete_async(names: Sequence[str]) -> None:
            for name in names:
                _refuse(name, self.deletes)
                await delete([name])

        async def list_async(directory: str) -> Sequence[str]:
            _refuse(directory, self.listings)
            return await list_names(directory)

        for method in (put_async, delete_async, list_async):
            monkeypatch.setattr(bucket, method.__name__, method)


def _refuse(name: str, pattern: str) -> None:
    if fnmatch(name, pattern):
        raise ObjectStoreError(f"{name}: AccessDenied")


def local_start_is(cluster: Tiered, offset: int) -> Callable[[], bool]:
    return lambda: cluster.replica().log.segments[0].base_offset == offset


def uploaded_offsets(cluster: Tiered) -> list[int]:
    return [int(path.name[:20]) for path in cluster.objects("*.log") if path.parts[-4] == TOPIC]


async def wait_reported(cluster: Tiered, finding: str, kind: str) -> None:
    """Wait until `ottla doctor` and the metrics show a failure."""
    service = cluster.nodes[1].tiered
    assert service is not None

    async def is_reported() -> bool:
        exposition = Exposition()
        await add_tiering_metrics(exposition, service)
        samples = exposition.text().splitlines()
        rows = await check_tiering(cluster.admin, [1])
        return (
            any(finding in row.finding and "AccessDenied" in row.finding for row in rows)
            and f'ottla_tiering_failing_jobs{{topic="{TOPIC}",kind="{kind}"}} 1' in samples
            and f'ottla_tiering_failing_partitions{{topic="{TOPIC}"}} 1' in samples
        )

    await eventually(is_reported)


async def wait_healthy(cluster: Tiered) -> None:
    async def is_healthy() -> bool:
        return all(row.severity == "ok" for row in await check_tiering(cluster.admin, [1]))

    await eventually(is_healthy)


async def wait_idle(cluster: Tiered) -> None:
    async def is_idle() -> bool:
        return [tiers.is_busy for tiers in await partition_tiers(cluster.admin, TOPIC, 1)] == [False]

    await eventually(is_idle)


async def filled(cluster: Tiered) -> None:
    await cluster.create()
    await cluster.fill(0, 23)
    await eventually(local_start_is(cluster, 20))


async def test_refused_deletions_stop_neither_uploads_nor_retention(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        refusals = Refusals(cluster, monkeypatch)
        refusals.deletes = "*"
        await cluster.alter({"retention.bytes": str(cluster.replica().log.size // 3 * 13)})
        await wait_reported(cluster, "cannot delete segments of orders-0", "deletion")
        await cluster.fill(23, 33)
        await eventually(lambda: local_start_is(cluster, 30)() and cluster.replica().log.log_start_offset == 20)
        refusals.deletes = "nothing"
        await eventually(lambda: uploaded_offsets(cluster) == [20, 25])
        await wait_healthy(cluster)


async def test_refused_objects_keep_no_others_from_being_deleted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ottla.broker.tiered.uploads.DELETIONS_PER_RECORD_BATCH", 1)
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        Refusals(cluster, monkeypatch).deletes = f"*/{0:020d}-*"
        await cluster.admin.delete_records({PARTITION: 15})
        await eventually(lambda: uploaded_offsets(cluster) == [0, 15])


async def test_refused_uploads_stop_neither_retention_nor_another_partition(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with tiered(tmp_path, {"remote.log.manager.copier.thread.pool.size": "1"}) as cluster:
        await filled(cluster)
        record_bytes = cluster.replica().log.size // 3
        Refusals(cluster, monkeypatch).puts = f"{TOPIC}/*"
        await cluster.fill(23, 38)
        await wait_reported(cluster, "cannot upload segments of orders-0", "upload")
        await cluster.admin.create_topic("other", config=TIERED)
        async with Producer(cluster.bootstrap) as producer:
            for _ in range(2):
                await producer.send("other", value=bytes(600))
        await eventually(lambda: any(path.parts[-4] == "other" for path in cluster.objects("*.log")))
        await cluster.alter({"retention.bytes": str(record_bytes * 13)})
        await eventually(lambda: local_start_is(cluster, 25)() and not uploaded_offsets(cluster))
        await cluster.assert_readable(25, 38)


async def test_an_upload_that_hangs_stops_no_deletion(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        bucket = cluster.nodes[1]._bucket
        assert bucket is not None
        put = bucket.put_async
        hangs = asyncio.Event()

        async def hang_at_records(name: str, data: bytes) -> None:
            if name.endswith(".log"):
                hangs.set()
                await asyncio.Event().wait()
            await put(name, data)

        monkeypatch.setattr(bucket, "put_async", hang_at_records)
        await cluster.fill(23, 27)
        await eventually(hangs.is_set)
        await cluster.admin.delete_records({PARTITION: 10})
        await eventually(lambda: uploaded_offsets(cluster) == [10, 15])


@pytest.mark.parametrize(
    ("requests", "pattern", "finding", "kind"),
    [
        ("puts", "*/partition.json", "cannot write partition.json of orders-0", "descriptor"),
        ("listings", "*", "cannot clean up objects without metadata of orders-0", "scan"),
    ],
)
async def test_a_refused_descriptor_or_listing_stops_no_upload(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, requests: str, pattern: str, finding: str, kind: str
) -> None:
    async with tiered(tmp_path) as cluster:
        refusals = Refusals(cluster, monkeypatch)
        setattr(refusals, requests, pattern)
        await filled(cluster)
        await wait_reported(cluster, finding, kind)
        setattr(refusals, requests, "nothing")
        await wait_healthy(cluster)


async def test_refused_deletions_are_reported_after_tiering_is_disabled(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        refusals = Refusals(cluster, monkeypatch)
        refusals.deletes = f"{TOPIC}/*"
        await cluster.alter({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
        await wait_reported(cluster, "cannot delete segments of orders-0", "deletion")
        refusals.deletes = "nothing"
        await eventually(lambda: not cluster.objects())


async def test_a_deleted_topic_that_fails_keeps_no_other_in_the_bucket(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    others = [f"other-{number}" for number in range(3)]
    async with tiered(tmp_path, {"rlmm.config.remote.log.metadata.topic.num.partitions": "1"}) as cluster:
        await filled(cluster)
        async with Producer(cluster.bootstrap) as producer:
            for name in others:
                await cluster.admin.create_topic(name, config=TIERED)
                for _ in range(2):
                    await producer.send(name, value=bytes(600))
        await eventually(lambda: len(cluster.objects("partition.json")) == 4)
        forgotten_copy(cluster, 0)
        refusals = Refusals(cluster, monkeypatch)
        refusals.deletes = f"{TOPIC}/*"
        await cluster.admin.delete_topics([TOPIC])
        await wait_reported(cluster, "cannot delete the objects of the deleted orders-0", "deletion")
        await cluster.admin.delete_topics(others)
        await eventually(lambda: {path.parts[-4] for path in cluster.objects()} == {TOPIC})
        refusals.deletes = "nothing"
        await eventually(lambda: not cluster.objects())
        await wait_healthy(cluster)


async def test_a_topic_is_deleted_without_the_permission_to_list(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        Refusals(cluster, monkeypatch).listings = "*"
        await cluster.admin.delete_topics([TOPIC])
        await eventually(lambda: not cluster.objects())
        service = cluster.nodes[1].tiered
        assert service is not None
        await service._deleted_topics.clean_up()
        assert service.undeleted() == []


def forgotten_copy(cluster: Tiered, offset: int, segment_id: Uuid = Uuid.ONE) -> list[Path]:
    """Copy the objects of a segment to an id that has no metadata."""
    originals = [path for path in cluster.objects(f"{offset:020d}-*") if path.parts[-4] == TOPIC]
    return [shutil.copy(path, path.with_name(f"{offset:020d}-{segment_id}{path.suffix}")) for path in originals]


async def test_objects_without_metadata_are_deleted_if_incomplete_or_expired(tmp_path: Path) -> None:
    async with tiered(tmp_path, {"remote.log.manager.task.interval.ms": "5"}) as cluster:
        await filled(cluster)
        await cluster.stop(1)
        complete = forgotten_copy(cluster, 0)
        indexes, manifest, records = forgotten_copy(cluster, 5, Uuid(bytes(range(16))))
        manifest.unlink()
        foreign = records.with_name("notes.log")
        foreign.touch()
        await cluster.start(1)
        await eventually(lambda: not indexes.exists() and not records.exists())
        assert all(path.exists() for path in complete)
        await cluster.assert_readable(0, 23)
        await cluster.alter({"retention.ms": str(int(time.time() * 1000) - FIRST_MS - 60_000)})
        await eventually(lambda: cluster.objects() == [foreign])


async def test_the_segments_of_another_history_outlast_retention_and_the_topic(tmp_path: Path) -> None:
    async with tiered(tmp_path, {"remote.log.manager.task.interval.ms": "2"}) as cluster:
        await filled(cluster)
        await cluster.stop(1)
        (own, *_) = forgotten_copy(cluster, 5, Uuid(bytes(range(16))))
        other = forgotten_copy(cluster, 0)
        _, path, _ = other
        manifest = decode_document(path.read_bytes(), Manifest)
        path.write_bytes(encode_document(replace(manifest, origin=Origin(owner="another cluster"))))
        await cluster.start(1)
        await cluster.alter({"retention.bytes": "1"})
        await eventually(lambda: not own.exists() and cluster.objects("0*") == other)
        await wait_idle(cluster)
        await cluster.alter({"retention.bytes": "-1"})
        await eventually(lambda: cluster.replica().log.config.retention_bytes == -1)
        await cluster.fill(23, 33)
        await eventually(lambda: cluster.replica().log.local_start_offset > 23 and cluster.objects("partition.json"))
        await cluster.admin.delete_topics([TOPIC])
        await eventually(lambda: cluster.objects("0*") == other)
        assert cluster.objects("partition.json")


async def test_the_descriptor_stays_for_orphans_that_no_scan_has_found_yet(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await cluster.create({"file.delete.delay.ms": "3600000"})
        await cluster.fill(0, 7)
        await eventually(lambda: local_start_is(cluster, 5)() and cluster.objects("partition.json"))
        orphan = forgotten_copy(cluster, 0)
        await cluster.admin.delete_records({PARTITION: 5})
        await eventually(lambda: cluster.objects("0*") == orphan)
        await wait_idle(cluster)
        assert cluster.objects("partition.json")


async def test_a_retry_leaves_a_segment_intact_that_its_first_attempt_has_finished_late(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The snapshots of two attempts differ if a producer has expired in between.
    snapshots = (b"attempt %d" % number for number in count())

    class Changing(ProducerStateTable):
        def encoded_snapshot(self) -> bytes:
            return next(snapshots)

    monkeypatch.setattr("ottla.broker.tiered.uploads.ProducerStateTable", Changing)
    record = RemoteWriter._record
    put = OwnedBucket.put_async
    late_writes: list[Callable[[], Awaitable[None]]] = []

    async def time_out(writer: RemoteWriter, *arguments: Any) -> None:
        monkeypatch.setattr(RemoteWriter, "_record", record)
        late_writes.append(partial(record, writer, *arguments))
        raise TimeoutError

    async def put_after_the_late_write(bucket: OwnedBucket, name: str, data: bytes) -> None:
        if late_writes:
            await late_writes.pop()()
        await put(bucket, name, data)

    monkeypatch.setattr(RemoteWriter, "_record", time_out)
    monkeypatch.setattr(OwnedBucket, "put_async", put_after_the_late_write)
    async with tiered(tmp_path) as cluster:
        await cluster.create()
        await cluster.fill(0, 12)
        await eventually(lambda: uploaded_offsets(cluster) == [0, 5])
        indexes, manifest, _ = cluster.objects(f"{0:020d}-*")
        stored = Indexes.split(indexes.read_bytes(), decode_document(manifest.read_bytes(), Manifest))
        assert stored.producers == b"attempt 0"


async def test_a_descriptor_that_was_deleted_is_written_again(tmp_path: Path) -> None:
    async with tiered(tmp_path, {"remote.log.manager.task.interval.ms": "2"}) as cluster:
        await filled(cluster)
        await eventually(lambda: cluster.objects("partition.json"))
        (descriptor,) = cluster.objects("partition.json")
        descriptor.unlink()
        await eventually(descriptor.exists)


async def test_a_future_timestamp_keeps_no_uploaded_segment_on_the_disk(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await cluster.create({"local.retention.bytes": "-1", "local.retention.ms": "1"})
        await cluster.produce(build_batch([(int(time.time() + 3000) * 1000, None, value_of(0))]))
        await cluster.fill(1, 12)
        await eventually(local_start_is(cluster, 12))
        await cluster.assert_readable(0, 12)
