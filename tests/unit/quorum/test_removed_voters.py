"""How a node that is not a voter any more finds the leader, and stays out of the voters."""

from random import Random

from ottla.model import Uuid
from ottla.quorum import following
from ottla.quorum.effects import QuorumState, SendAddVoter, SendBeginQuorumEpoch
from ottla.quorum.events import Tick
from ottla.quorum.ledger import LogLedger
from ottla.quorum.raft import Raft, RaftSettings
from ottla.quorum.voters import QuorumRecords, Voter, VoterEndpoint, VoterHistory, VoterSet

ENDPOINTS = (VoterEndpoint("CONTROLLER", "localhost", 9093),)


def after_removal_of_1(node_id: int, *, leader_id: int | None = None) -> Raft:
    """Return a node whose log has the voters 1 and 2, and then only 2. Its only contact was another node."""
    voters = [Voter(node_id=number, directory_id=Uuid(bytes([number]) * 16), highest=1) for number in (1, 2)]
    both = QuorumRecords(kraft_version=1, voters=VoterSet(tuple(voters)))
    history = VoterHistory(entries=[(0, both), (1, QuorumRecords(voters=VoterSet(tuple(voters[1:]))))])
    settings = RaftSettings(
        node_id=node_id,
        directory_id=voters[node_id - 1].directory_id,
        endpoints=ENDPOINTS,
        contacts=(-2,),
        auto_join=True,
    )
    ledger = LogLedger()
    ledger.record_append(epoch=1, record_count=2)
    stored = QuorumState(epoch=1, leader_id=leader_id)
    return Raft(settings, ledger, stored, rng=Random(1), high_watermark=2, history=history)


def test_a_new_leader_announces_itself_to_the_voter_that_was_removed() -> None:
    assert SendBeginQuorumEpoch(to=1, epoch=2) in after_removal_of_1(2).start(0).send


def test_an_observer_also_asks_the_voters_of_its_log() -> None:
    raft = after_removal_of_1(1)
    assert {following.target(raft) for _ in range(30)} == {-2, 2}


def test_auto_join_waits_for_the_permission_of_the_shell() -> None:
    for may_join in (True, False):
        raft = after_removal_of_1(1, leader_id=2)
        raft.may_join = may_join
        raft.start(0)
        sent = raft.step(Tick(), 1500).send
        assert any(isinstance(request, SendAddVoter) for request in sent) == may_join
