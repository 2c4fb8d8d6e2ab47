"""Fetches ahead and keeps a bounded stock of fetched batches. Each broker has a lane and a fetch session of its own.

Invariants:
- The batches of a partition are stocked in offset order, and its next fetch begins where the last whole batch ended.
- The stock stays below ``stock_bytes_max``, apart from one answer of each broker.
- A partition is fetched only if its position is certain: first the position is looked up (a reset), and after a change
  of leader it is compared with the new leader's log (KIP-320).
- No error ends the reading of a partition. It keeps its position and is fetched again; if only the application can
  help, after the application has got the error (``fetch_errors``).

Four things wake each other. ``_wake`` runs ``run`` again, which makes positions certain. ``BrokerFetcher.wake`` makes a
lane check which partitions to fetch. ``_waiter`` is the application's call that waits for records.
``readings.generation`` tells a lane that the readings have changed since its last check.
"""

import asyncio
import logging
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from ottla.client._cluster.cluster import Cluster, topic_error
from ottla.client._cluster.retry import is_retriable, request_backoff
from ottla.client._consumer.broker_fetcher import Asked, BrokerFetcher
from ottla.client._consumer.decode import Fetched, only_header, whole_batches
from ottla.client._consumer.fetch_errors import FetchErrors
from ottla.client._consumer.fetch_session import FetchSettings
from ottla.client._consumer.offset_lookup import EARLIEST, LATEST, ask_leaders, end_of_epoch, find_offsets
from ottla.client._consumer.positions import Reading, Readings
from ottla.client._errors import error_of
from ottla.model import TopicPartition, Uuid
from ottla.records.errors import CorruptRecord
from ottla.runtime.futures import wait_for
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.fetch_response import FetchResponse, PartitionData
from ottla.wire.template import Filled

logger: Final = logging.getLogger("ottla.client")

METADATA_PAUSE_SECONDS: Final = 0.1
LOOKED_UP_MAX: Final = 100
"""Offsets that may turn out to be needless are asked for up to this number of partitions."""
NOT_OF_LEADERS: Final = frozenset((ErrorCode.UNKNOWN_SERVER_ERROR, ErrorCode.OFFSET_NOT_AVAILABLE))
"""After these errors the same broker is asked again."""
RESET_ADVICE: Final = "seek to an offset, or set auto_offset_reset to earliest or latest"
SKIPPED_RANGES_MAX: Final = 1000
"""Of one partition, for a consumer that never takes them."""
SMALL_BYTES: Final = 64 * 1024
"""Answers below this size are handed out before the next fetch is sent, for the least delay; larger ones after it."""


