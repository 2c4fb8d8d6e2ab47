"""The requests by which nodes change the voters of the metadata quorum (KIP-853), as messages."""

from typing import Any

from ottla.broker.cluster.node_connections import Address, NodeConnections
from ottla.model import Uuid
from ottla.net.peer import PeerLost
from ottla.quorum.effects import SendAddVoter, SendRemoveVoter, SendUpdateVoter, SendVersionsQuery, VoterRequest
from ottla.quorum.events import Event, VersionsAnswered, VoterUpdated
from ottla.quorum.voters import Voter
from ottla.runtime.logging import get_logger
from ottla.wire import DecodeError
from ottla.wire.apis import ApiKey
from ottla.wire.codec import Message
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages import add_raft_voter_request, update_raft_voter_request
from ottla.wire.messages.api_versions_request import ApiVersionsRequest
from ottla.wire.messages.remove_raft_voter_request import RemoveRaftVoterRequest

log = get_logger(__name__)

KRAFT_VERSION = "kraft.version"


def address_of(voter: Voter, listener_name: str) -> Address | None:
    """Return the address of a voter's listener, or of its first one if it has none with that name."""
    addresses = {one.name: (one.host, one.port) for one in voter.endpoints}
    return addresses.get(listener_name) or next(iter(addresses.values()), None)


async def send(
    connections: NodeConnections, address: Address, request: VoterRequest, cluster_id: str, seconds: float
) -> Event | None:
    """Send a request. Return the event for the answer, or None if there is no answer or nothing to do about it."""
    api_key, message = _message_of(request, cluster_id)
    try:
        if isinstance(message, add_raft_voter_request.AddRaftVoterRequest):
            # Before Kafka 4.2, a leader always answers after the commit.
            message.ack_when_committed = (await connections.peer(address)).version_of(api_key) == 0
        answer = await connections.request(address, api_key, message, seconds=seconds)
    except (PeerLost, KafkaError, DecodeError) as error:
        log.debug("no answer about the voters", node=request.to, api=api_key.name, reason=error)
        return None
    if answer.error_code != ErrorCode.NONE:
        log.info(
            "change of the voters refused",
            node=request.to,
            api=api_key.name,
            error=ErrorCode.of(answer.error_code).name,
            reason=getattr(answer, "error_message", None),
        )
        return None
    return _event_of(request, answer)


def _message_of(request: VoterRequest, cluster_id: str) -> tuple[ApiKey, Message]:
    voter = request.voter
    directory_id = voter.directory_id or Uuid.ZERO
    match request:
        case SendVersionsQuery():
            return ApiKey.API_VERSIONS, ApiVersionsRequest(
                client_software_name="ottla", client_software_version="controller"
            )
        case SendUpdateVoter():
            update = update_raft_voter_request
            return ApiKey.UPDATE_RAFT_VOTER, update.UpdateRaftVoterRequest(
                cluster_id=cluster_id,
                current_leader_epoch=request.epoch,
                voter_id=voter.node_id,
                voter_directory_id=directory_id,
                listeners=[update.Listener(name=one.name, host=one.host, port=one.port) for one in voter.endpoints],
                kraft_version_feature=update.KRaftVersionFeature(
                    min_supported_version=voter.lowest, max_supported_version=voter.highest
                ),
            )
        case SendAddVoter():
            add = add_raft_voter_request
            return ApiKey.ADD_RAFT_VOTER, add.AddRaftVoterRequest(
                cluster_id=cluster_id,
                timeout_ms=30_000,
                voter_id=voter.node_id,
                voter_directory_id=directory_id,
                listeners=[add.Listener(name=one.name, host=one.host, port=one.port) for one in voter.endpoints],
            )
        case SendRemoveVoter():
            return ApiKey.REMOVE_RAFT_VOTER, RemoveRaftVoterRequest(
                cluster_id=cluster_id, voter_id=voter.node_id, voter_directory_id=directory_id
            )


def _event_of(request: VoterRequest, answer: Any) -> Event | None:
    match request:
        case SendVersionsQuery():
            found = next((one for one in answer.supported_features if one.name == KRAFT_VERSION), None)
            supported = (0, 0) if found is None else (found.min_version, found.max_version)
            return VersionsAnswered(sender=request.to, supported=supported)
        case SendUpdateVoter():
            return VoterUpdated(sender=request.to, epoch=request.epoch)
        case _:
            return None
