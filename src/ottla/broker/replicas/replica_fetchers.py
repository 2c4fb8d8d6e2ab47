"""Copy the logs of the partitions that other brokers lead: one fetch loop for each leader.

A loop sends one Fetch after the other, with a fetch session (KIP-227), and gives each answer to the ``Follower`` of the
partition. The offset of a follower's fetch tells the leader that all records below are stored here. So with
``ottla.flush=always``, the loop waits until the records of an answer are flushed before it sends the next fetch.

After an error of one partition, the loop leaves the partition out for a while: 20 ms at first, later up to
``replica.fetch.backoff.ms``. Most errors only mean that one of the two brokers has older metadata. After
FENCED_LEADER_EPOCH the partition waits for newer metadata instead. Throttled partitions that are not in sync are left
out while the quota is used up.

A follower whose disk is full keeps fetching, and discards the records: it frees space by following the start of the
leader's log, and DeleteRecords waits for that.

The leader must serve Fetch 15 or later, as Apache Kafka does since 3.5.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import groupby
from typing import cast

from msgspec import Struct

from ottla.broker.cluster.node_connections import Address, NodeConnections
from ottla.broker.replicas.follower_log import Follower, LeaderEnds
from ottla.broker.replicas.hosted_partitions import Assignment, Partitions
from ottla.broker.replicas.throttles import ReplicationThrottles
from ottla.config.broker import ReplicationConfig
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import ClusterImage, PartitionImage
from ottla.model import TopicPartition
from ottla.model.backoff import backoff_delay
from ottla.net.peer import PeerLost
from ottla.replication.follower_session import FollowerSession, Key, SessionRequest
from ottla.runtime.clock import Clock
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, ReplicaState
from ottla.wire.messages.fetch_response import FetchResponse, PartitionData
from ottla.wire.messages.list_offsets_request import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic

log = get_logger(__name__)

FIRST_PAUSE_SECONDS = 0.02
FAILURES_REPORTED = 5
"""The first errors of a partition are usual after a change of its leader. This one is reported as a warning."""
THROTTLED_SECONDS = 0.5
"""The pause of a throttled partition, after which the quota is looked at again."""
FULL_SECONDS = 1.0
"""The pause of a partition whose records have no room."""
LATEST, EARLIEST = -1, -2
"""The timestamps that stand for the two ends of a log in ListOffsets."""

SkipTiered = Callable[[Follower], None]
"""Begins to move a follower's log to the leader's local tail (KIP-405), unless that is in progress."""


class ReplicaFetchers:
    """All fetch loops of this broker. Use it on one event loop."""

    def __init__(
        self,
        *,
        node_id: int,
        partitions: Partitions,
        connections: NodeConnections,
        listener_name: str,
        broker_epoch: Callable[[], int],
        config: ReplicationConfig,
        throttles: ReplicationThrottles,
        clock: Clock,
        skip_tiered: SkipTiered | None = None,
    ) -> None:
        """``connections``: used for nothing else, because a fetch waits at the leader. ``listener_name``: the listener
        for other brokers."""
        self.node_id = node_id
        self.connections = connections
        self.broker_epoch = broker_epoch
        self.config = config
        self.throttles = throttles
        self.clock = clock
        self.skip_tiered = skip_tiered
        self._partitions = partitions
        self._listener_name = listener_name
        self._image = partitions.image
        self._loops: dict[int, LeaderLoop] = {}
        """The loops by the node id of the leader."""
        self._leaders: dict[Key, int] = {}
        """The leader of each partition that is copied."""
        self._supervisor: Supervisor | None = None
        partitions.on_late_assignment = self._follow_late

    def __len__(self) -> int:
        return len(self._leaders)

    def start(self, supervisor: Supervisor) -> None:
        """Begin to fetch."""
        self._supervisor = supervisor
        for leader in self._loops.values():
            leader.start(supervisor)

    async def stop(self) -> None:
        """End all fetches and close the connections."""
        self._supervisor = None
        loops, self._loops = self._loops, {}
        self._leaders.clear()
        for leader in loops.values():
            await leader.stop()
        self.connections.close()

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        """Apply a new image. Call ``Partitions.on_image`` before."""
        for broker_id in delta.changed_brokers:
            self._disconnect_if_restarted(broker_id, image)
        self._image = image
        for topic in delta.deleted_topics.values():
            for index in range(len(topic.partitions)):
                self._unfollow((topic.topic_id, index))
        for topic_delta, index, before, now in delta.changed_partitions():
            key = topic_delta.topic_id, index
            if not self._follows(now) or self._partitions.is_in_backlog(TopicPartition(topic_delta.name, index)):
                self._unfollow(key)
            elif key not in self._leaders or before is None or before.leader_epoch != now.leader_epoch:
                self._unfollow(key)
                self._follow(key, topic_delta.name, now)

    def report_room(self) -> None:
        """Tell the leaders with the next fetches which followers have room."""
        for leader in self._loops.values():
            leader.renew_positions()

    def may_copy(self, follower: Follower, records: memoryview | bytes) -> bool:
        """Return False if the reserve of the follower's disk forbids it to append ``records``."""
        if follower.has_room:
            return True
        partition = follower.partition
        image = self._image.partition(*partition.topic_partition)
        if image is None:
            return False
        min_isr = min(partition.log.config.min_insync_replicas, len(image.replicas))
        is_needed = self.node_id in image.isr or len(image.isr) < min_isr
        return partition.admission.may_copy_without_room(partition.log, records, is_needed=is_needed)

    def _follows(self, image: PartitionImage) -> bool:
        return self.node_id in image.replicas and image.leader >= 0 and image.leader != self.node_id

    def _follow_late(self, partition: TopicPartition, assignment: Assignment) -> None:
        if self._follows(assignment.image):
            self._follow((assignment.topic_id, partition.partition), partition.topic, assignment.image)

    def _disconnect_if_restarted(self, broker_id: int, image: ClusterImage) -> None:
        """End the fetch from a broker's earlier process. After a power cut there, only its timeout would end it."""
        before, now = self._image.brokers.get(broker_id), image.brokers.get(broker_id)
        if before is not None and (now is None or now.epoch != before.epoch):
            with suppress(KafkaError):
                self.connections.disconnect(self.address_of(broker_id))

    def _follow(self, key: Key, topic: str, image: PartitionImage) -> None:
        leader_id = image.leader
        try:
            partition = self._partitions.get(topic, key[1])
        except KafkaError:
            return  # The log is offline, and ``Partitions`` has reported why.
        leader = self._loops.get(leader_id)
        if leader is None:
            leader = self._loops[leader_id] = LeaderLoop(leader_id, self)
            if self._supervisor is not None:
                leader.start(self._supervisor)
        self._leaders[key] = leader_id
        leader.add(key, Follower(partition), in_sync=self.node_id in image.isr)

    def _unfollow(self, key: Key) -> None:
        leader_id = self._leaders.pop(key, None)
        if leader_id is not None:
            self._loops[leader_id].remove(key)

    def address_of(self, leader_id: int) -> Address:
        """Return the present address of a broker. Raises ``KafkaError(BROKER_NOT_AVAILABLE)``."""
        broker = self._image.brokers.get(leader_id)
        endpoint = None if broker is None else broker.endpoint(self._listener_name)
        if endpoint is None:
            raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, f"broker {leader_id} has no {self._listener_name} address")
        return endpoint.host, endpoint.port


