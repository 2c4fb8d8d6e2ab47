"""Which state `--at` selects, and where it cuts partitions without transactions."""

from __future__ import annotations

from collections.abc import Sequence

import pytest
from msgspec import json
from msgspec.structs import replace

from ottla.backup.cut import CutError, Plan, Planner, choose_target, moment_text
from ottla.backup.layout import GroupOffset, PartitionState, Point, Sample, TopicOffsets, TopicState
from ottla.groups.records import CommittedOffset, OffsetKey, OffsetRecord, encode_record
from ottla.model import TopicPartition, Uuid
from ottla.model.internal_topics import CONSUMER_OFFSETS
from ottla.records.builder import BatchBuilder, build_batch
from ottla.records.control import EndTransaction, end_transaction_batch

HOUR = 3_600_000
ORDERS = TopicPartition("orders", 0)


def point(hour: int, cut: int, *, name: str = "orders", log_id: int = 1, start: int = 0) -> Point:
    state = PartitionState(log_id=log_id, start_offset=start, cut_offset=cut, end_offset=cut)
    configs = {"retention.ms": str(hour)}
    topic = TopicState(
        name=name, topic_id=name, replication_factor=1, configs=configs, inherited_configs={}, partitions=(state,)
    )
    return Point(moment_ms=hour * HOUR, cut_ms=hour * HOUR + 50, topics=(topic,))


def plan_at(points: list[Point], at_ms: int | None, records: list[tuple[float, bytes | None, bytes | None]]) -> Plan:
    """Plan the only partition, which has a batch for each hour, key and value."""
    target = choose_target(points, at_ms)
    planner = Planner(target)
    scan = planner.scan(target.topics[0].name, 0)
    for offset, (hour, key, value) in enumerate(records):
        builder = BatchBuilder(base_offset=offset)
        builder.append(int(hour * HOUR), key, value)
        scan.feed(builder.build())
    return planner.finish()


def test_a_moment_between_points_has_the_earlier_start_and_settings() -> None:
    target = choose_target([point(10, 2), point(20, 9, start=7)], 15 * HOUR)
    (topic,) = target.topics
    assert (target.moment_ms, target.floors) == (15 * HOUR, {ORDERS: 2})
    assert (topic.partitions[0].start_offset, topic.partitions[0].cut_offset) == (0, 9)
    assert topic.configs == {"retention.ms": "10"}


def test_a_point_that_was_still_being_read_at_the_moment_is_not_a_floor() -> None:
    points = [point(10, 2), point(20, 5), point(30, 9)]
    assert choose_target(points, 20 * HOUR + 10).floors == {ORDERS: 2}
    assert choose_target(points, 20 * HOUR + 60).floors == {ORDERS: 5}


@pytest.mark.parametrize(
    ("at_hour", "is_offline", "start", "floor", "ceiling"),
    [(11, False, 0, 2, 4), (13, False, 1, 4, 7), (15, False, 3, 7, 9), (13, True, 1, 4, 9), (15, True, 1, 4, 9)],
)
def test_the_samples_around_a_moment_bound_each_partition(
    *, at_hour: int, is_offline: bool, start: int, floor: int, ceiling: int
) -> None:
    def sample(hour: int, start: int, end: int) -> Sample:
        offsets = TopicOffsets(topic_id="orders", start_offsets=(start,), end_offsets=(end,))
        return Sample(start_ms=hour * HOUR, end_ms=hour * HOUR + 5, changes={"orders": offsets})

    samples = (sample(12, 1, 4), sample(14, -1, -1) if is_offline else sample(14, 3, 7))
    target = choose_target([point(10, 2), replace(point(20, 9, start=3), samples=samples)], at_hour * HOUR)
    assert target.topics[0].partitions[0].start_offset == start
    assert (target.floors[ORDERS], target.ceilings[ORDERS]) == (floor, ceiling)


def test_a_moment_after_the_backup_gives_its_end_and_says_so() -> None:
    target = choose_target([point(10, 2)], 15 * HOUR)
    assert f"ends at {moment_text(10 * HOUR)}" in target.notices[0]


@pytest.mark.parametrize(
    ("hours", "end_offset", "has_notice"),
    [
        ((9, 11, 14, 16, 17), 3, False),
        ((9, 11, 16, 14, 17), 2, False),
        ((9, 900, 14, 16, 17), 3, False),
        ((9, 1, 2, 3, 4), 5, True),
    ],
    ids=["in order", "late record after the moment", "future timestamp", "old timestamps"],
)
def test_timestamps_cut_between_points(hours: tuple[int, ...], end_offset: int, has_notice: bool) -> None:
    plan = plan_at([point(10, 1), point(20, 5)], 15 * HOUR, [(hour, None, b"") for hour in hours])
    assert plan.partitions[ORDERS].end_offset == end_offset
    assert any("records from after the moment" in notice for notice in plan.notices) == has_notice


