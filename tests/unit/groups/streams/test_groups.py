"""The rules of streams groups that depend on time, or in which Ottla differs from Apache Kafka."""

import pytest

from harness.streams_group_model import REBALANCE_TIMEOUT_MS, Coordinator, Thread
from ottla.groups.streams.commands import StatusCode, Topology
from ottla.groups.streams.tasks import NO_TASKS, Task
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.streams_group_topology_value import CopartitionGroup, Subtopology, TopicInfo

READER = Subtopology(subtopology_id="0", source_topics=["in"])
TOPOLOGY = Topology(subtopologies=[READER])
AT_ONCE = {"group.streams.initial.rebalance.delay.ms": "0", "group.streams.assignment.interval.ms": "0"}


@pytest.fixture
def coordinator():
    return Coordinator({"in": 2}, AT_ONCE)


def joined(coordinator, name, **fields):
    thread = Thread(coordinator, TOPOLOGY, name, process_id=name)
    thread.heartbeat(**fields)
    return thread


def test_the_first_assignment_waits_for_more_members_and_uses_their_state_on_disk():
    coordinator = Coordinator({"in": 2})
    first = joined(coordinator, "a", task_offsets={Task("0", 1): 5})
    coordinator.wait(2_999)
    second = joined(coordinator, "b")
    assert [status.code for status in first.heartbeat().statuses] == [StatusCode.ASSIGNMENT_DELAYED]
    assert first.running == second.running == NO_TASKS
    coordinator.wait(1)
    assert coordinator.described().state == "Reconciling"
    assert first.heartbeat().assignment.active == {Task("0", 1)}
    assert second.heartbeat().assignment.active == {Task("0", 0)}


@pytest.mark.parametrize("reloads", [False, True])
def test_a_member_that_does_not_revoke_is_removed_after_its_rebalance_timeout(coordinator, reloads):
    stuck = joined(coordinator, "a")
    joined(coordinator, "b")
    stuck.heartbeat()
    if reloads:
        coordinator.reload()
    coordinator.wait(REBALANCE_TIMEOUT_MS - 1)
    stuck.heartbeat()
    coordinator.wait(1)
    assert list(coordinator.members()) == ["b"]


def test_a_member_that_has_revoked_stays_until_its_session_ends(coordinator):
    thread = joined(coordinator, "a")
    joined(coordinator, "b")
    thread.heartbeat()
    thread.revoke()
    thread.heartbeat()
    coordinator.wait(44_999)
    assert list(coordinator.members()) == ["a", "b"]
    coordinator.wait(1)
    assert coordinator.described().state == "Empty"


def test_an_assignment_in_a_lost_response_is_sent_again(coordinator):
    thread = joined(coordinator, "a")
    coordinator.put_topic("in", 3)
    thread.heartbeat(loses_response=True)
    thread.heartbeat()
    assert len(thread.running.active) == 3


def test_the_offsets_of_input_topics_expire_only_when_the_group_is_empty():
    coordinator = Coordinator({"in": 2}, AT_ONCE | {"group.streams.session.timeout.ms": "2000000000"})
    thread = joined(coordinator, "a")
    assert coordinator.commit(thread, "in", 0)
    written = len(coordinator.log)
    coordinator.wait(coordinator.settings.offsets_retention_ms)
    assert len(coordinator.log) == written
    thread.leave()
    coordinator.wait(coordinator.settings.offsets_retention_check_interval_ms)
    coordinator.compact(len(coordinator.log))
    assert coordinator.log == []
    assert coordinator.shard.streams.groups == {}


def test_a_group_whose_first_records_were_not_written_does_not_exist(coordinator):
    coordinator.is_log_failing = True
    joined(coordinator, "a")
    assert coordinator.shard.list_groups(frozenset(), frozenset()).response == []


@pytest.mark.parametrize(
    "subtopologies",
    [
        [READER, READER],
        [Subtopology(source_topics=["in"], copartition_groups=[CopartitionGroup(source_topics=[-1])])],
        [Subtopology(source_topics=["in"], copartition_groups=[CopartitionGroup(repartition_source_topics=[0])])],
        [Subtopology(repartition_source_topics=[TopicInfo(name="r", partitions=-1)])],
    ],
)
def test_a_malformed_topology_is_refused_and_leaves_no_group(coordinator, subtopologies):
    with pytest.raises(KafkaError) as refused:
        Thread(coordinator, Topology(subtopologies=subtopologies), "a", "a").heartbeat()
    assert refused.value.code is ErrorCode.STREAMS_INVALID_TOPOLOGY
    assert coordinator.shard.streams.groups == {}


@pytest.mark.parametrize(
    ("count", "partitions", "reason"), [(2001, 1, "2001 subtopologies"), (51, 1000, "51000 tasks")]
)
def test_a_topology_that_would_block_the_broker_is_refused(count, partitions, reason):
    readers = [Subtopology(subtopology_id=str(number), source_topics=["in"]) for number in range(count)]
    with pytest.raises(KafkaError, match=reason):
        Thread(Coordinator({"in": partitions}), Topology(subtopologies=readers), "a", "a").heartbeat()
