"""The parts that both kinds of group membership share: settings, and the partitions that are assigned and revoked.

Only ``Ownership`` starts and ends the reading of a group's partitions. It calls the listener, and commits finished
offsets before a partition goes to another member.
"""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import TYPE_CHECKING, Final, Protocol

from msgspec import Struct

from ottla.client._consumer.fetcher import LOOKED_UP_MAX, Fetcher
from ottla.client._consumer.offset_lookup import OffsetAndMetadata
from ottla.client._consumer.positions import Reading
from ottla.client._errors import KafkaTimeoutError
from ottla.client._group.assignors import Assignor
from ottla.model import TopicPartition
from ottla.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from ottla.client._group.commits import Commits, ConsumerGroupMetadata

logger: Final = logging.getLogger("ottla.client")


LOOK_UP_SECONDS: Final = 0.1
"""How long to wait for offsets that were requested before it was certain that they are needed."""
CLOSING_SECONDS: Final = 2.0
"""How long a consumer that is being closed tries to reach a lost coordinator, for a commit and for leaving."""
FATAL: Final = frozenset(
    (
        ErrorCode.FENCED_INSTANCE_ID,
        ErrorCode.UNRELEASED_INSTANCE_ID,
        ErrorCode.INCONSISTENT_GROUP_PROTOCOL,
        ErrorCode.INVALID_SESSION_TIMEOUT,
        ErrorCode.INVALID_GROUP_ID,
        ErrorCode.INVALID_REQUEST,
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
        ErrorCode.GROUP_MAX_SIZE_REACHED,
        ErrorCode.UNSUPPORTED_ASSIGNOR,
        ErrorCode.UNSUPPORTED_VERSION,
        ErrorCode.INVALID_REGULAR_EXPRESSION,
    )
)


def log_failure(group_id: str, action: str, error: Exception) -> None:
    """Log a failure after which the operation is repeated. A lost connection was logged already
    (``client/_cluster/outage_log``), so it is logged for debugging only.
    """
    logged = isinstance(error, ConnectionError | KafkaTimeoutError)
    logger.log(logging.DEBUG if logged else logging.INFO, "group %s: %s: %s", group_id, action, error)


class RebalanceListener:
    """The calls for a rebalance. Derive a class and override the methods you need, as functions or as coroutines.

    ``on_revoked`` is called while the partitions still belong to this consumer: finish the work and commit there. If
    the partitions have been lost already, ``on_lost`` is called instead. All calls of one rebalance together may take
    ``max_poll_interval_ms``.
    """

    def on_assigned(self, partitions: Collection[TopicPartition]) -> Awaitable[None] | None:
        """React to partitions that were added."""

    def on_revoked(self, partitions: Collection[TopicPartition]) -> Awaitable[None] | None:
        """React to partitions that are about to be taken away."""

    def on_lost(self, partitions: Collection[TopicPartition]) -> Awaitable[None] | None:
        """React to partitions that belong to other members already. Calls ``on_revoked`` unless it is overridden."""
        return self.on_revoked(partitions)


class GroupSettings(Struct, frozen=True, kw_only=True):
    """The settings of a membership. Times are in seconds."""

    group_id: str
    instance_id: str | None
    session_seconds: float
    heartbeat_seconds: float
    rebalance_seconds: float
    assignors: tuple[Assignor, ...]
    remote_assignor: str | None = None
    rack: str = ""
    auto_commit: bool = True
    api_seconds: float = 60.0


def group_settings(
    member: tuple[str, str | None, str],
    assignors: tuple[tuple[Assignor, ...], str | None],
    times_ms: tuple[float, float, float, float],
    *,
    auto_commit: bool,
) -> GroupSettings:
    """Make the settings. ``member``: group, instance id, rack; ``assignors``: those of the client, and the one of the
    broker; ``times_ms``: session, heartbeat, poll, API.
    """
    (group_id, instance_id, rack), (own, remote) = member, assignors
    session, heartbeat, poll, api = (time_ms / 1000 for time_ms in times_ms)
    return GroupSettings(
        group_id=group_id,
        instance_id=instance_id,
        session_seconds=session,
        heartbeat_seconds=min(heartbeat, session / 3),
        rebalance_seconds=poll,
        assignors=own,
        remote_assignor=remote,
        rack=rack,
        auto_commit=auto_commit,
        api_seconds=api,
    )


