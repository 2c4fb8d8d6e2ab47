"""The producer's public class: it takes records and returns the partition and offset of each."""

import asyncio
import os
import warnings
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from itertools import islice, repeat
from time import time_ns
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, Literal, Self
from weakref import WeakSet

from ottla.client._cluster.cluster import Cluster, RecoveryStrategy, TopicMetadata
from ottla.client._config.validation import check_producer_options
from ottla.client._errors import BufferExhaustedError
from ottla.client._producer.accumulator import Accumulator
from ottla.client._producer.batch import Delivery, Receipt, RecordMetadata
from ottla.client._producer.batcher import Batcher
from ottla.client._producer.columns import columns_of, serialized
from ottla.client._producer.conditions import first_with_condition, may_create_topic
from ottla.client._producer.partitioner import Partitioner as PartitionerObject
from ottla.client._producer.partitioner import (
    PartitionerName,
    PartitionFunction,
    partition_function,
)
from ottla.client._producer.record import (
    ColumnMetadata,
    Headers,
    ProducerInterceptor,
    ProducerRecord,
    as_bytes,
    as_record,
    header_pairs,
)
from ottla.client._producer.record_fields import timestamp_of
from ottla.client._producer.routing import Route, Router
from ottla.client._producer.sender import Sender
from ottla.client._producer.settings import SenderSettings, check_settings, codec_of
from ottla.client._serde import Serializer
from ottla.client._serializers import Serializers
from ottla.model import TopicPartition
from ottla.model.delays import Delay, checked_delay
from ottla.records.builder import RECORD_OVERHEAD_MAX
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from ssl import SSLContext

    from ottla.client._config.translation import Dialect
    from ottla.client._consumer.offset_lookup import OffsetAndMetadata
    from ottla.client._producer.delayed import DelayTopics
    from ottla.client._producer.transactions import GroupMetadata, Transactions
    from ottla.client._security.sasl import Sasl, Tls

Acks = Literal["all", 0, 1, -1]
CompressionName = Literal["none", "gzip", "snappy", "lz4", "zstd"]

RECORDS_A_TURN: Final = 4096
"""The number of records taken before the event loop may run other tasks, so that sending overlaps with batching."""


