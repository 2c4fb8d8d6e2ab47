"""DescribeQuorum (55), versions 0-2: the leader of the metadata quorum and the progress of each replica.

Behaviour:
- Only partition 0 of ``__cluster_metadata`` can be described.
- Only the leader knows the replicas. Other nodes answer NOT_LEADER_OR_FOLLOWER.
- An observer that has not fetched for five minutes is forgotten.

Versions:
- v1: the answer contains the times at which each replica last fetched and was last caught up.
- v2: the answer contains the directory ids of the replicas, and the endpoints of the voters.
"""

from collections.abc import Callable, Iterable

from msgspec import Struct

from ottla.broker.kraft.quorum_records import NamedAddress
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.image import ClusterImage
from ottla.model import Uuid
from ottla.quorum.progress import ReplicaProgress
from ottla.quorum.raft import Raft
from ottla.quorum.roles import Leader
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.describe_quorum_request import DescribeQuorumRequest
from ottla.wire.messages.describe_quorum_response import (
    DescribeQuorumResponse,
    Listener,
    Node,
    PartitionData,
    ReplicaState,
    TopicData,
)

_TOPIC = "__cluster_metadata"


class DescribeQuorumHandler(Struct, frozen=True, kw_only=True):
    raft: Raft
    image: Callable[[], ClusterImage]

    def handle(self, context: RequestContext, request: DescribeQuorumRequest) -> DescribeQuorumResponse:
        asked = [(topic.topic_name, part.partition_index) for topic in request.topics for part in topic.partitions]
        if asked != [(_TOPIC, 0)]:
            return DescribeQuorumResponse(
                topics=[
                    TopicData(
                        topic_name=topic.topic_name,
                        partitions=[
                            _refused(
                                part.partition_index,
                                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
                                "This server does not host this topic-partition.",
                            )
                            for part in topic.partitions
                        ],
                    )
                    for topic in request.topics
                ],
            )
        partition = self._describe(context.now_ms)
        response = DescribeQuorumResponse(topics=[TopicData(topic_name=_TOPIC, partitions=[partition])])
        if context.api_version >= 2:
            response.nodes = self._nodes()
        return response

    def _describe(self, now_ms: int) -> PartitionData:
        raft, leader = self.raft, self.raft.role
        if not isinstance(leader, Leader):
            message = "This node does not lead the metadata quorum."
            return _refused(0, ErrorCode.NOT_LEADER_OR_FOLLOWER, message)
        own = raft.settings.node_id
        leader.forget_silent_observers(own, now_ms)
        voters = [
            ReplicaState(
                replica_id=voter,
                replica_directory_id=self._directory_of(voter, progress),
                log_end_offset=raft.ledger.end_offset if voter == own else progress.end_offset,
                last_fetch_timestamp=now_ms if voter == own else progress.last_fetch_ms,
                last_caught_up_timestamp=now_ms if voter == own else progress.last_caught_up_ms,
            )
            for voter, progress in leader.voters.items()
        ]
        observers = [
            ReplicaState(
                replica_id=replica,
                replica_directory_id=progress.directory_id or Uuid.ZERO,
                log_end_offset=progress.end_offset,
                last_fetch_timestamp=progress.last_fetch_ms,
                last_caught_up_timestamp=progress.last_caught_up_ms,
            )
            for (replica, _), progress in leader.observers.items()
        ]
        return PartitionData(
            partition_index=0,
            leader_id=own,
            leader_epoch=raft.epoch,
            high_watermark=raft.high_watermark,
            current_voters=voters,
            observers=observers,
        )

    def _directory_of(self, node_id: int, progress: ReplicaProgress) -> Uuid:
        """Return the directory in the record of the voters, or the one that the voter has named."""
        raft = self.raft
        voter, own = raft.voters.get(node_id), raft.settings.own
        known = None if voter is None else voter.directory_id
        return known or (own.directory_id if node_id == own.node_id else progress.directory_id) or Uuid.ZERO

    def _nodes(self) -> list[Node]:
        controllers = self.image().controllers
        nodes: list[Node] = []
        for voter in self.raft.voters:
            endpoints: Iterable[NamedAddress] = voter.endpoints
            if not endpoints and voter.node_id in controllers:
                endpoints = controllers[voter.node_id].endpoints
            listeners = [Listener(name=one.name, host=one.host, port=one.port) for one in endpoints]
            if listeners:
                nodes.append(Node(node_id=voter.node_id, listeners=listeners))
        return nodes


def _refused(index: int, code: ErrorCode, message: str) -> PartitionData:
    return PartitionData(partition_index=index, error_code=int(code), error_message=message)
