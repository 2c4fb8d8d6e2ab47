"""Share sessions: the partitions that a member fetches from one broker, and the epoch that orders its requests.

Unlike a fetch session, a share session is never evicted, because its end releases the member's records.
"""

from collections.abc import Iterable
from enum import Enum, auto
from typing import Final, NamedTuple

from ottla.shares.delivery.fair_share import Pace
from ottla.shares.state import SharePartitionKey
from ottla.wire.errors import ErrorCode, KafkaError

INITIAL_EPOCH: Final = 0
FINAL_EPOCH: Final = -1
EPOCH_MAX: Final = 2**31 - 1
MEMBER_ID_LENGTH_MAX: Final = 36
PARTITIONS_MAX: Final = 50_000
"""A session also keeps partitions that this broker does not know yet, so the cluster's size does not bound it."""


class Member(NamedTuple):
    group_id: str
    member_id: str


class SessionEnd(Enum):
    """Why a session has ended, which decides if that counts as a delivery of the member's records."""

    CLOSED = auto()
    """By the member's final request."""
    LOST = auto()
    """By the end of its connection, as in a crash."""
    DISMISSED = auto()
    """By the broker, such as for its own stop."""


def member_of(group_id: str | None, member_id: str | None) -> Member:
    """Return the sender of a request. Raises ``KafkaError(INVALID_REQUEST)``."""
    if group_id is None:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "The group id is missing.")
    if not member_id or len(member_id) > MEMBER_ID_LENGTH_MAX:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"A member id has 1 to {MEMBER_ID_LENGTH_MAX} characters.")
    return Member(group_id, member_id)


class ShareSession:
    def __init__(self, member: Member) -> None:
        self.member = member
        self.next_epoch = 1
        self.is_open = True
        self.pace = Pace()
        self._partitions: dict[SharePartitionKey, None] = {}

    def update(
        self, requested: Iterable[SharePartitionKey], forgotten: Iterable[SharePartitionKey]
    ) -> list[SharePartitionKey]:
        """Add and remove partitions. Return the new ones. Raises ``KafkaError(INVALID_REQUEST)``."""
        added = [key for key in requested if key not in self._partitions]
        if len(self._partitions) + len(added) > PARTITIONS_MAX:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"A share session has at most {PARTITIONS_MAX} partitions.")
        self._partitions.update(dict.fromkeys(added))
        for key in forgotten:
            self._partitions.pop(key, None)
        return added

    def partitions(self) -> list[SharePartitionKey]:
        """Return the partitions in the order in which a fetch reads them."""
        return list(self._partitions)

    def record_served(self, key: SharePartitionKey) -> None:
        """Move a partition to the end of the order, so that its backlog does not starve the others."""
        if key in self._partitions:
            self._partitions[key] = self._partitions.pop(key)


class ShareSessions:
    """The sessions of one broker. The methods raise ``KafkaError``."""

    def __init__(self, size_max: int) -> None:
        self._size_max = size_max
        self._sessions: dict[Member, ShareSession] = {}

    def __len__(self) -> int:
        return len(self._sessions)

    def get(self, member: Member) -> ShareSession | None:
        return self._sessions.get(member)

    def open(self, member: Member) -> ShareSession:
        """Begin a session for a member that has none."""
        assert member not in self._sessions
        if len(self._sessions) >= self._size_max:
            raise KafkaError(
                ErrorCode.SHARE_SESSION_LIMIT_REACHED,
                f"The broker has group.share.max.share.sessions={self._size_max}.",
            )
        session = self._sessions[member] = ShareSession(member)
        return session

    def resume(self, member: Member, epoch: int) -> ShareSession:
        """Return the session that a request continues or ends, and count the request."""
        if epoch == INITIAL_EPOCH:
            raise KafkaError(ErrorCode.INVALID_SHARE_SESSION_EPOCH, "Only a fetch can open a share session.")
        session = self._sessions.get(member)
        if session is None:
            raise KafkaError(ErrorCode.SHARE_SESSION_NOT_FOUND)
        if epoch not in (session.next_epoch, FINAL_EPOCH):
            raise KafkaError(ErrorCode.INVALID_SHARE_SESSION_EPOCH, f"The next epoch is {session.next_epoch}.")
        session.next_epoch = session.next_epoch % EPOCH_MAX + 1
        return session

    def close(self, session: ShareSession) -> None:
        session.is_open = False
        del self._sessions[session.member]
