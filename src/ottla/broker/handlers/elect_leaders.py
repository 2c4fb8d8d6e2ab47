"""ElectLeaders (43), versions 0-2: elect the preferred replica, or a replica that is not in sync.

Behaviour:
- Without a list of partitions, all partitions are meant. Those that need no election are left out of the answer.
- ``timeout_ms`` is not used: the answer comes when the elections are committed.

Versions:
- v0: only elections of the preferred replica.
- v1: the request names the kind of election; the answer has an error code for the whole request.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct

from ottla.broker.kraft.raft_driver import Command
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.controller.leadership import Election
from ottla.metadata.controller.state import Problem
from ottla.model import TopicPartition
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.elect_leaders_request import ElectLeadersRequest
from ottla.wire.messages.elect_leaders_response import ElectLeadersResponse, PartitionResult, ReplicaElectionResult

_ELECTIONS = {0: Election.PREFERRED, 1: Election.UNCLEAN}


class ElectLeadersHandler(Struct, frozen=True, kw_only=True):
    """``submit`` sends a command to the active controller."""

    submit: Callable[[Command], Awaitable[Any]]

    async def handle(self, context: RequestContext, request: ElectLeadersRequest) -> ElectLeadersResponse:
        topics = request.topic_partitions
        asked = None
        if topics is not None:
            asked = [TopicPartition(topic.topic, index) for topic in topics for index in topic.partitions]
        response = ElectLeadersResponse()
        try:
            outcomes = await self._elect(request.election_type, asked)
        except KafkaError as error:
            response.error_code = int(error.code)
            outcomes = [(partition, Problem.of(error)) for partition in asked or ()]
        results = {topic.topic: ReplicaElectionResult(topic=topic.topic, partition_result=[]) for topic in topics or ()}
        for (name, index), problem in outcomes:
            result = results.setdefault(name, ReplicaElectionResult(topic=name, partition_result=[]))
            result.partition_result.append(_result(index, problem))
        response.replica_election_results = list(results.values())
        return response

    async def _elect(
        self, election_type: int, asked: list[TopicPartition] | None
    ) -> list[tuple[TopicPartition, Problem | None]]:
        election = _ELECTIONS.get(election_type)
        if election is None:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"Unknown election type {election_type}")
        outcomes: list[tuple[TopicPartition, Problem | None]] = await self.submit(
            lambda controller, _: controller.elect_leaders(election, asked)
        )
        return outcomes


def _result(index: int, problem: Problem | None) -> PartitionResult:
    if problem is None:
        return PartitionResult(partition_id=index, error_message=None)
    return PartitionResult(partition_id=index, error_code=int(problem.code), error_message=problem.message)
