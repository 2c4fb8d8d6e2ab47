"""What all requests of the metadata quorum have in common: one partition, the cluster's id, and the reasons of a
refusal."""

from collections.abc import Mapping, Sequence
from typing import Final, Protocol

from ottla.model import Uuid
from ottla.quorum.effects import Refusal
from ottla.quorum.voters import Voter
from ottla.wire.errors import ErrorCode, KafkaError

TOPIC: Final = "__cluster_metadata"

ERROR_OF: Final[Mapping[Refusal | None, ErrorCode]] = {
    None: ErrorCode.NONE,
    Refusal.FENCED_LEADER_EPOCH: ErrorCode.FENCED_LEADER_EPOCH,
    Refusal.UNKNOWN_LEADER_EPOCH: ErrorCode.UNKNOWN_LEADER_EPOCH,
    Refusal.NOT_LEADER: ErrorCode.NOT_LEADER_OR_FOLLOWER,
    Refusal.INVALID_REQUEST: ErrorCode.INVALID_REQUEST,
    Refusal.OFFSET_OUT_OF_RANGE: ErrorCode.OFFSET_OUT_OF_RANGE,
    Refusal.TIMED_OUT: ErrorCode.REQUEST_TIMED_OUT,
    Refusal.UNSUPPORTED_VERSION: ErrorCode.UNSUPPORTED_VERSION,
    Refusal.INVALID_UPDATE_VERSION: ErrorCode.INVALID_UPDATE_VERSION,
    Refusal.DUPLICATE_VOTER: ErrorCode.DUPLICATE_VOTER,
    Refusal.VOTER_NOT_FOUND: ErrorCode.VOTER_NOT_FOUND,
}


class TopicOf[PartitionT](Protocol):
    """A topic of a request of the quorum."""

    @property
    def topic_name(self) -> str: ...

    @property
    def partitions(self) -> Sequence[PartitionT]: ...


def check_cluster(own: str, given: str | None) -> None:
    """Raise ``KafkaError(INCONSISTENT_CLUSTER_ID)`` if the request is for another cluster. It may leave the id out."""
    if given is not None and given != own:
        raise KafkaError(ErrorCode.INCONSISTENT_CLUSTER_ID, f"This is the cluster {own}, not {given}.")


def check_voter(own: Voter, node_id: int, directory_id: Uuid) -> None:
    """Raise ``KafkaError(INVALID_VOTER_KEY)`` if the request is for another voter. -1 and a zero id name none."""
    if node_id not in (-1, own.node_id) or not own.is_at(None if directory_id == Uuid.ZERO else directory_id):
        asked = Voter(node_id=node_id, directory_id=directory_id)
        raise KafkaError(ErrorCode.INVALID_VOTER_KEY, f"This is the voter {own}, not {asked}.")


def only_partition[PartitionT](topics: Sequence[TopicOf[PartitionT]]) -> PartitionT:
    """Return the partition of the metadata log. Raises ``KafkaError(INVALID_REQUEST)`` for any other request."""
    if len(topics) == 1 and topics[0].topic_name == TOPIC and len(topics[0].partitions) == 1:
        partition = topics[0].partitions[0]
        if getattr(partition, "partition_index", 0) == 0:
            return partition
    raise KafkaError(ErrorCode.INVALID_REQUEST, f"The quorum has only the partition 0 of {TOPIC}.")
