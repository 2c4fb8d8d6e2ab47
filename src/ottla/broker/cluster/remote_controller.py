"""The active controller in another node: each request of the broker as a message (KIP-631).

NOT_CONTROLLER stands for everything that another attempt can overcome: an unknown leader, a lost connection, and a node
that is no longer, or not yet, the active controller.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from ottla.broker.cluster.node_connections import Address, NodeConnections, NodeLogin
from ottla.broker.kraft.metadata_loader import MetadataLoader
from ottla.broker.server.envelopes import applied_offset_in
from ottla.metadata.controller.brokers import Heartbeat, HeartbeatReply, Registration
from ottla.metadata.controller.directories import DirectoryAssignment
from ottla.metadata.controller.isr import IsrOutcome, IsrProposal
from ottla.metadata.controller.producer_ids import ProducerIdBlock
from ottla.metadata.controller.state import Problem
from ottla.metadata.controller.topics import CreateTopics, NewTopic, TopicCreation
from ottla.metadata.image import ControllerRegistration
from ottla.model import Uuid
from ottla.net.peer import Peer, PeerLost
from ottla.storage.file_names import CLUSTER_METADATA
from ottla.wire.apis import ApiKey
from ottla.wire.codec import Message
from ottla.wire.disk_status import full_directories_field
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages import (
    alter_partition_request,
    assign_replicas_to_dirs_request,
    broker_registration_request,
    controller_registration_request,
    create_topics_request,
    describe_quorum_request,
)
from ottla.wire.messages.allocate_producer_ids_request import AllocateProducerIdsRequest
from ottla.wire.messages.broker_heartbeat_request import BrokerHeartbeatRequest
from ottla.wire.messages.envelope_request import EnvelopeRequest
from ottla.wire.messages.envelope_response import EnvelopeResponse

HEARTBEAT_SECONDS_MAX: Final = 4.5
"""Half of the default session, so that a lost heartbeat can be sent again before the session expires."""
REQUEST_SECONDS_MAX: Final = 30.0
LEADER_CHECK_SECONDS: Final = 0.5
IMAGE_SECONDS_MAX: Final = 5.0
"""The longest wait until this broker has applied what the controller has committed."""


class RemoteController:
    """Implements ``ControllerChannel``."""

    def __init__(
        self,
        *,
        node_id: int,
        leader_address: Callable[[], Address | None],
        loader: MetadataLoader,
        login: NodeLogin | None,
    ) -> None:
        """See ``ClusterController``."""
        self._leader_address = leader_address
        self._loader = loader
        self._heartbeats = NodeConnections(f"broker-{node_id}", login=login)
        """For registrations and heartbeats, which must not wait behind other requests."""
        self._requests = NodeConnections(f"broker-{node_id}", login=login)
        self._envelopes = NodeConnections(f"broker-{node_id}", login=login)
        """For the requests of clients, which may wait long."""
        self.served_versions: Mapping[int, tuple[int, int]] | None = None
        """The versions of each API that the active controller serves, or None before the first request to it."""

    def close(self) -> None:
        self._heartbeats.close()
        self._requests.close()
        self._envelopes.close()

    async def register_controller(self, registration: ControllerRegistration) -> None:
        wire = controller_registration_request
        request = wire.ControllerRegistrationRequest(
            controller_id=registration.controller_id,
            incarnation_id=registration.incarnation_id,
            zk_migration_ready=registration.zk_migration_ready,
            listeners=[
                wire.Listener(name=one.name, host=one.host, port=one.port, security_protocol=one.security_protocol)
                for one in registration.endpoints
            ],
            features=[
                wire.Feature(name=one.name, min_supported_version=one.lowest, max_supported_version=one.highest)
                for one in registration.features
            ],
        )
        await self._beat(ApiKey.CONTROLLER_REGISTRATION, request)

    async def register_broker(self, registration: Registration) -> int:
        wire = broker_registration_request
        request = wire.BrokerRegistrationRequest(
            broker_id=registration.broker_id,
            cluster_id=registration.cluster_id,
            incarnation_id=registration.incarnation_id,
            listeners=[
                wire.Listener(name=one.name, host=one.host, port=one.port, security_protocol=one.security_protocol)
                for one in registration.endpoints
            ],
            features=[
                wire.Feature(name=one.name, min_supported_version=one.lowest, max_supported_version=one.highest)
                for one in registration.features
            ],
            rack=registration.rack,
            log_dirs=list(registration.log_dirs),
            previous_broker_epoch=registration.previous_epoch,
        )
        epoch: int = (await self._beat(ApiKey.BROKER_REGISTRATION, request)).broker_epoch
        return epoch

    async def heartbeat(self, heartbeat: Heartbeat) -> HeartbeatReply:
        cordoned = heartbeat.cordoned_log_dirs
        request = BrokerHeartbeatRequest(
            broker_id=heartbeat.broker_id,
            broker_epoch=heartbeat.broker_epoch,
            current_metadata_offset=heartbeat.metadata_offset,
            want_fence=heartbeat.want_fence,
            want_shut_down=heartbeat.want_shut_down,
            offline_log_dirs=list(heartbeat.offline_log_dirs),
            cordoned_log_dirs=None if cordoned is None else list(cordoned),
            unknown_tagged_fields=full_directories_field(sorted(heartbeat.full_dirs)),
        )
        response = await self._beat(ApiKey.BROKER_HEARTBEAT, request)
        return HeartbeatReply(
            is_caught_up=response.is_caught_up,
            is_fenced=response.is_fenced,
            in_controlled_shutdown=heartbeat.want_shut_down and not response.should_shut_down,
            should_shut_down=response.should_shut_down,
        )

    async def allocate_producer_ids(self, *, broker_id: int, broker_epoch: int) -> ProducerIdBlock:
        request = AllocateProducerIdsRequest(broker_id=broker_id, broker_epoch=broker_epoch)
        response = await self._ask(ApiKey.ALLOCATE_PRODUCER_IDS, request)
        return ProducerIdBlock(response.producer_id_start, response.producer_id_len)

    async def alter_partition(
        self, *, broker_id: int, broker_epoch: int, proposals: Sequence[IsrProposal]
    ) -> list[IsrOutcome]:
        """The outcomes have no ``image``. The new state of the partitions comes with the metadata."""
        wire = alter_partition_request
        topics: dict[Uuid, alter_partition_request.TopicData] = {}
        for proposal in proposals:
            topic = topics.setdefault(proposal.topic_id, wire.TopicData(topic_id=proposal.topic_id, partitions=[]))
            isr = [wire.BrokerState(broker_id=replica, broker_epoch=epoch) for replica, epoch in proposal.new_isr]
            topic.partitions.append(
                wire.PartitionData(
                    partition_index=proposal.partition,
                    leader_epoch=proposal.leader_epoch,
                    new_isr_with_epochs=isr,
                    leader_recovery_state=int(proposal.recovering),
                    partition_epoch=proposal.partition_epoch,
                )
            )
        request = wire.AlterPartitionRequest(
            broker_id=broker_id, broker_epoch=broker_epoch, topics=list(topics.values())
        )
        response = await self._ask(ApiKey.ALTER_PARTITION, request)
        errors = {
            (topic.topic_id, partition.partition_index): partition.error_code
            for topic in response.topics
            for partition in topic.partitions
        }
        return [
            IsrOutcome(
                topic_id=proposal.topic_id,
                partition=proposal.partition,
                error=_error(errors, (proposal.topic_id, proposal.partition)),
            )
            for proposal in proposals
        ]

    async def assign_replicas_to_dirs(
        self, *, broker_id: int, broker_epoch: int, assignments: Sequence[DirectoryAssignment]
    ) -> list[ErrorCode]:
        wire = assign_replicas_to_dirs_request
        directories: dict[Uuid, dict[Uuid, list[assign_replicas_to_dirs_request.PartitionData]]] = {}
        for one in assignments:
            partitions = directories.setdefault(one.directory_id, {}).setdefault(one.topic_id, [])
            partitions.append(wire.PartitionData(partition_index=one.partition))
        request = wire.AssignReplicasToDirsRequest(
            broker_id=broker_id,
            broker_epoch=broker_epoch,
            directories=[
                wire.DirectoryData(
                    id=directory_id,
                    topics=[
                        wire.TopicData(topic_id=topic_id, partitions=partitions)
                        for topic_id, partitions in topics.items()
                    ],
                )
                for directory_id, topics in directories.items()
            ],
        )
        response = await self._ask(ApiKey.ASSIGN_REPLICAS_TO_DIRS, request)
        errors = {
            (directory.id, topic.topic_id, partition.partition_index): partition.error_code
            for directory in response.directories
            for topic in directory.topics
            for partition in topic.partitions
        }
        return [_error(errors, (one.directory_id, one.topic_id, one.partition)) for one in assignments]

    async def create_topics(self, command: CreateTopics) -> list[TopicCreation]:
        """Create topics with the controller's defaults. ``configs`` of the results are empty."""
        request = create_topics_request.CreateTopicsRequest(
            topics=[_creatable(topic) for topic in command.topics],
            timeout_ms=int(REQUEST_SECONDS_MAX * 1000),
            validate_only=command.validate_only,
        )
        response = await self._ask(ApiKey.CREATE_TOPICS, request)
        creations = [_creation(result) for result in response.topics]
        if any(one.problem is not None and one.problem.code is ErrorCode.NOT_CONTROLLER for one in creations):
            raise KafkaError(ErrorCode.NOT_CONTROLLER, "the active controller has changed")
        if not command.validate_only:
            created = {one.topic_id for one in creations if one.problem is None}
            await self._loader.wait_until(
                lambda image: all(topic_id in image.topics_by_id for topic_id in created), seconds=IMAGE_SECONDS_MAX
            )
        return creations

    async def forward(self, request: EnvelopeRequest, seconds: float) -> EnvelopeResponse:
        """See ``ClusterController.forward``. A controller of Apache Kafka does not name the offset to wait for."""
        response: EnvelopeResponse = await self._send(self._envelopes, ApiKey.ENVELOPE, request, seconds)
        offset = applied_offset_in(response)
        await self._loader.wait_until(lambda image: image.provenance.offset >= offset, seconds=IMAGE_SECONDS_MAX)
        return response

    async def catch_up(self) -> None:
        """See ``ClusterController.catch_up``."""
        wire = describe_quorum_request
        log = wire.TopicData(topic_name=CLUSTER_METADATA.topic, partitions=[wire.PartitionData(partition_index=0)])
        response = await self._ask(ApiKey.DESCRIBE_QUORUM, wire.DescribeQuorumRequest(topics=[log]))
        quorum = response.topics[0].partitions[0]
        # A new leader knows the high watermark only after its first commit, but its log has all committed records.
        end = max((voter.log_end_offset for voter in quorum.current_voters), default=0)
        if quorum.error_code or not await self._loader.wait_until(
            lambda _: self._loader.next_offset >= end, seconds=IMAGE_SECONDS_MAX
        ):
            raise KafkaError(ErrorCode.NOT_CONTROLLER, "this broker has not caught up with the active controller")

    # --- the network ------------------------------------------------------------------------------------------------

    async def _beat(self, api_key: ApiKey, request: Message) -> Any:
        return await self._send(self._heartbeats, api_key, request, HEARTBEAT_SECONDS_MAX)

    async def _ask(self, api_key: ApiKey, request: Message) -> Any:
        return await self._send(self._requests, api_key, request, REQUEST_SECONDS_MAX)

    async def _send(self, connections: NodeConnections, api_key: ApiKey, request: Message, seconds: float) -> Any:
        """Return the response. Raises ``KafkaError`` for the error of the whole response, and NOT_CONTROLLER."""
        address = self._leader_address()
        if address is None:
            raise KafkaError(ErrorCode.NOT_CONTROLLER, "the active controller is not known")
        try:
            peer = await connections.peer(address)
            if self.served_versions != peer.versions:
                self.served_versions = peer.versions
            response = await self._response(peer, (await peer.submit(api_key, request, seconds=seconds)).future())
        except PeerLost as error:
            raise KafkaError(ErrorCode.NOT_CONTROLLER, str(error)) from error
        code = getattr(response, "error_code", ErrorCode.NONE)
        if code != ErrorCode.NONE:
            raise KafkaError(ErrorCode.of(code), getattr(response, "error_message", None))
        return response

    async def _response(self, peer: Peer, response: asyncio.Future[Any]) -> Any:
        """Return the response. Raises ``PeerLost`` when another node leads the quorum.

        The old leader may hang. It would hold up all changes of the ISR until the time of the request is over.
        """
        while not response.done():
            await asyncio.wait((response,), timeout=LEADER_CHECK_SECONDS)
            if self._leader_address() not in (None, peer.address) and not response.done():
                raise PeerLost(f"{peer.address[0]}:{peer.address[1]} is not the active controller any more")
        return response.result()


def _creatable(topic: NewTopic) -> create_topics_request.CreatableTopic:
    wire = create_topics_request
    return wire.CreatableTopic(
        name=topic.name,
        num_partitions=topic.partitions,
        replication_factor=topic.replication_factor,
        assignments=[
            wire.CreatableReplicaAssignment(partition_index=index, broker_ids=list(broker_ids))
            for index, broker_ids in topic.assignments
        ],
        configs=[wire.CreatableTopicConfig(name=name, value=value) for name, value in topic.configs],
    )


def _creation(result: Any) -> TopicCreation:
    if result.error_code != ErrorCode.NONE:
        return TopicCreation(name=result.name, problem=Problem(ErrorCode.of(result.error_code), result.error_message))
    return TopicCreation(
        name=result.name,
        topic_id=result.topic_id,
        partitions=result.num_partitions,
        replication_factor=result.replication_factor,
    )


def _error(errors: Mapping[Any, int], key: object) -> ErrorCode:
    """Return the result for one item. An item that the controller has left out was not decided."""
    return ErrorCode.of(errors.get(key, ErrorCode.UNKNOWN_SERVER_ERROR))