class Producer:
    """Sends records to a cluster. Use it as ``async with Producer("host:port") as producer``.

    The producer is idempotent unless ``acks`` or ``retries`` exclude it: a record that is acknowledged is in the log
    exactly once. With ``retries=0`` each record is sent once, and after an error it may still be in the log. Records
    with a key go to the same partition as with Kafka's Java client. Times are milliseconds, sizes are bytes. With a
    ``transactional_id`` records are sent inside ``async with producer.transaction()``.

    A record with the header ``EXPECTED_OFFSET`` is written only if that is the offset of its key's latest record, and
    otherwise fails with ``ConflictError``. It fails with ``UnsupportedError`` where the header would not be checked.
    """

    _batcher: Batcher
    _sender: Sender | None = None
    _supervisor: Supervisor | None = None
    _delay_topics: "DelayTopics | None" = None
    _loop: asyncio.AbstractEventLoop | None = None
    _forked = False
    """True in a child process that was forked after the producer was started: event loop and connections belong to the
    parent process.
    """

    def __init__(
        self,
        bootstrap_servers: str | Sequence[str],
        *,
        acks: Acks = "all",
        compression: CompressionName = "none",
        compression_level: int | None = None,
        linger_ms: float = 5,
        batch_size: int = 131_072,
        buffer_memory: int = 33_554_432,
        max_block_ms: float = 60_000,
        max_request_size: int = 1_048_576,
        max_in_flight: int = 5,
        idempotent: bool | None = None,
        request_timeout_ms: float = 30_000,
        connections_max_idle_ms: float = 540_000,
        startup_timeout_ms: float = 0,
        delivery_timeout_ms: float = 120_000,
        retries: int = 2_147_483_647,
        retry_backoff_ms: float = 100,
        retry_backoff_max_ms: float = 1_000,
        partitioner: PartitionerName | PartitionFunction | PartitionerObject = "default",
        adaptive_partitioning: bool = True,
        transactional_id: str | None = None,
        transaction_timeout_ms: int = 60_000,
        key_serializer: Serializer | None = None,
        value_serializer: Serializer | None = None,
        interceptors: Sequence[ProducerInterceptor] = (),
        create_topics: bool = True,
        metadata_max_age_ms: float = 300_000,
        metadata_recovery_strategy: RecoveryStrategy = "rebootstrap",
        metadata_recovery_rebootstrap_trigger_ms: float = 300_000,
        tls: "bool | Tls | SSLContext" = False,
        sasl: "Sasl | None" = None,
        client_id: str = "ottla-producer",
    ) -> None:
        check_producer_options(locals())
        level = -1 if acks in ("all", -1) else int(acks)
        self._settings = SenderSettings(
            acks=level,
            idempotent=level == -1 and max_in_flight <= 5 and retries > 0 if idempotent is None else idempotent,
            retries=retries,
            in_flight_max=max_in_flight,
            request_bytes_max=max_request_size,
            request_seconds=request_timeout_ms / 1000,
            delivery_seconds=delivery_timeout_ms / 1000,
            retry_seconds=retry_backoff_ms / 1000,
            retry_seconds_max=max(retry_backoff_ms, retry_backoff_max_ms) / 1000,
            metadata_seconds=metadata_max_age_ms / 1000,
        )
        check_settings(self._settings, transactional_id)
        self._cluster = Cluster.of_client(locals())
        self._accumulator = Accumulator(
            codec=codec_of(compression),
            level=compression_level,
            batch_bytes=min(batch_size, max_request_size, buffer_memory),
            linger_seconds=linger_ms / 1000,
            buffer_bytes=buffer_memory,
        )
        self._block_seconds = max_block_ms / 1000
        choice = partition_function(partitioner, self._cluster.rng)
        self._router = Router(self._cluster, self._accumulator, choice, adaptive=adaptive_partitioning)
        self._serializers = Serializers(key_serializer, value_serializer)
        self._interceptors = tuple(interceptors)
        self._plain = not (interceptors or key_serializer or value_serializer)
        self._by_record = bool(interceptors) or self._serializers.adds_headers
        self._create_topics = create_topics
        self._transactions = self._make_transactions(transactional_id, transaction_timeout_ms)
        self._routes: dict[str, Route] = {}

    @classmethod
    def from_config(cls, config: Mapping[str, Any], *, dialect: "Dialect | None" = None, **options: Any) -> Self:
        """Make a producer from the configuration names of Kafka's Java client or of librdkafka.

        For example ``{"bootstrap.servers": "localhost:9092", "linger.ms": 5}``. ``options`` are arguments of this
        class, for settings that have no such name. Raises ``ConfigError`` for an unknown key, with the nearest key that
        exists. ``dialect`` selects the client whose defaults apply; without it the keys decide.
        """
        from ottla.client._config.translation import client_arguments  # noqa: PLC0415 - for programs that use it

        return cls(**client_arguments("producer", config, options, dialect))

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self.close(flush=error is None or isinstance(error, Exception))

    def __del__(self) -> None:
        sender = self._sender
        if sender is not None and not sender.stopping and not sender.accumulator.empty and not self._forked:
            text = f"a producer was dropped without close() while {sender.accumulator.open_records} records were queued"
            warnings.warn(text, ResourceWarning, source=self, stacklevel=2)

    async def start(self) -> None:
        """Connect. With a ``transactional_id``, also fence older producers that use it. ``async with`` does this."""
        if self._sender is not None:
            raise RuntimeError("the producer is already running")
        try:
            await self._cluster.__aenter__()
            self._loop = asyncio.get_running_loop()
            if self._transactions is not None:
                await self._transactions.init()
            self._sender = Sender(self._cluster, self._accumulator, self._settings, self._transactions)
            self._batcher = Batcher(self._sender, self._router, self._ready)
            self._router.mark = self._sender.mark
            self._cluster.listeners.append(self._routes.clear)
            self._sender.on_stop += self._routes.clear, self._cluster.close
            if self._transactions is not None:
                self._transactions.attach(self._sender)
            _STARTED.add(self)
            self._supervisor = Supervisor()
            self._supervisor.spawn(self._sender.run(), "producer")
            await asyncio.sleep(0)
        except BaseException:
            self._cluster.close()
            raise

    async def close(self, *, flush: bool = True) -> None:
        """Send the queued records, unless ``flush`` is false, and close. Records that are not acknowledged by then
        fail.

        In a child process after ``os.fork()`` this does nothing: the producer belongs to the parent process.
        """
        if self._sender is None or self._supervisor is None or self._forked:
            return
        try:
            transactions = self._transactions
            if transactions is not None and transactions.state in ("open", "failed"):
                await transactions.abort()
            elif flush and not self._sender.stopping:
                await self.flush()
        finally:
            self._sender.stop()
            await self._supervisor.stop()

    async def send(
        self,
        topic: str,
        value: Any = None,
        *,
        key: Any = None,
        partition: int | None = None,
        headers: Headers = (),
        timestamp_ms: int | None = None,
        delay_ms: float | None = None,
    ) -> RecordMetadata:
        """Send a record and wait until it is acknowledged. Raises ``KafkaError``.

        With a ``delay_ms`` above zero, the record waits that long in a delay topic, to which the result refers. A
        running ``ShareConsumer.run`` of ``topic`` then appends it to ``topic``.
        """
        receipt = await self.send_soon(
            topic, value, key=key, partition=partition, headers=headers, timestamp_ms=timestamp_ms, delay_ms=delay_ms
        )
        return await receipt

    async def send_soon(
        self,
        topic: str,
        value: Any = None,
        *,
        key: Any = None,
        partition: int | None = None,
        headers: Headers = (),
        timestamp_ms: int | None = None,
        delay_ms: float | None = None,
    ) -> Receipt:
        """Queue a record and return a receipt that gives the result. Waits only for metadata and for room in the
        buffer.

        Raises ``KafkaError`` for errors that are known at once: the topic or partition does not exist, the record is
        too large, or there is no room within ``max_block_ms``.
        """
        if not self._plain or delay_ms is not None:
            record = ProducerRecord(topic, value, key, partition, headers, timestamp_ms)
            return await self._send_prepared(record, 0 if delay_ms is None else checked_delay(delay_ms))
        accumulator = self._accumulator
        route = self._routes.get(topic)
        if route is None or accumulator.buffered_bytes >= accumulator.buffer_bytes or self._transactions is not None:
            route = await self._ready(topic, headers)
        timestamp_ms = time_ns() // 1_000_000 if timestamp_ms is None else timestamp_of(timestamp_ms)
        batch = route.stuck
        if key is None and partition is None and not headers and value.__class__ is bytes and batch is not None:
            # The fast path for most records: append to the batch that took the record before.
            size = batch.size + RECORD_OVERHEAD_MAX + len(value)
            if size <= accumulator.batch_bytes and not batch.full:
                accumulator.buffered_bytes += size - batch.size
                batch.size = size
                batch.timestamps.append(timestamp_ms)
                values = batch.values
                values.append(value)
                if batch.keys is not None:
                    batch.keys.append(None)
                return Receipt(batch, len(values) - 1)
        opened = accumulator.opened
        batch = self._batcher.add(route, key, value, headers, partition, timestamp_ms)
        receipt = Receipt(batch, len(batch.values) - 1)
        if accumulator.opened != opened:
            assert self._sender is not None
            if not self._sender.send_now(batch.queue):
                await asyncio.sleep(0)
        return receipt

    async def send_counted(
        self,
        topic: str,
        value: Any = None,
        *,
        delivery: Delivery,
        key: Any = None,
        partition: int | None = None,
        headers: Headers = (),
        timestamp_ms: int | None = None,
        delay_ms: float | None = None,
    ) -> None:
        """Queue a record whose result ``delivery`` counts. Waits only for metadata and for room in the buffer."""
        receipt = await self.send_soon(
            topic, value, key=key, partition=partition, headers=headers, timestamp_ms=timestamp_ms, delay_ms=delay_ms
        )
        receipt.count_in(delivery)

    async def send_many(
        self,
        topic: str,
        records: Iterable[Any],
        *,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        delivery: Delivery | None = None,
    ) -> Delivery:
        """Queue records, given as values or as pairs ``(key, value)``. A record costs a fraction of a microsecond.

        Await the returned ``Delivery`` for the number of acknowledged records; pass one in to count several calls
        together. A ``ProducerRecord`` among the records is sent on its own, to the topic that it names.
        """
        delivery = delivery or Delivery()
        self._running()
        rest = iter(records)
        while turn := list(islice(rest, RECORDS_A_TURN)):
            kinds = set(map(type, turn))
            if self._by_record or any(issubclass(kind, ProducerRecord) for kind in kinds):
                for record in turn:
                    one = record if isinstance(record, ProducerRecord) else as_record(topic, record, partition)
                    (await self._send_prepared(one)).count_in(delivery)
                continue
            await self._bind_serializers(topic, ())
            keys, values = columns_of(turn, kinds, *self._serializers.of(topic))
            timestamp = time_ns() // 1_000_000 if timestamp_ms is None else timestamp_of(timestamp_ms)
            await self._batcher.add_columns(
                topic, keys, values, partition, ColumnMetadata([timestamp] * len(turn), (), None, delivery)
            )
            await asyncio.sleep(0)
        return delivery

    async def send_columns(
        self,
        topic: str,
        keys: Sequence[Any] | None,
        values: Sequence[Any],
        timestamps_ms: Sequence[int],
        *,
        partition: int | None = None,
        headers: Headers = (),
        record_headers: Sequence[Headers] | None = None,
        delivery: Delivery | None = None,
    ) -> Delivery:
        """Queue records given as columns of equal length; ``keys`` is None if no record has one.

        As ``send_many``, but each record has a timestamp of its own, and either all have the same ``headers``, or
        ``record_headers`` is a column with those of each.
        """
        if not len(values) == len(timestamps_ms) == len(values if keys is None else keys):
            raise ValueError("the columns of keys, values and timestamps differ in length")
        if record_headers is not None and (headers or len(record_headers) != len(values)):
            raise ValueError("record_headers must have the length of values, and cannot be combined with headers")
        if self._by_record:
            all_headers = repeat(headers) if record_headers is None else record_headers
            rows = zip(values, repeat(None) if keys is None else keys, all_headers, timestamps_ms, strict=False)
            records = (ProducerRecord(topic, value, key, partition, own, time) for value, key, own, time in rows)
            return await self.send_many(topic, records, delivery=delivery)
        delivery = delivery or Delivery()
        self._running()
        headers = header_pairs(headers)
        for start in range(0, len(values), RECORDS_A_TURN):
            turn = slice(start, start + RECORDS_A_TURN)
            own = None if record_headers is None else list(map(header_pairs, record_headers[turn]))
            conditional = first_with_condition(own or [headers])
            await self._bind_serializers(topic, conditional)
            columns = serialized(None if keys is None else keys[turn], values[turn], *self._serializers.of(topic))
            metadata = ColumnMetadata(timestamps_ms[turn], headers, own, delivery)
            add = self._batcher.add_rows if conditional else self._batcher.add_columns
            await add(topic, *columns, partition, metadata)
            await asyncio.sleep(0)
        return delivery

    async def flush(self, timeout_ms: float | None = None) -> None:
        """Wait until every record queued so far is acknowledged or has failed. Raises ``TimeoutError``."""
        sender = self._running()
        accumulator = self._accumulator
        accumulator.flushing += 1
        try:
            async with asyncio.timeout(None if timeout_ms is None else timeout_ms / 1000):
                sender.mark_all()
                for batch in list(accumulator.open):
                    await batch.wait()
        finally:
            accumulator.flushing -= 1

    async def partitions_for(self, topic: str) -> TopicMetadata:
        """Return the metadata of a topic."""
        self._running()
        return await self._cluster.topic(topic, create=self._create_topics, seconds=self._block_seconds)

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[Self]:
        """Open a transaction for the block: commit it at the end, abort it if the block raises.

        Use it as ``async with producer.transaction():``. After a ``KafkaError`` that is not ``fatal`` the program may
        repeat the same work in another block.
        """
        await self.begin_transaction()
        try:
            yield self
        except BaseException as error:
            await self._abort_after(error)
            raise
        try:
            await self.commit_transaction()
        except KafkaError as error:
            await self._abort_after(error)
            raise

    async def begin_transaction(self) -> None:
        """Open a transaction. ``transaction`` does this, and commits or aborts as well."""
        self._running()
        self._transactional().begin()

    async def commit_transaction(self) -> None:
        """Make all records and offsets of the transaction visible.

        Raises ``KafkaError``. If the error is not ``fatal``, abort the transaction and repeat its work. If it is, the
        producer cannot continue: close it and make another one. The same holds for errors of ``send`` and
        ``send_offsets``.
        """
        await self._transactional().commit()

    async def abort_transaction(self) -> None:
        """Undo all records and offsets of the transaction. Raises ``KafkaError``; if it is not ``fatal``, abort
        again.
        """
        await self._transactional().abort()

    async def send_offsets(
        self, offsets: "Mapping[TopicPartition, int | OffsetAndMetadata]", group: "str | GroupMetadata"
    ) -> None:
        """Commit offsets of a consumer's group as part of the transaction: both take effect, or neither does.

        ``group`` is the consumer's group metadata, with which a fenced member cannot commit, or only the name of the
        group.
        """
        await self._transactional().send_offsets(offsets, group)

    def _make_transactions(self, transactional_id: str | None, timeout_ms: int) -> "Transactions | None":
        if transactional_id is None:
            return None
        from ottla.client._producer.transactions import Transactions  # noqa: PLC0415 - only with a transactional id

        return Transactions(
            self._cluster,
            self._accumulator,
            transactional_id=transactional_id,
            timeout_ms=timeout_ms,
            block_seconds=self._block_seconds,
        )

    def _transactional(self) -> "Transactions":
        if self._transactions is None:
            raise RuntimeError("transactions need a transactional_id: Producer(..., transactional_id='my-app-1')")
        return self._transactions

    async def _abort_after(self, error: BaseException) -> None:
        """Abort the transaction after ``error``. The caller raises ``error``, unless only the abort shows that the
        producer cannot continue.
        """
        transactions = self._transactional()
        if transactions.state in ("open", "failed"):
            try:
                await transactions.abort()
            except KafkaError as last:
                if last.fatal and isinstance(error, KafkaError) and not error.fatal:
                    raise last from error

    async def _bind_serializers(self, topic: str, headers: Headers) -> None:
        """Make the serializers of a topic, if they depend on it and the topic exists."""
        if not self._serializers.know(topic):
            await self._ready(topic, headers)
            await self._serializers.bind(topic)

    async def _send_prepared(self, record: ProducerRecord, delay_ms: int = 0) -> Receipt:
        for interceptor in self._interceptors:
            record = interceptor.on_send(record)
        await self._bind_serializers(record.topic, record.headers)
        route = await self._ready(record.topic, record.headers)
        key, value, headers = self._serializers.content(record)
        timestamp = time_ns() // 1_000_000 if record.timestamp_ms is None else timestamp_of(record.timestamp_ms)
        partition = record.partition
        if delay_ms:
            chosen = self._router.choose(route, None if key is None else as_bytes(key, "key"), partition)
            delay = Delay(
                delay_ms=delay_ms,
                partition=None if chosen is None else chosen.partition.partition,
                timestamp_ms=None if record.timestamp_ms is None else timestamp,
            )
            route, partition, headers = await self._redirect(route, headers, delay)
            timestamp = time_ns() // 1_000_000
        opened = self._accumulator.opened
        batch = self._batcher.add(route, key, value, headers, partition, timestamp)
        receipt = Receipt(batch, len(batch.values) - 1)
        if self._interceptors:
            receipt.add_done_callback(lambda done: self._tell(record, done))
        if self._accumulator.opened != opened:
            assert self._sender is not None
            if not self._sender.send_now(batch.queue):
                await asyncio.sleep(0)
        return receipt

    async def _redirect(self, target: Route, headers: Headers, delay: Delay) -> tuple[Route, int, Headers]:
        """Return the route, the partition and the headers with which a record waits in the delay topic."""
        if self._delay_topics is None:
            from ottla.client._producer.delayed import DelayTopics  # noqa: PLC0415 - only for delayed records

            self._delay_topics = DelayTopics(self._running())
        transactions = self._transactions
        number = 0 if transactions is None else transactions.number
        topic, partition, headers = await self._delay_topics.redirect(target.known, headers, delay)
        route = await self._ready(topic, ())
        if transactions is not None:
            transactions.check_still_open(number)
        return route, partition, headers

    def _tell(self, record: ProducerRecord, receipt: Receipt) -> None:
        error = receipt.exception()
        metadata = None if error is not None else receipt.result()
        for interceptor in self._interceptors:
            interceptor.on_acknowledgement(record, metadata, error)

    async def _ready(self, topic: str, headers: Headers) -> Route:
        """Return the route to a topic for a record with these headers, once there is room in the buffer."""
        sender = self._running()
        transactions, number = self._transactions, 0
        if transactions is not None:
            transactions.check_open()
            number = transactions.number
        if self._accumulator.full:
            if not await sender.wait_room(self._block_seconds):
                raise BufferExhaustedError(
                    ErrorCode.REQUEST_TIMED_OUT,
                    f"no room in buffer_memory={self._accumulator.buffer_bytes} within "
                    f"max_block_ms={self._block_seconds * 1000:g}",
                )
            self._running()
        route = self._routes.get(topic)
        if route is None:
            if not isinstance(topic, str):
                raise TypeError(f"a topic name must be str, not {type(topic).__name__}")
            known = self._cluster.known_topic(topic)
            if known is None or not known.partitions:
                create = self._create_topics and may_create_topic(headers)
                known = await self._cluster.topic(topic, create=create, seconds=self._block_seconds)
            # If several records waited for the same topic, only the first makes the route.
            route = self._routes.get(topic)
            if route is None:
                route = self._routes[topic] = self._router.route(known)
        if transactions is not None:
            transactions.check_still_open(number)
        return route

    def _leave_to_parent(self) -> None:
        self._forked = True
        # Without a route each call checks whether the producer is running.
        self._routes.clear()

    def _running(self) -> Sender:
        sender, supervisor = self._sender, self._supervisor
        if sender is None or supervisor is None:
            raise RuntimeError("the producer is not running: enter its `with` block, or call start()")
        if self._forked:
            raise RuntimeError("this producer belongs to another process: create one after the fork")
        if sender.stopping:
            if supervisor.failure.done():
                raise RuntimeError("the producer has failed") from supervisor.failure.result()
            raise RuntimeError("the producer is closed")
        return sender


def batcher_of(producer: Producer) -> Batcher:
    """Return the batcher of a producer, for the event store. Raises ``RuntimeError`` unless the producer is running."""
    producer._running()  # noqa: SLF001 - of this module's class
    return producer._batcher  # noqa: SLF001 - of this module's class


_STARTED: Final[WeakSet[Producer]] = WeakSet()


def _leave_all_to_parent() -> None:
    for producer in _STARTED:
        producer._leave_to_parent()  # noqa: SLF001 - what a fork does to its own class


os.register_at_fork(after_in_child=_leave_all_to_parent)
