"""One consumer instance: what it reads, and how far its client has got.

Its consumer commits only the offsets that ``HeldRecords`` allows. The consumer is replaced when the subscription
changes or it has failed. It has the credentials of the instance's user, so Kafka applies that user's ACLs and quotas.
"""

import asyncio
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager
from math import inf
from time import monotonic
from typing import Any, Final, Literal

from ottla.client import (
    Consumer,
    ErrorCode,
    KafkaError,
    OAuthBearer,
    OffsetAndMetadata,
    RebalanceListener,
    TopicPartition,
)
from ottla.re2 import Matcher
from ottla.rest_proxy.clients import Clients
from ottla.rest_proxy.consumers.background import BackgroundConsumer
from ottla.rest_proxy.consumers.held_records import HeldRecords, Record
from ottla.rest_proxy.consumers.options import InstanceOptions
from ottla.rest_proxy.errors import Code
from ottla.security.acls.model import Operation
from ottla.services.security.callers import Caller, topic

POLL_SECONDS: Final = 0.2
"""How long a request that waits for records can delay another request of the instance."""
PATTERN_SECONDS: Final = 5.0
"""The time between two searches for topics that match a pattern."""
UNKNOWN: Final = -1
_FIXED_BY_SEEKING: Final = (ErrorCode.OFFSET_OUT_OF_RANGE, ErrorCode.CORRUPT_MESSAGE)


