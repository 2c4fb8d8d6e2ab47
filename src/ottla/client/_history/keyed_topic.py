"""One topic with a key index, as an event store reads and writes it: that of the events, or that of the snapshots."""

import asyncio
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from ottla.client._cluster.cluster import Cluster, TopicMetadata
from ottla.client._cluster.outage_log import logger
from ottla.client._cluster.retry import Retries
from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._errors import IncompleteHistoryError, KafkaTimeoutError
from ottla.client._history.reader import LOG_START, KeyPage, KeyQuery, KeyReader, check_same_topic
from ottla.client._history.returned_versions import RETURNED_VERSIONS
from ottla.client._history.version import Version
from ottla.client._producer.partitioner import partition_for_key
from ottla.client._producer.producer import Producer, batcher_of
from ottla.client._producer.record import SerializedRecord
from ottla.wire.errors import ErrorCode, KafkaError

SEEN_KEYS_MAX: Final = 4096

Leadership = tuple[object, int]
"""The connection to a partition's leader, and its epoch. While both last, the log is neither replaced nor truncated."""


class KeyedTopic:
    """The topic as it was in ``metadata``. Offsets are valid only for its id and number of partitions."""

    def __init__(self, producer: Producer, metadata: TopicMetadata, *, seconds: float) -> None:
        self.producer = producer
        self.metadata = metadata
        self.name = metadata.name
        self.seconds = seconds
        self.transactional_id_prefix = f"ottla-event-store-{self.name}-"
        self._seen: dict[bytes, tuple[Version, Leadership | None]] = {}
        self._warnings: set[str] = set()

    @property
    def cluster(self) -> Cluster:
        """Raises ``RuntimeError`` unless the producer is running."""
        return batcher_of(self.producer).sender.cluster

    def partition_of(self, key: bytes) -> int:
        return partition_for_key(key, len(self.metadata.partitions))

    async def history(self, key: bytes, from_offset: int) -> list[KeyPage]:
        """Return the pages of the key's partition, and make sure that no other partition has the key."""
        own = self.partition_of(key)
        pages = await self.read(key, dict.fromkeys(self.metadata.partitions, LOG_START) | {own: from_offset})
        self._check_none(key, [page for page in pages if page.partition != own])
        return [page for page in pages if page.partition == own]

    async def check_absent_elsewhere(self, key: bytes) -> None:
        """Make sure that a new key is in no other partition. The leader checks a condition only in its own."""
        others = self.metadata.partitions.keys() - {self.partition_of(key)}
        self._check_none(key, await self.read(key, dict.fromkeys(others, LOG_START), latest_only=True))

    async def latest(self, key: bytes) -> tuple[ConsumerRecord | None, bool]:
        """Return the key's latest committed record, and True if a later one is pending."""
        pages = await self.read(key, {self.partition_of(key): LOG_START}, latest_only=True)
        record = next((record for page in pages for record in page.records), None)
        return record, any(page.pending_offset is not None for page in pages)

    async def read(self, key: bytes, starts: Mapping[int, int], *, latest_only: bool = False) -> list[KeyPage]:
        """Return the pages of some partitions. They include every append of which any key has been visible."""
        query = KeyQuery(topic=self.metadata, key=key, starts=starts, latest_only=latest_only)
        pages = await self._pages(query)
        if len(self.metadata.partitions) > 1 and any(map(_ends_at_transaction, pages)):
            await self._wait_for_commits()
            return await self._pages(query)
        return pages

    async def write(
        self, records: Sequence[SerializedRecord], timestamp_ms: int, producer: Producer | None = None
    ) -> list[ConsumerRecord]:
        """Send records of one partition as one conditional batch, and return them as they are stored."""
        producer = producer or self.producer
        batcher = batcher_of(producer)
        route = await batcher.ready(self.name, ())
        check_same_topic(self.metadata, route.known.topic_id, len(route.known.partitions))
        batch = batcher.add_conditional(route, records, None, timestamp_ms)
        try:
            await batch.wait()
        finally:
            if not batch.settled:
                batcher.sender.withdraw(batch)
        if batch.error is not None:
            raise batch.error
        first = batch.metadata(0)
        return [
            ConsumerRecord(
                self.name, first.partition, offset, first.timestamp, record.key, record.value, tuple(record.headers)
            )
            for offset, record in enumerate(records, first.offset)
        ]

    def leadership(self, key: bytes) -> Leadership | None:
        """Return the present leadership of the key's partition; None without a connection."""
        cluster = self.cluster
        known = cluster.known_topic(self.name)
        partition = None if known is None else known.partitions.get(self.partition_of(key))
        if partition is None or (peer := cluster.connected(partition.leader)) is None:
            return None
        return peer, partition.leader_epoch

    def remember(self, key: bytes, version: Version, leadership: Leadership | None) -> None:
        """Record a version that was read or written by a request which began under ``leadership``."""
        if version.digest:
            RETURNED_VERSIONS.add(self.metadata, key, version)
        self._seen.pop(key, None)
        self._seen[key] = version, leadership
        if len(self._seen) > SEEN_KEYS_MAX:
            del self._seen[next(iter(self._seen))]

    def identified(self, key: bytes, bare: Version) -> Version:
        """Return the version for which this store, or else this process, last returned an offset; or ``bare``."""
        if key in self._seen:
            seen, _ = self._seen[key]
            if seen.offset == bare.offset:
                return seen
        return RETURNED_VERSIONS.latest(self.metadata, key, bare.offset) or bare

    def has_seen(self, key: bytes, version: Version) -> bool:
        """Return True if a version is known to be of this history, which saves the read before most appends."""
        if key not in self._seen:
            return False
        seen, leadership = self._seen[key]
        return seen == version and leadership is not None and leadership == self.leadership(key)

    def warn_once(self, text: str, detail: object = None) -> None:
        if text not in self._warnings:
            self._warnings.add(text)
            logger.warning("event store of topic %s: %s%s", self.name, text, "" if detail is None else f" ({detail})")

    def incomplete(self, key: bytes, reason: str) -> IncompleteHistoryError:
        message = f"cannot load the whole history of key {key!r:.200} in topic {self.name!r}: {reason}"
        return IncompleteHistoryError(ErrorCode.OFFSET_OUT_OF_RANGE, message)

    async def _pages(self, query: KeyQuery) -> list[KeyPage]:
        return [page async for page in KeyReader(self.cluster, query, seconds=self.seconds).pages()]

    async def _wait_for_commits(self) -> None:
        """Wait for the appends that are committing now: their markers reach one partition after the other."""
        from ottla.client._admin.transactions import list_transactions  # noqa: PLC0415 - few loads get here

        tries = Retries(self.cluster, self.seconds, initial=0.02)
        awaited: set[str] | None = None
        with suppress(TimeoutError):
            async with asyncio.timeout(self.seconds):
                while not tries.over:
                    try:
                        listed = await list_transactions(
                            self.cluster,
                            states=["PrepareCommit"],
                            producer_ids=(),
                            duration_ms=-1,
                            pattern=f"{re.escape(self.transactional_id_prefix)}.*",
                            all_brokers=True,
                        )
                    except (ConnectionError, KafkaError) as error:
                        if isinstance(error, KafkaError) and not error.retriable:
                            raise
                        with suppress(ConnectionError):
                            await self.cluster.refresh([self.name])
                    else:
                        committing = {listing.transactional_id for listing in listed}
                        awaited = committing if awaited is None else awaited & committing
                        if not awaited:
                            return
                    await tries.pause()
        message = f"no history of topic {self.name!r} within {self.seconds:g} s: a transaction has not finished"
        raise KafkaTimeoutError(ErrorCode.REQUEST_TIMED_OUT, message)

    def _check_none(self, key: bytes, foreign_pages: Sequence[KeyPage]) -> None:
        for page in foreign_pages:
            if page.records:
                raise self.incomplete(
                    key,
                    f"it belongs in partition {self.partition_of(key)}, but has a record in partition "
                    f"{page.partition} at offset {page.records[0].offset}. Either partitions were added, or a "
                    "producer does not partition as Java's client does (librdkafka: partitioner=murmur2_random)",
                )


def _ends_at_transaction(page: KeyPage) -> bool:
    """Return True if a pending record is replicated, as all of a committed transaction are."""
    return page.pending_offset is not None and page.pending_offset < page.high_watermark
