"""DescribeShareGroupOffsets (90), versions 0-1: the start offsets of share groups, and their lag.

Behaviour:
- Without a list of topics, the answer has all initialized partitions of the group.
- A partition without state, or one that does not exist, has the start offset -1 and no error.

Versions:
- v1: the lag (KIP-1226), which counts the offsets below the high watermark that are not acknowledged or archived.

Deviations:
- A partition whose state cannot be read has that error. Apache Kafka answers as if it had no state.
- The answer for all topics also has the partitions that were added since the last heartbeat. They will start at
  offset 0. Apache Kafka leaves them out, so the lag of a group without members is too low.
- The lag is at most the length of the log. The stored start offset passes deleted records only at the next fetch.
- Beyond Apache Kafka: a tagged field asks a partition's leader for the records in flight (``wire.in_flight``).
  Another one asks for the numbers of records that were given up or deleted (``wire.share_losses``).
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import Struct

from ottla.broker.coordinators.group.coordinator import GroupCoordinator
from ottla.broker.coordinators.group.end_offsets import EARLIEST, EndOffsets
from ottla.broker.coordinators.group.share_state import ShareGroupState
from ottla.broker.server.request_context import RequestContext
from ottla.groups.share.commands import NO_START_OFFSET, PartitionId
from ottla.metadata.image import ClusterImage
from ottla.model import TopicPartition, Uuid
from ottla.shares.state import StateSummary
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.in_flight import asks_in_flight
from ottla.wire.messages.describe_share_group_offsets_request import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
)
from ottla.wire.messages.describe_share_group_offsets_response import (
    DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup,
    DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
)
from ottla.wire.share_losses import asks_losses, encode_losses

FIRST_LAG_VERSION: Final = 1
UNREAD: Final = StateSummary(state_epoch=0, leader_epoch=0, start_offset=0, delivery_complete_count=0)

type _Wanted = Sequence[tuple[Uuid, str, Sequence[int]]]
"""Topic id (zero if the topic does not exist), name and partitions."""


class DescribeShareGroupOffsetsHandler(Struct, frozen=True, kw_only=True):
    """Reads from the group coordinator, the share coordinators and the partition leaders."""

    coordinator: GroupCoordinator
    state: ShareGroupState
    end_offsets: EndOffsets
    in_flight: Callable[[DescribeShareGroupOffsetsRequestGroup], DescribeShareGroupOffsetsResponseGroup]
    image: Callable[[], ClusterImage]
    is_enabled: Callable[[], bool]

    async def handle(
        self, context: RequestContext, request: DescribeShareGroupOffsetsRequest
    ) -> DescribeShareGroupOffsetsResponse:
        with_lag = context.api_version >= FIRST_LAG_VERSION
        groups = await asyncio.gather(*(self._describe(group, with_lag=with_lag) for group in request.groups))
        return DescribeShareGroupOffsetsResponse(groups=groups)

    async def _describe(
        self, group: DescribeShareGroupOffsetsRequestGroup, *, with_lag: bool
    ) -> DescribeShareGroupOffsetsResponseGroup:
        if asks_in_flight(group.unknown_tagged_fields):
            return self.in_flight(group)
        try:
            wanted = await self._wanted(group)
        except KafkaError as error:
            return DescribeShareGroupOffsetsResponseGroup(
                group_id=group.group_id, error_code=int(error.code), error_message=error.message
            )
        existing = self._existing(wanted)
        summaries = await self.state.summaries(group.group_id, existing)
        if group.topics is None:
            wanted = self._with_all_partitions(wanted)
            existing = self._existing(wanted)
            summaries = {partition: summaries.get(partition, UNREAD) for partition in existing}
        measured = [existing[partition] for partition, summary in summaries.items() if with_lag and _has_lag(summary)]
        log_starts = await self.end_offsets.look_up(measured, EARLIEST)
        ends = await self.end_offsets.look_up(measured)
        topics = [
            DescribeShareGroupOffsetsResponseTopic(
                topic_name=name,
                topic_id=topic_id,
                partitions=[
                    _partition(
                        index,
                        summaries.get(PartitionId(topic_id, index)),
                        log_starts.get(TopicPartition(name, index)),
                        ends.get(TopicPartition(name, index)),
                        with_losses=asks_losses(group.unknown_tagged_fields),
                    )
                    for index in indexes
                ],
            )
            for topic_id, name, indexes in wanted
        ]
        return DescribeShareGroupOffsetsResponseGroup(group_id=group.group_id, topics=topics)

    async def _wanted(self, group: DescribeShareGroupOffsetsRequestGroup) -> _Wanted:
        if not self.is_enabled():
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION)
        if group.topics is None:
            initialized: _Wanted = await self.coordinator.ask(
                group.group_id, lambda shard, _now_ms, _token: shard.share.initialized_partitions(group.group_id)
            )
            return initialized
        wanted = []
        for requested in group.topics:
            topic = self.image().topics.get(requested.topic_name)
            wanted.append((Uuid.ZERO if topic is None else topic.topic_id, requested.topic_name, requested.partitions))
        return wanted

    def _with_all_partitions(self, wanted: _Wanted) -> _Wanted:
        topics = self.image().topics_by_id
        return [
            (topic_id, name, range(len(topics[topic_id].partitions)))
            for topic_id, name, _ in wanted
            if topic_id in topics
        ]

    def _existing(self, wanted: _Wanted) -> dict[PartitionId, TopicPartition]:
        topics = self.image().topics_by_id
        return {
            PartitionId(topic_id, index): TopicPartition(name, index)
            for topic_id, name, indexes in wanted
            for index in indexes
            if topic_id in topics and 0 <= index < len(topics[topic_id].partitions)
        }


def _has_lag(summary: StateSummary | KafkaError) -> bool:
    return isinstance(summary, StateSummary) and summary.start_offset >= 0 and summary.delivery_complete_count >= 0


def _partition(
    index: int,
    summary: StateSummary | KafkaError | None,
    log_start_offset: int | KafkaError | None,
    end_offset: int | KafkaError | None,
    *,
    with_losses: bool,
) -> DescribeShareGroupOffsetsResponsePartition:
    result = DescribeShareGroupOffsetsResponsePartition(partition_index=index, start_offset=NO_START_OFFSET)
    if isinstance(summary, StateSummary):
        result.start_offset = summary.start_offset
        result.leader_epoch = summary.leader_epoch
        if with_losses:
            result.unknown_tagged_fields = encode_losses(summary.losses)
        if isinstance(end_offset, int):
            result.lag = max(0, end_offset - summary.start_offset - summary.delivery_complete_count)
            if isinstance(log_start_offset, int):
                result.lag = min(result.lag, max(0, end_offset - log_start_offset))
    for error in (summary, end_offset):
        if isinstance(error, KafkaError):
            result.error_code = int(error.code)
            result.error_message = error.message or error.code.description
    return result
