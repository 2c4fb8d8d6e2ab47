"""DescribeLogDirs (35), versions 1-5: the log directories and the size of each partition in them.

Behaviour:
- ``topics`` null stands for all topics.
- The sizes of partitions are those of their logs; total and usable bytes are those of the file system.
- A directory that has failed is answered with KAFKA_STORAGE_ERROR and without partitions.
- Beyond Apache Kafka: a tagged field requests and returns the state of tiered storage (``wire.tiering_status``),
  and another one the reserves of the disks (``wire.disk_status``).
"""

from collections.abc import Awaitable, Callable, Mapping

from msgspec import Struct, json

from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.partition import Partition
from ottla.broker.server.request_context import RequestContext
from ottla.model import TopicPartition
from ottla.storage.directories.describe import LogDirectoryDescription
from ottla.storage.log import Log
from ottla.wire.disk_status import DISKS_TAG, BrokerDisks
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.describe_log_dirs_request import DescribeLogDirsRequest
from ottla.wire.messages.describe_log_dirs_response import (
    DescribeLogDirsPartition,
    DescribeLogDirsResponse,
    DescribeLogDirsResult,
    DescribeLogDirsTopic,
)
from ottla.wire.tiering_status import PROBE, STATUS_TAG, TieringStatus


class DescribeLogDirsHandler(Struct, frozen=True, kw_only=True):
    """``describe_dirs`` queries the file systems, in a thread."""

    partitions: Partitions
    describe_dirs: Callable[[], Awaitable[list[LogDirectoryDescription]]]
    futures: Callable[[], Mapping[TopicPartition, Log]]
    """Replicas that are moving to another directory. They are listed in the new one, with the bytes still to copy."""
    disks: Callable[[], BrokerDisks] | None = None
    tiering: Callable[[list[Partition], bool], Awaitable[TieringStatus]] | None = None
    """Returns the state of tiered storage for partitions, with a probe of the bucket if the flag is set."""

    async def handle(self, context: RequestContext, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse:
        directories = await self.describe_dirs()
        wanted = None
        if request.topics is not None:
            wanted = {(topic.topic, index) for topic in request.topics for index in topic.partitions}
        chosen = [part for part in self.partitions if wanted is None or part.topic_partition in wanted]
        futures = self.futures()
        response = DescribeLogDirsResponse(results=[result_of(directory, chosen, futures) for directory in directories])
        tags = dict(request.unknown_tagged_fields)
        tag = tags.get(STATUS_TAG)
        if tag is not None and self.tiering is not None:
            response.unknown_tagged_fields = ((STATUS_TAG, json.encode(await self.tiering(chosen, tag == PROBE))),)
        if DISKS_TAG in tags and self.disks is not None:
            response.unknown_tagged_fields += ((DISKS_TAG, json.encode(self.disks())),)
        return response


def result_of(
    directory: LogDirectoryDescription, partitions: list[Partition], futures: Mapping[TopicPartition, Log]
) -> DescribeLogDirsResult:
    if directory.error is not None:
        return DescribeLogDirsResult(error_code=int(ErrorCode.KAFKA_STORAGE_ERROR), log_dir=directory.path, topics=[])
    topics: dict[str, list[DescribeLogDirsPartition]] = {}
    for partition in partitions:
        current, future = partition.log, futures.get(partition.topic_partition)
        listed = topics.setdefault(partition.topic_partition.topic, [])
        if current.log_directory == directory.path:
            listed.append(_row(current, max(0, partition.high_watermark - current.log_end_offset), is_future=False))
        if future is not None and future.log_directory == directory.path:
            listed.append(_row(future, max(0, current.log_end_offset - future.log_end_offset), is_future=True))
    return DescribeLogDirsResult(
        error_code=0,
        log_dir=directory.path,
        topics=[DescribeLogDirsTopic(name=name, partitions=rows) for name, rows in sorted(topics.items()) if rows],
        total_bytes=directory.total_bytes,
        usable_bytes=directory.usable_bytes,
        is_cordoned=directory.cordoned,
    )


def _row(log: Log, lag: int, *, is_future: bool) -> DescribeLogDirsPartition:
    return DescribeLogDirsPartition(
        partition_index=log.topic_partition.partition,
        partition_size=log.size,
        offset_lag=lag,
        is_future_key=is_future,
    )
