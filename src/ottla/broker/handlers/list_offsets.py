"""ListOffsets (2), versions 1-11: find offsets by timestamp.

Special timestamps:
- -1: the latest offset. That is the high watermark, for read_committed the last stable offset, and for followers the
  log end.
- -2: the earliest offset.
- -3: the offset of the largest timestamp.
- -4: the earliest local offset.
- -5 and -6: the latest tiered offset and the earliest offset to upload. -1 for a topic that is not tiered.

Behaviour:
- ``current_leader_epoch`` fences clients with old metadata.
- A consumer's request that depends on the end of the log waits for running flushes. So a producer finds all its
  acknowledged records counted, whatever acks it used.
- In a tiered topic, look-ups by time cover both tiers. Unlike in Apache Kafka, that includes -3. A broker
  without a bucket answers them with KAFKA_STORAGE_ERROR if records have left its disk.
- A new leader that does not know yet up to where the log is committed answers OFFSET_NOT_AVAILABLE if a consumer's
  request depends on that (KIP-207).

Versions:
- v4: the answer contains the leader epoch of the offset.
- v5: OFFSET_NOT_AVAILABLE; before, it is LEADER_NOT_AVAILABLE.
- v10: ``timeout_ms`` limits a look-up in remote storage.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress

from msgspec import Struct, field

from ottla.broker.logs.missing_bucket import RemoteReadRefusals
from ottla.broker.replicas.hosted_partitions import FLUSH_SECONDS, Partitions, flushes_of
from ottla.broker.replicas.isolation import Isolation
from ottla.broker.replicas.partition import Partition
from ottla.broker.server.request_context import RequestContext
from ottla.storage.segments.lookup import TimestampOffset
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.list_offsets_request import ListOffsetsPartition, ListOffsetsRequest
from ottla.wire.messages.list_offsets_response import (
    ListOffsetsPartitionResponse,
    ListOffsetsResponse,
    ListOffsetsTopicResponse,
)

LATEST = -1
EARLIEST = -2
MAX_TIMESTAMP = -3
EARLIEST_LOCAL = -4
LATEST_TIERED = -5
EARLIEST_PENDING_UPLOAD = -6
WITHOUT_END = frozenset((EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD))
"""The timestamps whose answer does not depend on the end of the log."""
UNKNOWN = -1
LEADER_EPOCH_FROM = 4
NOT_AVAILABLE_FROM = 5
NOT_AVAILABLE, NO_LEADER = ErrorCode.OFFSET_NOT_AVAILABLE, ErrorCode.LEADER_NOT_AVAILABLE
NOTHING = TimestampOffset(UNKNOWN, UNKNOWN, UNKNOWN)
CONSUMER = -1
DEBUG_CONSUMER = -2
MIN_VERSION_OF = {MAX_TIMESTAMP: 7, EARLIEST_LOCAL: 8, LATEST_TIERED: 9, EARLIEST_PENDING_UPLOAD: 11}

type RemoteLookUp = Callable[[Partition, int, int, int], Awaitable[TimestampOffset | None]]
"""Gets a tiered partition, a timestamp, the first offset that must not be found, and the request's timeout."""
type RemoteResults = Mapping[Partition, TimestampOffset | BaseException | None]


