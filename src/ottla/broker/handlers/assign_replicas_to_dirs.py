"""AssignReplicasToDirs (73), version 0: a broker reports the log directories of its replicas (KIP-858).

Behaviour:
- Each replica has a result of its own. If its directory has failed already, the replica leaves the ISR.
- Beyond Apache Kafka: a request without replicas can carry a report for the balancer (``wire.balancer``).
"""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import DecodeError, Struct, json

from ottla.broker.kraft.raft_driver import Command, ControllerBalancer
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.controller.directories import DirectoryAssignment
from ottla.model import Decision
from ottla.wire.balancer import BALANCER_TAG, DirectoryLoad
from ottla.wire.errors import ErrorCode, KafkaError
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
    balancer: Callable[[], ControllerBalancer | None] = lambda: None

    async def handle(
        self, context: RequestContext, request: AssignReplicasToDirsRequest
    ) -> AssignReplicasToDirsResponse:
        report = dict(request.unknown_tagged_fields).get(BALANCER_TAG)
        if report is not None and not request.directories:
            await self._take_report(request, report)
            return AssignReplicasToDirsResponse(directories=[])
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

    async def _take_report(self, request: AssignReplicasToDirsRequest, report: bytes) -> None:
        try:
            directories = json.decode(report, type=list[DirectoryLoad])
        except DecodeError as error:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"the report for the balancer is invalid: {error}") from None
        await self.submit(
            lambda controller, _: Decision(
                response=controller.state.require_broker(request.broker_id, request.broker_epoch)
            )
        )
        if (balancer := self.balancer()) is not None:
            balancer.record_report(request.broker_id, directories)