class Fetcher:
    """Fetches the ``readings`` until ``stop``; ``at_hand`` and ``arrival`` return what was fetched."""

    def __init__(
        self,
        cluster: Cluster,
        settings: FetchSettings,
        *,
        reset_timestamp: Callable[[], int | None],
        metadata_seconds: float = 300.0,
    ) -> None:
        self.cluster = cluster
        self.settings = settings
        self.extra_wait_ms = 0
        self._configured_reset = reset_timestamp
        self._metadata_seconds = metadata_seconds
        self._refresh_at = 0.0
        self._loop = asyncio.get_running_loop()
        self.readings = Readings()
        self.refreshed: Callable[[], Awaitable[None]] | None = None
        """Called after each regular refresh of the metadata, to look for new topics and partitions."""
        self.dropped: Callable[[], None] = _nothing
        """Called after readings were added or dropped."""
        self.settle: Callable[[], None] = _nothing
        """Called to bring the positions up to date with the records that the application has taken."""
        self.skipped_offsets: Counter[str] = Counter()
        """By topic, the offsets that resets have passed over because the next records had been deleted."""
        self.stops: Mapping[TopicPartition, int] | None = None
        """While ranges are read: the offset of each partition from which nothing is fetched."""
        self._is_suspended = False
        self._stock: deque[tuple[Reading, Fetched]] = deque()
        self._stock_bytes = 0
        self._is_held_by_meter = False
        """Whether a lane may be waiting for room under the meter's limit, which can change at any time."""
        self._wake = asyncio.Event()
        self._waiter: asyncio.Future[None] | None = None
        self._lanes: dict[int, BrokerFetcher] = {}
        self._expected: set[int] = set()
        """Brokers to connect to even if there is nothing to fetch from them yet."""
        self._group: asyncio.TaskGroup | None = None
        self._errors = FetchErrors(cluster.rng, self._look_again)
        self._raised = False
        """True if the application's last call raised an error: the next call prefers stocked records to another
        error.
        """
        self._ended: Exception | None = None
        self.stopping = False
        self._is_waiting = False
        """Whether ``run`` waits for ``_wake``. Otherwise it is about to look at the leaders anyway."""
        cluster.listeners.append(self._metadata_changed)

    def extend_wait(self, extra_ms: int) -> None:
        """Let brokers hold the next fetches so much longer than configured, unless that would delay their records.

        A partition that is added or resumed waits for the fetch in flight.
        """
        if extra_ms != self.extra_wait_ms and self.settings.min_bytes <= 1:
            wait_ms = self.settings.max_wait_ms - self.extra_wait_ms + extra_ms
            self.settings, self.extra_wait_ms = replace(self.settings, max_wait_ms=wait_ms), extra_ms
            self._wake_lanes()

    def limit_partition_bytes(self, size_bytes: int) -> None:
        if size_bytes != self.settings.partition_max_bytes:
            self.settings = replace(self.settings, partition_max_bytes=size_bytes)
            self._wake_lanes()

    def read_only_committed(self) -> None:
        """Switch to ``read_committed`` for the fetches from now on."""
        if not self.settings.read_committed:
            logger.info("a topic has atomic appends of an event store: continuing with isolation_level=read_committed")
            self.settings = replace(self.settings, isolation_level="read_committed")
            self._wake_lanes()

    def expire_metadata(self) -> None:
        """Make the regular refresh of the metadata due."""
        self._refresh_at = 0.0
        self._wake.set()

    def limit(self, stops: Mapping[TopicPartition, int] | None) -> None:
        """Fetch only up to these offsets, and reset no position; with ``None``, fetch without end again."""
        self.stops = stops
        self._is_suspended = False
        self._wake_lanes()

    def suspend(self) -> None:
        """Lift the limit, but fetch nothing until the application waits for records.

        After a read of ranges it may want no more, and a fetch that waits at a partition's end would delay the next.
        """
        self.stops = None
        self._is_suspended = True
        self.changed()

    def changed(self) -> None:
        """React to added and dropped readings. Data that was stocked for dropped readings is discarded."""
        kept = [(reading, fetched) for reading, fetched in self._stock if self.readings.current(reading)]
        self._stock = deque(kept)
        self._stock_bytes = sum(len(fetched.data) for _, fetched in kept)
        self._errors.forget(self.readings.current)
        for reading in self.readings.all():
            if reading.topic_id == Uuid.ZERO:
                reading.topic_id = self.topic_id_of(reading.partition.topic)
        self.dropped()
        # Partitions with a certain position need not wait for the others.
        self._wake_lanes()
        self._wake.set()

    def expect(self, partitions: Iterable[TopicPartition]) -> None:
        """Connect to the leaders of partitions that will be read soon."""
        for partition in partitions:
            node_id = self.cluster.leader(partition)
            if node_id >= 0:
                self._expected.add(node_id)
        self._wake.set()

    def expect_only_leader(self, topics: Iterable[str]) -> None:
        """Connect to the leader of these topics if one broker leads them all: any share of their partitions will be
        read from it.
        """
        partitions = self.cluster.partitions(topics)
        if self.has_only_leader(partitions):
            self.expect(partitions)

    def has_only_leader(self, partitions: Iterable[TopicPartition]) -> bool:
        """Return True if one broker leads all of these partitions."""
        return len({self.cluster.leader(partition) for partition in partitions}) == 1

    async def run(self) -> None:
        """Keep a lane for each broker and every position certain, until ``stop``."""
        async with asyncio.TaskGroup() as group:
            self._group = group
            backoff = request_backoff(self.cluster.rng, initial=0.02)
            self._refresh_at = self._loop.time() + self._metadata_seconds
            while not self.stopping:
                due = self._loop.time() >= self._refresh_at
                try:
                    pause = await self._prepare(regular=due)
                    backoff.reset()
                except (ConnectionError, KafkaError) as error:
                    if not is_retriable(error):
                        self.fail(error)
                    elif isinstance(error, ConnectionError) and not self.cluster.closed:
                        self.cluster.outages.lost(None, error)
                    # The pause does not end when ``_wake`` is set: the failed step must not be repeated at once.
                    await self.cluster.pause(backoff.next_seconds())
                    pause = 0.0
                if due:
                    self._refresh_at = self._loop.time() + self._metadata_seconds
                for node_id in self._expected:
                    self._lane(node_id)
                self._expected.clear()
                for node_id in {self._source(reading) for reading in self.readings.all()} - {-1}:
                    self._lane(node_id).wake.set()
                self._is_waiting = True
                await wait_for(self._wake, min(pause, max(0.0, self._refresh_at - self._loop.time())))
                self._is_waiting = False
                self._wake.clear()
            for lane in self._lanes.values():
                lane.wake.set()

    async def arrival(self, seconds: float | None) -> tuple[Reading, Fetched] | None:
        """Wait up to ``seconds`` for a piece, after ``at_hand`` has found none. Raises the error that ended the
        fetching.
        """
        if self._is_suspended:
            self.limit(None)
        deadline = None if seconds is None else self._loop.time() + seconds
        while True:
            timer: asyncio.TimerHandle | None = None
            if deadline is not None and deadline <= self._loop.time():
                return None
            self._waiter = waiter = self._loop.create_future()
            if deadline is not None:
                timer = self._loop.call_at(deadline, _settle, waiter)
            try:
                await waiter
            finally:
                self._waiter = None
                if timer is not None:
                    timer.cancel()
            piece = self.at_hand()
            if piece is not None:
                return piece

    def at_hand(self) -> tuple[Reading, Fetched] | None:
        """Return the next piece of the stock, or ``None``. Raises the error that ended the fetching."""
        if self._ended is not None:
            raise self._ended
        stock = self._stock
        if self._errors.pending and not (self._raised and stock):
            self._raise()
        while stock:
            piece = stock.popleft()
            reading, fetched = piece
            size = len(fetched.data)
            self._stock_bytes -= size
            reading.stocked_bytes -= size
            if reading.reset_to is not None:
                self._wake.set()
            if self._stock_bytes < self.settings.stock_bytes_max <= self._stock_bytes + size:
                self._wake_lanes()
            elif self._is_held_by_meter and not self.full:
                self._is_held_by_meter = False
                self._wake_lanes()
            if self.readings.current(reading):
                self._raised = False
                return piece
        if self._errors.pending:
            self._raise()
        return None

    def topic_was_recreated(self, partition: TopicPartition) -> bool:
        """Return True if the topic was deleted and created again since the partition was read."""
        reading, now = self.readings.get(partition), self.topic_id_of(partition.topic)
        return reading is not None and Uuid.ZERO not in (reading.topic_id, now) and reading.topic_id != now

    def stop(self) -> None:
        """End ``run``."""
        self.stopping = True
        self._wake.set()
        self._arrived()

    def fail(self, error: Exception, reading: Reading | None = None, *, permanent: bool = False) -> None:
        """Raise ``error`` in the application's next call: equal errors once, or with ``permanent`` in every call from
        now on. The ``reading`` of the error is not fetched until then.
        """
        if permanent:
            self._ended = error
        else:
            self._errors.add(error, reading)
        self._arrived()

    @property
    def full(self) -> bool:
        """True if no more may be stocked for now."""
        meter = self.cluster.meter
        if meter is not None and meter.fetch_bytes_max is not None and self._stock_bytes >= meter.fetch_bytes_max:
            return True
        return self._stock_bytes >= self.settings.stock_bytes_max

    def _raise(self) -> None:
        self._raised = True
        raise self._errors.take()

    def _metadata_changed(self) -> None:
        """Any request may bring a new leader. The old one's lane then has nothing to fetch, and so gets no error."""
        if self._is_waiting:
            self._wake.set()

    def _look_again(self) -> None:
        """Fetch partitions again that paused after an error."""
        self._wake.set()
        self._wake_lanes()

    def _wake_lanes(self) -> None:
        """Let every lane check which partitions to fetch."""
        for lane in self._lanes.values():
            lane.wake.set()

    def _arrived(self) -> None:
        waiter = self._waiter
        if waiter is not None and not waiter.done():
            waiter.set_result(None)

    def _source(self, reading: Reading) -> int:
        """Return the broker to fetch from: the follower that the leader named, else the leader."""
        if reading.replica >= 0:
            if self._loop.time() < reading.replica_until and reading.replica in self.cluster.brokers:
                return reading.replica
            reading.replica = -1
            # The leader's lane may be waiting, or may be fetching another partition without a check.
            self._wake.set()
        return self.cluster.leader(reading.partition)

    # Certain positions

    def _reset_timestamp(self) -> int | None:
        return self._configured_reset() if self.stops is None else None

    async def _prepare(self, *, regular: bool) -> float:
        """Refresh the metadata if it is due, look up positions and compare them with new leaders. Return the seconds
        until the next call is useful.
        """
        stale = self._without_leader()
        if stale or regular:
            errors = await self.cluster.refresh({*self.readings.topics(), *self.cluster.topic_names})
            for reading in stale:
                reading.stale = self.cluster.leader(reading.partition) < 0
            self._refuse(errors)
        if regular and self.refreshed is not None:
            await self.refreshed()
        lost = []
        for reading in self._active():
            if reading.fetched < 0 and reading.reset_to is None and not reading.paused:
                message = f"{reading.partition} has no committed offset and no reset is configured"
                self.fail(error_of(ErrorCode.OFFSET_OUT_OF_RANGE, f"{message}; {RESET_ADVICE}"), reading)
            # Hand out what was fetched before the position was lost; look up the new position afterwards.
            elif reading.reset_to is not None and not reading.stale and reading.stocked_bytes <= 0:
                lost.append(reading)
        if lost:
            await self._look_up(lost)
        moved = [reading for reading in self._active() if reading.fetchable and self._needs_validation(reading)]
        await asyncio.gather(*(self._validate(reading) for reading in moved))
        return METADATA_PAUSE_SECONDS if self._without_leader() else self._metadata_seconds

    def _without_leader(self) -> list[Reading]:
        return [reading for reading in self._active() if reading.stale or self._source(reading) < 0]

    def _active(self) -> list[Reading]:
        """Return the readings that do not pause because of an error."""
        resting = self._errors.resting
        return [reading for reading in self.readings.all() if reading not in resting]

    def _refuse(self, errors: Mapping[str, ErrorCode]) -> None:
        refused = {name: code for name, code in errors.items() if not code.retriable}
        if refused:
            for reading in self._active():
                code = refused.get(reading.partition.topic)
                if code is not None:
                    self.fail(topic_error(reading.partition.topic, code), reading)

    def look_up(self, partitions: Collection[TopicPartition]) -> "asyncio.Task[dict[TopicPartition, tuple[int, int]]]":
        """Begin to ask for the start or end of partitions and its leader epoch, as ``auto_offset_reset`` says, before
        it is certain that the answer is needed. The result lacks partitions for which this failed; their positions are
        looked up again when they are read.
        """
        assert self._group is not None, "it runs"
        return self._group.create_task(self._found(partitions), name="consumer look-up")

    async def _found(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, tuple[int, int]]:
        timestamp = self._reset_timestamp()
        if timestamp not in (EARLIEST, LATEST) or len(partitions) > LOOKED_UP_MAX:
            return {}
        asked = dict.fromkeys(partitions, timestamp)
        try:
            return await find_offsets(self.cluster, asked, read_committed=self.settings.read_committed, seconds=0.0)
        except ConnectionError, KafkaError:
            return {}

    async def _look_up(self, readings: list[Reading]) -> None:
        asked = {reading: reading.reset_to for reading in readings if reading.reset_to is not None}
        timestamps = {reading.partition: timestamp for reading, timestamp in asked.items()}
        found, errors = await ask_leaders(self.cluster, timestamps, read_committed=self.settings.read_committed)
        for reading, timestamp in asked.items():
            if not self.readings.current(reading) or reading.reset_to != timestamp:
                continue
            error = errors.get(reading.partition)
            if error is not None:
                self._failed(reading, error)
                continue
            offset, epoch = found[reading.partition]
            if offset >= 0:
                self._errors.succeeded(reading)
                if reading.fetched >= 0:
                    _warn_reset(reading, offset)
                if 0 <= reading.fetched < offset:
                    self.skipped_offsets[reading.partition.topic] += offset - reading.fetched
                    reading.skipped = (*reading.skipped[-SKIPPED_RANGES_MAX:], range(reading.fetched, offset))
                reading.move(offset, epoch)
                reading.topic_id = self.topic_id_of(reading.partition.topic)
            else:
                reading.reset_to = LATEST
                self._wake.set()

    def _needs_validation(self, reading: Reading) -> bool:
        """Return True if the leader is newer than the position. Without a known epoch there is nothing to compare."""
        known_epoch = max(reading.epoch, reading.validated_epoch)
        return reading.epoch >= 0 and self.cluster.leader_epoch(reading.partition) > known_epoch

    async def _validate(self, reading: Reading) -> None:
        """Ask the new leader where the epoch of this position ended. If that is before the position, records that were
        fetched have been truncated.
        """
        epoch = reading.epoch
        leader_epoch = self.cluster.leader_epoch(reading.partition)
        try:
            end = await end_of_epoch(self.cluster, reading.partition, epoch, leader_epoch)
        except (ConnectionError, KafkaError) as error:
            self._failed(reading, error)
            return
        if not self.readings.current(reading) or reading.epoch != epoch:
            # A fetch that was in flight has brought a later epoch, about which the answer says nothing.
            self._wake.set()
        elif end is None or end >= reading.fetched:
            reading.validated_epoch = leader_epoch
        elif self._reset_timestamp() is None:
            message = (
                f"the log of {reading.partition} was truncated to {end}, but records up to {reading.fetched} were read"
            )
            self.fail(error_of(ErrorCode.OFFSET_OUT_OF_RANGE, f"{message}; {RESET_ADVICE}"), reading)
        else:
            self.settle()
            truncated = reading.truncated(end)
            truncated.validated_epoch = leader_epoch
            self.readings.put(truncated)
            self.changed()

    # Fetching

    def _lane(self, node_id: int) -> BrokerFetcher:
        lane = self._lanes.get(node_id)
        if lane is None:
            lane = self._lanes[node_id] = BrokerFetcher(self, node_id)
            assert self._group is not None
            self._group.create_task(lane.run(), name=f"consumer lane {node_id}")
        return lane

    def wanted(self, node_id: int) -> list[Reading]:
        """Return the readings to fetch from a broker now; none while the stock is full."""
        wanted: list[Reading] = []
        if self.full:
            self._is_held_by_meter = self.cluster.meter is not None
            return wanted
        if self._is_suspended:
            return wanted
        resting = self._errors.resting
        stops = self.stops
        for reading in self.readings.all():
            if stops is not None and reading.fetched >= stops[reading.partition]:
                continue
            if reading.fetchable and reading not in resting and self._source(reading) == node_id:
                if self._needs_validation(reading):
                    self._wake.set()
                else:
                    # Whatever this leader returns is in its log, also records of earlier epochs.
                    reading.validated_epoch = self.cluster.leader_epoch(reading.partition)
                    wanted.append(reading)
        return wanted

    def stock(self, asked: Mapping[tuple[str, int], Asked], names: Mapping[Uuid, str], response: FetchResponse) -> None:
        """Stock the data of an answer, for readings that are still at the offset for which they were ``asked``."""
        before = self._stock_bytes
        for topic in response.responses:
            name = topic.topic or names.get(topic.topic_id, "")
            for partition in topic.partitions:
                reading, offset = asked.get((name, partition.partition_index), (None, -1))
                # The partition may have been assigned, moved or paused while the request was under way.
                if reading is not None and self.readings.takes(reading, offset):
                    self._take(reading, partition, topic.topic_id)
        if self._stock_bytes - before >= SMALL_BYTES:
            # The application will be busy for a while, so the next fetch is sent before the application is woken.
            self._loop.call_soon(self._arrived)
        elif self._stock_bytes > before:
            self._arrived()

    def stock_more(self, reading: Reading, offset: int, answer: Filled) -> None:
        """Stock a small answer for one reading, as ``stock`` does."""
        if not self.readings.takes(reading, offset):
            return
        assert answer.records is not None
        high_watermark, last_stable_offset, start_offset = answer.numbers
        self._put(reading, high_watermark, last_stable_offset, start_offset, answer.records)
        self._arrived()

    def topic_id_of(self, name: str) -> Uuid:
        """Return the id of a topic; zero if it is not known."""
        topic = self.cluster.known_topic(name)
        return Uuid.ZERO if topic is None else topic.topic_id

    def _take(self, reading: Reading, answer: PartitionData, topic_id: Uuid) -> None:
        if not answer.error_code:
            if answer.preferred_read_replica >= 0:
                reading.replica = answer.preferred_read_replica
                reading.replica_until = self._loop.time() + self._metadata_seconds
                self._wake.set()
            self._put_answer(reading, answer, topic_id)
            return
        code = ErrorCode.of(answer.error_code)
        hinted = False
        if code.retriable:
            hint, asked = answer.current_leader, self.cluster.leader(reading.partition)
            self.cluster.note_leader(reading.partition, hint.leader_id, hint.leader_epoch)
            hinted = self.cluster.leader(reading.partition) != asked
        if code is ErrorCode.OFFSET_OUT_OF_RANGE:
            self._out_of_range(reading)
        else:
            message = f"fetch from {reading.partition} at offset {reading.fetched}"
            if code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                # The same text for all partitions, so that it is raised once.
                message = (
                    f"this client's user may not read topic {reading.partition.topic!r}; allow it to Read and Describe"
                )
            self._failed(reading, error_of(code, message), refresh=not hinted)

    def _failed(self, reading: Reading, error: ConnectionError | KafkaError, *, refresh: bool = True) -> None:
        """Fetch a partition again: at once, after a pause, or, if only the application can help, after it has got the
        error.
        """
        if isinstance(error, KafkaError) and (not is_retriable(error) or error.code is ErrorCode.CORRUPT_MESSAGE):
            self.fail(error, reading)
            return
        first = self._errors.retry(reading)
        if isinstance(error, KafkaError) and error.code in NOT_OF_LEADERS:
            refresh = False
            if first and error.code is ErrorCode.UNKNOWN_SERVER_ERROR:
                logger.warning("%s, trying again", error)
        self.mark_stale((reading,), refresh=refresh)

    def _put_answer(self, reading: Reading, answer: PartitionData, topic_id: Uuid) -> None:
        data = answer.records or memoryview(b"")
        assert isinstance(data, memoryview), "decoded records are a view of the frame"
        aborted: tuple[tuple[int, int], ...] = ()
        if answer.aborted_transactions and self.settings.read_committed:
            aborted = tuple(
                (transaction.producer_id, transaction.first_offset) for transaction in answer.aborted_transactions
            )
        ends = answer.high_watermark, answer.last_stable_offset, answer.log_start_offset
        if self._put(reading, *ends, data, aborted):
            reading.topic_id = topic_id

    def _put(
        self,
        reading: Reading,
        high_watermark: int,
        last_stable_offset: int,
        start_offset: int,
        data: memoryview,
        aborted: tuple[tuple[int, int], ...] = (),
    ) -> bool:
        """Stock ``data``. Return True if it holds a whole batch."""
        reading.high_watermark, reading.start_offset = high_watermark, start_offset
        reading.end_offset = last_stable_offset if self.settings.read_committed else high_watermark
        size = len(data)
        if not size:
            return False
        only = only_header(data)
        before = after = reading.fetched
        epoch = -1
        if only is not None:
            after, epoch = only.base_offset + only.last_offset_delta + 1, only.partition_leader_epoch
        if after <= before:
            try:
                data, after, epoch = whole_batches(data, before)
            except CorruptRecord as error:
                message = (
                    f"{reading.partition} cannot be read at offset {before}: {error.message}; to continue, seek past it"
                )
                self.fail(error_of(ErrorCode.CORRUPT_MESSAGE, message), reading)
                return False
            size = len(data)
        self._stock.append((reading, Fetched(reading.partition, data, before, after, aborted, only)))
        self._stock_bytes += size
        if self.cluster.meter is not None:
            self.cluster.meter.record_read(size)
        reading.stocked_bytes += size
        reading.fetched = after
        reading.epoch = max(reading.epoch, epoch)
        self._errors.succeeded(reading)
        return True

    def _out_of_range(self, reading: Reading) -> None:
        if reading.replica >= 0:
            # A follower may be behind the leader, or may still have records that the leader has deleted: ask the
            # leader.
            reading.replica = -1
            self._wake.set()
            return
        timestamp = self._reset_timestamp()
        if timestamp is None:
            message = f"{reading.partition} has no offset {reading.fetched} and no reset is configured; {RESET_ADVICE}"
            self.fail(error_of(ErrorCode.OFFSET_OUT_OF_RANGE, message), reading)
            return
        reading.reset_to = timestamp
        self._wake.set()

    def mark_stale(self, readings: Iterable[Reading], *, refresh: bool = True) -> None:
        """Fetch these readings again after a refresh of the metadata; without ``refresh`` the new leader is known
        already.
        """
        for reading in readings:
            reading.replica = -1
            reading.stale = refresh
        self._wake.set()


def _warn_reset(reading: Reading, offset: int) -> None:
    """Report that a position which was out of range moves to ``offset``."""
    skipped = offset - reading.fetched
    logger.warning(
        "%s has no offset %d: auto.offset.reset continues at %d, %s; set it to none to fail instead",
        reading.partition,
        reading.fetched,
        offset,
        f"so {skipped} offsets are skipped unread" if skipped > 0 else "as the log was truncated or replaced",
    )


def _nothing() -> None:
    """Do nothing: the default of callbacks."""


def _settle(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():
        waiter.set_result(None)
