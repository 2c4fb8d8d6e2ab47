"""The consumer's work for its group: joining, automatic commits, leaving.

Only consumers with a group load this module.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import AsyncExitStack
from math import inf
from time import monotonic
from typing import Any

from ottla.client._cluster.cluster import Cluster
from ottla.client._consumer.delivered_records import DeliveredRecords
from ottla.client._consumer.fetcher import Fetcher
from ottla.client._consumer.offset_lookup import OffsetAndMetadata
from ottla.client._consumer.positions import UNKNOWN
from ottla.client._consumer.subscription import Subscription
from ottla.client._errors import KafkaTimeoutError
from ottla.client._group.assignment import GroupSettings, Membership, Ownership, RebalanceListener, logger
from ottla.client._group.commits import Commits, ConsumerGroupMetadata
from ottla.client._group.coordinator import GroupCoordinator
from ottla.model import TopicPartition
from ottla.runtime.futures import wait_for
from ottla.wire.errors import KafkaError


class ConsumerCoordinator:
    """Commits offsets for a group. If the consumer subscribes to topics, it is also a member of the group."""

    def __init__(
        self,
        cluster: Cluster,
        reading: tuple[Fetcher, DeliveredRecords],
        settings: GroupSettings,
        subscription: Subscription,
        *,
        listener: RebalanceListener,
        reset_timestamp: Callable[[], int | None],
        next_protocol: bool,
        commit_seconds: float,
        stored: Callable[[Mapping[TopicPartition, OffsetAndMetadata]], None],
    ) -> None:
        """``stored`` is called with the offsets that the coordinator has stored."""
        self._cluster = cluster
        self._fetcher, self._delivered = reading
        self._settings = settings
        self._subscription = subscription
        self._next_protocol = next_protocol
        self._commit_seconds = commit_seconds
        self._stored = stored
        self._closing, self._topics_known = asyncio.Event(), asyncio.Event()
        self.committed: dict[TopicPartition, int] = {}
        """The offsets that the coordinator has stored."""
        self._commit_task: asyncio.Task[None] | None = None
        self._member_task: asyncio.Task[None] | None = None
        self._membership: Membership | None = None
        coordinator = GroupCoordinator(cluster, settings.group_id, waits=not next_protocol)
        stable = self._fetcher.settings.read_committed
        self.commits = Commits(cluster, coordinator, self.identity, require_stable=stable, committed=self._remember)
        self._coordinator = coordinator
        self._ownership = Ownership(
            self._fetcher, settings, listener=listener, settle=self._delivered.settle, reset_timestamp=reset_timestamp
        )
        self._ownership.commits = self.commits
        if subscription:
            self._membership = self._make_membership()
            subscription.changed = self._membership.subscription_changed

    @property
    def subscribes(self) -> bool:
        """True if the group assigns the partitions."""
        return self._membership is not None

    def seconds_since_heartbeat(self) -> float:
        return inf if self._membership is None else monotonic() - self._membership.confirmed_at

    def identity(self) -> ConsumerGroupMetadata:
        """Return this consumer's membership in the group."""
        if self._membership is not None:
            return self._membership.identity
        return ConsumerGroupMetadata(group_id=self._settings.group_id)

    def rejoin(self) -> None:
        assert self._membership is not None
        self._membership.rejoin()

    def join_when_connected(self, group: asyncio.TaskGroup, stack: AsyncExitStack) -> None:
        """Join as soon as there is a connection to a broker, while metadata is requested."""
        membership = self._membership
        if membership is None:
            return

        def connected() -> None:
            reaching = group.create_task(self._reach(), name="consumer connections")
            self._member_task = group.create_task(self._be_member(membership), name="consumer group")
            for task in (reaching, self._member_task):
                stack.callback(task.cancel)

        self._cluster.first_connected = connected

    async def start(self, group: asyncio.TaskGroup) -> None:
        """Continue to join now that there is metadata, and begin to commit automatically."""
        if self._membership is not None:
            if self._subscription.pattern is not None or self._subscription.missing():
                await self._subscription.refresh()
            self._topics_known.set()
            self._fetcher.refreshed = self._subscription.refresh
            group.create_task(self._subscription.watch_missing(self._closing), name="consumer topics")
        if self._settings.auto_commit:
            self._commit_task = group.create_task(self._commit_regularly(), name="consumer commits")

    async def commit_finished(self) -> None:
        """Commit the offsets that were finished since the last commit. Failures are logged; the next commit includes
        these offsets.
        """
        if self._membership is not None and self._membership.identity.generation_id < 0:
            return
        try:
            await self.commits.commit(self._uncommitted(), self._settings.api_seconds)
        except (ConnectionError, KafkaError) as error:
            logger.warning("automatic commit: %s", error)

    def stop(self) -> None:
        """End the tasks that wait for their next run."""
        self._closing.set()
        self._subscription.wake.set()

    async def leave(self, seconds: float) -> None:
        """Commit the finished offsets, give the partitions back and leave the group. Each request may take
        ``seconds``.
        """
        if self._commit_task is not None:
            # The task may be waiting for a broker. Its offsets are older than those that are committed now.
            await _ended(self._commit_task)
        membership, member_task = self._membership, self._member_task
        if membership is None or member_task is None:
            await self._commit_last(seconds)
            return
        membership.stop()
        await _ended(member_task)
        lost = membership.identity.generation_id < 0
        answers = lost or await self._commit_last(seconds)
        try:
            await self._ownership.give_up(self._ownership.partitions, lost=lost)
        finally:
            if answers:
                await membership.leave(seconds)

    async def _reach(self) -> None:
        """Connect to the brokers that will be needed: to the coordinator, and, while it handles the join, to the leader
        of the topics.
        """
        await self._coordinator.reach()
        await self._topics_known.wait()
        self._fetcher.expect_only_leader(self._subscription.names)

    def _make_membership(self) -> Membership:
        cluster, coordinator, subscription = self._cluster, self._coordinator, self._subscription
        if self._next_protocol:
            from ottla.client._group.kip848_member import Kip848Membership  # noqa: PLC0415 - only for the newer protocol

            return Kip848Membership(
                cluster,
                coordinator,
                self._ownership,
                self._settings,
                topics=subscription.topics,
                pattern=lambda: None if subscription.pattern is None else subscription.pattern.pattern,
                activity=self._delivered,
            )
        from ottla.client._group.classic_member import ClassicMembership  # noqa: PLC0415

        return ClassicMembership(
            cluster, coordinator, self._ownership, self._settings, topics=subscription.topics, activity=self._delivered
        )

    async def _be_member(self, membership: Membership) -> None:
        """Run the membership. An error that ends it also ends the reading; the next call for records raises it."""
        await self._topics_known.wait()
        try:
            await membership.run()
        except* (KafkaError, ConnectionError, ValueError) as group:
            self._fetcher.fail(_first(group), permanent=True)

    async def _commit_regularly(self) -> None:
        while not self._closing.is_set():
            await wait_for(self._closing, self._commit_seconds)
            if not self._closing.is_set():
                await self.commit_finished()

    async def _commit_last(self, seconds: float) -> bool:
        """Commit the finished offsets if commits are automatic. Return False if the coordinator does not answer."""
        if not self._settings.auto_commit:
            return True
        offsets = self._uncommitted()
        for reading in self._fetcher.readings.all():
            # Giving up the partitions must not commit these offsets again.
            reading.finished = reading.stored = UNKNOWN
        try:
            await self.commits.commit(offsets, seconds)
        except (ConnectionError, KafkaError) as error:
            what = ", ".join(f"{partition} at {commit.offset}" for partition, commit in sorted(offsets.items()))
            logger.warning(
                "closing a consumer of group %s: not committed: %s (%s)", self._settings.group_id, what, error
            )
            return not isinstance(error, ConnectionError | KafkaTimeoutError)
        return True

    def _uncommitted(self) -> dict[TopicPartition, OffsetAndMetadata]:
        """Return the offsets that were finished since the last commit."""
        self._delivered.settle()
        return {
            partition: OffsetAndMetadata(offset=offset, leader_epoch=epoch)
            for partition, (offset, epoch) in self._fetcher.readings.finished().items()
            if self.committed.get(partition) != offset and not self._fetcher.topic_was_recreated(partition)
        }

    def _remember(self, offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        self.committed |= {partition: commit.offset for partition, commit in offsets.items()}
        self._stored(offsets)


def _first(group: BaseExceptionGroup[Any]) -> Exception:
    error: Any = group
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    assert isinstance(error, Exception)
    return error


async def _ended(task: asyncio.Task[None]) -> None:
    task.cancel()
    await asyncio.wait((task,))
