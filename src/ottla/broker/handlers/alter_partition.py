"""AlterPartition (56), versions 2-3: the leader of a partition proposes another ISR, or the end of its recovery.

Behaviour:
- Each partition has a result of its own. An accepted partition is answered with its new state.
- If the controller elects another leader instead, the answer is NEW_LEADER_ELECTED.

Versions:
- v3: the request contains the epochs of the brokers in the ISR. A broker that has restarted since is answered with
  INELIGIBLE_REPLICA.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct

from ottla.broker.kraft.raft_driver import Command
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.controller.isr import IsrOutcome, IsrProposal
from ottla.model import Uuid
from ottla.wire.messages.alter_partition_request import AlterPartitionRequest
from ottla.wire.messages.alter_partition_request import PartitionData as Proposed
from ottla.wire.messages.alter_partition_response import AlterPartitionResponse, PartitionData, TopicData

_UNKNOWN_EPOCH = -1


class AlterPartitionHandler(Struct, frozen=True, kw_only=True):
    """``submit`` sends a command to the controller of this node."""

    submit: Callable[[Command], Awaitable[Any]]

    async def handle(self, context: RequestContext, request: AlterPartitionRequest) -> AlterPartitionResponse:
        version = context.api_version
        proposals = [
            _proposal(topic.topic_id, partition, version) for topic in request.topics for partition in topic.partitions
        ]
        outcomes: list[IsrOutcome] = await self.submit(
            lambda controller, _: controller.alter_partition(
                broker_id=request.broker_id, broker_epoch=request.broker_epoch, proposals=proposals
            )
        )
        topics: dict[Uuid, TopicData] = {}
        for outcome in outcomes:
            topic = topics.setdefault(outcome.topic_id, TopicData(topic_id=outcome.topic_id, partitions=[]))
            topic.partitions.append(_answer(outcome))
        return AlterPartitionResponse(topics=list(topics.values()))


def _proposal(topic_id: Uuid, partition: Proposed, version: int) -> IsrProposal:
    if version >= 3:
        isr = tuple((broker.broker_id, broker.broker_epoch) for broker in partition.new_isr_with_epochs)
    else:
        isr = tuple((broker_id, _UNKNOWN_EPOCH) for broker_id in partition.new_isr)
    return IsrProposal(
        topic_id=topic_id,
        partition=partition.partition_index,
        leader_epoch=partition.leader_epoch,
        partition_epoch=partition.partition_epoch,
        new_isr=isr,
        recovering=partition.leader_recovery_state == 1,
    )


def _answer(outcome: IsrOutcome) -> PartitionData:
    image = outcome.image
    if image is None:
        return PartitionData(partition_index=outcome.partition, error_code=int(outcome.error))
    return PartitionData(
        partition_index=outcome.partition,
        leader_id=image.leader,
        leader_epoch=image.leader_epoch,
        isr=list(image.isr),
        leader_recovery_state=int(image.recovering),
        partition_epoch=image.partition_epoch,
    )