class Activity(Protocol):
    """Tells whether the application still asks for records."""

    def idle_seconds(self) -> float:
        """Return the seconds since the application last asked for records."""

    async def wait_active(self) -> None:
        """Wait until the application asks for records."""


class Membership(Protocol):
    """The membership of a consumer in a group."""

    confirmed_at: float
    """When the last request that renewed the session was sent, by ``time.monotonic``; -inf without a session."""

    @property
    def identity(self) -> "ConsumerGroupMetadata": ...

    async def run(self) -> None:
        """Join, stay in the group and follow its rebalances until ``stop``. Raises ``KafkaError`` if that cannot
        continue.
        """

    def subscription_changed(self) -> None:
        """React to topics or partitions that were created or deleted."""

    def rejoin(self) -> None:
        """Join again, which triggers a rebalance. Raises ``RuntimeError`` if the broker assigns the partitions."""

    def stop(self) -> None: ...

    async def leave(self, seconds: float) -> None:
        """Leave the group, so that the other members need not wait until the session expires."""


class _EarlyRequests(Struct):
    """Requests for the first offsets of partitions that the group may assign to this consumer.

    ``committed`` gives the committed offsets (``None`` if the request failed), ``looking`` the start or end of the logs
    (if one broker leads all partitions).
    """

    partitions: frozenset[TopicPartition]
    committed: "asyncio.Task[dict[TopicPartition, OffsetAndMetadata | None] | None]"
    looking: "asyncio.Task[dict[TopicPartition, tuple[int, int]]] | None"


