"""Brings the state of tasks up to date from their changelogs, beside the tasks that run.

A changelog is read up to its very end, past transactions that are still open: of the records before that end none may
be missed, and until a transaction has ended it is not known whether its records count.
"""

import asyncio
from collections.abc import Mapping
from typing import Final

from ottla.client import Admin, Consumer, ErrorCode, KafkaError, TopicPartition
from ottla.runtime.telemetry import get_logger
from ottla.streams.settings import Settings
from ottla.streams.stores import Backend, Changes
from ottla.streams.topology import TopologyError
from ottla.streams.writer import may_go_on

log = get_logger(__name__)

POLL_SECONDS: Final = 0.1
RETRY_SECONDS: Final = 1.0


class Restorer:
    """Reads changelogs for the backends that are added, until each has everything."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._backends: dict[TopicPartition, Backend] = {}
        self._ends: dict[TopicPartition, int] = {}
        """Where the changelogs end that are being read."""
        self._added = asyncio.Event()

    def add(self, backends: Mapping[TopicPartition, Backend]) -> None:
        """Bring backends up to date, by their changelogs."""
        for place, backend in backends.items():
            self._backends[place] = backend
            self._ends.pop(place, None)
        if backends:
            self._added.set()

    def drop(self, place: TopicPartition) -> None:
        """Write no more to a backend."""
        self._backends.pop(place, None)
        self._ends.pop(place, None)

    def restores(self, place: TopicPartition) -> bool:
        """Return whether a backend is not up to date yet."""
        return place in self._backends

    async def run(self) -> None:
        """Restore added backends until cancelled. Raises ``KafkaError`` for an error that another try does not mend."""
        while True:
            await self._added.wait()
            try:
                reader: Consumer = Consumer(**self._settings.restore_consumer)
                async with Admin(**self._settings.admin) as admin, reader:
                    while self._backends:
                        if self._added.is_set():
                            self._added.clear()
                            await self._begin(admin, reader)
                        await self._read(reader)
            except (ConnectionError, KafkaError) as error:
                if not may_go_on(error) and not _is_out_of_range(error):
                    raise
                log.warning("restoring state is tried again", error=error)
                self._ends.clear()
                self._added.set()
                await asyncio.sleep(RETRY_SECONDS)

    async def _begin(self, admin: Admin, reader: Consumer) -> None:
        """Look up where the new changelogs begin and end, and read them too."""
        new = {place: backend for place, backend in self._backends.items() if place not in self._ends}
        topics = {topic.name: topic for topic in await admin.describe_topics(sorted({place.topic for place in new}))}
        for place in new:
            if place.partition not in topics[place.topic].partitions:
                raise TopologyError(
                    f"{place.topic} has no partition {place.partition}: a topic that the program reads has got more "
                    "partitions. Start the program again: it then says how to go on"
                )
        starts = await admin.list_offsets(dict.fromkeys(new, "earliest"))
        ends = await admin.list_offsets(dict.fromkeys(new, "latest"))
        for place, backend in new.items():
            start, end = starts[place], ends[place]
            if isinstance(start, KafkaError):
                raise start
            if isinstance(end, KafkaError):
                raise end
            if self._backends.get(place) is backend:
                backend.begin(str(topics[place.topic].topic_id), start.offset, end.offset)
                self._ends[place] = end.offset
        self._finish({place: self._backends[place].offset for place in self._ends})
        await reader.assign({place: self._backends[place].offset for place in self._ends})

    async def _read(self, reader: Consumer) -> None:
        """Read the next records, and write them to the backends."""
        changes: dict[TopicPartition, Changes] = {}
        for batch in await reader.poll(POLL_SECONDS):
            of_place = changes.setdefault(TopicPartition(batch.topic, batch.partition), {})
            for key, value, timestamp in zip(batch.keys, batch.values, batch.timestamps, strict=True):
                of_place[key or b""] = (value, timestamp)
        positions = {place: reader.position(place) for place in self._ends}
        for place, position in positions.items():
            if position > self._backends[place].offset:
                self._backends[place].write(changes.get(place, {}), position)
        self._finish(positions)

    def _finish(self, positions: Mapping[TopicPartition, int]) -> None:
        for place, position in positions.items():
            if position >= self._ends[place]:
                self.drop(place)
                log.info("state restored", changelog=place, offset=position)


def _is_out_of_range(error: Exception) -> bool:
    """Return True if a changelog was shortened while it was read. The next attempt looks up its offsets again."""
    return isinstance(error, KafkaError) and error.code is ErrorCode.OFFSET_OUT_OF_RANGE
