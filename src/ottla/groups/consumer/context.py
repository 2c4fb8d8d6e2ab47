"""The settings, topics, deadlines and random generator that the classes for consumer groups share."""

from ottla.groups.classic.rebalance import DeadlineKey, Purpose
from ottla.groups.consumer.topics import Topics
from ottla.groups.deadlines import Deadlines
from ottla.groups.kinds import ShardContext
from ottla.groups.settings import ConsumerGroupSettings, ConsumerGroupTimes, GroupSettings
from ottla.model import Uuid


class ConsumerContext:
    """One object per shard."""

    __slots__ = ("deadlines", "shard")

    def __init__(self, shard: ShardContext, deadlines: Deadlines[DeadlineKey]) -> None:
        self.shard = shard
        self.deadlines = deadlines

    @property
    def settings(self) -> GroupSettings:
        return self.shard.settings

    @property
    def topics(self) -> Topics:
        return self.shard.topics

    @property
    def consumer(self) -> ConsumerGroupSettings:
        return self.shard.settings.consumer

    def times_of(self, group_id: str) -> ConsumerGroupTimes:
        return self.settings.consumer.times_of(group_id)

    def new_member_id(self) -> str:
        return str(Uuid.random(self.shard.random))

    # -- deadlines of members

    def extend_session(self, group_id: str, member_id: str, now_ms: int, timeout_ms: int | None = None) -> None:
        """Extend a member's session. ``timeout_ms`` is the session timeout of a classic member."""
        if timeout_ms is None:
            timeout_ms = self.times_of(group_id).session_timeout_ms
        self.deadlines.schedule(DeadlineKey(Purpose.CONSUMER_SESSION, group_id, member_id), now_ms + timeout_ms)

    def await_revocation(self, group_id: str, member_id: str, at_ms: int) -> None:
        self.deadlines.schedule(DeadlineKey(Purpose.CONSUMER_REVOCATION, group_id, member_id), at_ms)

    def await_join(self, group_id: str, member_id: str, at_ms: int) -> None:
        """Set the deadline for a classic member to join again. A second call does not extend it."""
        key = DeadlineKey(Purpose.CONSUMER_JOIN, group_id, member_id)
        if self.deadlines.at(key) is None:
            self.deadlines.schedule(key, at_ms)

    def await_sync(self, group_id: str, member_id: str, at_ms: int) -> None:
        self.deadlines.schedule(DeadlineKey(Purpose.CONSUMER_SYNC, group_id, member_id), at_ms)

    def cancel(self, purpose: Purpose, group_id: str, member_id: str = "") -> None:
        self.deadlines.cancel(DeadlineKey(purpose, group_id, member_id))

    def forget_member(self, group_id: str, member_id: str) -> None:
        """Cancel all deadlines of a removed member."""
        for purpose in (
            Purpose.CONSUMER_SESSION,
            Purpose.CONSUMER_REVOCATION,
            Purpose.CONSUMER_JOIN,
            Purpose.CONSUMER_SYNC,
        ):
            self.cancel(purpose, group_id, member_id)
