"""AssignReplicasToDirs (73), version 0: a broker reports the log directories of its replicas (KIP-858).

Behaviour:
- Each replica has a result of its own. If its directory has failed already, the replica leaves the ISR.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct

from ottla.broker.kraft.raft_driver import Command
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.controller.directories import DirectoryAssignment
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.assign_replicas_to_dirs_request import AssignReplicasToDirsRequest
from ottla.wire.messages.assign_replicas_to_dirs_response import (
    AssignReplicasToDirsResponse,
    DirectoryData,
    PartitionData,
    TopicData,
)


class AssignReplicasToDirsHandler(Struct, frozen=True, kw_only=True):
    """``submit`` sends a command to the controller of this node."""

    submit: Callable[[Command], Awaitable[Any]]

    async def handle(
        self, context: RequestContext, request: AssignReplicasToDirsRequest
    ) -> AssignReplicasToDirsResponse:
        assignments = [
            DirectoryAssignment(topic_id=topic.topic_id, partition=partition.partition_index, directory_id=directory.id)
            for directory in request.directories
            for topic in directory.topics
            for partition in topic.partitions
        ]
        decided: list[ErrorCode] = await self.submit(
            lambda controller, _: controller.assign_replicas_to_dirs(
                broker_id=request.broker_id, broker_epoch=request.broker_epoch, assignments=assignments
            )
        )
        codes = iter(decided)
        return AssignReplicasToDirsResponse(
            directories=[
                DirectoryData(
                    id=directory.id,
                    topics=[
                        TopicData(
                            topic_id=topic.topic_id,
                            partitions=[
                                PartitionData(partition_index=partition.partition_index, error_code=int(next(codes)))
                                for partition in topic.partitions
                            ],
                        )
                        for topic in directory.topics
                    ],
                )
                for directory in request.directories
            ]
        )
