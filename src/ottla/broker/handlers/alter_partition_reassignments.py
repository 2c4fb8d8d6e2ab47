"""AlterPartitionReassignments (45), versions 0-1: move partitions to other brokers, or cancel a move.

Behaviour:
- The answer comes when the start of the move is committed, not its end. ``timeout_ms`` is not used.
- A new target replaces the one of a move in progress.

Versions:
- v1: the request can forbid a change of the replication factor.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct

from ottla.broker.kraft.raft_driver import Command
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.controller.reassignments import Reassignment
from ottla.metadata.controller.state import Problem
from ottla.wire.errors import KafkaError
from ottla.wire.messages.alter_partition_reassignments_request import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
)
from ottla.wire.messages.alter_partition_reassignments_response import (
    AlterPartitionReassignmentsResponse,
    ReassignablePartitionResponse,
    ReassignableTopicResponse,
)


class AlterPartitionReassignmentsHandler(Struct, frozen=True, kw_only=True):
    """``submit`` sends a command to the active controller."""

    submit: Callable[[Command], Awaitable[Any]]

    async def handle(
        self, context: RequestContext, request: AlterPartitionReassignmentsRequest
    ) -> AlterPartitionReassignmentsResponse:
        allow = request.allow_replication_factor_change
        wanted = [_wanted(topic.name, partition) for topic in request.topics for partition in topic.partitions]
        response = AlterPartitionReassignmentsResponse(allow_replication_factor_change=allow, error_message=None)
        try:
            problems: list[Problem | None] = await self.submit(
                lambda controller, _: controller.alter_partition_reassignments(
                    wanted, allow_replication_factor_change=allow
                )
            )
        except KafkaError as error:
            response.error_code, response.error_message = int(error.code), error.message
            return response
        remaining = iter(problems)
        response.responses = [
            ReassignableTopicResponse(
                name=topic.name,
                partitions=[_result(partition.partition_index, next(remaining)) for partition in topic.partitions],
            )
            for topic in request.topics
        ]
        return response


def _wanted(topic: str, partition: ReassignablePartition) -> Reassignment:
    replicas = None if partition.replicas is None else tuple(partition.replicas)
    return Reassignment(topic=topic, partition=partition.partition_index, replicas=replicas)


def _result(index: int, problem: Problem | None) -> ReassignablePartitionResponse:
    if problem is None:
        return ReassignablePartitionResponse(partition_index=index, error_message=None)
    return ReassignablePartitionResponse(
        partition_index=index, error_code=int(problem.code), error_message=problem.message
    )