class ConsumerInstance(RebalanceListener):
    """Reads ``topics`` as a member of its group, or partitions that were assigned manually, or nothing yet."""

    def __init__(self, group: str, options: InstanceOptions, clients: Clients) -> None:
        """Raises ``ConfigError``."""
        self.group = group
        self.options = options
        self.topics: frozenset[str] = frozenset()
        """The subscription; of a pattern, the topics that matched last."""
        self._pattern: Matcher | None = None
        self._matched_at = -inf
        self._assigned: dict[TopicPartition, int] = {}
        """The manual assignment, with the offsets at which a new consumer continues."""
        self._token = ""
        self.act_with(clients)
        self._held = HeldRecords()
        self._background: BackgroundConsumer | None = None
        self._lock = asyncio.Lock()
        self._is_closed = False
        self._latest_read = 0
        self._idempotency_key: str | None = None
        self._new_consumer()  # Checks the options, and connects to nothing.

    def act_with(self, clients: Clients) -> None:
        """Take the credentials of the user's latest request. A renewed token must not trigger a rebalance."""
        self._clients = clients
        self._token = clients.config.get("sasl.oauthbearer.token", self._token)

    async def close(self, *, is_confirmed: bool) -> None:
        """Leave the group. With ``is_confirmed``, an automatic commit includes the last response."""
        self._is_closed = True
        async with self._lock:
            if is_confirmed:
                self._held.confirm()
            await self._close_consumer()

    # What it reads

    @property
    def has_pattern(self) -> bool:
        return self._pattern is not None

    async def subscribe(self, topics: Collection[str]) -> None:
        async with self._lock:
            self._require_no_assignment()
            self._pattern = None
            await self._join(frozenset(topics))

    async def subscribe_to_pattern(self, pattern: Matcher, caller: Caller) -> None:
        async with self._lock:
            self._require_no_assignment()
            await self._join(await self._matching_topics(pattern, caller))
            self._pattern = pattern

    async def unsubscribe(self) -> None:
        """Stop reading, also after a manual assignment. Like a deletion, this confirms the last response."""
        async with self._lock:
            self._held.confirm()
            await self._close_consumer()
            self.topics, self._pattern, self._assigned = frozenset(), None, {}

    async def assign(self, partitions: Collection[TopicPartition]) -> None:
        """Read these partitions and no others. Those that were assigned before keep their positions."""
        async with self._consumer() as consumer:
            if self.topics or self._pattern is not None:
                raise Code.ILLEGAL_STATE.error("the instance has a subscription: delete it before assigning partitions")
            positions = {partition: consumer.position(partition) for partition in partitions}
            await _assign(consumer, positions)
            self._held.drop(self._assigned.keys() - positions.keys())
            self._assigned = positions

    async def assignment(self) -> frozenset[TopicPartition]:
        async with self._consumer() as consumer:
            return consumer.assignment()

    def on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        self._held.drop(partitions)

    # Records

    def begin_read(self, idempotency_key: str | None) -> int:
        """Return the number of a new request for records. It confirms the last response, unless it repeats its key.

        An earlier request that still waits gets no records: its client has probably given up.
        """
        if not (self.topics or self._assigned) and self._pattern is None:
            raise Code.ILLEGAL_STATE.error("the instance has neither a subscription nor an assignment")
        if idempotency_key is not None and idempotency_key == self._idempotency_key:
            self._held.resend()
        self._held.confirm()
        self._store_offsets()
        self._idempotency_key = idempotency_key
        self._latest_read += 1
        return self._latest_read

    async def read(self, number: int, caller: Caller, *, seconds: float, bytes_max: int) -> list[Record]:
        """Return the next records. They remain the next ones until ``mark_sent``."""
        deadline = monotonic() + seconds
        while self._is_current(number) and not self._held.has(bytes_max):
            await self._follow_pattern(caller)
            is_enough = self._held.has(self.options.bytes_min)
            wait_seconds = 0.0 if is_enough else max(0.0, min(deadline - monotonic(), POLL_SECONDS))
            if not await self._poll(wait_seconds) and not wait_seconds:
                break
        if not self._is_current(number):
            # Two clients that both asked again at once would keep replacing each other's request.
            await asyncio.sleep(0.0 if self._is_closed else deadline - monotonic())
            return []
        self._store_offsets()
        return self._held.next_response(bytes_max)

    def mark_sent(self, number: int, records: Sequence[Record]) -> None:
        """Move past the records of a response that has been written, unless a later request has taken them."""
        if self._is_current(number):
            self._held.mark_sent(records)

    # Offsets

    async def commit_sent(self) -> dict[TopicPartition, int]:
        """Commit all records that were sent, and return the offsets."""
        async with self._consumer() as consumer:
            self._held.confirm()
            offsets = self._store_offsets()
            await consumer.commit()
            return offsets

    async def commit(self, offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        async with self._consumer() as consumer:
            await consumer.commit(offsets)

    async def committed(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, OffsetAndMetadata | None]:
        async with self._consumer() as consumer:
            return await consumer.committed(partitions)

    async def seek(self, offsets: Mapping[TopicPartition, int]) -> None:
        async with self._consumer() as consumer:
            self._seek(consumer, offsets)

    async def seek_to(self, place: Literal["beginning", "end"], partitions: Collection[TopicPartition]) -> None:
        """Seek partitions, by default all. The offsets are looked up now, so no later record is skipped."""
        async with self._consumer() as consumer:
            _require_assigned(consumer, partitions)
            look_up = consumer.start_offsets if place == "beginning" else consumer.end_offsets
            self._seek(consumer, await look_up(partitions or consumer.assignment()))

    def _seek(self, consumer: Consumer[bytes, bytes], offsets: Mapping[TopicPartition, int]) -> None:
        _require_assigned(consumer, offsets)
        consumer.seek(offsets)
        self._held.drop(offsets)
        self._store_offsets()

    def _store_offsets(self) -> dict[TopicPartition, int]:
        """Let the consumer commit what the client is known to have, and return these offsets."""
        if self._background is None or not self._background.is_open:
            return {}
        consumer = self._background.consumer
        positions = {partition: at for partition in consumer.assignment() if (at := consumer.position(partition)) >= 0}
        offsets = self._held.confirmed_offsets(positions)
        consumer.store_offsets(offsets)
        return offsets

    # The consumer

    async def _poll(self, seconds: float) -> bool:
        """Hold more records. Return False if none arrives in time."""
        async with self._consumer() as consumer:
            try:
                records = await consumer.get_many(seconds=seconds)
            except (KafkaError, ConnectionError) as error:
                if not (isinstance(error, KafkaError) and error.code in _FIXED_BY_SEEKING):
                    # It may never rejoin its group. The next one has the user's present password and ACLs.
                    await self._close_consumer()
                raise
            self._held.add(records)
            return bool(records)

    async def _follow_pattern(self, caller: Caller) -> None:
        pattern = self._pattern
        if pattern is None or monotonic() < self._matched_at + PATTERN_SECONDS:
            return
        topics = await self._matching_topics(pattern, caller)
        async with self._lock:
            if self._pattern is pattern:
                await self._join(topics)

    async def _matching_topics(self, pattern: Matcher, caller: Caller) -> frozenset[str]:
        """Match here, and not in the consumer: its regular expressions can take exponential time."""
        matching = [topic(found.name) for found in await self._clients.admin.list_topics() if pattern(found.name)]
        readable = await caller.permitted(Operation.READ, matching)
        self._matched_at = monotonic()
        return frozenset(resource.name for resource in readable)

    async def _join(self, topics: frozenset[str]) -> None:
        if topics != self.topics:
            await self._close_consumer()
            self.topics = topics
        await self._started()

    @asynccontextmanager
    async def _consumer(self) -> AsyncIterator[Consumer[bytes, bytes]]:
        """Yield the started consumer, which no other request uses or replaces during the block."""
        async with self._lock:
            yield await self._started()

    async def _started(self) -> Consumer[bytes, bytes]:
        if self._is_closed:
            raise Code.CONSUMER_NOT_FOUND.error("the consumer instance was deleted")
        if self._background is None or self._background.is_closing:
            await self._close_consumer()
            consumer = self._new_consumer()
            self._background = BackgroundConsumer(consumer, lambda: self._restore_assignment(consumer))
        await self._background.wait_started()
        return self._background.consumer

    def _new_consumer(self) -> Consumer[bytes, bytes]:
        login: dict[str, Any] = {}
        if "sasl.oauthbearer.token" in self._clients.config:
            login["sasl"] = OAuthBearer(lambda: self._token)
        return self._clients.consumer(
            self.options.consumer_config(),
            group=self.group,
            topics=sorted(self.topics),
            listener=self,
            enable_auto_offset_store=False,
            **login,
        )

    async def _restore_assignment(self, consumer: Consumer[bytes, bytes]) -> None:
        if self._assigned:
            await _assign(consumer, self._assigned)

    async def _close_consumer(self) -> None:
        offsets = self._store_offsets()
        self._assigned = {partition: offsets.get(partition, before) for partition, before in self._assigned.items()}
        self._held = HeldRecords()
        if self._background is not None:
            await self._background.close()

    def _is_current(self, number: int) -> bool:
        return number == self._latest_read and not self._is_closed

    def _require_no_assignment(self) -> None:
        if self._assigned:
            raise Code.ILLEGAL_STATE.error("the instance has assigned partitions: assign none before subscribing")


async def _assign(consumer: Consumer[bytes, bytes], positions: Mapping[TopicPartition, int]) -> None:
    """Assign partitions. Those without a position continue at the group's committed offset."""
    await consumer.assign(list(positions))
    consumer.seek({partition: offset for partition, offset in positions.items() if offset != UNKNOWN})


def _require_assigned(consumer: Consumer[bytes, bytes], partitions: Collection[TopicPartition]) -> None:
    if missing := set(partitions) - consumer.assignment():
        raise Code.ILLEGAL_STATE.error(
            f"{min(missing)} is not assigned to this instance; after a subscription, wait until its assignments have it"
        )
