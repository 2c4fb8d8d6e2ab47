"""The controller's decision about a partition, as the leader's ledger and as requests learn of it."""

from ottla.metadata.image import PartitionImage
from ottla.replication.leader import LeaderRecoveryState, PartitionState
from ottla.wire.errors import ErrorCode, KafkaError


def state_of(image: PartitionImage) -> PartitionState:
    """Return the controller's decision for the ledger, which does not depend on the metadata package."""
    return PartitionState(
        leader_epoch=image.leader_epoch,
        partition_epoch=image.partition_epoch,
        replicas=image.replicas,
        isr=image.isr,
        adding_replicas=image.adding_replicas,
        removing_replicas=image.removing_replicas,
        leader_recovery_state=(LeaderRecoveryState.RECOVERING if image.recovering else LeaderRecoveryState.RECOVERED),
    )


def epoch_error(requested: int, leader_epoch: int) -> KafkaError:
    """Return the error for a request that names another leader epoch."""
    if requested < leader_epoch:
        return KafkaError(ErrorCode.FENCED_LEADER_EPOCH, f"the leader epoch is {leader_epoch} by now")
    return KafkaError(ErrorCode.UNKNOWN_LEADER_EPOCH, f"the leader epoch is still {leader_epoch}")
