"""Which losses an acknowledgement covers, and how the views of a queue's losses combine."""

from typing import Any

import msgspec
import pytest

from ottla.client import TopicMetadata
from ottla.client._internal import ClusterSnapshot, GroupSnapshot
from ottla.model import TopicPartition, Uuid
from ottla.model.delays import Retry
from ottla.monitoring.acknowledgements import acknowledgement_of, total_drops, unacknowledged, with_time
from ottla.monitoring.jobs import Drops, JobStatus
from ottla.monitoring.observers import share_groups
from ottla.monitoring.observers.deleted_offsets import Gaps, current_gaps, drops_of, log_name, united
from ottla.wire.in_flight import DeliveryWait
from ottla.wire.share_losses import ShareLosses

FIRST, SECOND = TopicPartition("jobs", 0), TopicPartition("jobs", 1)


def late(count: int, first_ms: int, last_ms: int) -> Drops:
    return Drops.at(last_ms, 10**6, {"late": count}, first_ms=first_ms, last="the key is secret")


@pytest.mark.parametrize(
    ("now", "shown"),
    [
        pytest.param(late(5, 100, 200), None, id="unchanged"),
        pytest.param(late(3, 100, 150), None, id="a task does not report"),
        pytest.param(late(7, 100, 300), 2, id="a later loss"),
        pytest.param(late(7, 100, 200), 2, id="a later loss by a clock that is behind"),
        pytest.param(late(1, 300, 300), 1, id="a smaller loss of a new job"),
        pytest.param(late(7, 300, 400), 7, id="a larger loss of a new job"),
    ],
)
def test_an_acknowledgement_covers_only_what_was_lost_before(now: Drops, shown: int | None) -> None:
    stored = msgspec.json.encode(acknowledgement_of(late(5, 100, 200)))
    assert b"secret" not in stored
    new = unacknowledged(now, msgspec.json.decode(stored, type=Drops))
    assert (new and new.count) == shown


def test_the_loss_of_an_older_service_can_be_acknowledged() -> None:
    def reported(now_ms: int, age_seconds: float, count: int) -> Drops:
        drops = {"by_reason": {"late": count}, "age_seconds": age_seconds, "last": None}
        job = msgspec.convert({"name": "q", "state": "running", "drops": drops}, JobStatus)
        return total_drops([with_time(job, now_ms)])["q"]

    acknowledged = acknowledgement_of(reported(100_000, 60, 2))
    assert unacknowledged(reported(203_000, 160, 2), acknowledged) is None
    assert unacknowledged(reported(203_000, 160, 3), acknowledged) is not None
    assert unacknowledged(reported(203_000, 1, 1), acknowledged) is not None


def test_gaps_that_were_seen_twice_count_once() -> None:
    assert united({"a-0": [(0, 5), (9, 12)]}, {"a-0": [(9, 20)], "b-0": [(1, 2)]}, {"a-0": [(2, 4)]}) == {
        "a-0": [(0, 5), (9, 20)],
        "b-0": [(1, 2)],
    }


def test_an_acknowledged_gap_does_not_cover_the_same_offsets_of_a_recreated_topic() -> None:
    def gaps(topic_id: bytes, start: int) -> Gaps:
        topic = TopicMetadata(name="jobs", topic_id=Uuid(topic_id * 16), internal=False, partitions={})
        groups = {"g": GroupSnapshot(members=0, offsets={FIRST: 0})}
        return current_gaps(
            ClusterSnapshot(brokers={}, topics=(topic,), start_offsets={FIRST: start}, groups=groups), "g"
        )

    before, after = drops_of(gaps(b"a", 100)), drops_of(united(gaps(b"a", 100), gaps(b"b", 7)))
    assert before is not None
    assert after is not None
    added = unacknowledged(after, acknowledgement_of(before))
    assert added is not None
    assert added.count == 7


def test_an_acknowledged_gap_of_a_queue_stays_so_when_the_broker_counts_it() -> None:
    def drops(stored: ShareLosses, seen: Gaps) -> Drops:
        group = GroupSnapshot(type="share", members=0, offsets={}, backlog={FIRST: 0}, losses={FIRST: stored})
        found = share_groups.drops_of(ClusterSnapshot(brokers={}, topics=(), groups={"g": group}), "g", seen, 0)
        assert found is not None
        return found

    name = log_name(ClusterSnapshot(brokers={}, topics=()), FIRST)
    acknowledged = acknowledgement_of(drops(ShareLosses(), {name: [(10, 20)]}))
    counted = ShareLosses(deleted=8, deleted_until=20)
    assert unacknowledged(drops(counted, {name: [(10, 20)]}), acknowledged) is None
    assert unacknowledged(drops(counted, {name: [(10, 21)]}), acknowledged) is not None


def test_a_queue_is_stalled_only_for_as_long_as_all_its_partitions_unless_one_is_blocked() -> None:
    def stalled_seconds(*, is_blocked: bool) -> float | None:
        waits = {FIRST: DeliveryWait(90_000, is_blocked), SECOND: DeliveryWait(1_000, is_blocked=False)}
        group = GroupSnapshot(members=1, offsets={FIRST: 4}, waits=waits, completion_ages_ms={SECOND: 1_000})
        stall = share_groups.stall_of(group, {}, now_ms=0)
        return stall and stall.seconds

    assert (stalled_seconds(is_blocked=False), stalled_seconds(is_blocked=True)) == (1, 90)


def renewed(held_ms: int, second_held_ms: int = 0) -> DeliveryWait:
    return DeliveryWait(
        held_ms, is_blocked=False, is_working=True, held_offset=0, held_ms=held_ms, second_held_ms=second_held_ms
    )


def stalled_for(waits: dict[TopicPartition, DeliveryWait], tries: int = 0, **facts: Any) -> float | None:
    """With ``tries``, the oldest lock of the first partition is on a stored retry that was submitted 400 s ago."""
    retries = {FIRST: Retry(topic="jobs", partition=0, offset=0, timestamp=0, tries=tries)} if tries else {}
    stall = share_groups.stall_of(GroupSnapshot(members=1, offsets={}, waits=waits, **facts), retries, now_ms=400_000)
    return stall and stall.seconds


def test_a_stall_of_locked_jobs_counts_from_the_second_oldest() -> None:
    assert stalled_for({FIRST: renewed(300_000)}) is None
    assert stalled_for({FIRST: renewed(300_000, 2_000)}) == 2
    assert stalled_for({FIRST: renewed(300_000), SECOND: DeliveryWait(2_000, is_blocked=False)}) == 2
    assert stalled_for({FIRST: renewed(300_000), SECOND: renewed(90_000)}) == 90
    assert stalled_for({FIRST: renewed(300_000, 90_000)}, completion_ages_ms={SECOND: 3_000}) == 3


def test_a_handover_does_not_restart_a_stall() -> None:
    fresh = DeliveryWait(2_000, is_blocked=False, held_offset=1, held_ms=2_000)
    assert stalled_for({FIRST: fresh, SECOND: renewed(290_000, 280_000)}) == 280
    assert stalled_for({FIRST: fresh, SECOND: renewed(290_000)}, tries=50, backlog={FIRST: 1}) == 290
    assert stalled_for({FIRST: fresh}, tries=50, backlog={FIRST: 30}) == 400
    assert stalled_for({FIRST: fresh}, tries=50, backlog={FIRST: 30}, completion_ages_ms={SECOND: 310_000}) == 310
    assert stalled_for({FIRST: fresh}, tries=50, backlog={FIRST: 1}) is None
    assert stalled_for({FIRST: fresh}, tries=1, backlog={FIRST: 30}) == 2
