"""Copies of a data directory, and brokers that do not share their bucket."""

import asyncio
import shutil
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from harness.tiering import PARTITION, SECONDS, TOPIC, Tiered, copy_data, eventually, tiered
from ottla.broker.cluster.broker_channel import BrokerChannel
from ottla.broker.tiered.claim_objects import ClaimObjects
from ottla.broker.tiered.metadata_topic import MetadataTopic
from ottla.broker.tiered.owned_bucket import OwnedBucket
from ottla.client import ConfigResource
from ottla.config.remote_storage import READ_ONLY, TAKE_OVER, URL
from ottla.model import Uuid
from ottla.model.internal_topics import REMOTE_LOG_METADATA
from ottla.operations.errors import OperationError, raise_first
from ottla.operations.rows import HealthRow
from ottla.operations.tiering import check_tiering
from ottla.runtime.buckets.directory import DirectoryBucket
from ottla.runtime.object_store import ObjectNotFoundError, ObjectStoreError
from ottla.tiering import ownership
from ottla.wire.errors import ErrorCode, KafkaError

pytestmark = pytest.mark.slow
LATEST_TIERED = -5


@pytest.fixture(autouse=True)
def _wait_for_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    """A busy machine must not look like a broker that has ended."""
    monkeypatch.setattr(ownership, "ANSWER_MS_MIN", 3_600_000)
    monkeypatch.setattr("ottla.broker.tiered.service.START_SECONDS", 600)


def stop_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ownership, "ANSWER_MS_MIN", 0)
    monkeypatch.setattr(ownership, "POLLS_PER_ANSWER", 1)


async def uploaded(cluster: Tiered, start: int, end: int) -> None:
    """Write records, and wait until no replica has the full segments any more."""
    await cluster.fill(start, end)
    for node_id in cluster.nodes:
        await eventually(lambda node_id=node_id: cluster.replica(node_id).log.local_start_offset == (end - 1) // 5 * 5)


async def uploaded_up_to(cluster: Tiered, end: int) -> None:
    async def is_uploaded() -> bool:
        return await cluster.offset(LATEST_TIERED) == end - 1

    await eventually(is_uploaded)


async def finding(cluster: Tiered, text: str) -> HealthRow:
    """Wait for a row of `ottla doctor`."""
    rows: list[HealthRow] = []

    async def is_reported() -> bool:
        rows[:] = [row for row in await check_tiering(cluster.admin, list(cluster.nodes)) if text in row.finding]
        return bool(rows)

    await eventually(is_reported)
    return rows[0]


def contents(cluster: Tiered) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in cluster.objects() if path.suffix != ".partial"}


async def assert_changes_nothing(copy: Tiered, end: int) -> None:
    """Let a cluster that is not the owner try to upload and to delete."""
    before = contents(copy)
    await copy.fill(end, end + 6)
    await copy.admin.delete_records({PARTITION: 7})
    service = copy.nodes[copy.leader_id()].tiered
    assert service is not None
    await eventually(lambda: any("is not changed" in str(tiers.error) for tiers in service.known_tiers()))
    await copy.admin.delete_topics([TOPIC])
    await eventually(
        lambda: not any(part.topic_partition == PARTITION for n in copy.nodes.values() for part in n.partitions)
    )
    for node in copy.nodes.values():
        assert node.tiered is not None
        await asyncio.gather(node.tiered._deleted_topics.clean_up(), return_exceptions=True)
    assert contents(copy) == before


def session_in(fix: str | None) -> str:
    return str(fix).partition(f"{TAKE_OVER}=")[2].partition(".")[0].rstrip("`")


async def test_a_backup_does_not_start_beside_the_original_unless_it_is_read_only(tmp_path: Path) -> None:
    async with tiered(tmp_path) as live:
        await live.create()
        await uploaded(live, 0, 12)
        await live.stop(1)
        copy_data(tmp_path, "cluster", "copy")
        await live.start(1)
        with pytest.raises(OperationError, match=f"another copy of this cluster's data owns .* {live.bootstrap} "):
            await Tiered(tmp_path / "copy", live.bucket, 1, {}).start(1)
        async with tiered(tmp_path, {READ_ONLY: "true"}, name="copy") as copy:
            await copy.assert_readable(0, 12)
            assert (await finding(copy, READ_ONLY)).severity == "warning"
            await assert_changes_nothing(copy, 12)
        await uploaded(live, 12, 17)
        await live.assert_readable(0, 17)