class Copied(Struct, kw_only=True):
    """One partition of a loop.

    ``since``: the first request that may concern this follower. Answers to earlier ones belong to another leader epoch.
    ``in_sync``: all records that were committed at the last answer are here. ``failures``: errors since the last answer
    without one, while this log has ended at ``failed_offset``.
    """

    follower: Follower
    since: int
    in_sync: bool
    failures: int = 0
    failed_offset: int = -1


class LeaderLoop:
    """The fetches from one leader."""

    def __init__(self, leader_id: int, fetchers: ReplicaFetchers) -> None:
        self._leader_id = leader_id
        self._fetchers = fetchers
        self._config = fetchers.config
        self._throttles = fetchers.throttles
        self._clock = fetchers.clock
        self._copied: dict[Key, Copied] = {}
        self._paused: dict[Key, float] = {}
        """Partitions that are left out until a time of the monotonic clock."""
        self._session = FollowerSession()
        self._requests = 0
        self._failures = 0
        """Requests that failed since the last answer."""
        self._added: list[Follower] = []
        self._news = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def start(self, supervisor: Supervisor) -> None:
        self._task = supervisor.spawn(self._run(), name=f"fetch from broker {self._leader_id}")

    async def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait((self._task,))

    def add(self, key: Key, follower: Follower, *, in_sync: bool) -> None:
        """Copy a partition from now on. ``in_sync``: this broker is in the ISR."""
        self._copied[key] = Copied(follower=follower, since=self._requests + 1, in_sync=in_sync)
        self._added.append(follower)
        self._fetch_next(key, follower)
        self._news.set()

    def remove(self, key: Key) -> None:
        """Copy a partition no more."""
        del self._copied[key]
        self._paused.pop(key, None)
        self._session.drop(key)

    def renew_positions(self) -> None:
        for key, copied in self._copied.items():
            if key in self._session:
                self._fetch_next(key, copied.follower)

    def _fetch_next(self, key: Key, follower: Follower) -> None:
        self._session.want(key, follower.position(self._config.fetch_partition_bytes_max))

    # -- the loop ----------------------------------------------------------------------------------------------------

    async def _run(self) -> None:
        while True:
            if self._throttles.hold_back:
                self._hold_back()
            self._resume()
            if self._added:
                # Their logs may have records that are not on the disk yet, also from a process that was killed.
                added, self._added = self._added, []
                await flushed(added)
                continue
            if not len(self._session):
                await self._wait_for_news()
                continue
            try:
                response = await self._fetch(self._session.next_request())
            except (PeerLost, KafkaError) as error:
                self._session.lost()
                await self._rest(error)
                continue
            self._failures = 0
            await self._take(response)

    def _hold_back(self) -> None:
        """Leave out the throttled partitions that are not in sync."""
        until = self._clock.monotonic() + THROTTLED_SECONDS
        for key, copied in self._copied.items():
            fetched = key in self._session or key in self._paused
            if fetched and not copied.in_sync and self._throttles.holds_back(copied.follower.partition):
                self._session.drop(key)
                self._paused[key] = max(until, self._paused.get(key, until))

    def _resume(self) -> None:
        """Fetch the partitions again whose pause is over."""
        now = self._clock.monotonic()
        for key in [key for key, until in self._paused.items() if until <= now]:
            del self._paused[key]
            self._fetch_next(key, self._copied[key].follower)

    def _seconds_to_resume(self) -> float | None:
        if not self._paused:
            return None
        return max(0.001, min(self._paused.values()) - self._clock.monotonic())

    async def _wait_for_news(self) -> None:
        """Wait until a partition is added or a pause is over."""
        self._news.clear()
        try:
            async with asyncio.timeout(self._seconds_to_resume()):
                await self._news.wait()
        except TimeoutError:
            pass

    async def _rest(self, error: Exception) -> None:
        """Wait after a failed request."""
        self._failures += 1
        if self._failures == 1:
            log.warning("a leader does not answer fetches", leader=self._leader_id, reason=str(error))
        await asyncio.sleep(self._pause_seconds(self._failures))

    def _pause_seconds(self, failures: int) -> float:
        return backoff_delay(failures - 1, initial=FIRST_PAUSE_SECONDS, longest=self._config.fetch_backoff_ms / 1000)

    async def _fetch(self, session: SessionRequest) -> FetchResponse:
        """Send a request and return the answer. Raises ``PeerLost`` and ``KafkaError``."""
        config, fetchers = self._config, self._fetchers
        resume = self._seconds_to_resume()
        wait_ms = config.fetch_wait_ms_max if resume is None else min(config.fetch_wait_ms_max, round(resume * 1000))
        request = FetchRequest(
            replica_state=ReplicaState(replica_id=fetchers.node_id, replica_epoch=fetchers.broker_epoch()),
            max_wait_ms=wait_ms,
            min_bytes=config.fetch_bytes_min,
            max_bytes=config.fetch_response_bytes_max,
            session_id=session.session_id,
            session_epoch=session.session_epoch,
            topics=list(topics_of(session)),
            forgotten_topics_data=list(forgotten_topics(session.forgotten)),
        )
        self._requests += 1
        address = fetchers.address_of(self._leader_id)
        seconds = (wait_ms + config.fetch_timeout_ms) / 1000
        response: FetchResponse = await fetchers.connections.request(address, ApiKey.FETCH, request, seconds=seconds)
        if response.error_code:
            raise KafkaError(ErrorCode(response.error_code), "the leader refuses the fetch session")
        self._session.answered(response.session_id)
        return response

    # -- answers -----------------------------------------------------------------------------------------------------

    async def _take(self, response: FetchResponse) -> None:
        """Apply an answer to all its partitions, and flush what has to be flushed before the next fetch."""
        out_of_range: list[Key] = []
        changed: list[Copied] = []
        for topic in response.responses:
            for data in topic.partitions:
                key = topic.topic_id, data.partition_index
                copied = self._copied.get(key)
                if copied is None or copied.since > self._requests or key in self._paused:
                    continue
                if data.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                    out_of_range.append(key)
                elif self._take_partition(key, copied, data):
                    changed.append(copied)
        for key in out_of_range:
            await self._move_into_range(key)
        await flushed(copied.follower for copied in changed)

    def _take_partition(self, key: Key, copied: Copied, data: PartitionData) -> bool:
        """Apply the answer for one partition. Return True if records were appended."""
        follower = copied.follower
        if not follower.is_current:
            self._session.drop(key)
            return False
        now_ms, appended = self._clock.now_ms(), 0
        try:
            if data.error_code == ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE and self._fetchers.skip_tiered is not None:
                self._fetchers.skip_tiered(follower)
            if data.error_code:
                raise KafkaError(ErrorCode(data.error_code))
            if data.diverging_epoch.epoch >= 0:
                follower.truncate(data.diverging_epoch.epoch, data.diverging_epoch.end_offset, now_ms)
            else:
                records = cast("memoryview", data.records or b"")
                may_copy = self._fetchers.may_copy(follower, records)
                if records and may_copy:
                    appended = follower.append(records, now_ms)
                    self._throttles.record_copied(follower.partition, appended, data.high_watermark)
                follower.follow(data.high_watermark, data.log_start_offset)
                copied.in_sync = follower.partition.log.log_end_offset >= data.high_watermark
                if not may_copy and (records or not copied.in_sync):
                    self._session.drop(key)
                    self._paused[key] = self._clock.monotonic() + FULL_SECONDS
                    return False
        except KafkaError as error:
            self._failed(key, copied, error)
            return False
        copied.failures = 0
        self._fetch_next(key, follower)
        return appended > 0

    def _failed(self, key: Key, copied: Copied, error: KafkaError | PeerLost) -> None:
        """Leave a partition out for a while or, if this broker has the older metadata, until they are renewed."""
        end = copied.follower.partition.log.log_end_offset
        if end != copied.failed_offset:
            # The log has moved to the leader's start or local tail. With a growing backoff, a leader that deletes
            # records within each pause would stay ahead of every move.
            copied.failed_offset = end
            copied.failures = 0
        copied.failures += 1
        self._session.drop(key)
        report = log.warning if copied.failures == FAILURES_REPORTED else log.debug
        report(
            "a partition is not copied",
            partition=copied.follower.partition.topic_partition,
            leader=self._leader_id,
            reason=error,
        )
        if not isinstance(error, KafkaError) or error.code is not ErrorCode.FENCED_LEADER_EPOCH:
            self._paused[key] = self._clock.monotonic() + self._pause_seconds(copied.failures)

    async def _move_into_range(self, key: Key) -> None:
        """Ask for the ends of the leader's log, and begin there if the own log does not overlap with it."""
        copied = self._copied.get(key)
        if copied is None:
            return
        follower = copied.follower
        try:
            ends = LeaderEnds(await self._offset(follower, EARLIEST), await self._offset(follower, LATEST))
            if self._copied.get(key) is copied and follower.is_current:
                follower.move_into_range(ends, self._clock.now_ms())
                # The pause keeps a leader that refuses the new offset too from being asked without end.
                self._failed(key, copied, KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE))
        except (KafkaError, PeerLost) as error:
            if self._copied.get(key) is copied:
                self._failed(key, copied, error)

    async def _offset(self, follower: Follower, timestamp: int) -> int:
        """Return the start or the end of the leader's log. Raises ``PeerLost`` and ``KafkaError``."""
        fetchers = self._fetchers
        name = follower.partition.topic_partition
        asked = ListOffsetsPartition(
            partition_index=name.partition, current_leader_epoch=follower.leader_epoch, timestamp=timestamp
        )
        request = ListOffsetsRequest(
            replica_id=fetchers.node_id, topics=[ListOffsetsTopic(name=name.topic, partitions=[asked])]
        )
        seconds = self._config.fetch_timeout_ms / 1000
        address = fetchers.address_of(self._leader_id)
        response = await fetchers.connections.request(address, ApiKey.LIST_OFFSETS, request, seconds=seconds)
        found = response.topics[0].partitions[0]
        if found.error_code:
            raise KafkaError(ErrorCode(found.error_code))
        offset: int = found.offset
        return offset


