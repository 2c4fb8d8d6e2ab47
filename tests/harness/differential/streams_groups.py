"""Streams groups: refusals, topologies, reconciliation, static members, offsets, and conversion from classic groups."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

from msgspec import convert

from harness.differential.groups import _commit, _fetch_offsets, _join, ready
from harness.differential.topics import make
from harness.processes import wait_until
from harness.raw_transactions import TransactionalProducer, wait_for_coordinators
from harness.streams_group_model import random_topology
from harness.twins import Case, Steps, Twin, in_order
from ottla.groups.streams.commands import StatusCode
from ottla.wire.messages import offset_delete_request, txn_offset_commit_request
from ottla.wire.messages.consumer_group_heartbeat_request import ConsumerGroupHeartbeatRequest
from ottla.wire.messages.delete_groups_request import DeleteGroupsRequest
from ottla.wire.messages.describe_groups_request import DescribeGroupsRequest
from ottla.wire.messages.incremental_alter_configs_request import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from ottla.wire.messages.leave_group_request import LeaveGroupRequest, MemberIdentity
from ottla.wire.messages.list_groups_request import ListGroupsRequest
from ottla.wire.messages.streams_group_describe_request import StreamsGroupDescribeRequest
from ottla.wire.messages.streams_group_heartbeat_request import (
    Endpoint,
    KeyValue,
    StreamsGroupHeartbeatRequest,
    Subtopology,
    TaskIds,
    TaskOffset,
    TopicInfo,
    Topology,
)
from ottla.wire.messages.streams_group_topology_description_update_request import (
    StreamsGroupTopologyDescriptionUpdateRequest,
)

CONFIG = {
    "node.id": "1",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "1",
    "controller.quorum.append.linger.ms": "0",
    "group.initial.rebalance.delay.ms": "0",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.assignment.interval.ms": "0",
    "group.streams.max.assignment.interval.ms": "900000",
    "group.streams.max.session.timeout.ms": "900000",
    "group.streams.session.timeout.ms": "900000",
    "group.streams.max.size": "3",
}
GROUP_RESOURCE = 32


class Member:
    """A stream thread that remembers the epochs of its last response."""

    def __init__(self, twin: Twin, group: str, name: str, **identity: Any) -> None:
        self.twin = twin
        self.identity = {"group_id": group, "member_id": name, **identity}
        self.epochs = {"member_epoch": 0, "endpoint_information_epoch": 0}

    def join(self, topology: Topology | None, **fields: Any) -> Any:
        defaults = {"rebalance_timeout_ms": 900_000, "process_id": self.identity["member_id"], **owning()}
        return self.beat(member_epoch=0, topology=topology, **defaults | fields)

    def beat(self, *, version: int = 1, **fields: Any) -> Any:
        """Return the response without the epoch of the endpoints, which is opaque to clients."""
        response = self.twin.call(StreamsGroupHeartbeatRequest(**self.identity | self.epochs | fields), version)
        if response.error_code == 0:
            self.epochs = {name: getattr(response, name) for name in self.epochs}
        return in_order(self.twin.plain(response)) | {"endpoint_information_epoch": "*"}

    def beat_until(self, condition: Callable[[Any], bool]) -> Any:
        answers = []

        def holds() -> bool:
            answers.append(self.beat())
            return condition(answers[-1])

        wait_until(holds, seconds=60, what=f"a response to {self.identity}")
        return answers[-1]


def reading(*topics: str, epoch: int = 0, **fields: Any) -> Topology:
    return Topology(epoch=epoch, subtopologies=[Subtopology(subtopology_id="0", source_topics=list(topics), **fields)])


def owning(*active: int, standby: tuple[int, ...] = ()) -> dict[str, list[TaskIds]]:
    roles = {"active_tasks": active, "standby_tasks": standby, "warmup_tasks": ()}
    return {role: [TaskIds(subtopology_id="0", partitions=list(held))] if held else [] for role, held in roles.items()}


def described(twin: Twin, *groups: str, version: int = 1, **fields: Any) -> Any:
    return twin.ask_any(StreamsGroupDescribeRequest(group_ids=list(groups), **fields), version)


def configure(twin: Twin, group: str, settings: dict[str, str]) -> None:
    rows = [AlterableConfig(name=f"streams.{name}", value=value) for name, value in settings.items()]
    resource = AlterConfigsResource(resource_type=GROUP_RESOURCE, resource_name=group, configs=rows)
    [result] = twin.call(IncrementalAlterConfigsRequest(resources=[resource]), 1).responses
    assert result.error_code == 0, result
    catch_up(twin)


def catch_up(twin: Twin) -> None:
    """Wait until the coordinators have applied the metadata so far: the broker publishes a later image after that."""
    make(twin, twin.unique("later"))
    ready(twin)


def has_its_topics(answer: Any) -> bool:
    return all(status["status_code"] != StatusCode.MISSING_INTERNAL_TOPICS for status in answer["status"])


def _topic(twin: Twin, partitions: int) -> str:
    name = make(twin, twin.unique("t"), partitions)
    catch_up(twin)
    return name


def _listed(twin: Twin, group: str) -> Any:
    return [row for row in twin.ask(ListGroupsRequest(), 5)["groups"] if row["group_id"] == group]


def refusals(twin: Twin) -> Steps:
    topic = _topic(twin, 1)
    member = Member(twin, "refused", "m")
    loop = {"repartition_source_topics": [TopicInfo(name="loop")]}
    for label, topology in {
        "no topology": None,
        "regex": reading(source_topic_regex=["a.*"]),
        "internal topics": reading("__consumer_offsets", "__transaction_state"),
        "bad names": reading("a b", "", repartition_sink_topics=["."]),
        "sized changelog": reading(topic, state_changelog_topics=[TopicInfo(name="c", partitions=2)]),
        "no input": reading(),
        "no writer": reading(**loop),
        "loop": reading(**loop, repartition_sink_topics=["loop"]),
    }.items():
        yield label, member.join(topology)
    for fields in (
        {"member_id": ""},
        {"group_id": " "},
        {"instance_id": ""},
        {"rack_id": ""},
        {"rebalance_timeout_ms": -1},
        {"warmup_tasks": None},
        {"task_offsets": [TaskOffset(subtopology_id="0")] * 2},
        owning(0),
        owning(standby=(0,)),
    ):
        yield f"join with {fields}", member.join(reading(topic), **fields)
    for epoch in (-3, -2, -1, 1):
        yield f"epoch {epoch}", member.beat(member_epoch=epoch)
    yield "late topology", member.beat(member_epoch=1, topology=reading(topic))
    yield "one role", member.beat(member_epoch=1, active_tasks=[])
    yield "described", described(twin, "refused", "", include_topology_description=True)
    yield "description", twin.ask(StreamsGroupTopologyDescriptionUpdateRequest(group_id="refused", member_id="m"), 0)


def membership(twin: Twin) -> Steps:
    topic = _topic(twin, 2)
    topology = reading(topic, epoch=1)
    first, second, third, fourth = (Member(twin, "members", name) for name in "abcd")
    yield "join", first.join(topology, version=0, rack_id="r", client_tags=[KeyValue(key="k", value="v")])
    offsets = [TaskOffset(subtopology_id="0", partition=0, offset=7)]
    yield "acknowledge", first.beat(**owning(0, 1), task_offsets=offsets)
    yield "end offsets", first.beat(task_end_offsets=offsets)
    yield "described v0", described(twin, "members", version=0, include_authorized_operations=True)
    yield "described v1", described(twin, "members", include_topology_description=True)
    yield "no such task", first.beat(**owning(2))
    yield "no such subtopology", first.beat(**owning() | {"active_tasks": [TaskIds(partitions=[0])]})
    yield "greater epoch", first.beat(member_epoch=9)
    yield "smaller epoch", first.beat(member_epoch=1)
    yield "unknown member", second.beat(member_epoch=2)
    yield "changed topology", second.join(reading("other", epoch=1))
    yield "newer topology", second.join(reading(topic, epoch=2))
    yield "second joins", second.join(topology)
    yield "must revoke", first.beat()
    yield "must wait", second.beat()
    yield "reconciling", described(twin, "members")
    yield "has revoked", first.beat(**owning(0))
    yield "previous epoch", first.beat(member_epoch=2, **owning(0))
    yield "previous epoch with a revoked task", first.beat(member_epoch=2, **owning(0, 1))
    yield "gets its task", second.beat()
    yield "listed", _listed(twin, "members")
    yield "rejoins", second.join(topology)
    yield "stale topology", third.join(reading("other"))
    yield "full", fourth.join(topology)
    yield "leaves with shutdown", third.beat(member_epoch=-1, shutdown_application=True)
    yield "assigning", _listed(twin, "members")
    yield "told to shut down", first.beat(shutdown_application=True)
    yield "all leave", [member.beat(member_epoch=-1) for member in (first, second, third)]
    yield "empty", described(twin, "members")
    yield "starts again", first.join(topology)


def standby_tasks(twin: Twin) -> Steps:
    topology = reading(_topic(twin, 2), state_changelog_topics=[TopicInfo(name=_topic(twin, 2))])
    configure(twin, "standby", {"num.standby.replicas": "1"})
    first, second = (Member(twin, "standby", name) for name in "ab")
    yield "join", first.join(topology, user_endpoint=Endpoint(host="a", port=1))
    yield "second joins", second.join(topology, user_endpoint=Endpoint(host="b", port=2))
    yield "demoted", first.beat(**owning(0, 1))
    yield "has revoked", first.beat(**owning(0, standby=(1,)))
    yield "activated", second.beat(**owning(standby=(0,)))
    yield "learns the endpoints", first.beat()
    yield "stable", described(twin, "standby")
    second.beat(member_epoch=-1)
    yield "promoted", first.beat()


def static_members(twin: Twin) -> Steps:
    topology = reading(_topic(twin, 2))
    old, new, moved = (Member(twin, "static", name, instance_id="i") for name in "abc")
    yield "join", old.join(topology)
    yield "unreleased", new.join(topology)
    yield "fenced", new.beat(member_epoch=2)
    yield "unknown instance", old.beat(instance_id="j")
    yield "leaves for a restart", old.beat(member_epoch=-2)
    yield "heartbeat while away", old.beat(member_epoch=2)
    yield "away", described(twin, "static")
    yield "returns", new.join(topology, process_id="a", rebalance_timeout_ms=800_000)
    yield "back", described(twin, "static")
    new.beat(member_epoch=-2)
    yield "returns in another process", moved.join(topology)
    yield "leaves for good", moved.beat(member_epoch=-1)
    yield "empty", described(twin, "static")


def settings(twin: Twin) -> Steps:
    topology = reading(_topic(twin, 2))
    own = {
        "heartbeat.interval.ms": "6000",
        "assignment.interval.ms": "900000",
        "task.offset.interval.ms": "20000",
        "acceptable.recovery.lag": "5",
        "rack.aware.assignment.tags": "zone,rack,host",
    }
    configure(twin, "own", own)
    member = Member(twin, "own", "a")
    yield "join", member.join(topology, client_tags=[KeyValue(key="rack", value="1")])
    yield "v0", member.beat(version=0)
    configure(twin, "own", {"num.standby.replicas": "2"})
    yield "changed", member.beat()
    yield "within the interval", Member(twin, "own", "b").join(topology)
    configure(twin, "delayed", {"initial.rebalance.delay.ms": "900000"})
    yield "delayed", Member(twin, "delayed", "a").join(topology)
    yield "described", described(twin, "own", "delayed")


def missing_topics(twin: Twin) -> Steps:
    topic = _topic(twin, 2)
    yield "many sources", Member(twin, "sources", "a").join(reading(*"vwxyz"))
    compacted = TopicInfo(name="late-changelog", topic_configs=[KeyValue(key="cleanup.policy", value="compact")])
    member = Member(twin, "late", "a")
    yield "no source", member.join(reading("late-source", state_changelog_topics=[compacted]))
    yield "not ready", described(twin, "late")
    make(twin, "late-source", 3)
    yield "no changelog", member.beat_until(lambda answer: not has_its_topics(answer))
    yield "created", member.beat_until(has_its_topics)
    yield "ready", described(twin, "late")
    yield "wrong size", Member(twin, "size", "a").join(reading(topic, state_changelog_topics=[compacted]))
    member = Member(twin, "failing", "a")
    invalid = TopicInfo(name="invalid", topic_configs=[KeyValue(key="no.such.key", value="1")])
    member.join(reading(topic, state_changelog_topics=[invalid]))
    yield "creation fails", member.beat_until(lambda answer: "failed" in answer["status"][0]["status_detail"])


def generated_topologies(twin: Twin) -> Steps:
    """The sizes of internal topics. Epochs are left out: they depend on when the topics appear."""
    random = Random(7)
    sources = [_topic(twin, partitions) for partitions in (1, 1, 2, 2, 3)]
    for number, size in enumerate([2, 3, 4] * 8 + [12, 14]):
        group = f"generated-{number}"
        topology = random_topology(random, sources, group, size=size, joins=0.5 if size < 10 else 0)
        member = Member(twin, group, "a")
        member.join(convert(topology, Topology, from_attributes=True))
        yield f"{group} status", member.beat_until(has_its_topics)["status"]
        [found] = described(twin, group)["groups"]
        yield group, [found["group_state"], found["topology"], found["members"][0]["assignment"]]


def offsets(twin: Twin) -> Steps:
    """Task 0 is active since epoch 2, and task 1 since epoch 4, which is the member's epoch."""
    topic = _topic(twin, 2)
    other = _topic(twin, 1)
    member, visitor = (Member(twin, "offsets", name) for name in "ab")
    member.join(reading(topic))
    visitor.join(reading(topic))
    member.beat()
    member.beat(**owning(0))
    visitor.beat(member_epoch=-1)
    yield "epoch", member.beat()
    wait_for_coordinators(twin.node)
    producer = TransactionalProducer(twin.node, "streams-offsets", topic, "offsets")
    producer.init()
    producer.commit_offset(1)
    for name, epoch in [("", -1), ("b", 3), *(("a", epoch) for epoch in (-1, 1, 2, 3, 4, 5))]:
        sender = {"member_id": name, "generation_id_or_member_epoch": epoch}
        for target, partition in ((topic, 0), (topic, 1), (other, 0)):
            label = f"{name} in epoch {epoch}: {target} {partition}"
            commit = _commit(9, "offsets", target, twin, rows=[(partition, 5, "")], **sender)
            yield label, [twin.ask(commit, version) for version in (8, 9)]
            yield f"{label} in a transaction", twin.ask(_in_transaction(producer, target, partition, sender), 5)
        fetch = _fetch_offsets(9, "offsets", topic, (0, 1), twin)
        fetch.groups[0].member_id = name or None
        fetch.groups[0].member_epoch = epoch
        yield f"{name} in epoch {epoch}: fetch", twin.ask(fetch, 9)
    producer.end(commit=False)
    producer.link.close()
    first = [offset_delete_request.OffsetDeleteRequestPartition(partition_index=0)]
    rows = [offset_delete_request.OffsetDeleteRequestTopic(name=name, partitions=first) for name in (topic, other)]
    for state in ("running", "empty"):
        deletion = offset_delete_request.OffsetDeleteRequest(group_id="offsets", topics=rows)
        yield f"{state}: delete offsets", twin.ask(deletion, 0)
        yield f"{state}: reset offsets", twin.ask(_commit(9, "offsets", topic, twin), 9)
        yield f"{state}: delete", twin.ask(DeleteGroupsRequest(groups_names=["offsets"]), 2)
        yield f"{state}: leave", member.beat(member_epoch=-1)
    yield "another topology", member.join(reading(other))


