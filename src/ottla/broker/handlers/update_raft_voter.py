"""UpdateRaftVoter (82), version 0: a voter tells the leader its addresses and the kraft.versions that it supports.

Behaviour:
- With kraft.version 1 the leader writes them into the record of the voters.
- With kraft.version 0 it only remembers them, for the upgrade to kraft.version 1.
"""

from msgspec import Struct

from ottla.broker.kraft.quorum_records import directory_in, endpoints_in
from ottla.broker.kraft.quorum_requests import ERROR_OF, check_cluster
from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.broker.server.request_context import RequestContext
from ottla.net.deferred import Deferred
from ottla.quorum.effects import AnswerVoterChange
from ottla.quorum.events import UpdateVoterRequested
from ottla.quorum.voters import Voter
from ottla.wire.messages.update_raft_voter_request import UpdateRaftVoterRequest
from ottla.wire.messages.update_raft_voter_response import CurrentLeader, UpdateRaftVoterResponse


class UpdateRaftVoterHandler(Struct, frozen=True, kw_only=True):
    driver: RaftDriver
    cluster_id: str

    def handle(self, context: RequestContext, request: UpdateRaftVoterRequest) -> Deferred[UpdateRaftVoterResponse]:
        check_cluster(self.cluster_id, request.cluster_id)
        voter = Voter(
            node_id=request.voter_id,
            directory_id=directory_in(request.voter_directory_id),
            endpoints=endpoints_in(request.listeners),
            lowest=request.kraft_version_feature.min_supported_version,
            highest=request.kraft_version_feature.max_supported_version,
        )
        answer: Deferred[AnswerVoterChange] = self.driver.ask(
            lambda token: UpdateVoterRequested(token=token, epoch=request.current_leader_epoch, voter=voter)
        )
        return answer.map(self._response)

    def _response(self, answer: AnswerVoterChange) -> UpdateRaftVoterResponse:
        host, port = self.driver.address_of(answer.leader_id) or ("", 0)
        leader_id = -1 if answer.leader_id is None else answer.leader_id
        return UpdateRaftVoterResponse(
            error_code=int(ERROR_OF[answer.refusal]),
            current_leader=CurrentLeader(leader_id=leader_id, leader_epoch=answer.epoch, host=host, port=port),
        )
