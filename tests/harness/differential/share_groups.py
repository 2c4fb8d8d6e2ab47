"""Share groups: members, refusals, start offsets, deletion, and conflicts with other kinds of groups."""

from __future__ import annotations

from typing import Any

from harness.differential import consumer_groups
from harness.differential.groups import _commit, _fetch_offsets, _join
from harness.differential.topics import make, put, wait_for_leaders
from harness.processes import wait_until
from harness.twins import Case, Row, Steps, Twin
from ottla.wire.messages.alter_share_group_offsets_request import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
)
from ottla.wire.messages.consumer_group_describe_request import ConsumerGroupDescribeRequest
from ottla.wire.messages.create_partitions_request import CreatePartitionsRequest, CreatePartitionsTopic
from ottla.wire.messages.delete_groups_request import DeleteGroupsRequest
from ottla.wire.messages.delete_share_group_offsets_request import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsRequestTopic,
)
from ottla.wire.messages.describe_groups_request import DescribeGroupsRequest
from ottla.wire.messages.describe_share_group_offsets_request import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic,
)
from ottla.wire.messages.heartbeat_request import HeartbeatRequest
from ottla.wire.messages.list_groups_request import ListGroupsRequest
from ottla.wire.messages.offset_delete_request import OffsetDeleteRequest
from ottla.wire.messages.share_group_describe_request import ShareGroupDescribeRequest
from ottla.wire.messages.share_group_heartbeat_request import ShareGroupHeartbeatRequest


def refusals(twin: Twin) -> Steps:
    """Requests that are invalid, or name a group that does not exist."""
    for label, request in (
        ("no group", _beat("", "m", 0, ["t"])),
        ("blank group", _beat(" ", "m", 0, ["t"])),
        ("no member", _beat("no-such-group", "", 0, ["t"])),
        ("blank member", _beat("no-such-group", " ", 0, ["t"])),
        ("long member", _beat("no-such-group", "m" * 37, 1)),
        ("longest member", _beat("no-such-group", "m" * 36, 1)),
        ("blank rack", _beat("no-such-group", "m", 0, ["t"], rack_id="")),
        ("topics null", _beat("no-such-group", "m", 0)),
        ("no topics", _beat("no-such-group", "m", 0, [])),
        ("epoch -2", _beat("no-such-group", "m", -2)),
        ("leave", _beat("no-such-group", "m", -1)),
    ):
        yield label, twin.ask(request, 1)
    for group in ("", "no-such-group"):
        yield f"{group!r} described", _described(twin, group)
        yield f"{group!r} offsets", _offsets(twin, group)
        yield f"{group!r} offsets deleted", _delete_offsets(twin, group, "t")
    yield "no group altered", _alter(twin, "", {"t": {0: 0}})


def members(twin: Twin) -> Steps:
    """Two members share a partition. The topic grows, the subscription changes, and they leave."""
    topic = make(twin, twin.unique("topic"))
    group = twin.unique("group")
    yield "joins, pending", twin.ask(_beat(group, "a", 0, [topic], rack_id="r"), 1)
    epoch = _await_partitions(twin, group, "a", topic, 1)
    yield "beat", twin.ask(_beat(group, "a", epoch), 1)
    yield "full", twin.ask(_beat(group, "a", epoch, [topic]), 1)
    yield "epoch ahead", twin.ask(_beat(group, "a", epoch + 1), 1)
    yield "previous epoch", twin.ask(_beat(group, "a", epoch - 1), 1)
    yield "epoch far behind", twin.call(_beat(group, "a", epoch - 2), 1).error_code
    yield "stranger", twin.ask(_beat(group, "stranger", epoch), 1)
    yield "stranger leaves", twin.ask(_beat(group, "stranger", -1), 1)
    yield "joins again", twin.ask(_beat(group, "a", 0, [topic]), 1)
    yield "second joins", twin.ask(_beat(group, "b", 0, [topic, "no-such-topic"]), 1)
    yield "described", _described(twin, group)
    yield "listed", _listed(twin, group)
    yield "offsets", _offsets(twin, group)
    yield "not altered", _alter(twin, group, {topic: {0: 0}})
    yield "offsets not deleted", _delete_offsets(twin, group, topic)
    yield "not deleted", _delete(twin, group)
    yield "second leaves", twin.ask(_beat(group, "b", -1), 1)
    yield "first remains", twin.ask(_beat(group, "a", epoch), 1)

    grown = CreatePartitionsTopic(name=topic, count=3, assignments=None)
    twin.call(CreatePartitionsRequest(topics=[grown], timeout_ms=10_000), 3)
    wait_for_leaders(twin, topic, 3)
    epoch = _await_partitions(twin, group, "a", topic, 3)
    yield "offsets of new partitions", _offsets(twin, group)
    yield "unsubscribes", twin.ask(_beat(group, "a", epoch, []), 1)
    yield "leaves", twin.ask(_beat(group, "a", -1), 1)
    yield "empty described", _described(twin, group)
    yield "empty listed", _listed(twin, group)
    yield "deleted", _delete(twin, group)
    yield "deleted listed", _listed(twin, group)
    yield "deleted offsets", _offsets(twin, group, {topic: [0, 1, 2]})


