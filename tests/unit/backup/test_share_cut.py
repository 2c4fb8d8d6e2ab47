"""The progress of share groups at any moment, against a history that knows each acknowledgement."""

from random import Random

import pytest

from harness import seeds
from harness.built_backups import BuiltLog
from ottla.backup.cut import Planner, choose_target
from ottla.backup.cut.share_groups import ShareGroupsReader
from ottla.backup.layout import PartitionState, Point, TopicState
from ottla.backup.restore.broker_settings import restored_broker_settings
from ottla.backup.restore.settings import Settings
from ottla.groups import records as group_records
from ottla.model import TopicPartition, Uuid
from ottla.model.internal_topics import CONSUMER_OFFSETS, SHARE_GROUP_STATE
from ottla.records.batch import iter_headers
from ottla.records.builder import build_batch
from ottla.shares.coordinator.commands import Delete, Initialize
from ottla.shares.coordinator.records import ShareRecord, ShareSnapshot, encode_record
from ottla.shares.coordinator.shard import ShareShard
from ottla.shares.state import DeliveryState, SharePartitionKey, StateBatch, StateUpdate
from ottla.wire.messages.share_group_state_partition_metadata_key import ShareGroupStatePartitionMetadataKey
from ottla.wire.messages.share_group_state_partition_metadata_value import (
    ShareGroupStatePartitionMetadataValue,
    TopicPartitionsInfo,
)

JOBS = TopicPartition("jobs", 0)
STEPS = 100


class History:
    """One step each millisecond: a record is produced, and a group acknowledges one, or is reset or deleted."""

    def __init__(self, rng, *, prunes=False, hidden=(), producer_ahead_ms=0):
        self.logs = {name: BuiltLog() for name in (JOBS.topic, CONSUMER_OFFSETS, SHARE_GROUP_STATE)}
        self.points = []
        self.done_at = {}
        """For each moment and group, the offsets that need no delivery."""
        self._done = {}
        self._log_ids = {name: number for number, name in enumerate(self.logs) if name not in hidden}
        self._shard = ShareShard(updates_per_snapshot=5, exists=lambda _: True)
        self._copied_offset = 0
        for now_ms in range(1, STEPS + 1):
            self._now_ms = now_ms
            self.logs[JOBS.topic].append([(None, b"job")], now_ms + producer_ahead_ms)
            self._step(rng.choice("abc"), rng)
            if prunes and rng.random() < 0.06:
                self._write(self._shard.snapshot_cold(3, now_ms))
                self.logs[SHARE_GROUP_STATE].start = self._shard.first_needed_offset()
            self.done_at[now_ms] = {group: set(done) for group, done in self._done.items()}
            if now_ms % 20 == 0:
                self._add_point()

    def restore(self, at_ms):
        """Return the plan, and the offsets that each restored group will not get."""
        target = choose_target(self.points, at_ms)
        assert target.moment_ms == at_ms
        planner = Planner(target)
        for topic in target.topics:
            planner.scan(topic.name, 0).feed(b"".join(batch for _, batch in self.logs[topic.name].batches))
        plan = planner.finish()
        done = {}
        for share in plan.share_progress:
            assert share.start_offset >= 0, "the group would begin at the end of the log"
            acknowledged = (range(batch.first_offset, batch.last_offset + 1) for batch in share.batches)
            done[share.group_id] = set(range(share.start_offset)).union(*acknowledged)
        return plan, done

    def _step(self, group, rng):
        end = self.logs[JOBS.topic].end
        if group not in self._done or rng.random() < 0.08:
            start = rng.choice((end, rng.randrange(end)))
            self._done[group] = set(range(start))
            topics = [TopicPartitionsInfo(topic_id=Uuid.ONE, topic_name=JOBS.topic, partitions=[0])]
            self._list(group, ShareGroupStatePartitionMetadataValue(initializing_topics=topics))
            self._list(group, ShareGroupStatePartitionMetadataValue(initialized_topics=topics))
            command = Initialize(state_epoch=1, start_offset=start)
        elif rng.random() < 0.05:
            del self._done[group]
            self._list(group, None)
            command = Delete()
        else:
            offset = rng.choice(sorted(set(range(end)) - self._done[group]))
            self._done[group].add(offset)
            command = StateUpdate(
                state_epoch=1,
                leader_epoch=0,
                start_offset=min(set(range(end + 1)) - self._done[group]),
                delivery_complete_count=0,
                batches=(StateBatch(offset, offset, DeliveryState.ACKNOWLEDGED, 1),),
            )
        self._write(self._shard.decide(SharePartitionKey(group, Uuid.ONE, 0), command, self._now_ms))

    def _list(self, group, value):
        record = group_records.MessageRecord(ShareGroupStatePartitionMetadataKey(group_id=group), value)
        self.logs[CONSUMER_OFFSETS].append([group_records.encode_record(record)], self._now_ms)

    def _write(self, decision):
        log = self.logs[SHARE_GROUP_STATE]
        for record in decision.records:
            self._shard.apply(record, log.end)
            log.append([encode_record(record)], self._now_ms)

    def _add_point(self):
        if self.logs[SHARE_GROUP_STATE].start > self._copied_offset:
            self._log_ids[SHARE_GROUP_STATE] += 1
        self._copied_offset = self.logs[SHARE_GROUP_STATE].end
        topics = tuple(map(self._topic, self._log_ids))
        self.points.append(Point(moment_ms=self._now_ms, cut_ms=self._now_ms, topics=topics))

    def _topic(self, name):
        log = self.logs[name]
        state = PartitionState(
            log_id=self._log_ids[name], start_offset=log.start, cut_offset=log.end, end_offset=log.end
        )
        topic_id = str(Uuid.ONE) if name == JOBS.topic else name
        return TopicState(
            name=name, topic_id=topic_id, replication_factor=1, configs={}, inherited_configs={}, partitions=(state,)
        )


