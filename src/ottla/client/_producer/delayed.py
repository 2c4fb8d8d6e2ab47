"""Redirects the records that a producer sends with a delay to the delay topics of their targets."""

import asyncio
from contextlib import suppress

from ottla.client._admin.delay_topics import ensure_delay_topic, require_sender_rights
from ottla.client._cluster.cluster import TopicMetadata
from ottla.client._errors import ConfigError
from ottla.client._producer.conditions import EXPECTED_OFFSET, has_condition
from ottla.client._producer.record import Headers, header_pairs
from ottla.client._producer.record_fields import header_fault
from ottla.client._producer.sender import Sender
from ottla.model.delays import Delay, delay_topic, level_for, wrap_delay
from ottla.records.reader import Header
from ottla.wire.errors import KafkaError


class DelayTopics:
    """The delay topics to which one producer writes."""

    def __init__(self, sender: Sender) -> None:
        self._sender = sender
        self._cluster = sender.cluster
        self._prepared: dict[str, str] = {}
        """By target."""
        self._unchecked: set[str] = set()
        """The targets whose last preparation has not succeeded."""
        self._preparing = asyncio.Lock()
        self._is_replacing = False
        self._cluster.listeners.append(self._check_deletions)

    async def redirect(
        self, target: TopicMetadata, headers: Headers, delay: Delay
    ) -> tuple[str, int, tuple[Header, ...]]:
        """Return the topic, the partition and the headers with which a record for ``target`` waits."""
        try:
            pairs = header_pairs(headers)
        except TypeError:
            raise header_fault(headers) from None
        if has_condition(pairs):
            raise ValueError(f"a record with the header {EXPECTED_OFFSET} cannot be delayed")
        if not self._is_prepared(target.name):
            await self._prepare(target)
        return self._prepared[target.name], level_for(delay.delay_ms), wrap_delay(pairs, delay)

    def _is_prepared(self, target: str) -> bool:
        # After a deletion, the broker's automatic creation would give the topic the wrong partitions and retention.
        name = self._prepared.get(target)
        return name is not None and target not in self._unchecked and self._cluster.known_topic(name) is not None

    async def _prepare(self, target: TopicMetadata) -> None:
        async with self._preparing:
            if not self._is_prepared(target.name):
                self._unchecked.add(target.name)
                await require_sender_rights(self._cluster, target.name)
                await ensure_delay_topic(self._cluster, target)
                self._prepared[target.name] = delay_topic(target.name)
                self._unchecked.remove(target.name)

    def _check_deletions(self) -> None:
        """Replace the deleted delay topics for which records are queued. Nothing else would create them."""
        missing = {name: target for target, name in self._prepared.items() if self._cluster.known_topic(name) is None}
        if not missing or self._is_replacing:
            return
        queued = missing.keys() & {batch.queue.partition.topic for batch in self._sender.accumulator.open}
        if queued:
            self._is_replacing = True
            self._sender.spawn(self._replace([missing[name] for name in queued]), "delay topics")

    async def _replace(self, targets: list[str]) -> None:
        try:
            # After a failure, the sender's next metadata request leads here again, until the records time out.
            with suppress(ConnectionError, KafkaError, ConfigError):
                await self._cluster.refresh(targets)
                for target in filter(None, map(self._cluster.known_topic, targets)):
                    await self._prepare(target)
        finally:
            self._is_replacing = False