def _in_transaction(producer: TransactionalProducer, topic: str, partition: int, sender: dict[str, Any]) -> Any:
    row = txn_offset_commit_request.TxnOffsetCommitRequestPartition(partition_index=partition, committed_offset=1)
    return txn_offset_commit_request.TxnOffsetCommitRequest(
        transactional_id=producer.name,
        group_id=producer.group,
        producer_id=producer.producer_id,
        producer_epoch=producer.epoch,
        topics=[txn_offset_commit_request.TxnOffsetCommitRequestTopic(name=topic, partitions=[row])],
        **sender,
    )


def conversion(twin: Twin) -> Steps:
    topic = _topic(twin, 1)
    group = "converted"
    member = Member(twin, group, "a")
    fetch = _fetch_offsets(9, group, topic, (0,), twin)
    twin.call(_commit(9, group, topic, twin), 9)
    for origin in ("simple", "classic"):
        yield f"{origin}: join", member.join(reading(topic))
        yield f"{origin}: as a streams group", [_listed(twin, group), twin.ask(fetch, 9)]
        yield f"{origin}: classic join", twin.ask(_join(group), 3)
        yield f"{origin}: classic describe", twin.ask(DescribeGroupsRequest(groups=[group]), 6)
        leave = LeaveGroupRequest(group_id=group, members=[MemberIdentity(member_id="a")])
        yield f"{origin}: classic leave", twin.ask(leave, 5)
        member.beat(member_epoch=-1)
        consumer = ConsumerGroupHeartbeatRequest(
            group_id=group, member_id="c", rebalance_timeout_ms=1, subscribed_topic_names=[], topic_partitions=[]
        )
        yield f"{origin}: consumer join", twin.ask(consumer, 1)
        classic = twin.call(_join(group, session=900_000, rebalance_timeout_ms=900_000), 3)
        yield f"{origin}: as a classic group", [_listed(twin, group), twin.ask(fetch, 9), described(twin, group)]
        yield f"{origin}: in use", [member.join(reading(topic)), member.beat(member_epoch=1)]
        twin.call(LeaveGroupRequest(group_id=group, member_id=classic.member_id), 1)


def lost_response(twin: Twin) -> Steps:
    """The brokers differ here: the response with a member's new task is lost, and it repeats its heartbeat."""
    topology = reading(_topic(twin, 1))
    first, second = (Member(twin, "lost", name) for name in "ab")
    first.join(topology)
    epoch = second.join(topology)["member_epoch"]
    first.beat(member_epoch=-1)
    assert second.beat()["active_tasks"]
    yield "repeated", second.beat(member_epoch=epoch, **owning())


CASES: tuple[Case, ...] = (
    refusals,
    membership,
    standby_tasks,
    static_members,
    settings,
    missing_topics,
    generated_topologies,
    offsets,
    conversion,
)
