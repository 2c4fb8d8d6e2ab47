"""RemoveRaftVoter (81), version 0: remove a voter of the metadata quorum (KIP-853).

Behaviour:
- As for AddRaftVoter, but the answer always waits until the new voters are committed.
- A leader that removes itself leads until then, and resigns.
- The last voter cannot be removed (INVALID_REQUEST). Apache Kafka answers UNKNOWN_SERVER_ERROR.
"""

from msgspec import Struct

from ottla.broker.kraft.quorum_requests import ERROR_OF, check_cluster
from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.broker.server.request_context import RequestContext
from ottla.model import Uuid
from ottla.net.deferred import Deferred
from ottla.quorum.effects import AnswerVoterChange
from ottla.quorum.events import RemoveVoterRequested
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.remove_raft_voter_request import RemoveRaftVoterRequest
from ottla.wire.messages.remove_raft_voter_response import RemoveRaftVoterResponse


class RemoveRaftVoterHandler(Struct, frozen=True, kw_only=True):
    driver: RaftDriver
    cluster_id: str

    async def handle(self, context: RequestContext, request: RemoveRaftVoterRequest) -> RemoveRaftVoterResponse:
        check_cluster(self.cluster_id, request.cluster_id)
        if request.voter_id < 0 or request.voter_directory_id == Uuid.ZERO:
            return _refused("Remove voter request didn't include a valid voter")
        answered: Deferred[AnswerVoterChange] = self.driver.ask(
            lambda token: RemoveVoterRequested(
                token=token, node_id=request.voter_id, directory_id=request.voter_directory_id
            )
        )
        answer = await answered.future()
        return RemoveRaftVoterResponse(error_code=int(ERROR_OF[answer.refusal]), error_message=answer.message)


def _refused(message: str) -> RemoveRaftVoterResponse:
    return RemoveRaftVoterResponse(error_code=int(ErrorCode.INVALID_REQUEST), error_message=message)
