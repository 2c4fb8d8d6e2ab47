"""The election rules for a configured voter that has started with an empty log.

Such a voter cannot tell whether its cluster is new, or whether it has lost its disk, and with it records that it helped
to commit. A majority that includes it proves nothing about those records. So until it has caught up with a leader, it
supports only a candidate whose log is at least as new as that of every voter, itself as a candidate included.

With kraft.version 1 the rules are not needed: a new directory is a new voter (KIP-853).
See docs/design/replication.md#bootstrap-and-voters.
"""

from typing import TYPE_CHECKING

from ottla.quorum.events import FetchAnswered, VoteRequested
from ottla.quorum.roles import Follower

if TYPE_CHECKING:
    from ottla.quorum.raft import Raft


def applies(raft: "Raft") -> bool:
    """Return True if this node has to follow these rules."""
    return raft.is_catching_up and raft.history.kraft_version == 0


def votes_needed(raft: "Raft") -> int:
    """Return the number of votes with which this node wins an election."""
    return len(raft.voters) if applies(raft) else raft.voters.majority


def may_support(raft: "Raft", request: VoteRequested) -> bool:
    """Return False if another voter may have newer records than the candidate.

    Each voter without a leader asks for pre-votes, and so tells where its log ends.
    """
    if not applies(raft) or request.last_offset == 0:
        # A candidate with an empty log needs the votes of all.
        return True
    others = [voter for voter in raft.voters.ids if voter != raft.settings.node_id]
    candidate_end = (request.last_epoch, request.last_offset)
    return all(voter in raft.log_ends and raft.log_ends[voter] <= candidate_end for voter in others)


def record_answer(raft: "Raft", follower: Follower, answer: FetchAnswered) -> None:
    """End the rules when the disk has all records below a high watermark that the leader has named.

    The one of the previous answer is enough: a busy leader is always ahead.
    """
    if not raft.is_catching_up or answer.diverging is not None or answer.snapshot is not None:
        return
    high_watermarks = (follower.leader_high_watermark, answer.high_watermark)
    if any(0 < high_watermark <= answer.fetch_offset for high_watermark in high_watermarks):
        raft.is_catching_up = False
        raft.out.state_changed = True
