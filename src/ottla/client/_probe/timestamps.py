"""Look up the timestamp of the next record at committed offsets, from which a group's lag in seconds follows.

No API maps an offset to a timestamp, so this fetches the batch and reads its header. One fetch has a few bytes for each
of many partitions. A larger batch needs a fetch of its own, because only the first partition may exceed its limit.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from ottla.client._admin.routing import by_topic
from ottla.model import TopicPartition
from ottla.net.peer import Peer
from ottla.records.batch import CorruptRecord, TimestampType, iter_headers
from ottla.wire.apis import ApiKey
from ottla.wire.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic

BY_NAME_VERSION: Final = 12
PARTITION_BYTES: Final = 17 * 1024
"""A little more than the default ``batch.size`` of Java's producer."""
PARTITIONS_PER_FETCH: Final = 250
BYTES_MAX: Final = 32 * 1024 * 1024
"""Of all fetches for one snapshot. Positions beyond that stay unknown, those with the least lag first."""


class Position(NamedTuple):
    partition: TopicPartition
    offset: int


class TimestampReader:
    """Fills ``found`` for the wanted positions: with a timestamp, or with None if no record follows."""

    def __init__(
        self,
        starts: Mapping[TopicPartition, int],
        ends: Mapping[TopicPartition, int],
        found: dict[Position, int | None],
    ) -> None:
        self._starts, self._ends, self._found = starts, ends, found
        self._pending: dict[Position, int] = {}
        """The offset at which the search for each position continues."""
        self._bytes_left = BYTES_MAX

    def want(self, position: Position) -> None:
        # Retention may have deleted the records at the position.
        offset = max(position.offset, self._starts.get(position.partition, 0))
        if offset < self._ends[position.partition]:
            self._pending[position] = offset
        else:
            self._found[position] = None

    async def read(self, peer: Peer, led: list[TopicPartition]) -> None:
        """Look up the positions in the partitions that ``peer`` leads."""
        partitions = set(led)
        waiting = [position for position in self._pending if position.partition in partitions]
        waiting.sort(key=lambda position: position.offset - self._ends[position.partition])
        oversized: dict[Position, None] = {}
        while waiting and self._bytes_left > 0:
            asked: dict[TopicPartition, Position] = {}
            for position in waiting:
                asked.setdefault(position.partition, position)  # A request can name a partition only once.
                if len(asked) == PARTITIONS_PER_FETCH:
                    break
            oversized |= dict.fromkeys(await self._fetch(peer, asked))
            waiting = [position for position in waiting if position in self._pending and position not in oversized]
        for position in oversized:
            while position in self._pending and self._bytes_left > 0:
                if await self._fetch(peer, {position.partition: position}):
                    break

    async def _fetch(self, peer: Peer, asked: Mapping[TopicPartition, Position]) -> list[Position]:
        """Fetch once. Return the positions whose search has not advanced."""
        offsets = {partition: self._pending[position] for partition, position in asked.items()}
        topics = [
            FetchTopic(
                topic=name,
                partitions=[
                    FetchPartition(
                        partition=number,
                        fetch_offset=offsets[TopicPartition(name, number)],
                        partition_max_bytes=PARTITION_BYTES,
                    )
                    for number in numbers
                ],
            )
            for name, numbers in by_topic(asked).items()
        ]
        request = FetchRequest(max_wait_ms=0, min_bytes=0, max_bytes=BYTES_MAX, topics=topics)
        response = await peer.request(ApiKey.FETCH, request, min(peer.version_of(ApiKey.FETCH), BY_NAME_VERSION))
        for topic in response.responses:
            for result in topic.partitions:
                position = asked[TopicPartition(topic.topic, result.partition_index)]
                if result.error_code:
                    del self._pending[position]
                elif result.records:
                    self._bytes_left -= len(result.records)
                    self._search(position, result.records)
        return [position for partition, position in asked.items() if self._pending.get(position) == offsets[partition]]

    def _search(self, position: Position, records: bytes | memoryview) -> None:
        """Take the first timestamp of the first batch with records, or continue after the batches without any."""
        offset = self._pending.pop(position)
        try:
            for _, header in iter_headers(records, partial_tail=True):
                if header.next_offset > offset and header.record_count and not header.is_control:
                    appended = header.timestamp_type is TimestampType.LOG_APPEND_TIME
                    # After compaction, the base timestamp may be the time at which tombstones expire (KIP-534).
                    # A restore clears the flag, and keeps that time.
                    is_restored = 0 <= header.max_timestamp < header.base_timestamp
                    newest = appended or header.delete_horizon is not None or is_restored
                    if (timestamp := header.max_timestamp if newest else header.base_timestamp) >= 0:
                        self._found[position] = timestamp
                    return
                offset = max(offset, header.next_offset)
        except CorruptRecord:  # Message formats 0 and 1, too.
            return
        if offset < self._ends[position.partition]:
            self._pending[position] = offset
        else:
            self._found[position] = None
