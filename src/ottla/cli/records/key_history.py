"""The records of one key for `ottla consume --key`, from the key index."""

import asyncio
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from contextlib import aclosing

from ottla.cli.output.printing import say
from ottla.cli.records.display import Readable
from ottla.client import Admin, TopicPartition
from ottla.formats.display.key_lookup import KeyLookup
from ottla.formats.display.records import Record


class IndexedKey:
    """A key, as it is printed, in topics that all have an index."""

    def __init__(self, key: bytes, readable: Readable) -> None:
        self._key = key
        self._readable = readable
        self._lookups: dict[str, KeyLookup] = {}

    async def look_up(self, admin: Admin, stable: Mapping[TopicPartition, int], numbers: Collection[int]) -> None:
        """Prepare to read below ``stable``, in all partitions or in ``numbers``. Raises ``ScanNeeded``."""
        for topic in sorted({partition.topic for partition in stable}):
            chosen = {number for number in numbers if TopicPartition(topic, number) in stable}
            encodings = await asyncio.to_thread(self._readable.key_encodings, topic, self._key)
            self._lookups[topic] = await KeyLookup.open(admin, topic, encodings, chosen)
        for topic, lookup in self._lookups.items():
            ends = {partition.partition: end for partition, end in stable.items() if partition.topic == topic}
            say("; ".join([f"note: reading committed records from the key index of {topic}", *lookup.notes(ends)]))

    def occurs_in(self, partition: TopicPartition) -> bool:
        return self._lookups[partition.topic].latest(partition.partition) is not None

    async def records(
        self, ranges: Mapping[TopicPartition, range], *, latest_suffices: bool
    ) -> AsyncGenerator[Sequence[Record]]:
        """Yield lists of one partition's records, among which are all that have the key."""
        for (topic, partition), offsets in ranges.items():
            lookup = self._lookups[topic]
            latest = lookup.latest(partition)
            if latest_suffices and latest is not None and latest.offset in offsets and await self._has_key(latest):
                yield [latest]
                continue
            async with aclosing(lookup.records(partition, offsets)) as pages:
                async for records in pages:
                    yield records

    async def _has_key(self, record: Record) -> bool:
        return any(printed.key == self._key for printed in await self._readable.records([record]))
