"""Propose changes of the in-sync replicas to the controller (AlterPartition).

A leader also proposes the end of its recovery this way. The controller's decision comes back as metadata. A refusal
takes the proposal back.
"""

from collections.abc import Awaitable, Callable, Sequence

from ottla.broker.cluster.controller_reports import ControllerReports
from ottla.broker.replicas.partition import Partition
from ottla.metadata.controller.isr import IsrOutcome, IsrProposal
from ottla.model import TopicPartition
from ottla.replication.leader import IsrChange, LeaderRecoveryState
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode

log = get_logger(__name__)

Alter = Callable[[Sequence[IsrProposal]], Awaitable[list[IsrOutcome]]]
Proposed = tuple[Partition, IsrChange]

OUTDATED = frozenset((ErrorCode.INVALID_UPDATE_VERSION, ErrorCode.FENCED_LEADER_EPOCH, ErrorCode.NEW_LEADER_ELECTED))
"""The controller has a newer state of the partition, perhaps by this proposal. The proposal stays pending until that
state arrives as metadata, so that the high watermark waits for the proposed replicas."""


def isr_proposals(alter: Alter, supervisor: Supervisor) -> Callable[[Partition, IsrChange], None]:
    """Return the function that proposes a change. ``alter`` raises ``KafkaError`` if the controller cannot be asked."""

    async def send(proposed: Sequence[Proposed]) -> list[ErrorCode]:
        outcomes = await alter([proposal_of(partition, change) for partition, change in proposed])
        return [outcome.error for outcome in outcomes]

    def drop(proposed: Proposed, reason: ErrorCode) -> None:
        partition, change = proposed
        log.info("proposal refused", partition=partition.topic_partition, reason=reason.name)
        if reason not in OUTDATED:
            partition.drop_proposal(change)

    reports: ControllerReports[TopicPartition, Proposed] = ControllerReports(
        name="proposals",
        send=send,
        on_refused=drop,
        supervisor=supervisor,
        # Newer metadata or a newer proposal may have replaced this one.
        is_current=lambda proposed: proposed[0].waits_for(proposed[1]),
    )
    return lambda partition, change: reports.add(partition.topic_partition, (partition, change))


def proposal_of(partition: Partition, change: IsrChange) -> IsrProposal:
    return IsrProposal(
        topic_id=partition.topic_id,
        partition=partition.topic_partition.partition,
        leader_epoch=change.leader_epoch,
        partition_epoch=change.partition_epoch,
        new_isr=tuple(zip(change.isr, change.broker_epochs, strict=True)),
        recovering=change.leader_recovery_state is LeaderRecoveryState.RECOVERING,
    )