class ListOffsetsHandler(Struct, frozen=True, kw_only=True):
    """Reads partitions. Changes nothing."""

    partitions: Partitions
    remote: RemoteLookUp | None = None
    refusals: RemoteReadRefusals = field(default_factory=RemoteReadRefusals)

    def handle(
        self, context: RequestContext, request: ListOffsetsRequest
    ) -> ListOffsetsResponse | Awaitable[ListOffsetsResponse]:
        isolation = isolation_of(request)
        flushing = [] if isolation is Isolation.LOG_END else self._flushing(request)
        if flushing or self._tiered(request):
            return self._answer_later(context, request, isolation, flushing)
        return self._answer(context, request, isolation, {})

    async def _answer_later(
        self, context: RequestContext, request: ListOffsetsRequest, isolation: Isolation, flushing: list[Partition]
    ) -> ListOffsetsResponse:
        await flushes_of(flushing, FLUSH_SECONDS)
        remote: RemoteResults = {}
        if self.remote is not None and (tiered := self._tiered(request)):
            look_ups = (
                self.remote(partition, timestamp, partition.upper_bound(isolation), request.timeout_ms)
                for partition, timestamp in tiered.items()
            )
            remote = dict(zip(tiered, await asyncio.gather(*look_ups, return_exceptions=True), strict=True))
        return self._answer(context, request, isolation, remote)

    def _tiered(self, request: ListOffsetsRequest) -> dict[Partition, int]:
        """Return the requested partitions whose answer may depend on remote storage, with their timestamps."""
        tiered: dict[Partition, int] = {}
        for topic in request.topics if self.remote is not None else ():
            for part in topic.partitions:
                if part.timestamp >= 0 or part.timestamp in (MAX_TIMESTAMP, LATEST_TIERED, EARLIEST_PENDING_UPLOAD):
                    with suppress(KafkaError):  # The answer has the error.
                        partition = self.partitions.get(topic.name, part.partition_index)
                        if partition.is_leader and partition.log.config.remote_storage_enable:
                            tiered[partition] = part.timestamp
        return tiered

    def _flushing(self, request: ListOffsetsRequest) -> list[Partition]:
        """Return the requested partitions whose end depends on a running flush."""
        return self.partitions.flushing(
            (topic.name, part.partition_index)
            for topic in request.topics
            for part in topic.partitions
            if part.timestamp not in WITHOUT_END
        )

    def _answer(
        self, context: RequestContext, request: ListOffsetsRequest, isolation: Isolation, remote: RemoteResults
    ) -> ListOffsetsResponse:
        repeated = repeated_partitions(request)
        return ListOffsetsResponse(
            topics=[
                ListOffsetsTopicResponse(
                    name=topic.name,
                    partitions=[
                        self._partition(context, isolation, topic.name, part, remote=remote)
                        if (topic.name, part.partition_index) not in repeated
                        else failed(part, ErrorCode.INVALID_REQUEST)
                        for part in {part.partition_index: part for part in topic.partitions}.values()
                    ],
                )
                for topic in request.topics
            ]
        )

    def _partition(
        self,
        context: RequestContext,
        isolation: Isolation,
        topic: str,
        part: ListOffsetsPartition,
        *,
        remote: RemoteResults,
    ) -> ListOffsetsPartitionResponse:
        if context.api_version < MIN_VERSION_OF.get(part.timestamp, 0) or part.timestamp < EARLIEST_PENDING_UPLOAD:
            return failed(part, ErrorCode.UNSUPPORTED_VERSION)
        try:
            partition = self.partitions.get(topic, part.partition_index)
            leader = partition.require_leader() if isolation is Isolation.LOG_END else partition.require_serving()
            partition.check_leader_epoch(part.current_leader_epoch)
            if partition in remote:
                found = visible(remote[partition], partition.upper_bound(isolation), part.timestamp)
            elif self.remote is None and searches_remote_records(partition, part.timestamp):
                raise self.refusals.refuse(topic)
            else:
                found = look_up(partition, part.timestamp, isolation)
            depends_on_end = part.timestamp == LATEST or (found is NOTHING and part.timestamp not in WITHOUT_END)
            if depends_on_end and isolation is not Isolation.LOG_END and not leader.end_is_known:
                return failed(part, NOT_AVAILABLE if context.api_version >= NOT_AVAILABLE_FROM else NO_LEADER)
        except KafkaError as error:
            return failed(part, error.code)
        return ListOffsetsPartitionResponse(
            partition_index=part.partition_index,
            error_code=0,
            timestamp=found.timestamp,
            offset=found.offset,
            leader_epoch=found.leader_epoch if context.api_version >= LEADER_EPOCH_FROM else UNKNOWN,
        )


def isolation_of(request: ListOffsetsRequest) -> Isolation:
    if request.replica_id not in (CONSUMER, DEBUG_CONSUMER):
        return Isolation.LOG_END
    return Isolation.LAST_STABLE if request.isolation_level == 1 else Isolation.HIGH_WATERMARK


def searches_remote_records(partition: Partition, timestamp: int) -> bool:
    """Return True for a look-up by time in a partition whose first records are only in remote storage."""
    is_by_time = timestamp >= 0 or timestamp == MAX_TIMESTAMP
    return is_by_time and partition.log.log_start_offset < partition.log.local_start_offset


def look_up(partition: Partition, timestamp: int, isolation: Isolation) -> TimestampOffset:
    """Return timestamp, offset and leader epoch, each -1 if there is none."""
    upper = partition.upper_bound(isolation)
    log = partition.log
    match timestamp:
        case -1:
            return TimestampOffset(UNKNOWN, upper, log.epochs.latest_epoch)
        case -2 | -4:
            start = log.log_start_offset if timestamp == EARLIEST else log.local_start_offset
            return TimestampOffset(UNKNOWN, start, log.epochs.epoch_at(start))
        case -5 | -6:
            return NOTHING
        case -3:
            found = log.max_timestamp_offset
        case _:
            found = log.offset_for_timestamp(timestamp, upper=upper)
    return visible(found, upper, timestamp)


def visible(found: TimestampOffset | BaseException | None, upper: int, timestamp: int) -> TimestampOffset:
    """Return the result of a look-up unless it is a record at ``upper`` or above. Raise it if it is an error."""
    if isinstance(found, BaseException):
        raise found
    if found is None or (found.offset >= upper and timestamp not in WITHOUT_END):
        return NOTHING
    return found


def repeated_partitions(request: ListOffsetsRequest) -> frozenset[tuple[str, int]]:
    seen: set[tuple[str, int]] = set()
    repeated: set[tuple[str, int]] = set()
    for topic in request.topics:
        for part in topic.partitions:
            key = (topic.name, part.partition_index)
            (repeated if key in seen else seen).add(key)
    return frozenset(repeated)


def failed(part: ListOffsetsPartition, code: ErrorCode) -> ListOffsetsPartitionResponse:
    return ListOffsetsPartitionResponse(
        partition_index=part.partition_index, error_code=int(code), timestamp=UNKNOWN, offset=UNKNOWN
    )
