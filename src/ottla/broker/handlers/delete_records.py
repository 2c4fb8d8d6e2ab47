"""DeleteRecords (21), versions 0-2: move the start of a log to an offset or, with -1, to the high watermark.

Behaviour:
- The new start is in the checkpoint before the answer is sent, so a restart cannot bring the records back.
- Internal topics and topics without ``cleanup.policy=delete`` are refused.
- The request waits for running flushes. So all acknowledged records can be deleted, whatever acks they were sent with.
- The answer comes when all live replicas have deleted the records, so that no later leader has them. After
  ``timeout_ms`` it is REQUEST_TIMED_OUT; the followers then delete them later.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

from msgspec import Struct

from ottla.broker.replicas.hosted_partitions import FLUSH_SECONDS, Partitions, flushes_of
from ottla.broker.replicas.partition import Partition
from ottla.broker.server.request_context import RequestContext
from ottla.model.internal_topics import INTERNAL_TOPICS
from ottla.runtime.futures import wait_or_cancel
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.delete_records_request import DeleteRecordsPartition, DeleteRecordsRequest
from ottla.wire.messages.delete_records_response import (
    DeleteRecordsPartitionResult,
    DeleteRecordsResponse,
    DeleteRecordsTopicResult,
)


class DeleteRecordsHandler(Struct, frozen=True, kw_only=True):
    """``checkpoint`` writes the log start offsets to the disk, in a thread."""

    partitions: Partitions
    checkpoint: Callable[[], Awaitable[None]]

    async def handle(self, context: RequestContext, request: DeleteRecordsRequest) -> DeleteRecordsResponse:
        named = ((topic.name, part.partition_index) for topic in request.topics for part in topic.partitions)
        await flushes_of(self.partitions.flushing(named), FLUSH_SECONDS)
        deletions: list[Deletion] = []
        topics = [
            DeleteRecordsTopicResult(
                name=topic.name, partitions=[self._delete(topic.name, part, deletions) for part in topic.partitions]
            )
            for topic in request.topics
        ]
        if deletions:
            await self.checkpoint()
            await finish(deletions, request.timeout_ms / 1000)
        return DeleteRecordsResponse(topics=topics)

    def _delete(
        self, topic: str, part: DeleteRecordsPartition, deletions: list["Deletion"]
    ) -> DeleteRecordsPartitionResult:
        """Delete records here. If that succeeds, add it to ``deletions``."""
        result = DeleteRecordsPartitionResult(partition_index=part.partition_index, low_watermark=-1, error_code=0)
        try:
            partition = self.partitions.get(topic, part.partition_index)
            if topic in INTERNAL_TOPICS:
                raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"{topic} is internal")
            offset = partition.delete_records_before(part.offset)
            result.low_watermark = partition.low_watermark
            deletions.append(Deletion(partition, result, partition.wait_deleted(offset)))
        except KafkaError as error:
            result.error_code = int(error.code)
        return result


class Deletion(NamedTuple):
    """Records that the leader has deleted. ``wait`` ends when the followers have done it too; None: they have."""

    partition: Partition
    result: DeleteRecordsPartitionResult
    wait: "asyncio.Future[None] | None"


async def finish(deletions: Sequence[Deletion], seconds: float) -> None:
    """Wait for the followers, and complete the results."""
    waits = [deletion.wait for deletion in deletions if deletion.wait is not None]
    await wait_or_cancel(waits, max(0.0, seconds))
    for partition, result, wait in deletions:
        if wait is None:
            continue
        if wait.cancelled():
            result.error_code = int(ErrorCode.REQUEST_TIMED_OUT)
            continue
        try:
            wait.result()
            result.low_watermark = partition.low_watermark
        except KafkaError as error:
            result.error_code, result.low_watermark = int(error.code), -1