def start_offsets(twin: Twin) -> Steps:
    """Alter, describe and delete the offsets of a group without members."""
    topic = make(twin, twin.unique("topic"), 2)
    unused = make(twin, twin.unique("topic"))
    group = twin.unique("group")
    put(twin, topic, *[Row()] * 10)
    # Apache Kafka's first change of share state can outlast the timeout of the connection.
    wait_until(lambda: _alter(twin, group, {topic: {0: 9}}) != "silent", seconds=60, what="the share coordinator")
    yield "altered", _alter(twin, group, {topic: {0: 4, 7: 0}, "no-such-topic": {0: 0}})
    yield "listed", _listed(twin, group)
    for version in (0, 1):
        yield f"v{version} all", _offsets(twin, group, version=version)
        yield f"v{version} none", _offsets(twin, group, {}, version)
        yield f"v{version} named", _offsets(twin, group, {topic: [0, 1], unused: [0], "no-such-topic": [0]}, version)
    yield "nothing altered", _alter(twin, group, {})
    yield "nothing deleted", _delete_offsets(twin, group)
    yield "deleted", _delete_offsets(twin, group, topic, unused, "no-such-topic")
    yield "all after deletion", _offsets(twin, group)
    yield "named after deletion", _offsets(twin, group, {topic: [0]})
    yield "deleted again", _delete_offsets(twin, group, topic)
    yield "group deleted", _delete(twin, group)


def other_kinds(twin: Twin) -> Steps:
    """A share group never takes the id of another group, and never gives up its own."""
    topic = make(twin, twin.unique("topic"))
    share = twin.unique("share")
    twin.call(_beat(share, "m", 0, ["no-such-topic"]), 1)
    twin.call(_beat(share, "m", -1), 1)
    for request, version in (
        (_join(share), 9),
        (HeartbeatRequest(group_id=share, member_id="m", generation_id=1), 4),
        (consumer_groups._beat(share), 1),
        (_commit(9, share, topic, twin), 9),
        (_fetch_offsets(9, share, topic, (0,), twin), 9),
        (OffsetDeleteRequest(group_id=share), 0),
        (DescribeGroupsRequest(groups=[share]), 6),
        (ConsumerGroupDescribeRequest(group_ids=[share]), 1),
    ):
        yield type(request).__name__, twin.ask(request, version)

    classic = twin.unique("classic")
    twin.call(_commit(9, classic, topic, twin), 9)
    for epoch in (0, 1, -1):
        yield f"heartbeat {epoch}", twin.ask(_beat(classic, "m", epoch, [topic]), 1)
    yield "described", _described(twin, classic)
    yield "offsets", _offsets(twin, classic)
    yield "altered", _alter(twin, classic, {topic: {0: 0}})
    yield "offsets deleted", _delete_offsets(twin, classic, topic)
    yield "both deleted", _delete(twin, share, classic)


def _beat(group: str, member: str, epoch: int, topics: list[str] | None = None, **rest: Any) -> Any:
    return ShareGroupHeartbeatRequest(
        group_id=group, member_id=member, member_epoch=epoch, subscribed_topic_names=topics, **rest
    )


def _await_partitions(twin: Twin, group: str, member: str, topic: str, count: int) -> int:
    """Send heartbeats until the member has `count` partitions. Return its epoch."""
    request = _beat(group, member, 0, [topic])

    def is_assigned() -> bool:
        return sum(len(row.partitions) for row in twin.call(request, 1).assignment.topic_partitions) == count

    wait_until(is_assigned, seconds=60, what="the assignment")
    return twin.call(request, 1).member_epoch


def _described(twin: Twin, group: str) -> Any:
    return twin.ask_any(ShareGroupDescribeRequest(group_ids=[group], include_authorized_operations=True), 1)


def _listed(twin: Twin, group: str) -> Any:
    listed = twin.call(ListGroupsRequest(types_filter=["Share"]), 5).groups
    return twin.plain([found for found in listed if found.group_id == group])


def _delete(twin: Twin, *groups: str) -> Any:
    return twin.ask_any(DeleteGroupsRequest(groups_names=list(groups)), 2)


def _offsets(twin: Twin, group: str, topics: dict[str, list[int]] | None = None, version: int = 1) -> Any:
    wanted = DescribeShareGroupOffsetsRequestGroup(group_id=group, topics=None)
    if topics is not None:
        wanted.topics = [
            DescribeShareGroupOffsetsRequestTopic(topic_name=name, partitions=indexes)
            for name, indexes in topics.items()
        ]
    return twin.ask_any(DescribeShareGroupOffsetsRequest(groups=[wanted]), version)


def _alter(twin: Twin, group: str, topics: dict[str, dict[int, int]]) -> Any:
    request = AlterShareGroupOffsetsRequest(group_id=group)
    for name, offsets in topics.items():
        partitions = [
            AlterShareGroupOffsetsRequestPartition(partition_index=index, start_offset=offset)
            for index, offset in offsets.items()
        ]
        request.topics.append(AlterShareGroupOffsetsRequestTopic(topic_name=name, partitions=partitions))
    return twin.ask_any(request, 0)


def _delete_offsets(twin: Twin, group: str, *names: str) -> Any:
    topics = [DeleteShareGroupOffsetsRequestTopic(topic_name=name) for name in names]
    return twin.ask_any(DeleteShareGroupOffsetsRequest(group_id=group, topics=topics), 0)


CASES: tuple[Case, ...] = (refusals, members, start_offsets, other_kinds)