async def test_an_exact_snapshot_of_an_idle_broker_changes_nothing(tmp_path: Path) -> None:
    async with tiered(tmp_path) as live:
        await live.create()
        await uploaded(live, 0, 12)
        await eventually(lambda: live.objects("partition.json"))
        copy_data(tmp_path, "cluster", "copy")
        async with tiered(tmp_path, name="copy") as copy:
            assert not (await finding(copy, "another copy of this cluster's data owns")).healthy
            await assert_changes_nothing(copy, 12)
        await uploaded(live, 12, 17)
        await live.assert_readable(0, 17)


def _all_replicas_are_in_sync(cluster: Tiered) -> bool:
    images = [node.partitions.image for node in cluster.nodes.values()]
    return all(len(image.topics[TOPIC].partitions[0].isr) == len(images) for image in images)


@pytest.mark.soak
async def test_a_cluster_that_is_put_back_changes_nothing_until_its_takeover(tmp_path: Path) -> None:
    async with tiered(tmp_path, count=3) as cluster:
        await cluster.create()
        await uploaded(cluster, 0, 12)
        copy_data(tmp_path, "cluster", "snapshot")
        await uploaded(cluster, 12, 17)
        await asyncio.gather(*(cluster.stop(node_id, last=True) for node_id in (1, 2, 3)))
        shutil.rmtree(cluster.directory)
        (tmp_path / "snapshot").rename(cluster.directory)
        before = contents(cluster)
        await asyncio.gather(*map(cluster.start, (1, 2, 3)))
        await cluster.stop(3)
        shutil.rmtree(cluster.directory / "3")
        await cluster.start(3)
        for node in cluster.nodes.values():
            await eventually(lambda node=node: node.tiered and node.tiered.owner.status().foreign)
        await eventually(lambda: _all_replicas_are_in_sync(cluster))
        await cluster.fill(12, 23)
        session = session_in((await finding(cluster, "another copy")).fix)
        assert contents(cluster) == before
        raise_first(await cluster.admin.alter_configs({ConfigResource("broker", ""): {TAKE_OVER: session}}))
        await uploaded(cluster, 23, 27)
        await cluster.assert_readable(0, 27)
        assert len(list(cluster.bucket.glob("+takeovers/*"))) == 1


async def test_a_broker_does_not_read_the_metadata_topic_of_one_that_knows_it_elsewhere(tmp_path: Path) -> None:
    async with tiered(tmp_path) as original, tiered(tmp_path, name="copy") as copy:
        await original.create()
        await eventually(lambda: REMOTE_LOG_METADATA in original.nodes[1].partitions.image.topics)
        image = original.nodes[1].partitions.image
        # Node 2 of the copy has started, and still has the original's address for node 1.
        image = replace(image, brokers={**image.brokers, 2: copy.nodes[1].partitions.image.brokers[1]})
        partitions = Mock(image=image, **{"get.side_effect": KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)})
        channel = BrokerChannel(image=lambda: image, listener_name="PLAINTEXT", client_id="test", seconds_max=SECONDS)
        with closing(channel):
            metadata = MetadataTopic(node_id=2, partitions=partitions, brokers=channel, create=Mock(), clock=Mock())
            with pytest.raises(KafkaError, match="does not know this broker's address"):
                await metadata.sync(image.topics[REMOTE_LOG_METADATA], 0)


async def test_a_snapshot_that_is_behind_needs_a_takeover_which_applies_once(tmp_path: Path) -> None:
    async with tiered(tmp_path) as lost:
        await lost.create()
        await uploaded(lost, 0, 12)
        copy_data(tmp_path, "cluster", "snapshot")
        copy_data(tmp_path, "cluster", "second snapshot")
        await uploaded(lost, 12, 17)
    with pytest.raises(OperationError, match="was put back from a backup") as refusal:
        await Tiered(tmp_path / "snapshot", lost.bucket, 1, {TAKE_OVER: "true"}).start(1)
    take_over = {TAKE_OVER: session_in(refusal.value.fix)}
    async with tiered(tmp_path, take_over, name="snapshot") as cluster:
        await uploaded(cluster, 12, 23)
        await cluster.assert_readable(0, 23)
        assert all(row.severity == "ok" for row in await check_tiering(cluster.admin, [1]))
    for name in ("cluster", "second snapshot"):
        with pytest.raises(OperationError, match="another copy"):
            await Tiered(tmp_path / name, lost.bucket, 1, take_over).start(1)


