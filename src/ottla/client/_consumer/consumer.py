"""The consumer's public class: it reads partitions in offset order, alone or in a group, and fetches ahead.

All coroutines run in the event loop in which the consumer was started. Every wait has a deadline except the wait for
the next record, and that one ends with any non-retriable error.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from datetime import datetime, timedelta
from itertools import islice
from math import inf
from time import time
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, Literal, Self

from msgspec.structs import replace

from ottla.client._cluster.cluster import Cluster, RecoveryStrategy
from ottla.client._config.validation import check_consumer_options
from ottla.client._consumer.decode import ConsumerRecord, RecordBatch, record_maker
from ottla.client._consumer.delivered_records import DeliveredRecords
from ottla.client._consumer.fetch_session import FetchSettings
from ottla.client._consumer.fetcher import Fetcher
from ottla.client._consumer.interceptors import ConsumerInterceptor, Interceptors
from ottla.client._consumer.offset_lookup import EARLIEST, LATEST, OffsetAndMetadata, find_offsets, list_offsets
from ottla.client._consumer.positions import Reading
from ottla.client._consumer.ranges import RangeRead, Ranges
from ottla.client._consumer.subscription import Subscription, checked_pattern
from ottla.client._errors import UnknownTopicError
from ottla.client._group.assignment import GroupSettings, RebalanceListener, group_settings, logger
from ottla.client._group.assignors import Assignor, assignor_named
from ottla.client._serde import Deserializer, deserialize_function
from ottla.model import TopicPartition, Uuid
from ottla.wire.errors import KafkaError

if TYPE_CHECKING:
    from ssl import SSLContext

    from ottla.client._config.translation import Dialect
    from ottla.client._group.commits import Commits, ConsumerGroupMetadata
    from ottla.client._group.membership import ConsumerCoordinator
    from ottla.client._security.sasl import Sasl, Tls

OffsetReset = Literal["earliest", "latest", "none"] | timedelta
"""The position of a partition without an offset. A ``timedelta`` means: so long ago (KIP-1106)."""

IDLE_FETCH_EXTRA_MS: Final = 2500
"""What an idle consumer adds to ``fetch.max.wait.ms``: empty fetches are most of its cost."""
CLOSE_SECONDS: Final = 3.0
"""How long ``close`` waits for an answer of the group's coordinator."""
STRIDE: Final = 100
"""The number of records handed out before the event loop may run other tasks."""
_RESETS: Final[dict[str, int | None]] = {"earliest": EARLIEST, "latest": LATEST, "none": None}


