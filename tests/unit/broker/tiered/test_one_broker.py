"""Tiered storage on one broker, with a directory as the bucket."""

import asyncio
import time
from pathlib import Path

import pytest

from harness.tiering import FIRST_MS, PARTITION, TOPIC, Tiered, eventually, tiered, value_of
from ottla.broker.coordinators.machine_driver import ProducerMarker
from ottla.client import KafkaError as ClientError
from ottla.client import Producer
from ottla.config.key import ConfigError
from ottla.model.internal_topics import REMOTE_LOG_METADATA
from ottla.operations.tiering import check_tiering
from ottla.records.builder import build_batch
from ottla.records.control import EndTransaction
from ottla.tiering.layout import CHUNK_BYTES
from ottla.wire.errors import ErrorCode, KafkaError

EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD = -2, -3, -4, -5, -6


async def filled(cluster: Tiered, config: dict[str, str] | None = None) -> None:
    """Write 23 records, of which the first 20 end up only in the bucket, in four segments."""
    await cluster.create(config)
    await cluster.fill(0, 23)
    await eventually(lambda: cluster.replica().log.local_start_offset == 20)


def break_bucket(cluster: Tiered) -> None:
    cluster.bucket.write_text("not a directory")


async def test_a_consumer_reads_across_both_tiers_also_after_a_restart(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        assert len(cluster.objects("*.log")) == 4
        await cluster.assert_readable(0, 23)
        await cluster.stop(1)
        await cluster.start(1)
        await cluster.assert_readable(7, 23, max_bytes=1)
        await cluster.assert_readable(0, 23, max_bytes=400)


async def test_list_offsets_covers_both_tiers(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        special = [EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD, MAX_TIMESTAMP]
        assert [await cluster.offset(timestamp) for timestamp in special] == [0, 20, 19, 20, 22]
        by_time = [await cluster.offset(FIRST_MS + offset * 10 - 3) for offset in range(24)]
        assert by_time == [*range(23), -1]
        await cluster.produce(build_batch([(FIRST_MS + 10_000, None, value_of(23))]))
        await cluster.fill(24, 31)
        await eventually(lambda: cluster.replica().log.local_start_offset == 30)
        assert await cluster.offset(MAX_TIMESTAMP) == 23


async def test_segments_and_batches_that_span_chunks_are_read_without_a_cache(tmp_path: Path) -> None:
    values = [bytes([number]) * 900_000 for number in range(12)]
    async with tiered(tmp_path, {"ottla.remote.storage.cache.bytes": "0"}) as cluster:
        await cluster.create({"internal.segment.bytes": str(5 * CHUNK_BYTES)})
        for value in values:
            await cluster.produce(build_batch([(FIRST_MS, None, value)]))
        await cluster.wait_tiered()
        assert [record.value for record in await cluster.read(0, 12)] == values
        service = cluster.nodes[1].tiered
        assert service is not None
        assert service.downloads.cached_bytes == 0


async def test_aborted_transactions_are_reported_although_their_marker_is_in_a_later_segment(tmp_path: Path) -> None:
    async with tiered(tmp_path, {"transaction.partition.verification.enable": "false"}) as cluster:
        await cluster.create()
        await cluster.fill(0, 7)
        records = [(FIRST_MS, None, value_of(7))]
        await cluster.produce(
            build_batch(records, producer_id=9, producer_epoch=0, base_sequence=0, transactional=True)
        )
        await cluster.fill(8, 17)
        await eventually(lambda: cluster.replica().log.local_start_offset == 5)
        assert await cluster.offset(EARLIEST_PENDING_UPLOAD) == 5, "an open transaction is not uploaded"
        abort = EndTransaction(committed=False, coordinator_epoch=0)
        marker = ProducerMarker(producer_id=9, producer_epoch=0, end=abort, transaction_version=0)
        cluster.replica().append_marker(marker, FIRST_MS)
        await eventually(lambda: cluster.replica().log.local_start_offset == 15)
        assert (await cluster.fetch(0)).aborted_transactions == []
        (aborted,) = (await cluster.fetch(5)).aborted_transactions
        assert (aborted.producer_id, aborted.first_offset) == (9, 7)


async def test_delete_records_removes_remote_segments_and_outlives_a_restart(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        assert await cluster.admin.delete_records({PARTITION: 12}) == {PARTITION: 12}
        await eventually(lambda: len(cluster.objects("0*")) == 2 * 3)
        await cluster.stop(1)
        await cluster.start(1)
        assert [await cluster.offset(EARLIEST), await cluster.offset(0)] == [12, 12]
        await cluster.assert_readable(12, 23)
        with pytest.raises(KafkaError, match="OFFSET_OUT_OF_RANGE"):
            await cluster.fetch(11)


async def test_a_start_at_the_first_local_segment_outlives_a_restart(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        await cluster.admin.delete_records({PARTITION: 20})
        await cluster.stop(1)
        await cluster.start(1)
        assert cluster.replica().log.log_start_offset == 20


async def test_retention_by_size_counts_both_tiers(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        await cluster.alter({"retention.bytes": str(cluster.replica().log.size // 3 * 13)})
        await eventually(lambda: len(cluster.objects("*.log")) == 2)
        assert await cluster.offset(EARLIEST) == 10
        await cluster.assert_readable(10, 23)


async def test_retention_by_time_empties_the_bucket_and_the_active_segment(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        await cluster.alter({"retention.ms": str(int(time.time() * 1000) - FIRST_MS - 60_000)})
        await eventually(lambda: cluster.replica().log.log_start_offset == 23 and not cluster.objects())


async def test_nothing_is_deleted_locally_while_the_bucket_fails(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        break_bucket(cluster)
        await cluster.create()
        await cluster.fill(0, 23)
        service = cluster.nodes[1].tiered
        assert service is not None
        await eventually(lambda: any("upload" in leader.failures for leader in service._leaders.values()))
        status = await service.status([cluster.replica()], probe=True)
        assert (status.probe_error or "").startswith(cluster.bucket.as_uri())
        assert (status.partitions[0].pending_segments, status.partitions[0].local_start_offset) == (4, 0)
        written = [p.log.log_end_offset for p in cluster.nodes[1].partitions if p.topic_partition != PARTITION]
        assert sum(written) == 1, "retries add no metadata records"
        cluster.bucket.unlink()
        await eventually(lambda: cluster.replica().log.local_start_offset == 20)
        await cluster.assert_readable(0, 23)


async def test_an_abandoned_upload_is_cleaned_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with tiered(tmp_path) as cluster:
        bucket = cluster.nodes[1]._bucket
        assert bucket is not None
        put = bucket.put_async

        async def hang_at_indexes(key: str, data: bytes) -> None:
            await (asyncio.Event().wait() if key.endswith(".indexes") else put(key, data))

        monkeypatch.setattr(bucket, "put_async", hang_at_indexes)
        await cluster.create()
        await cluster.fill(0, 7)
        await eventually(lambda: cluster.objects("*.log"))
        (abandoned,) = cluster.objects("*.log")
        await cluster.stop(1)
        await cluster.start(1)
        await eventually(lambda: not abandoned.exists())
        await cluster.wait_tiered()
        await cluster.assert_readable(0, 7)


async def test_the_objects_of_a_deleted_topic_are_removed_after_a_restart(tmp_path: Path) -> None:
    async with tiered(tmp_path, {"log.segment.delete.delay.ms": "3600000"}) as cluster:
        await filled(cluster)
        await cluster.admin.delete_topics([TOPIC])
        await cluster.stop(1)
        assert len(cluster.objects("*.log")) == 4
        cluster.settings["log.segment.delete.delay.ms"] = "0"
        await cluster.start(1)
        await eventually(lambda: [path.name for path in cluster.bucket.iterdir()] == ["+owners"])


async def test_disabled_uploads_keep_the_remote_log_readable(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        await cluster.alter({"remote.log.copy.disable": "true", "local.retention.bytes": "-2"})
        await cluster.fill(23, 33)
        await cluster.assert_readable(0, 33)
        assert await cluster.offset(LATEST_TIERED) == 19
        await cluster.alter({"retention.bytes": "1"})
        await eventually(lambda: cluster.replica().log.segments[0].base_offset == 30 and not cluster.objects())


async def test_disabling_deletes_the_remote_log_only_with_consent(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        with pytest.raises(ClientError, match="invalid to disable remote storage without deleting"):
            await cluster.alter({"remote.storage.enable": "false"})
        await cluster.alter({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
        assert await cluster.offset(EARLIEST) == 20
        await eventually(lambda: not cluster.objects())
        await cluster.alter({"remote.storage.enable": "true"})
        await cluster.fill(23, 27)
        await eventually(lambda: cluster.replica().log.local_start_offset == 25)
        await cluster.assert_readable(20, 27)


@pytest.mark.parametrize("suffix", ["log", "indexes", "json"])
@pytest.mark.parametrize("damage", ["flipped", "cut", "missing"])
async def test_a_damaged_object_is_named(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, suffix: str, damage: str
) -> None:
    async with tiered(tmp_path) as cluster:
        await cluster.create()
        await cluster.fill(0, 6)
        await cluster.wait_tiered()
        (path,) = cluster.objects(f"0*.{suffix}")
        intact = path.read_bytes()
        if damage == "missing":
            path.unlink()
        else:
            path.write_bytes(intact[:-1] if damage == "cut" else intact[:-5] + bytes([intact[-5] ^ 1]) + intact[-4:])
        for request in (cluster.fetch, cluster.offset):
            with pytest.raises(KafkaError) as failure:
                await request(0)
            assert failure.value.code is ErrorCode.CORRUPT_MESSAGE
        assert path.as_uri() in caplog.text
        path.write_bytes(intact)
        await cluster.assert_readable(0, 6)


async def test_lost_leader_epochs_are_recovered_from_the_bucket(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await cluster.create()
        await cluster.fill(0, 7)
        await cluster.stop(1)
        await cluster.start(1)
        await cluster.fill(7, 23)
        await eventually(lambda: cluster.replica().log.local_start_offset == 20)
        epochs = cluster.replica().log.epochs
        await cluster.stop(1)
        Path(epochs.path).write_text("")
        await cluster.start(1)
        await eventually(lambda: cluster.replica().log.epochs.entries[:2] == epochs.entries)
        await cluster.assert_readable(0, 23)


async def test_a_wiped_only_replica_resumes_at_the_end_of_the_remote_log(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        await cluster.admin.delete_records({PARTITION: 7})
        await eventually(lambda: b'"log_start_offset":7' in cluster.objects("partition.json")[0].read_bytes())
        await cluster.stop(1)
        cluster.remove_replica(1)
        last_manifest = cluster.objects("0*.json")[-1]
        last_manifest.rename(tmp_path / "aside")
        await cluster.start(1)
        for request in (cluster.produce(build_batch([(FIRST_MS, None, b"")]), node_id=1), cluster.fetch(9, node_id=1)):
            with pytest.raises(KafkaError, match="NOT_LEADER_OR_FOLLOWER"):
                await request

        async def is_reported() -> bool:
            return any("remote log of orders-0" in row.finding for row in await check_tiering(cluster.admin, [1]))

        await eventually(is_reported)
        (tmp_path / "aside").rename(last_manifest)
        await eventually(cluster.leader_id)
        assert "records that were not uploaded are lost" in caplog.text
        assert [await cluster.offset(EARLIEST), await cluster.offset(-1)] == [7, 20]
        await cluster.fill(20, 27)
        await eventually(lambda: cluster.replica().log.local_start_offset == 25)
        await cluster.stop(1)
        await cluster.start(1)
        await cluster.assert_readable(7, 27)


async def test_an_empty_replica_without_a_bucket_leads_when_tiering_is_disabled(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await cluster.create()
        await cluster.stop(1)
        del cluster.settings["ottla.remote.storage.url"]
        await cluster.start(1)
        assert not cluster.replica().is_leader
        await cluster.alter({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
        await eventually(cluster.leader_id)
        await cluster.fill(0, 1)


async def test_a_move_to_another_log_directory_keeps_the_remote_history(tmp_path: Path) -> None:
    directories = {str(tmp_path / "a"), str(tmp_path / "b")}
    async with tiered(tmp_path, {"log.dirs": ",".join(sorted(directories))}) as cluster:
        await filled(cluster)
        (target,) = directories - {cluster.replica().log.log_directory}
        await cluster.admin.alter_replica_log_dirs(1, {PARTITION: target})
        await eventually(lambda: cluster.replica().log.log_directory == target)
        await cluster.stop(1)
        await cluster.start(1)
        await cluster.assert_readable(0, 23)


async def test_a_foreign_record_in_the_metadata_topic_is_skipped(tmp_path: Path) -> None:
    async with tiered(tmp_path, {"rlmm.config.remote.log.metadata.topic.num.partitions": "1"}) as cluster:
        await filled(cluster)
        async with Producer(cluster.bootstrap) as producer:
            await producer.send(REMOTE_LOG_METADATA, value=b"hello")
        await cluster.fill(23, 27)
        await eventually(lambda: cluster.replica().log.local_start_offset == 25)


async def test_without_the_bucket_a_tiered_topic_is_reported_and_keeps_its_start(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with tiered(tmp_path) as cluster:
        await filled(cluster)
        await cluster.stop(1)
        del cluster.settings["ottla.remote.storage.url"]
        await cluster.start(1)
        assert "a tiered topic has no remote storage" in caplog.text
        assert await cluster.offset(EARLIEST) == 0
        for _ in range(2):
            with pytest.raises(KafkaError, match="KAFKA_STORAGE_ERROR"):
                await cluster.fetch(0)
        assert caplog.text.count("this broker has no bucket") == 1
        with pytest.raises(KafkaError, match="KAFKA_STORAGE_ERROR"):
            await cluster.offset(0)


async def test_a_bucket_that_hangs_delays_only_remote_reads(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with tiered(tmp_path, {"remote.list.offsets.request.timeout.ms": "1"}) as cluster:
        await filled(cluster)
        bucket, asked, released = cluster.nodes[1]._bucket, asyncio.Event(), asyncio.Event()
        assert bucket is not None
        get = bucket.get_async

        async def get_when_released(key: str, span: tuple[int, int] | None = None) -> memoryview:
            asked.set()
            await released.wait()
            return await get(key, span)

        monkeypatch.setattr(bucket, "get_async", get_when_released)
        replay = asyncio.ensure_future(cluster.assert_readable(0, 23))
        await asked.wait()
        await cluster.fill(23, 24)
        await cluster.assert_readable(20, 24)
        with pytest.raises(KafkaError, match="REQUEST_TIMED_OUT"):
            await cluster.offset(FIRST_MS)
        released.set()
        await replay


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"ottla.remote.storage.url": "file://relative/path"}, "absolute path"),
        ({"rsm.config.region": "eu-central-1"}, "a directory has no endpoint and no options"),
        (
            {"ottla.remote.storage.url": "s3://bucket", "ottla.remote.storage.endpoint": "127.0.0.1:1"},
            "ottla.remote.storage.endpoint: expected a URL",
        ),
    ],
)
async def test_a_wrong_bucket_is_refused_at_the_start(tmp_path: Path, settings: dict[str, str], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        await Tiered(tmp_path, tmp_path / "bucket", 1, settings).start(1)


async def test_nothing_is_uploaded_until_an_erasure_is_finished(tmp_path: Path) -> None:
    person = b"ann@example.org"
    async with tiered(tmp_path) as cluster:
        await cluster.create({"remote.storage.enable": "false", "ottla.key.index": "true"})
        await cluster.produce(build_batch([(FIRST_MS, person, b"private")]))
        await eventually(lambda: (index := cluster.replica().log.key_index) is not None and index.ready)
        await cluster.admin.erase_key(TOPIC, person)
        await cluster.fill(3, 23)
        await cluster.alter({"ottla.key.index": "false", "remote.storage.enable": "true"})

        def has_key() -> bool:
            return any(person in path.read_bytes() for path in cluster.objects("*.log"))

        async def is_held_back() -> bool:
            assert not has_key()
            return any("an erasure is not finished" in row.finding for row in await check_tiering(cluster.admin, [1]))

        await eventually(is_held_back)
        await cluster.alter({"ottla.erasure.deadline.ms": "1000"})
        await cluster.wait_tiered()
        assert not has_key()
