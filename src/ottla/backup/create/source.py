"""The topics, leaders and offsets of the cluster that is backed up.

Nothing here retries. A failure ends the attempt at a restore point, and the next attempt begins with new metadata.
"""

import asyncio
from collections.abc import Coroutine, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from msgspec import Struct

from ottla.backup.errors import BackupError
from ottla.backup.topic_selection import ALL_TOPICS, is_selected
from ottla.client._internal import Cluster
from ottla.model import TopicPartition, Uuid
from ottla.model.internal_topics import BACKUPS, REMOTE_LOG_METADATA
from ottla.runtime.supervisor import Supervisor
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.list_offsets_request import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from ottla.wire.messages.metadata_request import MetadataRequest
from ottla.wire.messages.metadata_response import MetadataResponse

LATEST: Final = -1
EARLIEST: Final = -2
NOT_COPIED: Final = frozenset({BACKUPS, REMOTE_LOG_METADATA})
METADATA_BROKERS: Final = 3
METADATA_SECONDS: Final = 10.0
PARTITIONS_PER_REQUEST: Final = 1_000


class TryAgain(Exception):
    """The attempt at a restore point has failed for a reason that may not last."""


class Leader(NamedTuple):
    epoch: int
    node_id: int


class SourceTopic(Struct, frozen=True, kw_only=True):
    topic_id: Uuid
    replication_factor: int
    leaders: dict[int, Leader]
    """The leader of each partition. That of an offline one has a negative id."""


Topics = Mapping[str, SourceTopic]


class Source:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.cluster_id = cluster.cluster_id or ""
        self.denied: set[str] = set()
        """The topics that the user may describe but not read."""
        self.all_names: set[str] = set()
        """The topics of the latest metadata, including those that are not copied."""
        self.offline: set[TopicPartition] = set()
        """The partitions of all those topics that have no leader."""
        self.damaged: dict[TopicPartition, Leader] = {}
        """The partitions whose leader cannot open their logs. They count as having none until it changes."""
        self.selection = ALL_TOPICS

    async def topics(self) -> Topics:
        """Return the topics to copy.

        One broker's metadata may be stale, and a former leader's high watermark is too low. So several are asked.
        """
        await self.cluster.refresh(())
        node_ids = list(self.cluster.brokers)
        self.cluster.rng.shuffle(node_ids)
        node_ids = node_ids[:METADATA_BROKERS]
        answers = zip(node_ids, await all_of(map(self._metadata_of, node_ids)), strict=True)
        responses = {node_id: response for node_id, response in answers if response is not None}
        if not responses:
            raise TryAgain("no broker has returned the cluster's metadata")
        for response in responses.values():
            if (response.cluster_id or "") != self.cluster_id:
                raise BackupError(f"a broker belongs to cluster {response.cluster_id}, not to {self.cluster_id}")
        topics = merge_metadata(responses)
        for (name, index), leader in self.damaged.items():
            if name in topics and topics[name].leaders.get(index) == leader:
                topics[name].leaders[index] = Leader(leader.epoch, -1)
        self.all_names = set(topics)
        self.offline = leaderless(topics)
        names = sorted(topics.keys() - NOT_COPIED - self.denied)
        return {name: topics[name] for name in names if is_selected(self.selection, name)}

    async def offsets(self, topics: Topics, timestamp: int) -> dict[TopicPartition, int]:
        """Return the ``EARLIEST`` or ``LATEST`` offset of each partition that has a leader."""
        requests = [
            self._list_offsets(node_id, topics, led[first : first + PARTITIONS_PER_REQUEST], timestamp)
            for node_id, led in by_leader(topics).items()
            for first in range(0, len(led), PARTITIONS_PER_REQUEST)
        ]
        return {partition: offset for found in await all_of(requests) for partition, offset in found.items()}

    async def _metadata_of(self, node_id: int) -> MetadataResponse | None:
        try:
            async with asyncio.timeout(METADATA_SECONDS):
                peer = await self.cluster.peer(node_id)
                response: MetadataResponse = await peer.request(ApiKey.METADATA, MetadataRequest(topics=None))
        except ConnectionError, TimeoutError:
            return None
        return None if response.error_code else response

    async def _list_offsets(
        self, node_id: int, topics: Topics, partitions: Sequence[TopicPartition], timestamp: int
    ) -> dict[TopicPartition, int]:
        wanted: dict[str, list[ListOffsetsPartition]] = {}
        for name, index in partitions:
            epoch = topics[name].leaders[index].epoch
            item = ListOffsetsPartition(partition_index=index, current_leader_epoch=epoch, timestamp=timestamp)
            wanted.setdefault(name, []).append(item)
        listed = [ListOffsetsTopic(name=name, partitions=items) for name, items in wanted.items()]
        peer = await self.cluster.peer(node_id)
        response = await peer.request(ApiKey.LIST_OFFSETS, ListOffsetsRequest(replica_id=-1, topics=listed))
        found = {}
        failure = None
        for topic in response.topics:
            for result in topic.partitions:
                partition = TopicPartition(topic.name, result.partition_index)
                if result.error_code == ErrorCode.KAFKA_STORAGE_ERROR:
                    self.damaged[partition] = topics[topic.name].leaders[partition.partition]
                if result.error_code:
                    failure = f"{partition}: {ErrorCode.of(result.error_code).name}"
                found[partition] = result.offset
        if failure is not None:
            raise TryAgain(failure)
        for partition in partitions:
            if found.get(partition, -1) < 0:
                raise TryAgain(f"broker {node_id} has returned no offset for {partition}")
        return found


