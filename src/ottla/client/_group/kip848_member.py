"""Membership in a group of the newer protocol (KIP-848): one heartbeat request carries all data, and the broker
assigns.

There are two loops. The heartbeat sends the partitions that this member owns, and receives the target assignment. The
reconciliation turns one into the other, with the calls of the listener and the commits that this needs, while
heartbeats continue. Partitions are reported as owned only when the target is reached.
"""

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable
from math import inf
from typing import Final

from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.retry import request_backoff
from ottla.client._errors import error_of
from ottla.client._group.assignment import (
    CLOSING_SECONDS,
    FATAL,
    Activity,
    GroupSettings,
    Ownership,
    log_failure,
    logger,
)
from ottla.client._group.commits import ConsumerGroupMetadata
from ottla.client._group.coordinator import GroupCoordinator
from ottla.model import TopicPartition, Uuid
from ottla.runtime.futures import wait_for
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.consumer_group_heartbeat_request import ConsumerGroupHeartbeatRequest, TopicPartitions
from ottla.wire.messages.consumer_group_heartbeat_response import ConsumerGroupHeartbeatResponse

JOIN_EPOCH: Final = 0
LEAVE_EPOCH: Final = -1
LEAVE_FOR_A_WHILE_EPOCH: Final = -2
"""The epoch with which a static member leaves if it will come back."""
SOON_SECONDS: Final = 0.002
PATTERN_VERSION: Final = 1
"""From this version on, the heartbeat can contain a regular expression."""

Target = frozenset[tuple[Uuid, int]]


