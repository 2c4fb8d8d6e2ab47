"""Chooses the topic to which the job of a dead letter is redriven.

Every reader of the job's own topic would get it again, also an event store or a table, which have no group. The group's
retry topic has no other reader, but only the workers of ``ShareConsumer.run`` read it.
"""

from collections.abc import Collection, Mapping
from typing import Final, Literal, NamedTuple, Self

from msgspec import Struct

from ottla.client._admin.configs import ConfigResource
from ottla.client._admin.groups import describe_groups
from ottla.client._admin.routing import only
from ottla.client._admin.share_groups import share_group_offsets
from ottla.client._cluster.cluster import Cluster
from ottla.client._dead_letters.letters import DeadLetter
from ottla.client._dead_letters.topics import progress_group, visible_settings
from ottla.client._errors import AuthorizationError
from ottla.client._history.reader import KeyQuery, KeyReader
from ottla.client._probe.groups import coordinated_groups
from ottla.client._probe.shares import read_backlogs
from ottla.model import TopicPartition
from ottla.model.delays import retry_topic
from ottla.wire.errors import ErrorCode, KafkaError

RedriveTo = Literal["auto", "source", "retry"]

_KEY_INDEX: Final = "ottla.key.index"
_USE_RETRY: Final = "redrive to 'retry' if this group's workers use ShareConsumer.run"


class Target(NamedTuple):
    partition: TopicPartition
    is_retry: bool


class Targets(Struct, frozen=True, kw_only=True):
    """The topics of a cluster and the groups that read them, as far as the user may see them."""

    cluster: Cluster
    group_id: str
    to: RedriveTo
    partition_counts: Mapping[str, int]
    own_topics: Collection[str]
    other_groups: Mapping[str, Collection[str]]
    """By topic."""
    settings: dict[str, Mapping[str, str]] = {}
    """Of the topics that dead letters have named so far."""

    @classmethod
    async def of(cls, cluster: Cluster, group_id: str, to: RedriveTo) -> Self:
        await cluster.refresh(None)
        topics = filter(None, map(cluster.known_topic, cluster.topic_names))
        partition_counts = {topic.name: len(topic.partitions) for topic in topics}
        return cls(
            cluster=cluster,
            group_id=group_id,
            partition_counts=partition_counts,
            to=to,
            own_topics=await _topics_of(cluster, group_id) if to == "auto" else (),
            other_groups=await _other_groups(cluster, group_id) if to == "auto" else {},
        )

    async def target(self, letter: DeadLetter) -> Target | str:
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
        if self.to == "retry":
            return retries
        settings = await self._settings_of(source.topic)
        if self.to == "source":
            return f"{_objection(source.topic, settings, ())}; {_USE_RETRY}" if _is_indexed(settings) else queue
        # Any writer of the dead-letter topic can name any topic in a header.
        if source.topic not in self.own_topics:
            return f"the group does not read {source.topic}; redrive to 'source' to send the job there nevertheless"
        if _is_indexed(settings) and (reason := await _why_withheld(self.cluster, source, letter)):
            return reason
        objection = _objection(source.topic, settings, self.other_groups.get(source.topic, ()))
        if objection is None:
            return queue
        # Only the worker records the job's timestamp.
        if letter.source_timestamp is not None or retries.partition.topic in self.partition_counts:
            return retries
        return f"{objection}; {_USE_RETRY}" + ("" if _is_indexed(settings) else ", or to 'source' to accept that")

    async def _settings_of(self, topic: str) -> Mapping[str, str]:
        if topic not in self.settings:
            self.settings[topic] = await visible_settings(self.cluster, ConfigResource("topic", topic))
        return self.settings[topic]


def _is_indexed(settings: Mapping[str, str]) -> bool:
    return settings.get(_KEY_INDEX, "").lower() == "true"


def _objection(topic: str, settings: Mapping[str, str], other_groups: Collection[str]) -> str | None:
    """Return the harm of sending a job to its own topic. ``settings`` is empty if they are hidden."""
    if _is_indexed(settings):
        return f"{topic} has {_KEY_INDEX}=true, so the job would become another event of its key"
    if "compact" in settings.get("cleanup.policy", ""):
        return f"{topic} is compacted, so the job could replace a newer value of its key"
    if other_groups:
        return f"the group {min(other_groups)} also reads {topic}, and would get the job again"
    if not settings:
        return f"{topic} may be an event store or compacted, which only DescribeConfigs on Topic:{topic} would show"
    return None


async def _why_withheld(cluster: Cluster, source: TopicPartition, letter: DeadLetter) -> str | None:
    """Return a reason unless it can be ruled out that the event is erased: a projection would get it back."""
    if letter.key is None:
        return None
    try:
        if not await _is_erased(cluster, source, letter.key, letter.source_offset or 0):
            return None
        reason = f"the event at offset {letter.source_offset} of {source} was erased; discard the dead letter"
    except AuthorizationError:
        reason = f"the event may have been erased; get Read on Topic:{source.topic} to check that"
    return f"{reason}, or redrive to 'retry' to run the job nevertheless"


async def _is_erased(cluster: Cluster, source: TopicPartition, key: bytes, offset: int) -> bool:
    """Return True if a key's history lacks an offset, and neither retention nor compaction can be the cause."""
    topic = await cluster.topic(source.topic)
    if source.partition not in topic.partitions:
        return False
    query = KeyQuery(topic=topic, key=key, starts={source.partition: offset}, page_bytes=1)
    async for page in KeyReader(cluster, query, seconds=cluster.limits.request_seconds).pages():
        if page.compacted or page.log_start_offset > offset:
            return False
        if page.records:
            return page.records[0].offset != offset
        if page.pending_offset is not None:
            return page.pending_offset > offset
    return True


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
