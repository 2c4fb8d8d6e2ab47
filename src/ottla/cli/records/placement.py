"""What `ottla produce -f json` does with the partitions that its lines name, if no option says so.

Records are placed by their keys, because the topic may have another number of partitions than their source. Only
records that return to the topic that they were read from keep their partitions: its other records are placed that way.
"""

from collections.abc import Mapping

from ottla.cli.connection import Connection
from ottla.cli.output.printing import say
from ottla.cli.records.lines import Chunk
from ottla.cli.records.ndjson import decode_origin
from ottla.cli.records.parsers import Parsed
from ottla.client import Producer
from ottla.client._internal import partitions_for_keys


class Placement:
    """Decides at the first records, so that all records of a key go to one partition."""

    def __init__(self, connection: Connection, producer: Producer, topic: str) -> None:
        self._connection = connection
        self._producer = producer
        self._topic = topic
        self._are_returning: bool | None = None
        self._has_warned = False

    async def placed(self, chunk: Chunk, records: Mapping[int, Parsed]) -> Mapping[int, Parsed]:
        """Return the records of a chunk, with the partitions that they keep."""
        if all(partition is None for _, _, _, partition, _ in records.values()):
            return records
        count = len((await self._producer.partitions_for(self._topic)).partitions)
        if self._are_returning is None:
            self._are_returning = await self._come_from_topic(chunk)
            if self._are_returning and count > 1:
                say(f"note: the records return to their partitions of {self._topic}; see --no-keep-partitions")
        others = records
        if self._are_returning:
            # The input may go on with the records of another topic.
            lines = dict(enumerate(chunk.lines, chunk.number + 1))
            others = {n: record for n, record in records.items() if decode_origin(lines[n]).topic != self._topic}
        if not self._has_warned and _may_move(others, count):
            self._has_warned = True
            say(
                "warning: records change their partition, and can lose their order. If the topic has as many "
                "partitions as their source, --keep-partitions prevents that (--no-keep-partitions omits this warning)"
            )
        by_key = {n: (key, value, headers, None, time) for n, (key, value, headers, _, time) in others.items()}
        return {**records, **by_key}

    async def _come_from_topic(self, chunk: Chunk) -> bool:
        """Return True if the topic has or had these offsets. A new topic with the same name has not."""
        origins = [decode_origin(line) for line in chunk.lines if line.strip()]
        if any(origin.topic != self._topic for origin in origins):
            return False
        async with self._connection.admin() as admin:
            offsets = await admin.offsets(await self._producer.partitions_for(self._topic))
        ends: dict[int | None, int] = {index: end for index, (_, end) in offsets.items()}
        return all(origin.offset is not None and origin.offset < ends.get(origin.partition, 0) for origin in origins)


def _may_move(records: Mapping[int, Parsed], count: int) -> bool:
    named = [(key, partition) for key, _, _, partition, _ in records.values() if partition is not None]
    if count == 1:
        return any(partition for _, partition in named)
    keys = [key for key, _ in named if key is not None]
    return len(keys) < len(named) or list(partitions_for_keys(keys, count)) != [partition for _, partition in named]