class Ownership:
    """The partitions that the group has assigned to this consumer."""

    def __init__(
        self,
        fetcher: Fetcher,
        settings: GroupSettings,
        *,
        listener: RebalanceListener,
        settle: Callable[[], None],
        reset_timestamp: Callable[[], int | None],
    ) -> None:
        self._fetcher = fetcher
        self._settings = settings
        self._listener = listener
        self._settle = settle
        self._reset_timestamp = reset_timestamp
        self.commits: Commits
        self._early: _EarlyRequests | None = None
        self.closing = False
        """True while the consumer is being closed: it waits only briefly for a lost coordinator."""

    @property
    def partitions(self) -> frozenset[TopicPartition]:
        return self._fetcher.readings.partitions()

    def request_early(self, partitions: Collection[TopicPartition], group: asyncio.TaskGroup) -> None:
        """Request the first offsets of these partitions in tasks of ``group``, behind the request that may assign them.

        The offsets are valid for the partitions that the answer to that request assigns. Before the next such request,
        call ``forget``.
        """
        self.forget()
        if partitions and len(partitions) <= LOOKED_UP_MAX:
            committed = group.create_task(self._committed(partitions), name="group offsets")
            # Only with a single leader: otherwise we might query brokers that lead none of our partitions.
            looking = self._fetcher.look_up(partitions) if self._fetcher.has_only_leader(partitions) else None
            self._early = _EarlyRequests(frozenset(partitions), committed, looking)

    def forget(self) -> None:
        """Discard the requested offsets: they may have changed."""
        early, self._early = self._early, None
        if early is not None:
            for asked in (early.looking, early.committed):
                if asked is not None:
                    asked.cancel()

    async def take(self, partitions: Collection[TopicPartition]) -> None:
        """Read these partitions too, from the group's committed offsets."""
        new = sorted(set(partitions) - self.partitions)
        self._fetcher.expect(new)
        early: _EarlyRequests | None = None
        if new and self._early is not None and self._early.partitions.issuperset(new):
            early, self._early = self._early, None
        # Send both requests at once, since a new group has no committed offsets.
        looking = (early and early.looking) or self._fetcher.look_up(new)
        try:
            committed = None if early is None else await _answer_soon(early.committed)
            if committed is None:
                committed = await self.commits.committed(new, self._settings.api_seconds)
            found: Mapping[TopicPartition, tuple[int, int]] = {}
            if any(committed[partition] is None for partition in new):
                found = await _answer_soon(looking) or {}
        finally:
            looking.cancel()
        for partition in new:
            self._fetcher.readings.put(self._begin(partition, committed[partition], found.get(partition)))
        try:
            await self._tell(self._listener.on_assigned, partitions)
        finally:
            self._fetcher.changed()

    async def give_up(self, partitions: Collection[TopicPartition], *, lost: bool = False) -> None:
        """Stop reading these partitions. Unless they are ``lost`` already, commit their finished offsets first."""
        going = self.partitions & frozenset(partitions)
        if not going:
            return
        # The offsets committed now are those for the next owner, which may be this consumer again.
        self.forget()
        self._settle()
        for partition in going:
            reading = self._fetcher.readings.get(partition)
            if reading is not None:
                held = reading.renewed()
                held.paused = True
                self._fetcher.readings.put(held)
        self._fetcher.changed()
        try:
            if lost:
                await self._tell(self._listener.on_lost, going)
            else:
                if self._settings.auto_commit:
                    await self._commit(going)
                await self._tell(self._listener.on_revoked, going)
        finally:
            self._fetcher.readings.drop(going)
            self._fetcher.changed()

    async def _committed(
        self, partitions: Collection[TopicPartition]
    ) -> "dict[TopicPartition, OffsetAndMetadata | None] | None":
        try:
            # This request uses the connection of the join. A shorter deadline would end the join as well.
            seconds = max(self._settings.api_seconds, self._settings.session_seconds)
            return await self.commits.committed(partitions, seconds)
        except ConnectionError, KafkaError:
            return None

    def _begin(
        self, partition: TopicPartition, committed: OffsetAndMetadata | None, found: tuple[int, int] | None
    ) -> Reading:
        if committed is not None:
            return Reading(partition, committed.offset, epoch=committed.leader_epoch)
        if found is not None and found[0] >= 0:
            return Reading(partition, found[0], epoch=found[1])
        reading = Reading(partition)
        reading.reset_to = self._reset_timestamp()
        return reading

    async def _commit(self, partitions: Iterable[TopicPartition]) -> None:
        finished = self._fetcher.readings.finished()
        offsets = {
            partition: OffsetAndMetadata(offset=finished[partition][0], leader_epoch=finished[partition][1])
            for partition in partitions
            if partition in finished and not self._fetcher.topic_was_recreated(partition)
        }
        try:
            await self.commits.commit(
                offsets,
                min(self._settings.api_seconds, self._settings.rebalance_seconds / 2),
                lost_seconds=CLOSING_SECONDS if self.closing else math.inf,
            )
        except (ConnectionError, KafkaError) as error:
            logger.warning("group %s: commit before giving up partitions: %s", self._settings.group_id, error)

    async def _tell(
        self,
        method: Callable[[Collection[TopicPartition]], Awaitable[None] | None],
        partitions: Collection[TopicPartition],
    ) -> None:
        """Call the listener. Exceptions of the listener are raised in the application's next call for records."""
        try:
            outcome = method(frozenset(partitions))
            if outcome is not None:
                async with asyncio.timeout(self._settings.rebalance_seconds):
                    await outcome
        except Exception as error:
            self._fetcher.fail(error)


async def _answer_soon[AnswerT](asked: "asyncio.Task[AnswerT]") -> AnswerT | None:
    """Return the answer, or ``None`` after ``LOOK_UP_SECONDS``. It may be delayed by something that does not concern
    this consumer, such as open transactions of others.
    """
    try:
        if not asked.done():
            await asyncio.wait((asked,), timeout=LOOK_UP_SECONDS)
        return asked.result() if asked.done() else None
    finally:
        asked.cancel()