class Kip848Membership:
    """A member of a group whose broker assigns. ``pattern`` returns a regular expression in the broker's syntax (RE2),
    or ``None``.
    """

    def __init__(
        self,
        cluster: Cluster,
        coordinator: GroupCoordinator,
        ownership: Ownership,
        settings: GroupSettings,
        *,
        topics: Callable[[], frozenset[str]],
        pattern: Callable[[], str | None],
        activity: Activity,
    ) -> None:
        self._cluster = cluster
        self._coordinator = coordinator
        self._ownership = ownership
        self._settings = settings
        self._topics = topics
        self._pattern = pattern
        self._activity = activity
        self.confirmed_at = -inf
        self._member_id = str(Uuid.random(cluster.rng))
        self._epoch = JOIN_EPOCH
        self._interval = settings.heartbeat_seconds
        self._reported: ConsumerGroupHeartbeatRequest | None = None
        """The subscription that the coordinator knows; ``None``: the next heartbeat must contain all fields."""
        self._reported_owned: Target | None = None
        self._target: Target | None = None
        self._reached: Target | None = None
        self._retarget = asyncio.Event()
        self._wake = asyncio.Event()
        self._lost = False
        self._expired = False
        self._stopping = False

    @property
    def identity(self) -> ConsumerGroupMetadata:
        return ConsumerGroupMetadata(
            group_id=self._settings.group_id,
            generation_id=self._epoch if self._epoch > 0 else -1,
            member_id=self._member_id,
            group_instance_id=self._settings.instance_id,
            by_epoch=True,
        )

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            reconciling = group.create_task(self._reconcile(), name="group reconciliation")
            backoff = request_backoff(self._cluster.rng, initial=0.05)
            while not self._stopping:
                # Clear the event before the heartbeat, not after the wait: an event set during a heartbeat causes the
                # next one, an event set before the first one does not.
                self._wake.clear()
                try:
                    await self._beat(group)
                    backoff.reset()
                except (ConnectionError, KafkaError) as error:
                    if isinstance(error, KafkaError) and error.code in FATAL:
                        reconciling.cancel()
                        raise
                    log_failure(self._settings.group_id, "heartbeat", error)
                    self._reported = None
                    await asyncio.sleep(backoff.next_seconds())
                    continue
                await wait_for(self._wake, self._interval)
            reconciling.cancel()

    def rejoin(self) -> None:
        raise RuntimeError("enforce_rebalance() requires group_protocol='classic'")

    def subscription_changed(self) -> None:
        self._wake.set()

    def stop(self) -> None:
        self._stopping = self._ownership.closing = True
        self._wake.set()

    async def leave(self, seconds: float) -> None:
        """Leave the group. Static members leave it only temporarily."""
        if self._epoch <= 0:
            return
        self._epoch = LEAVE_EPOCH if self._settings.instance_id is None else LEAVE_FOR_A_WHILE_EPOCH
        epoch, self._reported, self.confirmed_at = self._epoch, None, -inf
        request = ConsumerGroupHeartbeatRequest(
            group_id=self._settings.group_id,
            member_id=self._member_id,
            member_epoch=epoch,
            instance_id=self._settings.instance_id,
        )
        await self._coordinator.ask(
            ApiKey.CONSUMER_GROUP_HEARTBEAT,
            lambda _: request,
            code_of=_error_code,
            seconds=seconds,
            lost_seconds=CLOSING_SECONDS,
        )

    # Heartbeats

    async def _beat(self, group: asyncio.TaskGroup) -> None:
        if self._expired:
            await self._activity.wait_active()
            self._expired = False
        elif self._activity.idle_seconds() > self._settings.rebalance_seconds:
            await self._expire()
            return
        # A member that comes back first gives up its old partitions, and the offsets committed then count.
        joining = self._epoch == JOIN_EPOCH and not self._ownership.partitions
        sent: list[ConsumerGroupHeartbeatRequest] = []

        def request(version: int) -> ConsumerGroupHeartbeatRequest:
            if sent:
                # An earlier try may have reached the coordinator, or not.
                self._reported = None
            sent.append(self._request(version))
            return sent[-1]

        def request_early() -> None:
            if len(sent) == 1:
                self._ownership.request_early(self._cluster.partitions(self._topics()), group)

        sent_at = time.monotonic()
        response: ConsumerGroupHeartbeatResponse = await self._coordinator.ask(
            ApiKey.CONSUMER_GROUP_HEARTBEAT,
            request,
            code_of=_error_code,
            seconds=max(self._settings.session_seconds, self._interval),
            # Partitions that a join assigns at once belong to this member from then on, also for the request behind it.
            sent=request_early if joining else None,
        )
        code = ErrorCode.of(response.error_code)
        given = None if response.assignment is None else response.assignment.topic_partitions
        if not (joining and len(sent) == 1 and code is ErrorCode.NONE and given):
            self._ownership.forget()
        if code is ErrorCode.NONE:
            self.confirmed_at = sent_at
            self._heard(response)
        elif code in (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH):
            self._start_over(lost=True)
        else:
            raise error_of(code, response.error_message or f"group {self._settings.group_id!r}")

    def _request(self, version: int) -> ConsumerGroupHeartbeatRequest:
        """Return a heartbeat with the fields that changed since the last one, or with all fields if it is not certain
        what the coordinator knows.
        """
        settings = self._settings
        joining = self._epoch == JOIN_EPOCH
        full = joining or self._reported is None
        request = ConsumerGroupHeartbeatRequest(
            group_id=settings.group_id,
            member_id=self._member_id,
            member_epoch=self._epoch,
            instance_id=settings.instance_id,
        )
        # A broker without support for patterns gets the names that match in this client.
        names, pattern = sorted(self._topics()), self._pattern() if version >= PATTERN_VERSION else None
        if full:
            request.rack_id = settings.rack or None
            request.rebalance_timeout_ms = int(settings.rebalance_seconds * 1000)
            request.server_assignor = settings.remote_assignor
        reported = self._reported
        if pattern is not None:
            if full or reported is None or reported.subscribed_topic_regex != pattern:
                request.subscribed_topic_regex = pattern
                request.subscribed_topic_names = [] if not full else None
        elif full or reported is None or reported.subscribed_topic_names != names:
            request.subscribed_topic_names = names
        if joining:
            request.topic_partitions = []
        elif self._reached is not None and (full or self._reached != self._reported_owned):
            request.topic_partitions = _by_topic(self._reached)
        self._reported = ConsumerGroupHeartbeatRequest(
            subscribed_topic_names=None if pattern is not None else names, subscribed_topic_regex=pattern
        )
        if request.topic_partitions is not None and not joining:
            self._reported_owned = self._reached
        return request

    def _heard(self, response: ConsumerGroupHeartbeatResponse) -> None:
        self._member_id = response.member_id or self._member_id
        if self._epoch == JOIN_EPOCH:
            logger.info("group %s: joined with epoch %d", self._settings.group_id, response.member_epoch)
        self._epoch = response.member_epoch
        self._interval = response.heartbeat_interval_ms / 1000 or self._interval
        if response.assignment is not None:
            self._target = frozenset(
                (topic.topic_id, number)
                for topic in response.assignment.topic_partitions
                for number in topic.partitions
            )
            self._reached = None if self._target != self._reached else self._reached
            self._retarget.set()

    def _start_over(self, *, lost: bool) -> None:
        """Join again: the group no longer knows this member, and its partitions are lost."""
        self._epoch, self.confirmed_at = JOIN_EPOCH, -inf
        self._reported = self._reported_owned = self._target = self._reached = None
        self._lost = lost
        self._retarget.set()
        self._wake.set()

    async def _expire(self) -> None:
        """Leave the group because the application has not asked for records in time, so that other members can
        continue.
        """
        logger.warning(
            "group %s: no poll for more than max_poll_interval_ms (%d): leaving the group until the next poll",
            self._settings.group_id,
            self._settings.rebalance_seconds * 1000,
        )
        try:
            await self.leave(self._interval)
        finally:
            self._expired = True
            self._start_over(lost=True)

    # Reconciliation

    async def _reconcile(self) -> None:
        backoff = request_backoff(self._cluster.rng, initial=0.05)
        while True:
            await self._retarget.wait()
            self._retarget.clear()
            if self._lost:
                self._lost = False
                await self._ownership.give_up(self._ownership.partitions, lost=True)
            target = self._target
            if target is None:
                continue
            try:
                complete = await self._reach(target)
                backoff.reset()
            except (ConnectionError, KafkaError) as error:
                log_failure(self._settings.group_id, "taking over partitions", error)
                complete = False
            if complete and target == self._target:
                self._reached = target
                # Another member may wait for partitions that were given up, so report that at once. No member waits for
                # the report of added partitions, so reading them begins first.
                gave_up = self._reported_owned is not None and not self._reported_owned <= target
                asyncio.get_running_loop().call_later(0 if gave_up else SOON_SECONDS, self._wake.set)
            elif not complete:
                await asyncio.sleep(backoff.next_seconds())
                self._retarget.set()

    async def _reach(self, target: Target) -> bool:
        """Give up partitions and add others. Return True if the target is reached. Topics that no longer exist are left
        out.
        """
        unknown = {topic_id for topic_id, _ in target if self._cluster.topic_by_id(topic_id) is None}
        if unknown:
            await self._cluster.refresh(None if self._pattern() is not None else self._topics())
        names = {topic_id: self._cluster.topic_by_id(topic_id) for topic_id, _ in target}
        wanted = {
            TopicPartition(topic.name, number) for topic_id, number in target if (topic := names[topic_id]) is not None
        }
        owned = self._ownership.partitions
        await self._ownership.give_up(owned - wanted)
        await self._ownership.take(wanted - owned)
        return None not in names.values()


def _by_topic(target: Target) -> list[TopicPartitions]:
    numbers: defaultdict[Uuid, list[int]] = defaultdict(list)
    for topic_id, number in sorted(target):
        numbers[topic_id].append(number)
    return [TopicPartitions(topic_id=topic_id, partitions=partitions) for topic_id, partitions in numbers.items()]


def _error_code(response: ConsumerGroupHeartbeatResponse) -> int:
    return response.error_code
