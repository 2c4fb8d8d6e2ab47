"""Chooses the topic to which the job of a dead letter is redriven.

Every reader of the job's own topic would get it again. The group's retry topic has no other reader, but only the
workers of ``ShareConsumer.run`` read it.
"""

from collections.abc import Collection, Mapping
from typing import Literal, NamedTuple, Self

from msgspec import Struct

from ottla.client._admin.groups import describe_groups
from ottla.client._admin.routing import only
from ottla.client._admin.share_groups import share_group_offsets
from ottla.client._cluster.cluster import Cluster
from ottla.client._dead_letters.letters import DeadLetter
from ottla.client._dead_letters.topics import progress_group
from ottla.client._probe.groups import coordinated_groups
from ottla.client._probe.shares import read_backlogs
from ottla.model import TopicPartition
from ottla.model.delays import retry_topic
from ottla.wire.errors import ErrorCode, KafkaError

RedriveTo = Literal["auto", "source", "retry"]


class Target(NamedTuple):
    partition: TopicPartition
    is_retry: bool


class Targets(Struct, frozen=True, kw_only=True):
    """The topics of a cluster and the groups that read them, as far as the user may see them."""

    group_id: str
    to: RedriveTo
    partition_counts: Mapping[str, int]
    own_topics: Collection[str]
    other_groups: Mapping[str, Collection[str]]
    """By topic."""

    @classmethod
    async def of(cls, cluster: Cluster, group_id: str, to: RedriveTo) -> Self:
        await cluster.refresh(None)
        topics = filter(None, map(cluster.known_topic, cluster.topic_names))
        partition_counts = {topic.name: len(topic.partitions) for topic in topics}
        return cls(
            group_id=group_id,
            partition_counts=partition_counts,
            to=to,
            own_topics=await _topics_of(cluster, group_id) if to == "auto" else (),
            other_groups=await _other_groups(cluster, group_id) if to == "auto" else {},
        )

    def target(self, letter: DeadLetter) -> Target | str:
        """Return where to send a job, or the reason why it cannot be sent."""
        source = letter.source
        if letter.missing is not None:
            return letter.missing
        if source is None:
            return "the dead letter does not name its job's topic, partition and offset"
        if not self.partition_counts.get(source.topic):
            return f"the topic {source.topic} does not exist, or this user may not see it"
        retries = Target(TopicPartition(retry_topic(self.group_id, source.topic), 0), is_retry=True)
        number = source.partition % self.partition_counts[source.topic]
        queue = Target(TopicPartition(source.topic, number), is_retry=False)
        if self.to != "auto":
            return retries if self.to == "retry" else queue
        # Any writer of the dead-letter topic can name any topic in a header.
        if source.topic not in self.own_topics:
            return f"the group does not read {source.topic}; redrive to 'source' to send the job there nevertheless"
        others = self.other_groups.get(source.topic)
        if not others:
            return queue
        # Only the worker records the job's timestamp.
        if letter.source_timestamp is not None or retries.partition.topic in self.partition_counts:
            return retries
        return (
            f"the group {min(others)} also reads {source.topic}, and would get the job again; redrive to 'source' to "
            "accept that, or to 'retry' if this group's workers use ShareConsumer.run"
        )


async def _topics_of(cluster: Cluster, group_id: str) -> set[str]:
    try:
        started = await share_group_offsets(cluster, group_id, None)
        members = only(await describe_groups(cluster, [group_id]), group_id).members
    except KafkaError as error:
        if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
            raise
        return set()
    assigned = (partition for member in members for partition in member.assignment)
    return {partition.topic for partition in (*started, *assigned)}


async def _other_groups(cluster: Cluster, group_id: str) -> dict[str, set[str]]:
    readers: dict[str, set[str]] = {}
    for node_id in list(cluster.brokers):
        peer = await cluster.peer(node_id)
        groups = await coordinated_groups(peer)
        await read_backlogs(groups, peer, [name for name, group in groups.items() if group.type == "share"])
        for name in groups.keys() - {group_id, progress_group(group_id)}:
            for partition in (*groups[name].offsets, *groups[name].backlog):
                readers.setdefault(partition.topic, set()).add(name)
    return readers
