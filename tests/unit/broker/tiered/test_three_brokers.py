"""Tiered storage with replicas: each deletes its own segments, and a new one copies only the local tail."""

from pathlib import Path

import pytest

from harness.tiering import FIRST_MS, PARTITION, TOPIC, Tiered, eventually, tiered, value_of
from ottla.broker.coordinators.machine_driver import ProducerMarker
from ottla.broker.replicas.follower_log import Follower, LeaderEnds
from ottla.broker.tiered.follower import TieredFollowers
from ottla.records.builder import build_batch
from ottla.records.control import EndTransaction
from ottla.replication.leader import LeaderLedger
from ottla.tiering.lineage import RemoteSegment

pytestmark = pytest.mark.slow


async def lead(cluster: Tiered, *replicas: int) -> None:
    """Assign the partition to `replicas`, and wait until the first of them leads."""
    assert await cluster.admin.alter_reassignments({PARTITION: replicas}) == {PARTITION: None}

    async def leads() -> bool:
        await cluster.admin.elect_leaders([PARTITION])
        leader = cluster.replica(replicas[0]).require_leader()
        return leader.end_is_known and set(leader.isr) == set(replicas)

    await eventually(leads)


@pytest.mark.parametrize("skips_uploaded", [False, True])
async def test_a_new_replica_copies_only_the_tail_and_can_lead(tmp_path: Path, skips_uploaded: bool) -> None:
    settings = {"follower.fetch.last.tiered.offset.enable": str(skips_uploaded)}
    idempotent = build_batch([(FIRST_MS, None, value_of(3))], producer_id=7, producer_epoch=0, base_sequence=0)
    async with tiered(tmp_path, settings, count=3) as cluster:
        await cluster.create(replicas=1)
        await lead(cluster, 1)
        await cluster.fill(0, 3)
        await cluster.produce(idempotent)
        await lead(cluster, 2, 1)
        await cluster.fill(4, 22)
        for node_id in (1, 2):
            await eventually(lambda node_id=node_id: cluster.replica(node_id).log.local_start_offset == 20)
        await cluster.alter({"local.retention.bytes": "-1"})
        await eventually(lambda: cluster.replica(2).log.config.local_retention_bytes == -1)
        await cluster.fill(22, 33)

        async def is_uploaded() -> bool:
            return await cluster.offset(-5) == 29

        await eventually(is_uploaded)
        history = cluster.replica(2).log.epochs.entries
        await lead(cluster, 3, 2)
        new = cluster.replica(3).log
        assert (new.log_start_offset, new.local_start_offset) == (0, 30 if skips_uploaded else 20)
        assert new.epochs.entries[: len(history)] == history
        assert await cluster.produce(idempotent) == 3, "the producer's state comes from the remote snapshot"
        await cluster.assert_readable(0, 33)
        await cluster.assert_readable(0, 30, node_id=2)


async def test_a_new_replica_does_not_back_off_while_the_leaders_tail_moves_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # A backoff that doubles with each of these moves would last for minutes.
    later_starts, find_segment = list(range(10, 80, 5)), TieredFollowers._segment_up_to

    async def find_outdated_segment(followers: TieredFollowers, follower: Follower, offset: int) -> RemoteSegment:
        segment = await find_segment(followers, follower, offset)
        if later_starts:
            start = later_starts.pop(0)
            await cluster.fill(start - 4, start + 1)
            await eventually(lambda: cluster.replica(1).log.local_start_offset == start)
        return segment

    async with tiered(tmp_path, {"replica.fetch.backoff.ms": "600000"}, count=3) as cluster:
        await cluster.create(replicas=1)
        await lead(cluster, 1)
        await cluster.fill(0, 6)
        await cluster.wait_tiered()
        # A leader of Apache Kafka does not keep its tail for a follower.
        monkeypatch.setattr(LeaderLedger, "limit_local_retention", lambda ledger, upper, now_ms: upper)
        monkeypatch.setattr(TieredFollowers, "_segment_up_to", find_outdated_segment)
        await lead(cluster, 1, 2)
        assert (cluster.replica(2).log.local_start_offset, later_starts) == (75, [])


async def test_a_new_replica_does_not_back_off_while_the_leaders_start_moves_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    later_starts, move_into_range = list(range(2, 18)), Follower.move_into_range

    def move_to_outdated_start(follower: Follower, leader: LeaderEnds, now_ms: int) -> None:
        move_into_range(follower, leader, now_ms)
        if later_starts:
            cluster.replica(1).delete_records_before(later_starts.pop(0))

    async with tiered(tmp_path, {"replica.fetch.backoff.ms": "600000"}, count=3) as cluster:
        await cluster.create(replicas=1)
        await lead(cluster, 1)
        await cluster.fill(0, 23)
        await cluster.admin.delete_records({PARTITION: 1})
        monkeypatch.setattr(Follower, "move_into_range", move_to_outdated_start)
        await lead(cluster, 1, 2)
        assert (cluster.replica(2).log.log_start_offset, later_starts) == (17, [])


