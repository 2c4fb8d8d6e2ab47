"""One sample of all topics, partitions and consumer groups. It costs a few requests per broker."""

import asyncio
import time
from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct

from ottla.client import Admin, TopicPartition
from ottla.client._internal import ClusterProbe, ClusterSnapshot
from ottla.console.monitor.groups import GroupSummary, committed_offsets, summarize_groups
from ottla.console.monitor.history import Rates
from ottla.console.monitor.topics import PartitionSummary, TopicSummary, summarize
from ottla.operations.partitions import replica_sizes

BROKER_SECONDS: Final = 10.0
"""A broker that takes longer for one step is left out of a sample, with its partitions' offsets and its groups."""


class Sample(Struct, frozen=True, kw_only=True):
    """The partitions are by topic name, like the topics."""

    topics: dict[str, TopicSummary]
    partitions: dict[str, list[PartitionSummary]]
    groups: dict[str, GroupSummary]
    broker_sizes: dict[int, int]
    has_rates: bool
    """False for the first sample: a rate needs two."""


class Sampler:
    """Takes samples. Rates come from the differences between them. ``config`` has the settings of ``admin``."""

    def __init__(self, admin: Admin, config: Mapping[str, Any]) -> None:
        self._admin = admin
        self._probe = ClusterProbe(
            Admin.from_config({"client.id": "ottla-console", **config}), step_seconds=BROKER_SECONDS
        )
        self._produced: Rates[TopicPartition] = Rates()
        self._consumed: Rates[tuple[str, TopicPartition]] = Rates()
        self._is_sampled = False

    def close(self) -> None:
        self._probe.close()

    async def sample(self) -> Sample:
        snapshot, sizes = await asyncio.gather(self._snapshot(), replica_sizes(self._admin))
        now, starts = time.monotonic(), snapshot.start_offsets
        has_rates = self._is_sampled
        self._is_sampled = True
        consumed = self._consumed.update(now, committed_offsets(snapshot))
        produced = self._produced.update(now, snapshot.end_offsets)
        groups = summarize_groups(snapshot, consumed if has_rates else None)
        rates = produced if has_rates else None
        bounds = {key: (starts[key], end) for key, end in snapshot.end_offsets.items() if key in starts}
        sample = Sample(topics={}, partitions={}, groups=groups, broker_sizes={}, has_rates=has_rates)
        for topic in snapshot.topics:
            sample.topics[topic.name], sample.partitions[topic.name] = summarize(topic, bounds, sizes, rates)
        for (_, broker), size in sizes.items():
            sample.broker_sizes[broker] = sample.broker_sizes.get(broker, 0) + size
        return sample

    async def groups(self) -> dict[str, GroupSummary]:
        """Return the groups without their rates."""
        return summarize_groups(await self._snapshot(), None)

    async def _snapshot(self) -> ClusterSnapshot:
        try:
            return await self._probe.snapshot(timestamps=False)
        except TimeoutError:
            raise ConnectionError("no broker returns the metadata in time") from None
