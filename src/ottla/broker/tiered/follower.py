"""Move an empty or outdated follower to the local tail of its leader, without copying the tiered records.

The follower continues at the end of a remote segment, with the leader epochs and the producer snapshot that were
uploaded with it.
"""

from operator import attrgetter
from typing import Any, Final

from ottla.broker.cluster.broker_channel import BrokerChannel
from ottla.broker.replicas.follower_log import Follower
from ottla.broker.replicas.partition import Partition
from ottla.broker.tiered.downloads import Downloads
from ottla.broker.tiered.parts import FAILURES, TieredParts, id_of, reason_of
from ottla.runtime.logging import get_logger
from ottla.storage.errors import storage_error
from ottla.storage.remote_history import RemoteHistory
from ottla.tiering.layout import Indexes, segment_keys
from ottla.tiering.lineage import RemoteSegment
from ottla.transactions.producer_state import CorruptSnapshot, ProducerSnapshotEntry, decode_snapshot
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.list_offsets_request import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from ottla.wire.messages.offset_for_leader_epoch_request import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)

log = get_logger(__name__)

EARLIEST: Final = -2
EARLIEST_LOCAL: Final = -4
EARLIEST_PENDING_UPLOAD: Final = -6


class TieredFollowers:
    """The moves of all followers of this broker. Their fetches fail and are retried meanwhile."""

    def __init__(self, parts: TieredParts, downloads: Downloads, leaders: BrokerChannel) -> None:
        self._parts = parts
        self._downloads = downloads
        self._leaders = leaders
        self._moving: set[Partition] = set()

    def skip_tiered(self, follower: Follower) -> None:
        """Implements ``SkipTiered``."""
        if follower.partition not in self._moving:
            self._moving.add(follower.partition)
            self._parts.supervisor.spawn(self._run(follower), name="skip tiered records")

    async def _run(self, follower: Follower) -> None:
        try:
            await self._move(follower)
        except (*FAILURES, CorruptSnapshot) as error:
            partition = follower.partition.topic_partition
            log.warning("follower cannot skip tiered records yet", partition=partition, reason=reason_of(error))
        finally:
            self._moving.discard(follower.partition)

    async def _move(self, follower: Follower) -> None:
        partition = follower.partition
        local_start = offset = await self._offset(follower, EARLIEST_LOCAL)
        if partition.log.log_end_offset >= local_start:
            return
        if self._parts.config().followers_skip_uploaded:
            offset = max(offset, await self._offset(follower, EARLIEST_PENDING_UPLOAD))
        segment = await self._segment_up_to(follower, offset)
        keys = segment_keys(id_of(partition), segment)
        manifest = await self._downloads.manifest(keys)
        # The producer ids of another cluster could be those of other producers here.
        producers = [] if segment.restored else _producers(await self._downloads.indexes(keys, manifest))
        start, end = await self._offset(follower, EARLIEST), segment.next_offset
        own = partition.log
        if not follower.is_current or own.log_end_offset >= local_start or start >= end:
            return
        history = RemoteHistory(start, manifest.lineage.between(start, end), producers)
        try:
            own.truncate_fully_and_start_at(end, self._parts.clock.now_ms(), history)
        except OSError as error:
            own.fail(error)
            raise
        partition.follow_high_watermark(end)
        log.info("follower skips tiered records", partition=partition.topic_partition, start=start, end=end)

    async def _segment_up_to(self, follower: Follower, offset: int) -> RemoteSegment:
        """Return the first segment of the leader's lineage that ends at ``offset`` or later."""
        remote = await self._parts.metadata.current(id_of(follower.partition))
        for segment in sorted(
            {*remote.containing(offset - 1), *remote.containing(offset)}, key=attrgetter("next_offset")
        ):
            wanted = OffsetForLeaderPartition(
                partition=follower.partition.topic_partition.partition,
                current_leader_epoch=follower.leader_epoch,
                leader_epoch=segment.last_epoch,
            )
            topics = [OffsetForLeaderTopic(topic=follower.partition.topic_partition.topic, partitions=[wanted])]
            request = OffsetForLeaderEpochRequest(replica_id=self._parts.node_id, topics=topics)
            epoch = await self._ask(follower, ApiKey.OFFSET_FOR_LEADER_EPOCH, request)
            if epoch.leader_epoch == segment.last_epoch and epoch.end_offset >= segment.next_offset:
                return segment
        raise storage_error(f"no remote segment of the leader's log reaches offset {offset}")

    async def _offset(self, follower: Follower, timestamp: int) -> int:
        topic, index = follower.partition.topic_partition
        wanted = ListOffsetsPartition(
            partition_index=index, current_leader_epoch=follower.leader_epoch, timestamp=timestamp
        )
        request = ListOffsetsRequest(
            replica_id=self._parts.node_id, topics=[ListOffsetsTopic(name=topic, partitions=[wanted])]
        )
        return int((await self._ask(follower, ApiKey.LIST_OFFSETS, request)).offset)

    async def _ask(self, follower: Follower, api_key: ApiKey, request: Any) -> Any:
        """Return the leader's answer for the follower's partition."""
        response = await self._leaders.request(follower.partition.leader_id, api_key, request)
        result = response.topics[0].partitions[0]
        if result.error_code:
            raise KafkaError(ErrorCode.of(result.error_code))
        return result


def _producers(indexes: Indexes) -> list[ProducerSnapshotEntry]:
    """Return the producers at the end of a segment, without their open transactions.

    A segment is uploaded after its transactions have ended, and lists the aborted ones itself. Their markers may have
    been lost with the only replica, and then the last stable offset would never advance.
    """
    return [producer._replace(transaction_first_offset=-1) for producer in decode_snapshot(indexes.producers)]