async def flushed(followers: Iterable[Follower]) -> None:
    """Flush the logs whose policy demands it before the next fetch. A log that cannot be flushed goes offline."""
    for partition, flush in [(follower.partition, follower.partition.flush_copied()) for follower in followers]:
        if flush is None:
            continue
        try:
            await flush
        except KafkaError as error:
            # NOT_LEADER_OR_FOLLOWER: the log was truncated or moved to another directory meanwhile.
            if error.code is not ErrorCode.NOT_LEADER_OR_FOLLOWER:
                partition.set_offline(f"flush of {partition.topic_partition}: {error}")


def topics_of(session: SessionRequest) -> Iterator[FetchTopic]:
    """Return the partitions of a request. Neighbours of the same topic share an entry."""
    for topic_id, rows in groupby(session.partitions.items(), key=lambda row: row[0][0]):
        yield FetchTopic(
            topic_id=topic_id,
            partitions=[
                FetchPartition(
                    partition=index,
                    current_leader_epoch=position.current_leader_epoch,
                    fetch_offset=position.fetch_offset,
                    last_fetched_epoch=position.last_fetched_epoch,
                    log_start_offset=position.log_start_offset,
                    partition_max_bytes=position.max_bytes,
                )
                for (_, index), position in rows
            ],
        )


def forgotten_topics(keys: Iterable[Key]) -> Iterator[ForgottenTopic]:
    for topic_id, rows in groupby(keys, key=lambda key: key[0]):
        yield ForgottenTopic(topic_id=topic_id, partitions=[index for _, index in rows])
