"""The requests of a connection, other than fetches. All its clients share one event loop, in a thread of its own."""

import asyncio
from collections.abc import Iterable, Mapping
from typing import Any, Final, Literal

from msgspec import Struct

from ottla.analytics.errors import TopicChangedError
from ottla.analytics.settings import ClientSettings
from ottla.client import (
    Admin,
    AuthorizationError,
    ErrorCode,
    KafkaError,
    KafkaTimeoutError,
    ListedOffset,
    UnknownTopicError,
)
from ottla.client._internal import Portal
from ottla.model import TopicPartition, Uuid

TIMEOUT_MS: Final = 60_000
"""The default of ``default_api_timeout_ms``."""

Ranges = Mapping[int, range]
"""A range of offsets for each partition."""


class Snapshot(Struct, frozen=True, kw_only=True):
    """The offsets of a topic that a statement sees: from each log start offset to the last stable offset."""

    topic: str
    topic_id: Uuid
    ranges: Ranges

    def followed_by(self, added: "Snapshot") -> "Snapshot":
        """Return this snapshot together with the result of ``snapshot_after``."""
        ranges = {
            partition: range(self.ranges.get(partition, offsets).start, offsets.stop)
            for partition, offsets in added.ranges.items()
        }
        return Snapshot(topic=self.topic, topic_id=self.topic_id, ranges=ranges)


class Cleaning(Struct, frozen=True, kw_only=True):
    """How a topic is compacted. The defaults are the worst case, which applies without DescribeConfigs."""

    is_enabled: bool = True
    min_compaction_lag_ms: int = 0
    delete_retention_ms: int = 0


class Cluster:
    """Looks up topics and offsets. The coroutines run in ``portal``."""

    def __init__(self, settings: ClientSettings) -> None:
        self.consumer_arguments: Mapping[str, Any] = settings.arguments("consumer")
        self.timeout_seconds: float = self.consumer_arguments.get("default_api_timeout_ms", TIMEOUT_MS) / 1000
        self.portal = Portal("analytics connection")
        try:
            self._admin = self.portal.call(Admin, **settings.arguments("admin"))
            self.portal.run(self._admin.start())
        except BaseException:
            self.portal.close()
            raise

    def close(self) -> None:
        self.portal.finish(self._admin.close())

    async def topics(self) -> list[str]:
        """Return the sorted names of the topics that the user may describe, without Kafka's internal ones."""
        return [topic.name for topic in await self._admin.list_topics()]

    async def snapshot(self, topic: str) -> Snapshot:
        """Return the present offsets of a topic."""
        (metadata,) = await self._admin.describe_topics([topic])
        starts, ends = await asyncio.gather(
            self._list_offsets(topic, metadata.partitions, "earliest"),
            self._list_offsets(topic, metadata.partitions, "latest"),
        )
        ranges = {partition: range(starts[partition].offset, ends[partition].offset) for partition in sorted(ends)}
        return Snapshot(topic=topic, topic_id=metadata.topic_id, ranges=ranges)

    async def snapshot_after(self, earlier: Snapshot) -> Snapshot:
        """Return the offsets that a topic has gained since a snapshot. Raises ``TopicChangedError``."""
        try:
            present = await self.snapshot(earlier.topic)
        except UnknownTopicError:
            raise TopicChangedError(earlier.topic, "it was deleted") from None
        if present.topic_id != earlier.topic_id:
            raise TopicChangedError(earlier.topic, "it was deleted")
        ranges = dict(present.ranges)
        for partition, offsets in earlier.ranges.items():
            ranges[partition] = range(offsets.stop, max(offsets.stop, present.ranges.get(partition, offsets).stop))
        return Snapshot(topic=earlier.topic, topic_id=earlier.topic_id, ranges=ranges)

    async def first_offsets_since(self, snapshot: Snapshot, partitions: Iterable[int], time_ms: int) -> dict[int, int]:
        """Return for each partition an offset before which all records of the snapshot are older than a time."""
        try:
            found = await self._list_offsets(snapshot.topic, partitions, time_ms)
        except UnknownTopicError:
            await self.require_topic(snapshot)
            raise
        # A lookup passes over deleted records, so its answer holds only if the snapshot's records still exist.
        await self.require_topic(snapshot)
        starts = await self._list_offsets(snapshot.topic, found, "earliest")
        offsets = {}
        for partition, listed in found.items():
            visible = snapshot.ranges[partition]
            start = starts[partition].offset
            if start > visible.start and listed.offset <= start:
                offsets[partition] = visible.start
            elif listed.offset >= 0:
                offsets[partition] = listed.offset
            elif start > 0 and await self._may_have_since(snapshot.topic, partition, time_ms):
                offsets[partition] = visible.start
            else:
                offsets[partition] = visible.stop
        return offsets

    async def require_topic(self, snapshot: Snapshot) -> None:
        """Raise ``TopicChangedError`` if the topic was deleted, even if another one has its name now."""
        metadata = (await self._admin.find_topics([snapshot.topic])).get(snapshot.topic)
        if metadata is None or metadata.topic_id != snapshot.topic_id:
            raise TopicChangedError(snapshot.topic, "it was deleted")

    async def cleaning(self, topic: str) -> Cleaning:
        try:
            config = {entry.name: entry.value for entry in await self._admin.describe_config(topic)}
        except AuthorizationError, UnknownTopicError:
            return Cleaning()
        return Cleaning(
            is_enabled="compact" in (config.get("cleanup.policy") or "compact"),
            min_compaction_lag_ms=int(config.get("min.compaction.lag.ms") or 0),
            delete_retention_ms=int(config.get("delete.retention.ms") or 0),
        )

    async def _may_have_since(self, topic: str, partition: int, time_ms: int) -> bool:
        """Return False if a partition certainly has no record at or after a time.

        Apache Kafka searches only the first segment whose largest timestamp matches. If DeleteRecords has removed that
        record, it finds no offset, although later segments may match.
        """
        place = TopicPartition(topic, partition)
        newest = (await self._admin.list_offsets({place: "max_timestamp"}))[place]
        return isinstance(newest, KafkaError) or not 0 <= newest.timestamp < time_ms

    async def _list_offsets(
        self, topic: str, partitions: Iterable[int], spec: Literal["earliest", "latest"] | int
    ) -> dict[int, ListedOffset]:
        specs = {TopicPartition(topic, partition): spec for partition in partitions}
        try:
            async with asyncio.timeout(self.timeout_seconds):
                answers = await self._admin.list_offsets(specs, read_committed=spec == "latest")
        except TimeoutError:
            message = f"a partition of topic {topic} was unavailable for {self.timeout_seconds:g} s"
            raise KafkaTimeoutError(ErrorCode.REQUEST_TIMED_OUT, message) from None
        offsets = {}
        for place, answer in answers.items():
            if isinstance(answer, KafkaError):
                raise answer
            offsets[place.partition] = answer
        return offsets