async def test_a_new_replica_joins_although_a_segment_is_uploaded_during_each_of_its_moves(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    find_segment = TieredFollowers._segment_up_to

    async def find_segment_slowly(followers: TieredFollowers, follower: Follower, offset: int) -> RemoteSegment:
        segment = await find_segment(followers, follower, offset)
        end = cluster.replica(1).log.log_end_offset
        await cluster.fill(end, end + 10)

        async def is_uploaded() -> bool:
            return await cluster.offset(-5) == end + 8

        await eventually(is_uploaded)
        return segment

    async with tiered(tmp_path, count=3) as cluster:
        await cluster.create(replicas=1)
        await lead(cluster, 1)
        await cluster.fill(0, 6)
        await cluster.wait_tiered()
        monkeypatch.setattr(TieredFollowers, "_segment_up_to", find_segment_slowly)
        await lead(cluster, 1, 2)
        assert cluster.replica(2).log.log_end_offset == 16
        await eventually(lambda: cluster.replica(1).log.local_start_offset == 15)


async def test_a_wiped_replica_recovers_and_the_topic_is_deleted_from_the_bucket(tmp_path: Path) -> None:
    async with tiered(tmp_path, count=3) as cluster:
        await cluster.create()
        await lead(cluster, 1, 2, 3)
        await cluster.fill(0, 23)
        await eventually(lambda: cluster.replica(1).log.local_start_offset == 20)
        await cluster.admin.delete_records({PARTITION: 7})
        await cluster.stop(3)
        cluster.remove_replica(3)
        await cluster.start(3)
        await lead(cluster, 3, 1, 2)
        assert await cluster.offset(-2) == 7
        await cluster.fill(23, 33)
        await eventually(lambda: cluster.replica(3).log.local_start_offset == 30)
        await cluster.assert_readable(7, 33)
        await cluster.admin.delete_topics([TOPIC])
        await eventually(lambda: not cluster.objects())


async def test_a_follower_copies_from_a_wiped_replica_that_has_resumed(tmp_path: Path) -> None:
    records = [(FIRST_MS, None, value_of(19))]
    transactional = build_batch(records, producer_id=9, producer_epoch=0, base_sequence=0, transactional=True)
    commit = EndTransaction(committed=True, coordinator_epoch=0)
    async with tiered(tmp_path, {"transaction.partition.verification.enable": "false"}, count=3) as cluster:
        await cluster.create(replicas=1)
        await lead(cluster, 2)
        await lead(cluster, 3)
        await cluster.fill(0, 19)
        await cluster.produce(transactional)
        await cluster.fill(20, 23)
        marker = ProducerMarker(producer_id=9, producer_epoch=0, end=commit, transaction_version=0)
        cluster.replica(3).append_marker(marker, FIRST_MS)
        await eventually(lambda: cluster.replica(3).log.local_start_offset == 20)
        await cluster.stop(3)
        cluster.remove_replica(3)
        await cluster.start(3)
        await eventually(cluster.leader_id)
        await cluster.fill(20, 22)
        await lead(cluster, 1, 3)
        assert cluster.replica(1).last_stable_offset == 22, "the transaction has ended, although its marker is lost"
        await cluster.assert_readable(0, 22)


async def test_records_that_an_unclean_election_has_lost_are_not_served_from_the_bucket(tmp_path: Path) -> None:
    # Five nodes, so that the quorum remains when both replicas are stopped.
    async with tiered(tmp_path, {"rlmm.config.remote.log.metadata.topic.min.isr": "1"}, count=5) as cluster:
        await cluster.create({"min.insync.replicas": "1"})
        await lead(cluster, 1, 2)
        await cluster.fill(0, 7)
        await cluster.stop(2)
        for _ in range(11):
            await cluster.produce(build_batch([(FIRST_MS, None, b"lost" * 25)]))
        await eventually(lambda: cluster.replica(1).log.local_start_offset == 15)
        await cluster.stop(1)
        await cluster.start(2)

        async def is_elected() -> bool:
            await cluster.admin.elect_leaders([PARTITION], unclean=True)
            return cluster.leader_id() == 2

        await eventually(is_elected)
        await cluster.fill(7, 23)
        await eventually(lambda: cluster.replica(2).log.local_start_offset == 20)
        await cluster.assert_readable(0, 23)
        await cluster.start(1)
        await lead(cluster, 1, 2)
        await cluster.assert_readable(0, 23)
