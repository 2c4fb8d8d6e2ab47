"""Redirects the records that a producer sends with a delay to the delay topics of their targets."""

import asyncio

from ottla.client._admin.delay_topics import ensure_delay_topic, require_sender_rights
from ottla.client._cluster.cluster import Cluster, TopicMetadata
from ottla.client._producer.conditions import EXPECTED_OFFSET, has_condition
from ottla.client._producer.record import Headers, header_pairs
from ottla.client._producer.record_fields import header_fault
from ottla.model.delays import Delay, delay_topic, level_for, wrap_delay
from ottla.records.reader import Header


class DelayTopics:
    """The delay topics to which one producer writes."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._prepared: dict[str, str] = {}
        """By target."""
        self._preparing = asyncio.Lock()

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
        return target in self._prepared and self._cluster.known_topic(self._prepared[target]) is not None

    async def _prepare(self, target: TopicMetadata) -> None:
        async with self._preparing:
            if not self._is_prepared(target.name):
                self._prepared.pop(target.name, None)
                await require_sender_rights(self._cluster, target.name)
                await ensure_delay_topic(self._cluster, target)
                self._prepared[target.name] = delay_topic(target.name)