@pytest.mark.parametrize("hidden", [(), (CONSUMER_OFFSETS,)], ids=["all", "without-groups"])
def test_the_progress_is_that_of_the_moment_and_ends_with_the_log(hidden):
    history = History(Random(seeds.seed()), hidden=hidden, producer_ahead_ms=6)
    for at_ms in range(1, STEPS + 1, 3):
        plan, done = history.restore(at_ms)
        restored = set(range(plan.partitions[JOBS].end_offset))
        assert done == {group: offsets & restored for group, offsets in history.done_at[at_ms].items()}


@pytest.mark.parametrize("seed", seeds.several(4))
def test_pruned_state_skips_no_record_and_repeats_records_only_with_a_notice(seed):
    history = History(Random(seed), prunes=True)
    for at_ms in range(4, STEPS + 1, 4):
        plan, done = history.restore(at_ms)
        expected = history.done_at[at_ms]
        assert done.keys() == expected.keys()
        assert all(done[group] <= expected[group] for group in done)
        if at_ms % 20 == 0 or not any("repeat records" in notice for notice in plan.notices):
            assert done == expected


def test_groups_begin_at_the_start_if_the_backup_has_no_share_state():
    history = History(Random(1), hidden=(SHARE_GROUP_STATE,))
    plan, done = history.restore(STEPS)
    assert done == {group: set() for group in history.done_at[STEPS]}
    assert "from the start of a partition" in plan.notices[0]


def test_a_group_without_a_start_offset_is_named():
    history = History(Random(1), hidden=(CONSUMER_OFFSETS,))
    reader = ShareGroupsReader(choose_target(history.points, STEPS))
    record = ShareRecord(SharePartitionKey("new", Uuid.ONE, 0), ShareSnapshot())
    batch = memoryview(build_batch([(STEPS, *encode_record(record))]))
    for _, header in iter_headers(batch):
        reader.read(batch, header, is_certain=True, follows_hole=False)
    _, (notice,) = reader.progress_within({JOBS: STEPS})
    assert notice.endswith("sets one: new")
    _, notices = reader.progress_within({JOBS: 0})
    assert notices == []


def test_group_settings_that_do_not_apply_are_named():
    settings = Settings(restored_broker_settings({}, {}))
    kept = {"share.isolation.level": "read_committed", "share.record.lock.duration.ms": "600000"}
    own = {"slow": kept | {"vendor.option": "1"}}
    assert settings.of_groups(own, with_offsets=(), share_groups=()) == {"slow": kept}
    assert settings.omissions() == ["Ottla does not support the setting vendor.option=1 of group slow."]
    assert "share.record.lock.duration.ms must be in the range" in settings.notices()[0]
