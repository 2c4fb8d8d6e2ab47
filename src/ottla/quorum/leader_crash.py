"""The rule by which a follower gives up its leader before the fetch timeout (docs/design/replication.md#crashes).

A leader that has answered within the fetch timeout and now refuses connections has probably crashed. The follower then
grants pre-votes and asks for them. A wrong guess deposes no leader: an election still needs a majority that has lost
the leader too (KIP-996). Voters take turns in the order of their ids, so that they do not split the vote.
"""

from typing import TYPE_CHECKING, Final

from msgspec import Struct

from ottla.model.backoff import backoff_delay
from ottla.quorum.roles import Follower

if TYPE_CHECKING:
    from ottla.quorum.raft import Raft

FIRST_TURN_MS: Final = 30
"""Time for the other voters to be refused too, before they are asked for a pre-vote."""
TURN_MS: Final = 100


class LeaderSuspicion(Struct, kw_only=True):
    """Refusals by the leader of ``epoch`` count until ``until_ms``, a fetch timeout after its last answer."""

    epoch: int
    until_ms: int
    attempts: int = 0
    """The number of times that this node has given up the leader early since that answer."""


def record_answer(raft: "Raft", follower: Follower) -> None:
    """Record an answer of the leader, which has set the follower's fetch deadline."""
    follower.is_refused = False
    if raft.settings.fast_failover:
        raft.suspicion = LeaderSuspicion(epoch=raft.epoch, until_ms=follower.fetch_deadline)


def record_refusal(raft: "Raft", sender: int, now_ms: int) -> None:
    """Bring the fetch deadline forward if ``sender``, which refused a connection, is the leader."""
    follower, suspicion = raft.role, _current(raft, now_ms)
    if suspicion is None or not isinstance(follower, Follower) or follower.leader_id != sender or follower.is_refused:
        return
    follower.is_refused = True
    follower.has_fetched = False
    rank = sum(voter < raft.settings.node_id for voter in raft.voters.ids if voter != sender) if raft.is_voter else 0
    backoff_ms = backoff_delay(suspicion.attempts, initial=FIRST_TURN_MS, longest=suspicion.until_ms - now_ms)
    delay_ms = backoff_ms + rank * TURN_MS
    suspicion.attempts += 1
    follower.fetch_deadline = min(now_ms + delay_ms, suspicion.until_ms)


def absent_voters(raft: "Raft", now_ms: int) -> set[int]:
    """Return the voters whose answer to a pre-vote is not worth waiting for: a leader that refuses connections."""
    role = raft.role
    is_refused = isinstance(role, Follower) and role.is_refused and _current(raft, now_ms) is not None
    return {raft.leader_id} if is_refused and raft.leader_id is not None else set()


def _current(raft: "Raft", now_ms: int) -> LeaderSuspicion | None:
    suspicion = raft.suspicion
    return (
        suspicion if suspicion is not None and suspicion.epoch == raft.epoch and now_ms < suspicion.until_ms else None
    )
