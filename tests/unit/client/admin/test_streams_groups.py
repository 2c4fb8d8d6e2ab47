"""The description of a streams group, whose members have tasks instead of partitions."""

from __future__ import annotations

from harness.scripted import ScriptedCluster
from ottla.client import Admin, GroupDescription, TopicPartition
from ottla.wire.apis import ApiKey
from ottla.wire.messages import streams_group_describe_response as wire


async def test_a_member_reads_the_inputs_of_its_active_tasks() -> None:
    subtopologies = [
        wire.Subtopology(subtopology_id="0", source_topics=["lines"], repartition_sink_topics=["words"]),
        wire.Subtopology(subtopology_id="1", repartition_source_topics=[wire.TopicInfo(name="words")]),
    ]
    tasks = wire.Assignment(
        active_tasks=[
            wire.TaskIds(subtopology_id="0", partitions=[2]),
            wire.TaskIds(subtopology_id="1", partitions=[0]),
        ],
        standby_tasks=[wire.TaskIds(subtopology_id="1", partitions=[1])],
    )
    group = wire.DescribedGroup(
        topology=wire.Topology(subtopologies=subtopologies), members=[wire.Member(assignment=tasks)]
    )
    async with ScriptedCluster() as brokers:
        brokers.handlers[ApiKey.STREAMS_GROUP_DESCRIBE] = lambda *_: wire.StreamsGroupDescribeResponse(groups=[group])
        async with Admin(brokers.bootstrap) as admin:
            described = (await admin.describe_groups(["app"]))["app"]
    assert isinstance(described, GroupDescription)
    assert described.type == "streams"
    (member,) = described.members
    assert (member.active_tasks, member.standby_tasks) == (("0_2", "1_0"), ("1_1",))
    assert member.assignment == (TopicPartition("lines", 2), TopicPartition("words", 0))