async def test_a_takeover_stops_the_running_owner(tmp_path: Path) -> None:
    async with tiered(tmp_path) as former:
        await former.create()
        await uploaded(former, 0, 12)
        await eventually(lambda: former.objects("partition.json"))
        copy_data(tmp_path, "cluster", "copy")
        async with tiered(tmp_path, name="copy") as copy:
            session = session_in((await finding(copy, "another copy")).fix)
            raise_first(await copy.admin.alter_configs({ConfigResource("broker", ""): {TAKE_OVER: session}}))
            await uploaded(copy, 12, 17)
        await assert_changes_nothing(former, 12)


async def test_a_deletion_that_a_copy_began_before_its_takeover_spares_the_other_history(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with tiered(tmp_path) as former:
        await former.create()
        await uploaded(former, 0, 12)
        copy_data(tmp_path, "cluster", "copy")
        await uploaded(former, 12, 17)
    # The copy starts as a node of a cluster does, without waiting for the bucket.
    monkeypatch.setattr("ottla.broker.tiered.service.START_SECONDS", 0)
    newer_objects = former.objects(f"{10:020d}-*")
    delete = OwnedBucket.delete_async
    is_deleting = asyncio.Event()

    async def delete_after_the_takeover(bucket: OwnedBucket, names: Sequence[str]) -> None:
        is_deleting.set()
        await eventually(lambda: bucket._owner.is_owner)
        await delete(bucket, names)

    monkeypatch.setattr(OwnedBucket, "delete_async", delete_after_the_takeover)
    async with tiered(tmp_path, name="copy") as copy:
        session = session_in((await finding(copy, "another copy")).fix)
        await copy.admin.delete_topics([TOPIC])
        await eventually(is_deleting.is_set)
        raise_first(await copy.admin.alter_configs({ConfigResource("broker", ""): {TAKE_OVER: session}}))
        await eventually(lambda: not copy.objects(f"{0:020d}-*") and not copy.objects(f"{5:020d}-*"))
        assert len(newer_objects) == 3
        assert copy.objects("0*") == newer_objects


async def test_a_moved_directory_and_another_cluster_need_no_step(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster, tiered(tmp_path, name="other") as other:
        for each in (cluster, other):
            await each.create()
            await uploaded(each, 0, 12)
    copy_data(tmp_path, "cluster", "moved")
    async with tiered(tmp_path, name="moved") as moved:
        await uploaded(moved, 12, 17)
        await moved.assert_readable(0, 17)


async def test_a_crash_before_the_claim_reaches_the_bucket_needs_no_step(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stop_waiting(monkeypatch)
    put_claim = ClaimObjects.put_claim

    async def crash(objects: ClaimObjects, node_id: int, claim: ownership.Claim) -> None:
        if not (tmp_path / "crashed").exists():
            copy_data(tmp_path, "cluster", "crashed")
        raise ObjectStoreError("the process has ended")

    async with tiered(tmp_path) as cluster:
        await cluster.create()
        await uploaded(cluster, 0, 12)
        monkeypatch.setattr(ClaimObjects, "put_claim", crash)
        await cluster.fill(12, 17)
        await eventually((tmp_path / "crashed").exists)
    monkeypatch.setattr(ClaimObjects, "put_claim", put_claim)
    async with tiered(tmp_path, name="crashed") as cluster:
        await uploaded(cluster, cluster.replica().log.log_end_offset, 23)
        await cluster.assert_readable(0, 23)


async def test_a_start_during_an_outage_serves_and_finds_the_owner_later(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(bucket: DirectoryBucket, name: str, span: tuple[int, int] | None = None) -> memoryview:
        raise ObjectStoreError(f"{name}: Connection refused")

    get = DirectoryBucket.get_async
    async with tiered(tmp_path) as lost:
        await lost.create()
        await uploaded(lost, 0, 12)
        copy_data(tmp_path, "cluster", "snapshot")
        await uploaded(lost, 12, 17)
    monkeypatch.setattr(DirectoryBucket, "get_async", fail)
    async with tiered(tmp_path, name="snapshot") as cluster:
        await cluster.fill(12, 13)
        monkeypatch.setattr(DirectoryBucket, "get_async", get)
        await finding(cluster, "another copy")
        await assert_changes_nothing(cluster, 13)


async def test_an_owner_deletes_from_a_full_bucket(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(bucket: DirectoryBucket, name: str, data: bytes) -> None:
        raise ObjectStoreError(f"{name}: QuotaExceeded")

    async with tiered(tmp_path) as cluster:
        await cluster.create()
        await uploaded(cluster, 0, 12)
        monkeypatch.setattr(DirectoryBucket, "put_async", refuse)
        await cluster.admin.delete_records({PARTITION: 5})
        await eventually(lambda: len(cluster.objects("*.log")) == 1)


async def test_a_damaged_claim_is_named_and_can_be_taken_over(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await cluster.create()
        await uploaded(cluster, 0, 7)
    (claim,) = cluster.bucket.glob("+owners/*/1.json")
    claim.write_text("{")
    with pytest.raises(OperationError, match="is damaged") as refusal:
        await cluster.start(1)
    async with tiered(tmp_path, {TAKE_OVER: session_in(refusal.value.fix)}) as cluster:
        await uploaded(cluster, 7, 12)


async def test_claims_need_no_permission_to_list(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    get, may_read = DirectoryBucket.get_async, True

    async def get_like_s3(bucket: DirectoryBucket, name: str, span: tuple[int, int] | None = None) -> memoryview:
        try:
            if may_read:
                return await get(bucket, name, span)
        except ObjectNotFoundError:
            pass
        raise ObjectStoreError(f"{name}: Server returned non-2xx status code: 403 Forbidden")

    monkeypatch.setattr(DirectoryBucket, "get_async", get_like_s3)
    async with tiered(tmp_path) as cluster:
        await cluster.create()
        await uploaded(cluster, 0, 7)
        may_read = False
        bucket = cluster.nodes[1]._bucket
        assert bucket is not None
        with pytest.raises(ObjectStoreError, match="403"):
            await ClaimObjects(bucket, Uuid.ONE, 1).claims([1])


async def test_no_broker_deletes_a_local_segment_until_all_see_the_same_bucket(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stop_waiting(monkeypatch)
    async with tiered(tmp_path, count=3) as cluster:
        await cluster.stop(3)
        cluster.settings[URL] = (tmp_path / "not mounted").as_uri()
        await cluster.start(3)
        await cluster.create(replicas=3)
        for node_id in (1, 2):
            row = await finding(cluster, f"broker {node_id} finds no object of 3")
            assert not row.healthy
        await finding(cluster, "broker 3 finds no object of 1, 2")
        await cluster.fill(0, 12)
        await uploaded_up_to(cluster, 10)
        await asyncio.sleep(0.5)
        assert [cluster.replica(node_id).log.local_start_offset for node_id in (1, 2, 3)] == [0, 0, 0]

        await cluster.stop(3)
        for path in (tmp_path / "not mounted").glob(TOPIC):
            shutil.copytree(path, cluster.bucket / TOPIC, dirs_exist_ok=True)
        shutil.rmtree(cluster.directory / "3")
        cluster.settings[URL] = cluster.bucket.as_uri()
        await cluster.start(3)
        await eventually(cluster.leader_id)
        await uploaded(cluster, 12, 17)


async def test_a_replica_keeps_a_segment_whose_manifest_is_not_in_its_bucket(tmp_path: Path) -> None:
    async with tiered(tmp_path) as cluster:
        await cluster.create({"local.retention.bytes": "-1"})
        await cluster.fill(0, 12)
        await uploaded_up_to(cluster, 10)
        await cluster.stop(1)
        second = cluster.objects("0*.json")[1]
        second.rename(tmp_path / "aside")
        await cluster.start(1)
        await cluster.alter({"local.retention.bytes": "1"})
        await finding(cluster, f"{second.name} is missing")
        await eventually(lambda: cluster.replica().log.local_start_offset == 5)
        await asyncio.sleep(0.1)
        assert cluster.replica().log.local_start_offset == 5
        (tmp_path / "aside").rename(second)
        await eventually(lambda: cluster.replica().log.local_start_offset == 10)


@pytest.mark.soak
async def test_a_snapshot_of_a_cluster_changes_nothing_beside_it(tmp_path: Path) -> None:
    async with tiered(tmp_path, count=3) as live:
        await live.create()
        await uploaded(live, 0, 12)
        await eventually(lambda: live.objects("partition.json"))
        copy_data(tmp_path, "cluster", "copy")
        async with tiered(tmp_path, count=3, name="copy") as copy:
            await finding(copy, "another copy")
            await assert_changes_nothing(copy, 12)
        await uploaded(live, 12, 17)
        await live.assert_readable(0, 17)
