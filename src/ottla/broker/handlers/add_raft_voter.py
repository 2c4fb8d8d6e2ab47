"""AddRaftVoter (80), versions 0-1: make a controller a voter of the metadata quorum (KIP-853).

Behaviour:
- Only the leader changes the voters, by one at a time. Others answer NOT_LEADER_OR_FOLLOWER.
- The new voter must have read the whole metadata log, else REQUEST_TIMED_OUT: the request can be sent again.
- With kraft.version 0 the voters are configured and cannot be changed (UNSUPPORTED_VERSION).
- A decommissioned node is refused (INVALID_REQUEST). Apache Kafka lets it join again.

Versions:
- v1: AckWhenCommitted says whether the answer waits until the new voters are committed.
"""

from msgspec import Struct

from ottla.broker.kraft.quorum_records import endpoints_in
from ottla.broker.kraft.quorum_requests import ERROR_OF, check_cluster
from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.broker.server.request_context import RequestContext
from ottla.model import Uuid
from ottla.net.deferred import Deferred
from ottla.quorum.effects import AnswerVoterChange
from ottla.quorum.events import AddVoterRequested
from ottla.quorum.voters import Voter
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.add_raft_voter_request import AddRaftVoterRequest
from ottla.wire.messages.add_raft_voter_response import AddRaftVoterResponse


class AddRaftVoterHandler(Struct, frozen=True, kw_only=True):
    driver: RaftDriver
    cluster_id: str

    async def handle(self, context: RequestContext, request: AddRaftVoterRequest) -> AddRaftVoterResponse:
        check_cluster(self.cluster_id, request.cluster_id)
        if request.voter_id < 0 or request.voter_directory_id == Uuid.ZERO:
            return _refused("Add voter request didn't include a valid voter")
        if not request.listeners:
            return _refused("Add voter request didn't include an endpoint of the voter")
        if request.voter_id in self.driver.loader.image.decommissioned:
            return _refused(f"Node {request.voter_id} is decommissioned")
        voter = Voter(
            node_id=request.voter_id,
            directory_id=request.voter_directory_id,
            endpoints=endpoints_in(request.listeners),
        )
        answered: Deferred[AnswerVoterChange] = self.driver.ask(
            lambda token: AddVoterRequested(token=token, voter=voter, waits=request.ack_when_committed)
        )
        answer = await answered.future()
        return AddRaftVoterResponse(error_code=int(ERROR_OF[answer.refusal]), error_message=answer.message)


def _refused(message: str) -> AddRaftVoterResponse:
    return AddRaftVoterResponse(error_code=int(ErrorCode.INVALID_REQUEST), error_message=message)
