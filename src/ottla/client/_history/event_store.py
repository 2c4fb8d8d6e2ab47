"""The event store: the events of each key in a topic, with optimistic concurrency.

A key's version is the offset of its latest record. The store keeps no state for a key: every load asks the leaders, and
the leader checks every append. See docs/design/storage.md#in-the-client.
"""

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import suppress
from time import time_ns
from types import TracebackType, UnionType
from typing import TYPE_CHECKING, Any, Generic, Self

from msgspec import Struct
from msgspec.structs import replace

from ottla.client._cluster.cluster import RecoveryStrategy, TopicMetadata
from ottla.client._cluster.outage_log import logger
from ottla.client._config.validation import check_event_store_options
from ottla.client._errors import ConflictError, IncompleteHistoryError, OutcomeUnknownError
from ottla.client._history.completeness import last_tombstone, may_be_same, possible_loss, snapshot_fault
from ottla.client._history.event_codec import EventCodec
from ottla.client._history.reader import LOG_START, KeyPage, KeyQuery, KeyReader, check_same_topic
from ottla.client._producer.conditions import EXPECTED_OFFSET
from ottla.client._producer.partitioner import partition_for_key
from ottla.client._producer.producer import CompressionName, Producer, batcher_of
from ottla.client._producer.record import SerializedRecord
from ottla.client._producer.rejections import conflict_error
from ottla.client._serde import Deserializer, EventT, Serializer
from ottla.wire.conditions import NO_RECORD, Conflict
from ottla.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from ssl import SSLContext

    from ottla.client._security.sasl import Sasl, Tls


class History(Struct, Generic[EventT], frozen=True, kw_only=True):
    """The committed events of one key, oldest first."""

    events: list[EventT]
    offsets: list[int]
    """The offset of each event."""
    version: int
    """The offset of the key's latest record, or -1 if it has none: the ``expected`` of the next append."""
    deleted_at: int | None = None
    """The offset of the key's last tombstone. ``events`` are those after it."""
    pending: bool = False
    """True if a later record of the key is not replicated yet, or is in an open transaction."""


