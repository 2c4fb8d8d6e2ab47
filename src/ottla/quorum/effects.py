"""The actions that the Raft machine asks its shell for, in the only safe order.

Everything in ``Effects.persist`` must be on disk (quorum state by replacing the file, the log by flushing it) before
anything in ``Effects.send`` is sent. Only a leader's own appends may be flushed later: they count towards the high
watermark when ``LogFlushed`` reports them, never before. (Apache Kafka counts them before the flush; a power cut can
then lose committed records.)
"""

from enum import Enum
from typing import NamedTuple

from msgspec import Struct

from ottla.model import Uuid
from ottla.quorum.voters import QuorumRecords, Voter


class QuorumState(Struct, frozen=True, kw_only=True):
    """The epoch and the vote, which must survive a restart: the file ``quorum-state``."""

    epoch: int = 0
    leader_id: int | None = None
    voted_id: int | None = None
    voted_directory_id: Uuid | None = None
    catching_up: bool = False
    """True from a start with an empty log until the voter has caught up with a leader (``quorum.catching_up``)."""


class LeaderChange(Struct, frozen=True, kw_only=True):
    """The content of the control record that starts an epoch. ``quorum`` has the records that follow it in its
    batch."""

    leader_id: int
    voters: tuple[int, ...]
    granting_voters: tuple[int, ...]
    quorum: QuorumRecords = QuorumRecords()


class LogAppend(Struct, frozen=True, kw_only=True):
    """One batch to append at exactly ``base_offset``; the machine does not read ``payload``."""

    base_offset: int
    record_count: int
    epoch: int
    payload: object

    @property
    def end_offset(self) -> int:
        return self.base_offset + self.record_count


class SnapshotId(NamedTuple):
    """``end_offset`` is the first offset that is not in the snapshot, ``epoch`` that of the last record in it."""

    end_offset: int
    epoch: int


class SnapshotPart(Struct, frozen=True, kw_only=True):
    """Bytes of a snapshot at ``position``. With ``last`` the snapshot is complete, and replaces the whole log."""

    snapshot: SnapshotId
    position: int
    data: bytes
    last: bool


class Persist(Struct, frozen=True, kw_only=True):
    """In this order: truncate the log, replace the quorum state, write the snapshot, append. With ``flush``, also flush
    the log."""

    quorum_state: QuorumState | None = None
    truncate_to: int | None = None
    snapshot: SnapshotPart | None = None
    append: tuple[LogAppend, ...] = ()
    flush: bool = False


class SendVote(Struct, frozen=True, kw_only=True):
    to: int
    epoch: int
    last_epoch: int
    last_offset: int
    pre_vote: bool


class SendBeginQuorumEpoch(Struct, frozen=True, kw_only=True):
    to: int
    epoch: int


class SendEndQuorumEpoch(Struct, frozen=True, kw_only=True):
    to: int
    epoch: int
    preferred_candidates: tuple[int, ...]


class SendFetch(Struct, frozen=True, kw_only=True):
    to: int
    epoch: int
    fetch_offset: int
    last_fetched_epoch: int
    high_watermark: int


class SendFetchSnapshot(Struct, frozen=True, kw_only=True):
    to: int
    epoch: int
    snapshot: SnapshotId
    position: int


class SendVersionsQuery(Struct, frozen=True, kw_only=True):
    """Ask a node that is to become a voter which levels of kraft.version it supports (ApiVersions)."""

    to: int
    voter: Voter


class SendUpdateVoter(Struct, frozen=True, kw_only=True):
    """Tell the leader the present endpoints of this voter."""

    to: int
    epoch: int
    voter: Voter


class SendAddVoter(Struct, frozen=True, kw_only=True):
    """Ask the leader to make this node a voter."""

    to: int
    voter: Voter


class SendRemoveVoter(Struct, frozen=True, kw_only=True):
    """Ask the leader to remove a voter: this node, with the directory that it had before."""

    to: int
    voter: Voter


class Refusal(Enum):
    """The reason why a request was refused; the shell translates it to Kafka's error code."""

    FENCED_LEADER_EPOCH = "fenced_leader_epoch"
    UNKNOWN_LEADER_EPOCH = "unknown_leader_epoch"
    NOT_LEADER = "not_leader"
    INVALID_REQUEST = "invalid_request"
    OFFSET_OUT_OF_RANGE = "offset_out_of_range"
    TIMED_OUT = "timed_out"
    UNSUPPORTED_VERSION = "unsupported_version"
    INVALID_UPDATE_VERSION = "invalid_update_version"
    DUPLICATE_VOTER = "duplicate_voter"
    VOTER_NOT_FOUND = "voter_not_found"


class AnswerVote(Struct, frozen=True, kw_only=True):
    token: int
    granted: bool
    epoch: int
    leader_id: int | None
    refusal: Refusal | None = None


class AnswerEpochChange(Struct, frozen=True, kw_only=True):
    """The answer to BeginQuorumEpoch and EndQuorumEpoch."""

    token: int
    epoch: int
    leader_id: int | None
    refusal: Refusal | None = None


class AnswerFetch(Struct, frozen=True, kw_only=True):
    """Answer with the records of ``[from_offset, upper)``, with a refusal, or with ``diverging``.

    ``diverging`` is the pair (epoch, end offset) to which the follower must truncate its log. ``snapshot`` is the one
    that the follower must fetch, because the log no longer has the records that it needs.
    """

    token: int
    epoch: int
    leader_id: int | None
    from_offset: int = 0
    upper: int = 0
    high_watermark: int = -1
    diverging: tuple[int, int] | None = None
    snapshot: SnapshotId | None = None
    refusal: Refusal | None = None


class AnswerFetchSnapshot(Struct, frozen=True, kw_only=True):
    """Answer with the requested bytes of the snapshot, or with a refusal."""

    token: int
    epoch: int
    leader_id: int | None
    refusal: Refusal | None = None


class AnswerVoterChange(Struct, frozen=True, kw_only=True):
    """The answer to a request that changes the voters or the kraft.version."""

    token: int
    epoch: int
    leader_id: int | None
    refusal: Refusal | None = None
    message: str | None = None


VoterRequest = SendVersionsQuery | SendUpdateVoter | SendAddVoter | SendRemoveVoter
"""A request that belongs to a change of the voters."""

Request = SendVote | SendBeginQuorumEpoch | SendEndQuorumEpoch | SendFetch | SendFetchSnapshot | VoterRequest
"""A request to another node."""

Answer = AnswerVote | AnswerEpochChange | AnswerFetch | AnswerFetchSnapshot | AnswerVoterChange
"""The answer to a request of another node, which the shell finds by its token."""

Send = Request | Answer


class RoleChange(Struct, frozen=True, kw_only=True):
    """The node's role in the quorum changed. The controller runs on this node while ``leading`` is set."""

    role: str
    epoch: int
    leader_id: int | None
    leading: bool
    epoch_start_offset: int = -1


class Effects(Struct, frozen=True, kw_only=True):
    """First ``persist``, then ``send``. ``commit_through`` is a new high watermark, ``role`` the last new role."""

    persist: Persist = Persist()
    send: tuple[Send, ...] = ()
    commit_through: int | None = None
    role: RoleChange | None = None
