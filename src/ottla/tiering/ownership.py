"""The rules by which one history of a cluster owns its objects in the bucket.

A copy of a data directory has the ids of the original, so no id tells them apart. Their futures do:

1. Before a broker changes the bucket, it commits a new *claim* to partition 0 of ``__remote_log_metadata``, and then
   writes the claim to the bucket. A crash in between leaves an older claim there, which the topic has too.
2. A claim in the bucket that the topic lacks is *foreign*: another history has gone on from a common state. This one
   then changes nothing, until an operator lets it take over.
3. A broker that starts could still be an exact copy of one that is running. Unless it knows that the writers of all
   claims have ended, it writes a *challenge*, which running brokers answer with new claims. Rule 2 judges the answer.
4. Brokers see the same bucket if each finds the claims of the others in it.

See docs/design/tiering-and-backup.md#bucket-ownership.
"""

from collections.abc import Collection, Mapping
from typing import Final, Literal, NamedTuple

from msgspec import Struct

from ottla.model import Uuid

DAMAGED: Final = "damaged"
"""Stands for the session of a claim that cannot be read."""
POLL_MS_MIN: Final = 200
POLL_MS_MAX: Final = 5000
POLLS_PER_ANSWER: Final = 6
ANSWER_MS_MIN: Final = 3000


class Claim(Struct, frozen=True, kw_only=True):
    """The claim number ``sequence`` of a broker's process, which has drawn the random id ``session``."""

    version: Literal[1] = 1
    session: str
    sequence: int
    node_id: int
    broker_epoch: int
    answer_ms: int
    """While the process runs, it answers a challenge within this time."""
    address: str
    written_ms: int
    """Like ``address``, only for messages."""


type Claims = Mapping[int, Claim]
"""The claims in the bucket, by the node id in their object's name."""

DAMAGED_CLAIM: Final = Claim(
    session=DAMAGED, sequence=0, node_id=-1, broker_epoch=-1, answer_ms=0, address="", written_ms=0
)


class ClaimLog:
    """The claims and takeovers of this history, as the metadata topic has them."""

    __slots__ = ("_sequences", "sessions", "takeover")

    def __init__(self) -> None:
        self._sequences: dict[str, int] = {}
        self.sessions: dict[int, str] = {}
        """The latest session of each node."""
        self.takeover = ""
        """The id of the latest takeover; empty if there was none."""

    def add(self, node_id: int, session: Uuid, sequence: int) -> None:
        name = str(session)
        if name not in self._sequences:
            self.sessions[node_id] = name
        self._sequences[name] = max(sequence, self._sequences.get(name, 0))

    def has(self, claim: Claim) -> bool:
        return claim.sequence <= self._sequences.get(claim.session, -1)

    def copy(self) -> "ClaimLog":
        other = ClaimLog()
        other._sequences = dict(self._sequences)
        other.sessions = dict(self.sessions)
        other.takeover = self.takeover
        return other


class Challenge(NamedTuple):
    """A challenge that was written at ``written_ms`` of a monotonic clock, when the metadata topic had ``log``."""

    log: ClaimLog
    written_ms: float

    def is_over(self, claims: Claims, now_ms: float) -> bool:
        """Return True if no copy of this history is running elsewhere. None of ``claims`` may be foreign.

        One answer is enough: it comes from a broker of this history, which has passed this test before.
        """
        is_answered = not all(map(self.log.has, claims.values()))
        answer_ms = max((claim.answer_ms for claim in claims.values()), default=0)
        return is_answered or now_ms - self.written_ms >= answer_ms


def foreign_claims(claims: Claims, log: ClaimLog) -> dict[int, Claim]:
    """Return the claims of other histories. ``log`` must have been read after ``claims``."""
    return {node_id: claim for node_id, claim in sorted(claims.items()) if not log.has(claim)}


def needs_challenge(claims: Claims, *, registered: Collection[int], session: str, ended_epoch: int) -> bool:
    """Return True if the writer of a claim may be running, perhaps on the original of this data directory.

    ``ended_epoch`` is the broker epoch of the process that has last closed this directory, or -1. A broker epoch is an
    offset in the cluster's metadata, so no two brokers have the same.
    """
    return any(
        claim.node_id in registered and claim.session != session and claim.broker_epoch != ended_epoch
        for claim in claims.values()
    )


def unseen_brokers(claims: Claims, log: ClaimLog, peers: Collection[int]) -> list[int]:
    """Return the ``peers`` that have not written a claim of their latest session to this bucket."""
    return sorted(
        node_id for node_id in peers if node_id not in claims or claims[node_id].session != log.sessions.get(node_id)
    )


def poll_ms(interval_ms: int) -> int:
    """Return how often a broker with this ``remote.log.manager.task.interval.ms`` looks for a challenge."""
    return min(max(interval_ms, POLL_MS_MIN), POLL_MS_MAX)


def answer_ms(interval_ms: int) -> int:
    return max(ANSWER_MS_MIN, POLLS_PER_ANSWER * poll_ms(interval_ms))