class Consumer[KeyT = bytes, ValueT = bytes]:
    """Reads topics. Use it as ``async with Consumer("host:port", topics=[...]) as consumer``.

    With ``group``, the members of the group share the partitions; ``topics`` or ``pattern`` (a regular expression that
    must match the whole name) select the topics. Without ``group``, the consumer reads all partitions of ``topics``,
    from ``offsets`` or from the position that ``auto_offset_reset`` gives; ``assign`` selects single partitions. The
    consumer waits for topics that do not exist yet.

    Offsets are committed automatically for records that the program has finished. The record of an ``async for`` is
    finished when the program asks for the next one; batches and lists are finished when it asks for more. Leaving the
    ``async with`` block normally commits all records that were handed out; leaving it by an exception does not commit
    the records that were handed out last. With ``enable_auto_offset_store=False`` only offsets that the program gave to
    ``store_offsets`` are committed.

    If a deserializer raises, the program first gets all records before that one, then a ``DeserializationError`` that
    names the record. The error is raised again until the program seeks past the record.
    """

    _group_settings: GroupSettings | None = None

    def __init__(
        self,
        bootstrap_servers: str | Sequence[str],
        *,
        group: str | None = None,
        topics: Sequence[str] = (),
        pattern: str | None = None,
        offsets: Mapping[TopicPartition, int] | None = None,
        auto_offset_reset: OffsetReset = "latest",
        listener: RebalanceListener | None = None,
        group_protocol: Literal["classic", "consumer"] = "classic",
        group_instance_id: str | None = None,
        assignors: Sequence[str | Assignor] = ("range", "cooperative-sticky"),
        group_remote_assignor: str | None = None,
        enable_auto_commit: bool = True,
        enable_auto_offset_store: bool = True,
        auto_commit_interval_ms: int = 5000,
        session_timeout_ms: int = 45_000,
        heartbeat_interval_ms: int = 3000,
        max_poll_interval_ms: int = 300_000,
        default_api_timeout_ms: int = 60_000,
        isolation_level: Literal["read_uncommitted", "read_committed"] | None = None,
        exclude_internal_topics: bool = True,
        fetch_max_wait_ms: int = 500,
        fetch_min_bytes: int = 1,
        fetch_max_bytes: int = 16 * 1024 * 1024,
        max_partition_fetch_bytes: int = 1024 * 1024,
        prefetch_bytes: int = 32 * 1024 * 1024,
        metadata_max_age_ms: int = 300_000,
        metadata_recovery_strategy: RecoveryStrategy = "rebootstrap",
        metadata_recovery_rebootstrap_trigger_ms: float = 300_000,
        check_crcs: bool = True,
        max_poll_records: int = 500,
        key_deserializer: Deserializer[KeyT] | None = None,
        value_deserializer: Deserializer[ValueT] | None = None,
        interceptors: Sequence[ConsumerInterceptor] = (),
        request_timeout_ms: float = 30_000,
        connections_max_idle_ms: float = 540_000,
        startup_timeout_ms: float = 0,
        client_rack: str = "",
        client_id: str = "ottla-consumer",
        tls: "bool | Tls | SSLContext" = False,
        sasl: "Sasl | None" = None,
    ) -> None:
        check_consumer_options(locals())
        self._prepare()
        self._cluster = Cluster.of_client(locals(), topics=topics)
        self._make = record_maker(deserialize_function(key_deserializer), deserialize_function(value_deserializer))
        self._check_crcs = check_crcs
        self._many, self._interceptors = max_poll_records, Interceptors(interceptors)
        chosen = checked_pattern(group, topics, pattern)
        self._subscription = Subscription(self._cluster, topics, chosen, exclude_internal=exclude_internal_topics)
        self._offsets, self._api_seconds = dict(offsets or {}), default_api_timeout_ms / 1000
        self._metadata_seconds, self._commit_seconds = metadata_max_age_ms / 1000, auto_commit_interval_ms / 1000
        self._reset, self._only_stored = auto_offset_reset, not enable_auto_offset_store
        self._next_protocol, self._listener = group_protocol == "consumer", listener or RebalanceListener()
        self._settings = FetchSettings(
            max_wait_ms=fetch_max_wait_ms,
            min_bytes=fetch_min_bytes,
            max_bytes=fetch_max_bytes,
            partition_max_bytes=max_partition_fetch_bytes,
            stock_bytes_max=prefetch_bytes,
            isolation_level=isolation_level,
            rack=client_rack,
        )
        if group is not None:
            times_ms = (session_timeout_ms, heartbeat_interval_ms, max_poll_interval_ms, default_api_timeout_ms)
            member = (group, group_instance_id, client_rack)
            assigned = (tuple(assignor_named(name) for name in assignors), group_remote_assignor)
            self._group_settings = group_settings(member, assigned, times_ms, auto_commit=enable_auto_commit)

    def _prepare(self) -> None:
        """Set the attributes that exist before ``start``."""
        self._fetcher: Fetcher
        self._delivered: DeliveredRecords
        self._coordinator: ConsumerCoordinator | None = None
        self._waiting: asyncio.Task[None] | None = None
        """Looks for topics that do not exist yet."""
        self._entered = False
        self._stack = AsyncExitStack()

    @classmethod
    def from_config(cls, config: Mapping[str, Any], *, dialect: "Dialect | None" = None, **options: Any) -> Self:
        """Make a consumer from the configuration names of Kafka's Java client or of librdkafka.

        For example ``{"bootstrap.servers": "localhost:9092", "group.id": "shop"}``. ``options`` are arguments of this
        class, such as ``topics``. Raises ``ConfigError`` for an unknown key, with the nearest key that exists.
        ``dialect`` selects the client whose defaults apply; without it the keys decide.
        """
        from ottla.client._config.translation import client_arguments  # noqa: PLC0415 - for programs that use it

        return cls(**client_arguments("consumer", config, options, dialect))

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self.close(handed_out_is_done=kind is None)

    async def start(self) -> None:
        """Connect, and join the group. ``async with`` does this."""
        if self._entered:
            raise RuntimeError("a consumer can be started only once")
        try:
            group, settings = await self._stack.enter_async_context(asyncio.TaskGroup()), self._group_settings
            self._fetcher = Fetcher(
                self._cluster,
                self._settings,
                reset_timestamp=self._reset_timestamp,
                metadata_seconds=self._metadata_seconds,
            )
            self._fetcher.readings.only_stored = self._only_stored
            self._delivered = DeliveredRecords(self._fetcher, check_crcs=self._check_crcs, make=self._make)
            self._stack.callback(self._fetcher.stop)
            group.create_task(self._fetcher.run(), name="consumer")
            if settings is not None:
                self._coordinator = self._participate(settings)
                self._coordinator.join_when_connected(group, self._stack)
            await self._stack.enter_async_context(self._cluster)
            self._entered = True
            if self._coordinator is not None:
                await self._coordinator.start(group)
            elif self._subscription:
                await self._read_topics(group)
        except BaseException:
            self._stop()
            await self._stack.aclose()
            raise

    async def close(self, *, handed_out_is_done: bool = True) -> None:
        """Commit, release the partitions, leave the group and disconnect. ``async with`` does this.

        ``handed_out_is_done`` also commits the records that were handed out last. If the group's coordinator does not
        answer within a few seconds, a warning names the offsets that were not committed.
        """
        seconds, self._api_seconds = self._api_seconds, min(self._api_seconds, CLOSE_SECONDS)
        try:
            async with asyncio.timeout(seconds):
                await self._leave(handed_out_is_done=handed_out_is_done)
        except (TimeoutError, ConnectionError, KafkaError) as failure:
            logger.warning("closing a consumer: %s", str(failure) or "not within default_api_timeout_ms")
        finally:
            self._stop()
            await self._stack.__aexit__(None, None, None)

    # Reading

    async def __aiter__(self) -> AsyncIterator[ConsumerRecord[KeyT, ValueT]]:
        """Yield records one by one, without end. A later ``async for`` continues where the last one stopped."""
        while True:
            for record in islice(await self._next_records(), STRIDE):
                yield record

    async def batches(self) -> AsyncIterator[RecordBatch]:
        """Yield batches of records as the log holds them, without end. This is the fastest way to read many records,
        above all as columns.
        """
        self._require_entered()
        delivered = self._delivered
        while True:
            batch = delivered.batch_at_hand()
            if batch is None:
                batch = await delivered.batch(None)
            if batch is not None:
                yield self._interceptors.batch(batch)

    async def poll(self, seconds: float | None = 0.0) -> list[RecordBatch]:
        """Return the batches that are available, at most those of one partition in one answer; an empty list if none
        arrives within ``seconds``.

        Raises ``KafkaError`` if reading cannot continue: the offset of a partition no longer exists and no reset is
        configured, a batch is damaged, or access is denied.
        """
        self._require_entered()
        first = await self._delivered.batch(seconds)
        batches = [] if first is None else [first, *self._delivered.more_batches()]
        return [self._interceptors.batch(batch) for batch in batches]

    async def get_many(
        self, max_records: int | None = None, seconds: float | None = 1.0
    ) -> list[ConsumerRecord[KeyT, ValueT]]:
        """Return up to ``max_records`` records (default: ``max_poll_records``) that are available; wait up to
        ``seconds`` for the first one.
        """
        self._require_entered()
        records = await self._delivered.many(self._many if max_records is None else max_records, seconds)
        return list(self._interceptors.consumed(records))

    async def read_ranges(
        self,
        ranges: Mapping[TopicPartition, range] | Iterable[TopicPartition] | None = None,
        *,
        seconds: float | None = None,
        stall_seconds: float | None = None,
        skip_deleted: bool = False,
    ) -> AsyncGenerator[RecordBatch]:
        """Yield the batches of these offset ranges, and end. Partitions without ranges, by default all those of
        ``topics``, are read from their first offset to their current end.

        This replaces the assignment, as ``assign`` does. ``pause`` leaves out the rest of a partition. Afterwards
        ordinary reading continues after the last batch, or at the ends of the ranges.

        Raises ``KafkaTimeoutError`` after ``seconds`` in all, or after ``stall_seconds`` without progress (default:
        ``default_api_timeout_ms``); ``KafkaError`` with OFFSET_OUT_OF_RANGE if records were deleted before they were
        read, unless ``skip_deleted``; ``UnknownTopicError`` or ``TopicRecreatedError`` if a topic is deleted.
        """
        self._require_entered()
        if ranges is None and not self._subscription:
            raise ValueError("pass ranges or partitions, or create the consumer with topics")
        stall_seconds = self._api_seconds if stall_seconds is None else stall_seconds
        read = RangeRead(self._fetcher, seconds=seconds, stall_seconds=stall_seconds, skip_deleted=skip_deleted)
        await read.begin(self._subscription.topics() if ranges is None else ranges, self.assign)
        try:
            async for batch in read.batches(self._delivered):
                yield self._interceptors.batch(batch)
        finally:
            read.close()

    # Positions

    def position(self, place: TopicPartition) -> int:
        """Return the offset after the last record that was handed out of a partition; -1 if it is not known yet, or if
        the partition is not assigned.
        """
        self._require_entered()
        self._delivered.settle()
        reading = self._fetcher.readings.get(place)
        return -1 if reading is None or reading.reset_to is not None else reading.position

    def lag(self, place: TopicPartition) -> int:
        """Return how many offsets ``position`` is behind the end of the partition, as of the last answer; -1 if not
        known.
        """
        position = self.position(place)
        reading = self._fetcher.readings.get(place)
        if reading is None or reading.end_offset < 0 or position < 0:
            return -1
        return max(0, reading.end_offset - position)

    def assignment(self) -> frozenset[TopicPartition]:
        """Return the partitions that the consumer reads."""
        self._require_entered()
        return self._fetcher.readings.partitions()

    async def assign(self, places: Mapping[TopicPartition, int] | Iterable[TopicPartition]) -> None:
        """Read these partitions and no others: from the given offsets, else from the committed ones, else from the
        position that ``auto_offset_reset`` gives.

        Not for members of a group that subscribe to topics. Raises ``KafkaError`` if offsets cannot be looked up.
        """
        self._require_entered()
        if self._coordinator is not None and self._coordinator.subscribes:
            raise RuntimeError("cannot assign partitions manually: this consumer is subscribed through a group")
        if self._waiting is not None:
            self._waiting.cancel()
        self._delivered.settle()
        wanted = dict(places) if isinstance(places, Mapping) else {}
        without_offset = [] if isinstance(places, Mapping) else list(places)
        await self._require_topics({partition.topic for partition in (*wanted, *without_offset)})
        readings = [Reading(partition, offset) for partition, offset in wanted.items()]
        committed = (
            await self._commits.committed(without_offset, self._api_seconds) if self._commits is not None else {}
        )
        for partition in without_offset:
            known = committed.get(partition)
            reading = (
                Reading(partition) if known is None else Reading(partition, known.offset, epoch=known.leader_epoch)
            )
            if known is None:
                timestamp = self._reset_timestamp()
                reading.reset_to = LATEST if timestamp is None else timestamp
            readings.append(reading)
        self._fetcher.limit(None)
        self._fetcher.readings.drop(self._fetcher.readings.partitions())
        for reading in readings:
            self._fetcher.readings.put(reading)
        self._fetcher.changed()

    def seek(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Continue with these partitions at these offsets. Raises ``ValueError`` for a partition that is not
        assigned.
        """
        for partition, offset in offsets.items():
            if offset < 0:
                raise ValueError(f"offset {offset} of {partition} is negative")
            self._move(partition, offset, None)
        self._fetcher.changed()

    def seek_to_start(self, *places: TopicPartition) -> None:
        """Continue at the first offset that exists. Without ``places`` this applies to all assigned partitions."""
        self._seek_by_timestamp(places, EARLIEST)

    def seek_to_end(self, *places: TopicPartition) -> None:
        """Continue with the records that are appended from now on. Without ``places`` this applies to all assigned
        partitions.
        """
        self._seek_by_timestamp(places, LATEST)

    def seek_to_time(self, when: datetime | int, *places: TopicPartition) -> None:
        """Continue at the first record at or after a time (milliseconds, or a ``datetime`` with a time zone); at the
        end if there is none.
        """
        self._seek_by_timestamp(places, _milliseconds(when))

    def pause(self, *places: TopicPartition) -> None:
        """Hand out no records of these partitions until ``resume``. Without ``places`` this applies to all assigned
        partitions.
        """
        self._set_paused(places, paused=True)

    def resume(self, *places: TopicPartition) -> None:
        """Undo ``pause``."""
        self._set_paused(places, paused=False)

    def paused(self) -> frozenset[TopicPartition]:
        self._require_entered()
        return frozenset(reading.partition for reading in self._fetcher.readings.all() if reading.paused)

    # The group

    async def commit(self, offsets: Mapping[TopicPartition, int | OffsetAndMetadata] | None = None) -> None:
        """Commit ``offsets`` for the group. Without them, commit the position of every assigned partition (the offset
        after the last record handed out), or, with ``enable_auto_offset_store=False``, the offsets given to
        ``store_offsets``.

        Raises ``KafkaError``, for example with REBALANCE_IN_PROGRESS if the partitions may belong to another member by
        now.
        """
        self._require_entered()
        if self._commits is None:
            raise RuntimeError("committing offsets requires a group")
        if offsets is None:
            self._delivered.settle()
            self._fetcher.readings.finish()
            chosen = {
                partition: OffsetAndMetadata(offset=offset, leader_epoch=epoch)
                for partition, (offset, epoch) in self._fetcher.readings.finished().items()
                if not self._fetcher.topic_was_recreated(partition)
            }
        else:
            chosen = {
                partition: offset if isinstance(offset, OffsetAndMetadata) else OffsetAndMetadata(offset=offset)
                for partition, offset in offsets.items()
            }
        await self._commits.commit(chosen, self._api_seconds)

    def store_offsets(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Allow these offsets to be committed: automatically, by ``commit`` without arguments, and by ``close``.

        For a consumer with ``enable_auto_offset_store=False``, which commits no other offsets. Give the offset of the
        next record to read: that of the last finished record plus one. Raises ``ValueError`` for a partition that is
        not assigned.
        """
        self._require_entered()
        readings = self._fetcher.readings
        if not readings.only_stored:
            raise RuntimeError("storing offsets requires enable_auto_offset_store=False")
        for partition, offset in offsets.items():
            reading = readings.get(partition)
            if reading is None:
                raise ValueError(f"{partition} is not assigned to this consumer")
            if offset < 0:
                raise ValueError(f"offset {offset} of {partition} is negative")
            reading.stored = offset

    async def committed(self, places: Iterable[TopicPartition]) -> dict[TopicPartition, OffsetAndMetadata | None]:
        """Return the group's committed offset of each partition; ``None`` if there is none."""
        self._require_entered()
        if self._commits is None:
            raise RuntimeError("reading committed offsets requires a group")
        return await self._commits.committed(places, self._api_seconds)

    def group_metadata(self) -> "ConsumerGroupMetadata":
        """Return the consumer's membership in its group, for a transaction that commits the consumer's offsets."""
        if self._group_settings is None:
            raise RuntimeError("this consumer has no group")
        if self._coordinator is not None:
            member = self._coordinator.identity()
            if member.generation_id < 0:
                return member
            topics = sorted({partition.topic for partition in self._fetcher.readings.partitions()})
            return replace(member, topic_ids=tuple((topic, self._fetcher.topic_id_of(topic)) for topic in topics))
        from ottla.client._group.commits import ConsumerGroupMetadata  # noqa: PLC0415 - with a group only

        return ConsumerGroupMetadata(group_id=self._group_settings.group_id)

    async def subscribe(self, topics: Sequence[str] = (), *, pattern: str | None = None) -> None:
        """Replace the topics that the consumer reads as a member of its group."""
        self._require_entered()
        if self._coordinator is None or not self._coordinator.subscribes:
            raise RuntimeError("subscribe() requires a consumer created with a group and with topics or a pattern")
        if bool(topics) == (pattern is not None):
            raise ValueError("pass either topics or a pattern")
        self._subscription.names = frozenset(topics)
        self._subscription.pattern = checked_pattern("", topics, pattern)
        await self._subscription.refresh()

    def enforce_rebalance(self) -> None:
        """Join the classic group again, so that a custom assignor sees this member's new user data."""
        self._require_entered()
        if self._coordinator is None or not self._coordinator.subscribes:
            raise RuntimeError("enforce_rebalance() requires a consumer that subscribes through a group")
        self._coordinator.rejoin()

    # Offsets of the topics

    async def partitions(self) -> list[TopicPartition]:
        """Return all partitions of the consumer's topics. Raises ``KafkaError`` for a topic that does not exist."""
        names = sorted(self._subscription.topics())
        await self._require_topics(names)
        return self._cluster.partitions(names)

    async def start_offsets(self, places: Iterable[TopicPartition] | None = None) -> dict[TopicPartition, int]:
        """Return the first offset of each partition."""
        chosen = await self._chosen(places)
        return await list_offsets(self._cluster, dict.fromkeys(chosen, EARLIEST), seconds=self._api_seconds)

    async def end_offsets(self, places: Iterable[TopicPartition] | None = None) -> dict[TopicPartition, int]:
        """Return the offset after the last readable record of each partition."""
        return await list_offsets(
            self._cluster,
            dict.fromkeys(await self._chosen(places), LATEST),
            read_committed=self._fetcher.settings.read_committed,
            seconds=self._api_seconds,
        )

    async def offsets_at(self, times: Mapping[TopicPartition, datetime | int]) -> dict[TopicPartition, int]:
        """Return the offset of the first record at or after a time, for each partition; -1 if there is none."""
        await self._require_topics({partition.topic for partition in times})
        wanted = {partition: _milliseconds(when) for partition, when in times.items()}
        return await list_offsets(self._cluster, wanted, seconds=self._api_seconds)

    # Internal methods

    async def _next_records(self) -> Iterator[ConsumerRecord[KeyT, ValueT]]:
        """Return the records that come next. A record counts as handed out when it is taken from the iterator, in any
        thread.
        """
        self._require_entered()
        while (records := await self._delivered.records(None)) is None:
            pass
        return iter(self._interceptors.consumed(records))

    async def _next_batch(self) -> RecordBatch:
        self._require_entered()
        while (batch := await self._delivered.batch(None)) is None:
            pass
        return self._interceptors.batch(batch)

    async def _chosen(self, partitions: Iterable[TopicPartition] | None) -> Collection[TopicPartition]:
        if partitions is None:
            return await self.partitions()
        chosen = list(partitions)
        await self._require_topics({partition.topic for partition in chosen})
        return chosen

    async def _require_topics(self, names: Iterable[str]) -> None:
        for name in sorted(names):
            await self._cluster.topic(name, seconds=self._api_seconds)

    async def _read_topics(self, group: asyncio.TaskGroup) -> None:
        """Read all partitions of the topics. Topics that do not exist yet are read from their first record."""
        for name in sorted(self._subscription.names):
            with suppress(UnknownTopicError):
                await self._require_topics((name,))
        missing = self._subscription.missing()
        await self.assign(await self._initial_offsets(missing))
        if missing:
            self._waiting = group.create_task(self._wait_topics(), name="consumer topics")

    async def _wait_topics(self) -> None:
        def found(partitions: Collection[TopicPartition]) -> None:
            for partition in partitions:
                reading = Reading(partition, self._offsets.get(partition, -1))
                reading.reset_to = None if partition in self._offsets else EARLIEST
                self._fetcher.readings.put(reading)
            self._fetcher.changed()

        try:
            await self._subscription.wait_missing(found)
        except KafkaError as error:
            self._fetcher.fail(error)

    async def _initial_offsets(self, missing: Collection[str]) -> dict[TopicPartition, int]:
        """Return the first position of each partition, except for the topics in ``missing``."""
        partitions = [
            partition
            for partition in self._cluster.partitions(self._subscription.names)
            if partition not in self._offsets
        ]
        timestamp = self._reset_timestamp()
        # Without a reset an offset must be given. For partitions without one, begin at the end, as a new group would.
        found = await find_offsets(
            self._cluster,
            dict.fromkeys(partitions, LATEST if timestamp is None else timestamp),
            read_committed=self._fetcher.settings.read_committed,
            seconds=self._api_seconds,
        )
        late = {partition: LATEST for partition, (offset, _) in found.items() if offset < 0}
        found |= await find_offsets(
            self._cluster, late, read_committed=self._fetcher.settings.read_committed, seconds=self._api_seconds
        )
        given = {partition: offset for partition, offset in self._offsets.items() if partition.topic not in missing}
        return given | {partition: offset for partition, (offset, _) in found.items()}

    def _reset_timestamp(self) -> int | None:
        if isinstance(self._reset, timedelta):
            return int((time() - self._reset.total_seconds()) * 1000)
        return _RESETS[self._reset]

    def _move(self, partition: TopicPartition, offset: int, timestamp: int | None) -> None:
        self._require_entered()
        before = self._fetcher.readings.get(partition)
        if before is None:
            raise ValueError(f"{partition} is not assigned to this consumer")
        reading = Reading(partition, offset, paused=before.paused)
        reading.reset_to, reading.stored = timestamp, before.stored
        reading.replica, reading.replica_until = before.replica, before.replica_until
        self._fetcher.readings.put(reading)

    def _seek_by_timestamp(self, partitions: Sequence[TopicPartition], timestamp: int) -> None:
        for partition in partitions or sorted(self.assignment()):
            self._move(partition, -1, timestamp)
        self._fetcher.changed()

    def _set_paused(self, partitions: Sequence[TopicPartition], *, paused: bool) -> None:
        self._require_entered()
        self._delivered.settle()
        for partition in partitions or sorted(self.assignment()):
            reading = self._fetcher.readings.get(partition)
            if reading is None:
                raise ValueError(f"{partition} is not assigned to this consumer")
            if reading.paused != paused:
                reading = reading.renewed()
                reading.paused = paused
                self._fetcher.readings.put(reading)
        self._fetcher.changed()

    def seconds_since_heartbeat(self) -> float:
        """Return the age of the last heartbeat that the group's coordinator has accepted; infinity for a non-member.

        Beyond the session timeout, this consumer's partitions may belong to another member. Any thread may call this.
        """
        coordinator = self._coordinator
        return inf if coordinator is None else coordinator.seconds_since_heartbeat()

    def _require_entered(self) -> None:
        if not self._entered:
            raise RuntimeError(
                "the consumer is not started: enter its `with` block (`async with` in asyncio), or call start()"
            )

    @property
    def _commits(self) -> "Commits | None":
        return None if self._coordinator is None else self._coordinator.commits

    def _participate(self, settings: GroupSettings) -> "ConsumerCoordinator":
        from ottla.client._group.membership import ConsumerCoordinator  # noqa: PLC0415 - with a group only

        return ConsumerCoordinator(
            self._cluster,
            (self._fetcher, self._delivered),
            settings,
            self._subscription,
            listener=self._listener,
            reset_timestamp=self._reset_timestamp,
            next_protocol=self._next_protocol,
            commit_seconds=self._commit_seconds,
            stored=self._interceptors.committed,
        )

    def _stop(self) -> None:
        """Close the cluster: tasks that wait for it end. The stack ends everything else."""
        if self._coordinator is not None:
            self._coordinator.stop()
        self._cluster.close()

    async def _leave(self, *, handed_out_is_done: bool) -> None:
        if not self._entered:
            return
        self._delivered.stop(finished=handed_out_is_done)
        if self._coordinator is not None:
            await self._coordinator.leave(self._api_seconds)


def _milliseconds(when: datetime | int) -> int:
    if isinstance(when, int):
        if when < 0:
            raise ValueError(f"{when} is not a timestamp in milliseconds")
        return when
    if when.tzinfo is None:
        raise ValueError("a datetime needs a time zone here")
    return int(when.timestamp() * 1000)


def set_idle(consumer: "Consumer[Any, Any]", *, is_idle: bool) -> None:
    """Let brokers hold the fetches of a started consumer for longer while it is idle. That delays no record."""
    consumer._fetcher.extend_wait(IDLE_FETCH_EXTRA_MS if is_idle else 0)  # noqa: SLF001 - not public


def set_partition_fetch_bytes(consumer: "Consumer[Any, Any]", size_bytes: int) -> None:
    """Change the ``max_partition_fetch_bytes`` of a started consumer."""
    consumer._fetcher.limit_partition_bytes(size_bytes)  # noqa: SLF001 - not public


def expire_metadata(consumer: "Consumer[Any, Any]") -> None:
    """Let a started consumer refresh its metadata now, as it does after ``metadata_max_age_ms``."""
    consumer._fetcher.expire_metadata()  # noqa: SLF001 - not public


async def begin_ranges(consumer: "Consumer[Any, Any]", ranges: Ranges, stall_seconds: float) -> RangeRead:
    """Begin a ``read_ranges``, for a caller that takes the fetched bytes and opens the batches itself."""
    read = RangeRead(consumer._fetcher, stall_seconds=stall_seconds)  # noqa: SLF001 - not public
    await read.begin(ranges, consumer.assign)
    return read


def topic_id_of(consumer: "Consumer[Any, Any]", topic: str) -> Uuid:
    """Return the id by which a started consumer fetches a topic; zero if it is not known."""
    return consumer._fetcher.topic_id_of(topic)  # noqa: SLF001 - not public