class EventStore(Generic[EventT]):
    """Loads and appends the events of keys, in an existing topic with ``ottla.key.index=true``.

    Use it as ``async with EventStore("host:port", "accounts", Deposited | Withdrawn) as store``. ``events`` is a
    dataclass, a ``msgspec.Struct`` or a union of them; each event is stored as JSON, with its class name in ``type``.
    For other formats pass ``serializer`` and ``deserializer`` instead; with none of these, events are bytes. Keys are
    ``str`` or ``bytes``, unless there is a ``key_serializer``.

    With ``allow_incomplete``, ``load`` returns the events that compaction and deletion have left.
    ``delivery_timeout_ms`` limits the retries of appends and loads. Calls may be concurrent.
    """

    def __init__(
        self,
        bootstrap_servers: str | Sequence[str],
        topic: str,
        events: type[EventT] | UnionType | None = None,
        *,
        serializer: Serializer | None = None,
        deserializer: Deserializer[EventT] | None = None,
        key_serializer: Serializer | None = None,
        allow_incomplete: bool = False,
        compression: CompressionName = "none",
        max_request_size: int = 1_048_576,
        delivery_timeout_ms: float = 120_000,
        request_timeout_ms: float = 30_000,
        connections_max_idle_ms: float = 540_000,
        startup_timeout_ms: float = 0,
        metadata_recovery_strategy: RecoveryStrategy = "rebootstrap",
        metadata_recovery_rebootstrap_trigger_ms: float = 300_000,
        tls: "bool | Tls | SSLContext" = False,
        sasl: "Sasl | None" = None,
        client_id: str = "ottla-event-store",
    ) -> None:
        check_event_store_options(locals())
        self._codec = EventCodec(
            topic, events, serializer=serializer, deserializer=deserializer, key_serializer=key_serializer
        )
        self._producer = Producer(
            bootstrap_servers,
            create_topics=False,
            linger_ms=0,
            compression=compression,
            max_request_size=max_request_size,
            max_block_ms=delivery_timeout_ms,
            delivery_timeout_ms=delivery_timeout_ms,
            request_timeout_ms=request_timeout_ms,
            connections_max_idle_ms=connections_max_idle_ms,
            startup_timeout_ms=startup_timeout_ms,
            metadata_recovery_strategy=metadata_recovery_strategy,
            metadata_recovery_rebootstrap_trigger_ms=metadata_recovery_rebootstrap_trigger_ms,
            tls=tls,
            sasl=sasl,
            client_id=client_id,
        )
        self._name = topic
        self._topic: TopicMetadata | None = None
        """The topic as it was at the start. Versions are valid only for its id and number of partitions."""
        self._allow_incomplete = allow_incomplete
        self._seconds = delivery_timeout_ms / 1000
        self._warned = False

    @classmethod
    def from_config(cls, config: Mapping[str, Any], **options: Any) -> Self:
        """Make a store from Kafka's names of connection settings, as ``Admin.from_config`` does. ``options`` are the
        other arguments of this class, such as ``topic``.
        """
        from ottla.client._config.translation import client_arguments  # noqa: PLC0415 - for programs that use it

        return cls(**client_arguments("admin", config, options))

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self._producer.__aexit__(kind, error, traceback)

    async def start(self) -> None:
        """Connect. ``async with`` does this. Raises ``UnknownTopicError``: a store never creates its topic."""
        await self._producer.start()
        try:
            self._topic = await self._producer.partitions_for(self._name)
        except BaseException:
            await self._producer.close()
            raise

    async def close(self) -> None:
        """Wait for the appends that are queued, and close all connections."""
        await self._producer.close()

    async def load(self, key: Any, *, after: int = -1) -> History[EventT]:
        """Return the events of a key; with ``after``, only those since a snapshot of that version.

        Raises ``IncompleteHistoryError`` if events may be missing, ``DeserializationError`` and ``KafkaError``.
        """
        check_event_store_options({"after": after})
        data = (await self._codec.key(key)).key
        pages = await self._own_pages(data, after)
        records = [record for page in pages for record in page.records]
        self._check_retention(data, pages[0], after)
        if fault := snapshot_fault(pages[0], records, after):
            raise self._incomplete(data, f"{fault}. Discard the snapshot, and load without after=")
        deleted_at = last_tombstone(records)
        start = after if deleted_at is None else deleted_at
        current = [record for record in records if record.offset > start]
        return History(
            events=await self._codec.decode(current),
            offsets=[record.offset for record in current],
            version=records[-1].offset if records else NO_RECORD,
            deleted_at=deleted_at,
            pending=pages[-1].pending_offset is not None,
        )

    async def append(self, key: Any, events: Iterable[EventT], *, expected: int) -> int:
        """Append all events or none, if the key's version is ``expected`` (-1: a new key). Return the new version.

        Raises ``ConflictError`` if the key has another version: load it and decide again. After
        ``OutcomeUnknownError``, or if the call is cancelled or interrupted, the events may be written. After any other
        error they are not. Without events, this only checks the version.
        """
        check_event_store_options({"expected": expected})
        if isinstance(events, str | bytes | Mapping) or not isinstance(events, Iterable):
            raise TypeError(f"events must be a list, not {type(events).__name__}: pass [event] for a single one")
        keyed = await self._codec.key(key)
        records = await self._codec.encode(keyed, events)
        if expected == NO_RECORD:
            await self._check_absent_elsewhere(keyed.key)
        if not records:
            await self._check_version(keyed.key, expected)
            return expected
        first = replace(records[0], headers=(*records[0].headers, (EXPECTED_OFFSET, b"%d" % expected)))
        timestamp_ms = time_ns() // 1_000_000
        try:
            return await self._write([first, *records[1:]], timestamp_ms)
        except OutcomeUnknownError as error:
            cause = error.__cause__
            if isinstance(cause, ConflictError) and await self._has_lost(first, timestamp_ms, expected):
                raise cause from None
            raise

    async def _write(self, records: Sequence[SerializedRecord], timestamp_ms: int) -> int:
        """Send records as one batch, and return the offset of the last."""
        topic = self._started()
        batcher = batcher_of(self._producer)
        route = await batcher.ready(self._name, ())
        check_same_topic(topic, route.known.topic_id, len(route.known.partitions))
        batch = batcher.add_conditional(route, records, None, timestamp_ms)
        try:
            await batch.wait()
        finally:
            if not batch.settled:
                batcher.sender.withdraw(batch)
        if batch.error is not None:
            raise batch.error
        return batch.metadata(len(records) - 1).offset

    async def _has_lost(self, first: SerializedRecord, timestamp_ms: int, expected: int) -> bool:
        """Return True if another record has taken the only place where an append can be: next after ``expected``."""
        with suppress(KafkaError, RuntimeError):  # The latter if the store was closed meanwhile.
            async for page in self._read(first.key, {self._partition_of(first.key): expected + 1}):
                if possible_loss(page, expected):
                    return False
                if page.records:
                    return not may_be_same(page.records[0], first, timestamp_ms)
        return False

    async def _check_version(self, key: bytes, expected: int) -> None:
        pages = self._read(key, {self._partition_of(key): LOG_START}, latest_only=True)
        actual = max([record.offset async for page in pages for record in page.records], default=NO_RECORD)
        if actual != expected:
            raise conflict_error(self._name, key, Conflict(expected=expected, actual=actual))

    async def _own_pages(self, key: bytes, from_offset: int) -> list[KeyPage]:
        """Return the pages of the key's partition, and make sure that no other partition has the key."""
        own = self._partition_of(key)
        starts = dict.fromkeys(self._started().partitions, LOG_START) | {own: from_offset}
        pages = []
        async for page in self._read(key, starts):
            if page.partition == own:
                pages.append(page)
            elif page.records:
                raise self._misplaced(key, page)
        return pages

    async def _check_absent_elsewhere(self, key: bytes) -> None:
        """Make sure that a new key is in no other partition. The leader checks a condition only in its own."""
        others = self._started().partitions.keys() - {self._partition_of(key)}
        async for page in self._read(key, dict.fromkeys(others, LOG_START), latest_only=True):
            if page.records:
                raise self._misplaced(key, page)

    def _misplaced(self, key: bytes, page: KeyPage) -> IncompleteHistoryError:
        return self._incomplete(
            key,
            f"it belongs in partition {self._partition_of(key)}, but has a record in partition {page.partition} at "
            f"offset {page.records[0].offset}. Either partitions were added, or a producer does not partition as "
            "Java's client does (librdkafka: partitioner=murmur2_random)",
        )

    def _check_retention(self, key: bytes, first_page: KeyPage, after: int) -> None:
        if self._allow_incomplete:
            return
        if loss := possible_loss(first_page, after):
            raise self._incomplete(
                key, f"{loss}. To load the remaining events, pass allow_incomplete=True to the store"
            )
        if first_page.expires and not self._warned:
            self._warned = True
            logger.warning(
                "topic %s has a finite retention, which will delete events: set retention.ms=-1 and retention.bytes=-1",
                self._name,
            )

    def _incomplete(self, key: bytes, reason: str) -> IncompleteHistoryError:
        message = f"cannot load the whole history of key {key!r:.200} in topic {self._name!r}: {reason}"
        return IncompleteHistoryError(ErrorCode.OFFSET_OUT_OF_RANGE, message)

    def _read(self, key: bytes, starts: Mapping[int, int], *, latest_only: bool = False) -> AsyncIterator[KeyPage]:
        query = KeyQuery(topic=self._started(), key=key, starts=starts, latest_only=latest_only)
        return KeyReader(batcher_of(self._producer).sender.cluster, query, seconds=self._seconds).pages()

    def _partition_of(self, key: bytes) -> int:
        return partition_for_key(key, len(self._started().partitions))

    def _started(self) -> TopicMetadata:
        if self._topic is None:
            raise RuntimeError("the event store is not started: enter its `with` block, or call start()")
        return self._topic
