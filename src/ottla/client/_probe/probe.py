"""Take a snapshot of any Kafka cluster: brokers, partitions with their offsets, and groups with their progress.

The admin client waits for a leader or a coordinator to return. A snapshot matters most during such an outage, so it
leaves out whatever a broker does not deliver within ``step_seconds``, and asks that broker nothing more.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import Final, Literal

from msgspec import Struct, field

from ottla.client._admin.admin import Admin
from ottla.client._admin.routing import by_topic
from ottla.client._cluster.cluster import BrokerAddress, TopicMetadata
from ottla.client._probe.groups import GroupSnapshot, coordinated_groups
from ottla.client._probe.shares import read_backlogs, read_in_flight, read_share_group
from ottla.client._probe.timestamps import Position, TimestampReader
from ottla.model import TopicPartition, Uuid
from ottla.net.peer import Peer
from ottla.runtime.logging import get_logger
from ottla.wire.apis import ApiKey
from ottla.wire.errors import KafkaError
from ottla.wire.messages.list_offsets_request import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic

log = get_logger(__name__)


STEP_SECONDS: Final = 3.0
PARTITIONS_PER_REQUEST: Final = 1_000
"""Keeps each request short, because the broker serves its clients between them."""
LATEST, EARLIEST = -1, -2


class ClusterSnapshot(Struct, frozen=True, kw_only=True):
    """The end offsets are read after the committed ones, so that they are never behind them."""

    brokers: Mapping[int, BrokerAddress]
    topics: tuple[TopicMetadata, ...]
    unresponsive: set[int] = field(default_factory=set)
    """The brokers that could not be reached, or have missed a deadline."""
    start_offsets: dict[TopicPartition, int] = field(default_factory=dict)
    end_offsets: dict[TopicPartition, int] = field(default_factory=dict)
    groups: dict[str, GroupSnapshot] = field(default_factory=dict)
    timestamps: dict[Position, int | None] = field(default_factory=dict)
    """For committed offsets that lag, the timestamp of the next record; None if only transaction markers follow."""
    last_timestamps: dict[TopicPartition, int] = field(default_factory=dict)
    """The first timestamp in the last batch, for the partitions that were asked for."""

    def lags(self, name: str) -> dict[TopicPartition, int | None]:
        """Return the lag of a group, or the backlog of a share group, in each of its partitions; None if unknown."""
        group = self.groups[name]
        ends = self.end_offsets
        if group.type != "share":
            return {key: max(0, ends[key] - offset) if key in ends else None for key, offset in group.offsets.items()}
        # Apache Kafka reports no backlog before the first acknowledgement, which an empty partition never gets.
        empty = {key for key in group.backlog if key in ends and ends[key] == self.start_offsets.get(key)}
        return {key: 0 if lag is None and key in empty else lag for key, lag in group.backlog.items()}


class ClusterProbe:
    """Takes the snapshots of one cluster."""

    def __init__(self, admin: Admin, *, step_seconds: float = STEP_SECONDS) -> None:
        """The probe uses the client's metadata and login, with connections of its own. ``close`` closes both."""
        self._step_seconds = step_seconds
        self._cluster = admin._cluster  # noqa: SLF001 - not part of the public interface
        self._timestamps: dict[tuple[Uuid, Position], int] = {}
        """Those of the last snapshot, by topic id: a group that does not move costs no fetch."""

    def close(self) -> None:
        self._cluster.close()

    async def snapshot(
        self, *, timestamps: bool | Literal["inactive"] = True, last_timestamps: Iterable[TopicPartition] = ()
    ) -> ClusterSnapshot:
        """Raises ``OSError`` or ``KafkaError`` if no broker returns the metadata.

        ``timestamps="inactive"`` reads only those of the groups without members.
        """
        cluster = self._cluster
        async with asyncio.timeout(2 * self._step_seconds):
            await cluster.refresh(None, seconds=self._step_seconds)
        topics = tuple(filter(None, map(cluster.known_topic, sorted(cluster.topic_names))))
        snapshot = ClusterSnapshot(brokers=dict(cluster.brokers), topics=topics)
        led: dict[int, list[TopicPartition]] = {node_id: [] for node_id in snapshot.brokers}
        for topic in topics:
            for number, partition in topic.partitions.items():
                led.get(partition.leader, []).append(TopicPartition(topic.name, number))
        share_groups: dict[int, list[str]] = {node_id: [] for node_id in snapshot.brokers}
        await self._ask_brokers(snapshot, share_groups, partial(_read_groups, snapshot))
        if any(share_groups.values()):
            # A coordinator waits for other brokers here, which must neither count against it nor delay later steps.
            ask = partial(self._ask_brokers, snapshot, is_optional=True, connection="probe-shares")
            await ask(share_groups, partial(read_backlogs, snapshot.groups))
            await ask(led, partial(read_in_flight, snapshot.groups))
        await self._ask_brokers(snapshot, led, partial(_read_offsets, snapshot))
        await self._read_last_timestamps(snapshot, led, last_timestamps)
        if timestamps:
            groups = [group for group in snapshot.groups.values() if timestamps is True or not group.members]
            await self._read_timestamps(snapshot, led, groups)
        return snapshot

    async def _read_last_timestamps(
        self, snapshot: ClusterSnapshot, led: Mapping[int, list[TopicPartition]], partitions: Iterable[TopicPartition]
    ) -> None:
        found: dict[Position, int | None] = {}
        reader = TimestampReader(snapshot.start_offsets, snapshot.end_offsets, found)
        wanted = {partition for partition in partitions if snapshot.end_offsets.get(partition)}
        for partition in wanted:
            reader.want(Position(partition, snapshot.end_offsets[partition] - 1))
        leaders = {node_id: own for node_id, own in led.items() if not wanted.isdisjoint(own)}
        await self._ask_brokers(snapshot, leaders, reader.read, is_optional=True)
        for position, timestamp in found.items():
            if timestamp is not None:
                snapshot.last_timestamps[position.partition] = timestamp

    async def _read_timestamps(
        self, snapshot: ClusterSnapshot, led: Mapping[int, list[TopicPartition]], groups: list[GroupSnapshot]
    ) -> None:
        topic_ids = {topic.name: topic.topic_id for topic in snapshot.topics}
        reader = TimestampReader(snapshot.start_offsets, snapshot.end_offsets, snapshot.timestamps)
        for group in groups:
            for partition, offset in group.offsets.items():
                if offset < snapshot.end_offsets.get(partition, offset):
                    position = Position(partition, offset)
                    if (known := self._timestamps.get((topic_ids[partition.topic], position))) is None:
                        reader.want(position)
                    else:
                        snapshot.timestamps[position] = known
        # Reading from a slow disk or from remote storage does not make a broker unresponsive.
        await self._ask_brokers(snapshot, led, reader.read, is_optional=True)
        self._timestamps = {
            (topic_ids[position.partition.topic], position): timestamp
            for position, timestamp in snapshot.timestamps.items()
            if timestamp is not None
        }

    async def _ask_brokers[T](
        self,
        snapshot: ClusterSnapshot,
        subjects: Mapping[int, T],
        ask: Callable[[Peer, T], Awaitable[None]],
        *,
        is_optional: bool = False,
        connection: str = "probe",
    ) -> None:
        """Call ``ask`` for all responsive brokers at once, each with its subject, such as the partitions it leads."""

        async def ask_broker(node_id: int) -> None:
            try:
                async with asyncio.timeout(self._step_seconds):
                    await ask(await self._cluster.peer(node_id, connection=connection), subjects[node_id])
            except (OSError, KafkaError) as error:
                log.debug("broker left out of a snapshot", broker=node_id, error=repr(error))
                if isinstance(error, OSError) and not is_optional:
                    snapshot.unresponsive.add(node_id)

        await asyncio.gather(*map(ask_broker, subjects.keys() - snapshot.unresponsive))


