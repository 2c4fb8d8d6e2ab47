"""AlterReplicaLogDirs (34), versions 1-2: move replicas of this broker to another of its log directories.

Behaviour:
- The answer comes as soon as the move has begun. DescribeLogDirs shows its progress.
- A replica that this broker does not have is answered with REPLICA_NOT_AVAILABLE. If it is created here later, it is
  created in that directory.
- A request for the directory in which the replica already is cancels a running move.
- If a replica occurs twice in the request, the last directory counts.
"""

from collections.abc import Callable

from msgspec import Struct

from ottla.broker.server.request_context import RequestContext
from ottla.model import TopicPartition
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.alter_replica_log_dirs_request import AlterReplicaLogDirsRequest
from ottla.wire.messages.alter_replica_log_dirs_response import (
    AlterReplicaLogDirPartitionResult,
    AlterReplicaLogDirsResponse,
    AlterReplicaLogDirTopicResult,
)


class AlterReplicaLogDirsHandler(Struct, frozen=True, kw_only=True):
    """``alter`` starts one move. It raises ``KafkaError``."""

    alter: Callable[[TopicPartition, str], None]

    def handle(self, context: RequestContext, request: AlterReplicaLogDirsRequest) -> AlterReplicaLogDirsResponse:
        targets = {
            TopicPartition(topic.name, index): directory.path
            for directory in request.dirs
            for topic in directory.topics
            for index in topic.partitions
        }
        results: dict[str, list[AlterReplicaLogDirPartitionResult]] = {}
        for key, path in targets.items():
            results.setdefault(key.topic, []).append(
                AlterReplicaLogDirPartitionResult(partition_index=key.partition, error_code=int(self._alter(key, path)))
            )
        return AlterReplicaLogDirsResponse(
            results=[
                AlterReplicaLogDirTopicResult(topic_name=name, partitions=partitions)
                for name, partitions in results.items()
            ]
        )

    def _alter(self, key: TopicPartition, path: str) -> ErrorCode:
        try:
            self.alter(key, path)
        except KafkaError as error:
            return error.code
        return ErrorCode.NONE