def merge_metadata(responses: Mapping[int, MetadataResponse]) -> dict[str, SourceTopic]:
    """Return all topics in the responses of some brokers, each partition with its newest leader."""
    # A fenced broker still describes the cluster as it last knew it. The others no longer list that broker.
    listed_by_all = set(responses)
    for response in responses.values():
        listed_by_all &= {broker.node_id for broker in response.brokers}
    topics: dict[str, SourceTopic] = {}
    for node_id in sorted(listed_by_all or responses):
        for topic in responses[node_id].topics:
            name = topic.name or ""
            if topic.error_code:
                raise TryAgain(f"topic {name}: {ErrorCode.of(topic.error_code).name}")
            # A partition has additional replicas while it is being reassigned.
            replicas = min((len(partition.replica_nodes) for partition in topic.partitions), default=1)
            known = topics.setdefault(
                name, SourceTopic(topic_id=topic.topic_id, replication_factor=replicas, leaders={})
            )
            if known.topic_id != topic.topic_id:
                raise TryAgain(f"topic {name} is being recreated")
            for partition in topic.partitions:
                leader = Leader(partition.leader_epoch, partition.leader_id)
                known.leaders[partition.partition_index] = max(
                    leader, known.leaders.get(partition.partition_index, leader)
                )
    return topics


def by_leader(topics: Topics) -> dict[int, list[TopicPartition]]:
    """Return the partitions that each broker leads."""
    led: dict[int, list[TopicPartition]] = {}
    for name, topic in topics.items():
        for index, leader in sorted(topic.leaders.items()):
            if leader.node_id >= 0:
                led.setdefault(leader.node_id, []).append(TopicPartition(name, index))
    return led


def leaderless(topics: Topics) -> set[TopicPartition]:
    return {
        TopicPartition(name, index)
        for name, topic in topics.items()
        for index, leader in topic.leaders.items()
        if leader.node_id < 0
    }


def require_unchanged(before: Topics, after: Topics) -> None:
    """Raise ``TryAgain`` unless the topics, their partitions and their leaders are the same."""
    for name in sorted(before.keys() | after.keys()):
        if name not in before or name not in after or before[name].topic_id != after[name].topic_id:
            raise TryAgain(f"topic {name} was created or deleted")
        if before[name].leaders != after[name].leaders:
            raise TryAgain(f"topic {name} has a new partition or leader")


def is_denied(error: KafkaError) -> bool:
    """Return True if a request has failed for lack of a permission."""
    return error.code.name.endswith("_AUTHORIZATION_FAILED")


async def all_of[T](calls: Iterable[Coroutine[Any, Any, T]]) -> list[T]:
    """Run the calls concurrently. The first error cancels the others, and is raised as it is."""
    supervisor = Supervisor(log_failure=False)
    tasks: list[asyncio.Task[T]] = [supervisor.spawn(call, "backup request") for call in calls]
    try:
        return await asyncio.gather(*tasks)
    finally:
        await supervisor.stop()