async def share_group_snapshot(admin: Admin, name: str, members: int) -> GroupSnapshot:
    """Return the progress of one share group, without a snapshot of the whole cluster. Raises ``KafkaError``."""
    return await read_share_group(admin._cluster, name, members)  # noqa: SLF001 - not part of the public interface


async def _read_groups(snapshot: ClusterSnapshot, peer: Peer, share_groups: list[str]) -> None:
    """Add the groups of a coordinator to the snapshot, and the names of its share groups to the list."""
    groups = await coordinated_groups(peer)
    snapshot.groups.update(groups)
    share_groups.extend(name for name, group in groups.items() if group.type == "share")


async def _read_offsets(snapshot: ClusterSnapshot, peer: Peer, partitions: list[TopicPartition]) -> None:
    for first in range(0, len(partitions), PARTITIONS_PER_REQUEST):
        await _list_offsets(snapshot, peer, by_topic(partitions[first : first + PARTITIONS_PER_REQUEST]))


async def _list_offsets(snapshot: ClusterSnapshot, peer: Peer, numbers_by_topic: Mapping[str, list[int]]) -> None:
    for timestamp, offsets in ((EARLIEST, snapshot.start_offsets), (LATEST, snapshot.end_offsets)):
        topics = [
            ListOffsetsTopic(
                name=name,
                partitions=[ListOffsetsPartition(partition_index=number, timestamp=timestamp) for number in numbers],
            )
            for name, numbers in numbers_by_topic.items()
        ]
        response = await peer.request(ApiKey.LIST_OFFSETS, ListOffsetsRequest(replica_id=-1, topics=topics))
        offsets.update(
            (TopicPartition(topic.name, result.partition_index), result.offset)
            for topic in response.topics
            for result in topic.partitions
            if not result.error_code and result.offset >= 0
        )
