"""Reads the records of one key with FetchByKey: one request to each leader, until every partition is at its end.

Invariants: the pages of a partition have neither gaps nor overlaps, also across leader changes; all pages are of one
topic id. A committed history that fits one page costs one round trip.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.client._cluster.cluster import Cluster, TopicMetadata, topic_error
from ottla.client._cluster.retry import Retries
from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._errors import ClientClosedError, IncompleteHistoryError, KafkaTimeoutError, error_of
from ottla.client._producer.conditions import no_index_error, recreated_error, unsupported_error
from ottla.model import TopicPartition, Uuid
from ottla.records.reader import Header
from ottla.wire.apis import ApiKey
from ottla.wire.conditions import EVENT_ID_HEADER, rename_unchecked
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.fetch_by_key_request import FetchByKeyRequest, KeyPartition
from ottla.wire.messages.fetch_by_key_response import FetchByKeyResponse, KeyPartitionData, KeyRecord

LOG_START: Final = -1
PENDING_WAIT_SECONDS: Final = 0.5
"""How long a leader may wait for a record of the key to be committed or aborted."""
CONNECTION: Final = "history"
"""On the main connection, a read would wait behind Produce requests until they are replicated."""
WAITING_CONNECTION: Final = "pending history"
"""For requests that wait, so that a key in an open transaction does not delay the reads of committed keys."""
_EVENT_ID: Final = EVENT_ID_HEADER.encode()


class KeyPage(Struct, frozen=True, kw_only=True):
    """Committed records of one key in one partition, in offset order. A page may be empty."""

    partition: int
    records: list[ConsumerRecord]
    next_offset: int | None
    """The ``from_offset`` that continues after this page; None on the partition's last page."""
    log_start_offset: int
    """Above zero, records of the partition were deleted, and the key may have had some of them."""
    high_watermark: int
    pending_offset: int | None
    """The history stops before this record of the key, which is not replicated yet or in an open transaction."""
    compacted: bool
    """True if the topic is compacted, or compaction has removed records from the requested offsets."""
    expires: bool
    """True if the topic's retention is finite."""


class KeyQuery(Struct, frozen=True, kw_only=True):
    """The records to read."""

    topic: TopicMetadata
    key: bytes
    starts: Mapping[int, int]
    """The first offset, or ``LOG_START``, of each partition to ask."""
    latest_only: bool = False
    page_bytes: int = 1_048_576