@pytest.mark.parametrize(
    ("hours", "has_notice"),
    [
        ((9, 11, 14, 16, 17), False),
        ((9, 900, 14, 16, 900), False),
        ((9, 11, 16, 14.999, 17), False),
        ((9, 19, 11, 12, 17), True),
        ((9, 900, 900, 900, 900), True),
    ],
    ids=["in order", "placed by its neighbours", "slightly late", "one clock is ahead", "all in the future"],
)
def test_records_that_may_precede_the_moment_are_not_dropped_in_silence(
    hours: tuple[float, ...], has_notice: bool
) -> None:
    plan = plan_at([point(10, 1), point(20, 5)], 15 * HOUR, [(hour, None, b"") for hour in hours])
    assert any("may lack records from before the moment" in notice for notice in plan.notices) == has_notice


@pytest.mark.parametrize(("committed_id", "is_kept"), [(1, True), (0, True), (2, False)], ids=["own", "none", "other"])
def test_an_offset_in_a_deleted_topic_does_not_apply_to_its_successor(committed_id: int, is_kept: bool) -> None:
    (orders,) = point(10, 2).topics
    offsets = point(10, 1, name=CONSUMER_OFFSETS, log_id=2)
    topics = (replace(orders, topic_id=str(Uuid(bytes([1]) * 16))), *offsets.topics)
    planner = Planner(choose_target([replace(offsets, topics=topics)], None))
    key = OffsetKey("group", "orders", 0)
    committed = CommittedOffset(2, -1, "", 0, topic_id=Uuid(bytes([committed_id]) * 16))
    planner.scan("orders", 0)
    planner.scan(CONSUMER_OFFSETS, 0).feed(build_batch([(0, *encode_record(OffsetRecord(key, committed)))]))
    assert (key in planner.finish().group_offsets) == is_kept


def test_no_group_is_ahead_of_its_log() -> None:
    offsets = (GroupOffset(group="reset", topic="orders", partition=0, offset=99, metadata="m"),)
    plan = plan_at([replace(point(10, 2), group_offsets=offsets)], None, [(1, None, b""), (2, None, b"")])
    assert plan.group_offsets[OffsetKey("reset", "orders", 0)].offset == 2
    assert plan.notices == ("offsets beyond the end of a partition are set to its end: reset",)


@pytest.mark.parametrize(
    ("producer_ids", "marker_epoch", "kept"),
    [(range(200), 0, 61), ([7] * 200, 1, 1)],
    ids=["a producer id for each transaction", "raised epochs"],
)
def test_a_scan_forgets_commits_that_cannot_matter(producer_ids: Sequence[int], marker_epoch: int, kept: int) -> None:
    scan = Planner(choose_target([point(10, 400)], None)).scan("orders", 0)
    for minute, producer_id in enumerate(producer_ids):
        producer = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0, "transactional": True}
        scan.feed(build_batch([(0, None, b"")], base_offset=2 * minute, **producer))
        place = {"timestamp": minute * 60_000, "base_offset": 2 * minute + 1, "leader_epoch": 0}
        commit = EndTransaction(committed=True, coordinator_epoch=0)
        scan.feed(end_transaction_batch(commit, producer_id=producer_id, producer_epoch=marker_epoch, **place))
    assert sum(map(len, scan.commits.values())) == kept


def test_later_schemas_are_kept_up_to_the_first_deletion() -> None:
    key = json.encode({"keytype": "SCHEMA"})
    deletion = json.encode({"keytype": "DELETE_SUBJECT"})
    records = [(9, key, b"{}"), (16, key, b"{}"), (17, deletion, b"{}"), (18, key, b"{}")]
    plan = plan_at([point(10, 1, name="_schemas"), point(20, 4, name="_schemas")], 15 * HOUR, records)
    assert plan.partitions[TopicPartition("_schemas", 0)].end_offset == 2
    assert [notice.split(" from after the moment ")[1][:8] for notice in plan.notices] == ["restored", "left out"]


def test_a_moment_before_all_records_is_refused() -> None:
    records = [(8, None, b""), (9, None, b"")]
    with pytest.raises(CutError, match="has no record from before 1970-01-01T05"):
        plan_at([point(10, 2)], 5 * HOUR, records)
    assert plan_at([point(10, 2)], 8 * HOUR, records).partitions[ORDERS].end_offset == 1
