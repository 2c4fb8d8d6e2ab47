"""Follows one topic for one client.

Invariant: the id of an event is the cursor just after it. A client that has any prefix of the stream, and resumes with
its last id, gets exactly the rest. An error ends the stream, which is resumed in the same way.
"""

from collections.abc import AsyncGenerator, Iterator, Sequence
from time import monotonic
from typing import Final, Literal

from ottla.client import Consumer, ErrorCode, KafkaError, TopicPartition
from ottla.client._internal import topic_id_of, topic_metadata
from ottla.formats.display.records import Record
from ottla.model import Uuid
from ottla.rest_proxy.clients import Clients
from ottla.rest_proxy.displayed import Encoding, TopicDisplay
from ottla.rest_proxy.errors import ErrorBody, kafka_error
from ottla.rest_proxy.events.cursor import PARTITIONS_MAX, Cursor, Notice
from ottla.services.http import HttpError
from ottla.services.streaming import event

Start = Cursor | Literal["earliest", "latest"]

POLL_SECONDS: Final = 1.0
POSITION_SECONDS: Final = 15.0
"""The time between two ``position`` events. They also keep proxies from closing an idle connection."""
METADATA_MS: Final = 3000
"""How soon added partitions are found."""
FETCH_WAIT_MS: Final = 2000
"""Empty fetches are most of the cost of an idle stream. A record ends the wait at once."""
CHUNK_BYTES: Final = 64 * 1024


class TopicStream:
    """The committed records of a topic, and a notice wherever their offsets do not continue."""

    _cursor: Cursor

    def __init__(self, clients: Clients, topic: str, encoding: Encoding) -> None:
        self._topic = topic
        self._display = TopicDisplay(topic, clients.registered, encoding)
        self._consumer: Consumer[bytes, bytes] = clients.consumer(
            isolation_level="read_committed",
            auto_offset_reset="none",
            metadata_max_age_ms=METADATA_MS,
            fetch_max_wait_ms=FETCH_WAIT_MS,
        )
        self._partitions: list[TopicPartition] = []
        """Those that are assigned."""

    async def chunks(self, start: Start) -> AsyncGenerator[bytes]:
        """Yield whole events. After the first chunk, an error of the cluster is the last event."""
        async with self._consumer:
            self._cursor = start if isinstance(start, Cursor) else await self._cursor_at(start)
            yield await self._follow_topic() + self._position()
            try:
                position_at = monotonic() + POSITION_SECONDS
                while True:
                    for chunk in await self._poll():
                        yield chunk
                    if notices := await self._follow_topic():
                        yield notices
                    if monotonic() >= position_at:
                        position_at = monotonic() + POSITION_SECONDS
                        yield self._position()
            except KafkaError as error:
                yield _unavailable(kafka_error(error))
            except ConnectionError as error:
                yield _unavailable(HttpError(503, f"the cluster is not reachable: {error}"))
            except HttpError as error:
                yield _unavailable(error)

    async def _cursor_at(self, place: Literal["earliest", "latest"]) -> Cursor:
        topic_id, partitions = await self._describe()
        look_up = self._consumer.start_offsets if place == "earliest" else self._consumer.end_offsets
        offsets = await look_up(partitions)
        return Cursor(topic_id, [offsets[partition] for partition in partitions])

    async def _poll(self) -> Iterator[bytes]:
        try:
            records = await self._consumer.get_many(seconds=POLL_SECONDS)
        except KafkaError as error:
            if error.code is not ErrorCode.OFFSET_OUT_OF_RANGE:
                raise
            return iter([await self._move_into_range()])
        if not self._is_same_topic():
            # These may be the old offsets of a new topic. If the old one turns out to exist, they are fetched again.
            self._partitions = []
            return iter(())
        await self._display.prepare(records)
        return self._record_chunks(records)

    def _record_chunks(self, records: Sequence[Record]) -> Iterator[bytes]:
        chunk = bytearray()
        for record in records:
            self._cursor.offsets[record.partition] = record.offset + 1
            chunk += event(self._display.show(record), event_id=str(self._cursor))
            if len(chunk) >= CHUNK_BYTES or record is records[-1]:
                yield bytes(chunk)
                chunk.clear()

    async def _follow_topic(self) -> bytes:
        """Read the partitions that the topic has now. Return the notice if it is another topic."""
        topic_id, partitions = await self._describe()
        if topic_id == self._cursor.topic_id and partitions == self._partitions:
            return b""
        notice = self._cursor.follow(topic_id, len(partitions))
        await self._assign(partitions)
        return self._notice(notice)

    async def _move_into_range(self) -> bytes:
        """Continue at offsets that exist, and return the notices."""
        starts = await self._consumer.start_offsets(self._partitions) if self._is_same_topic() else {}
        ends = await self._consumer.end_offsets(starts)
        if not self._is_same_topic():
            return b""
        self._pass_skipped_offsets()
        notices = [
            self._notice(self._cursor.move_into(partition.partition, starts[partition], ends[partition]))
            for partition in starts
        ]
        await self._assign(self._partitions)
        return b"".join(notices)

    async def _describe(self) -> tuple[Uuid, list[TopicPartition]]:
        """Return the topic's id and partitions, usually without a request."""
        known = await topic_metadata(self._consumer, self._topic)
        if len(known.partitions) > PARTITIONS_MAX:
            raise HttpError(422, f"a stream has at most {PARTITIONS_MAX} partitions: use a consumer instance")
        return known.topic_id, [TopicPartition(self._topic, number) for number in range(len(known.partitions))]

    async def _assign(self, partitions: list[TopicPartition]) -> None:
        await self._consumer.assign({partition: self._cursor.offsets[partition.partition] for partition in partitions})
        self._partitions = partitions

    def _position(self) -> bytes:
        self._pass_skipped_offsets()
        return event({"offsets": self._cursor.offsets}, name="position", event_id=str(self._cursor))

    def _pass_skipped_offsets(self) -> None:
        """Move past transaction markers and aborted records. Their deletion is no gap."""
        if self._is_same_topic():
            position = self._consumer.position
            self._cursor.advance({partition.partition: position(partition) for partition in self._partitions})

    def _notice(self, notice: Notice | None) -> bytes:
        return b"" if notice is None else event(notice, name=notice.event, event_id=str(self._cursor))

    def _is_same_topic(self) -> bool:
        return topic_id_of(self._consumer, self._topic) == self._cursor.topic_id


def _unavailable(error: HttpError) -> bytes:
    return event(ErrorBody(error.code or error.status, error.message), name="unavailable")