class KeyReader:
    """One pass over the history of a key. It gives up after ``seconds`` without a page."""

    def __init__(self, cluster: Cluster, query: KeyQuery, *, seconds: float) -> None:
        self._cluster = cluster
        self._query = query
        self._topic = query.topic.name
        self._seconds = seconds
        self._positions = dict(query.starts)
        """The next offset of each unfinished partition."""
        self._begun: set[int] = set()
        self._last_failure = "no response"

    async def pages(self) -> AsyncIterator[KeyPage]:
        """Yield at least one page of each partition. Raises ``KafkaError``."""
        while self._positions:
            try:
                async with asyncio.timeout(self._seconds):
                    pages = await self._next_pages()
            except TimeoutError:
                message = f"no history of topic {self._topic!r} within {self._seconds:g} s: {self._last_failure}"
                raise KafkaTimeoutError(ErrorCode.REQUEST_TIMED_OUT, message) from None
            for page in pages:
                yield page

    async def _next_pages(self) -> list[KeyPage]:
        tries = Retries(self._cluster, self._seconds, initial=0.02)
        while not self._cluster.closed:
            asked = dict(self._positions)
            pages = [page for data in await self._ask_leaders() if (page := self._accept(data)) is not None]
            if pages or self._positions != asked:
                return pages
            await tries.pause()
            await self._refresh_metadata()
        raise ClientClosedError(ErrorCode.REQUEST_TIMED_OUT, "the client was closed before the history was read")

    async def _ask_leaders(self) -> list[KeyPartitionData]:
        by_leader: dict[int, list[KeyPartition]] = {}
        for number, offset in self._positions.items():
            partition = TopicPartition(self._topic, number)
            epoch = self._cluster.leader_epoch(partition)
            wanted = KeyPartition(partition_index=number, current_leader_epoch=epoch, from_offset=offset)
            by_leader.setdefault(self._cluster.leader(partition), []).append(wanted)
        if len(by_leader) == 1:
            return await self._ask(*by_leader.popitem())
        answers = await asyncio.gather(*map(self._ask, by_leader, by_leader.values()))
        return [data for answer in answers for data in answer]

    async def _ask(self, leader: int, partitions: list[KeyPartition]) -> list[KeyPartitionData]:
        """Return a leader's answers; none if it cannot be reached."""
        if leader < 0:
            self._last_failure = f"partition {partitions[0].partition_index} has no leader"
            return []
        request = FetchByKeyRequest(
            topic=self._topic,
            key=self._query.key,
            latest_only=self._query.latest_only,
            max_bytes=self._query.page_bytes,
            partitions=partitions,
        )
        try:
            answers = await self._send(leader, CONNECTION, request)
            if any(data.pending_offset >= 0 for data in answers):
                answers = await self._after_waiting(leader, request)
        except ConnectionError as error:
            self._last_failure = str(error)
            return []
        return answers

    async def _after_waiting(self, leader: int, request: FetchByKeyRequest) -> list[KeyPartitionData]:
        """Ask again, and let the leader wait for a pending record. Other waits delay this by a bounded time."""
        seconds = min(2 * PENDING_WAIT_SECONDS, self._seconds / 2, self._cluster.limits.request_seconds)
        waiting = replace(request, max_wait_ms=int(seconds / 2 * 1000))
        with suppress(TimeoutError, ConnectionError):
            async with asyncio.timeout(seconds):
                return await self._send(leader, WAITING_CONNECTION, waiting)
        return await self._send(leader, CONNECTION, request)

    async def _send(self, leader: int, connection: str, request: FetchByKeyRequest) -> list[KeyPartitionData]:
        peer = await self._cluster.peer(leader, connection=connection)
        if not peer.speaks(ApiKey.FETCH_BY_KEY):
            raise unsupported_error(peer)
        response: FetchByKeyResponse = await peer.request(ApiKey.FETCH_BY_KEY, request)
        return response.partitions

    def _accept(self, data: KeyPartitionData) -> KeyPage | None:
        """Advance a partition's position and return its page; None if it has to be asked again."""
        number = data.partition_index
        if data.error_code:
            self._handle_error(data)
            return None
        check_same_topic(self._query.topic, data.topic_id, data.partition_count)
        self._begun.add(number)
        if data.next_offset < 0:
            del self._positions[number]
        else:
            self._positions[number] = data.next_offset
        return _page_of(self._topic, self._query.key, data)

    def _handle_error(self, data: KeyPartitionData) -> None:
        """Raise the error of a partition, unless another request may succeed."""
        number = data.partition_index
        code = ErrorCode.of(data.error_code)
        self._last_failure = f"{self._topic}-{number}: {data.error_message or code.description}"
        if code is ErrorCode.OFFSET_OUT_OF_RANGE and 0 <= self._positions[number] < data.log_start_offset:
            if number in self._begun:
                message = f"records of {self._topic}-{number} were deleted while the key's history was being read"
                raise IncompleteHistoryError(code, message)
            self._positions[number] = LOG_START
        elif code is ErrorCode.INVALID_CONFIG:
            raise no_index_error(self._topic)
        elif code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise topic_error(self._topic, code)
        elif not code.retriable:
            raise error_of(data.error_code, self._last_failure)

    async def _refresh_metadata(self) -> None:
        try:
            await self._cluster.refresh([self._topic])
            topic = self._cluster.known_topic(self._topic) or await self._cluster.topic(self._topic)
        except ConnectionError as error:
            self._last_failure = str(error)
            return
        if topic.topic_id != self._query.topic.topic_id:
            raise recreated_error(self._topic)


def check_same_topic(known: TopicMetadata, topic_id: Uuid, partition_count: int) -> None:
    """Raise if a topic was recreated, or has got partitions, which is possible while its index is switched off."""
    if topic_id != known.topic_id:
        raise recreated_error(known.name)
    if partition_count > len(known.partitions):
        raise IncompleteHistoryError(
            ErrorCode.INVALID_PARTITIONS,
            f"topic {known.name!r} has grown from {len(known.partitions)} to {partition_count} partitions, so keys "
            "may have moved: read it with a new client",
        )


def _page_of(topic: str, key: bytes, data: KeyPartitionData) -> KeyPage:
    records: list[ConsumerRecord] = [
        ConsumerRecord(
            topic,
            data.partition_index,
            record.offset,
            record.timestamp,
            key,
            record.value,
            _headers_of(record) if record.headers else (),
            record.timestamp_type,
            record.leader_epoch,
        )
        for record in data.records
    ]
    return KeyPage(
        partition=data.partition_index,
        records=records,
        next_offset=None if data.next_offset < 0 else data.next_offset,
        log_start_offset=data.log_start_offset,
        high_watermark=data.high_watermark,
        pending_offset=None if data.pending_offset < 0 else data.pending_offset,
        compacted=data.compacts,
        expires=data.expires,
    )


def _headers_of(record: KeyRecord) -> tuple[Header, ...]:
    headers = record.headers
    if len(headers) == 1 and headers[0].key == _EVENT_ID:  # Most events of a store.
        return ((EVENT_ID_HEADER, headers[0].value),)
    return rename_unchecked([(header.key.decode("utf-8", "surrogateescape"), header.value) for header in headers])
