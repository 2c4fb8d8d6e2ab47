"""Samples the topics and their offsets between two restore points of ``--follow``.

A sample tells when records were appended, whatever their timestamps are, and when topics were created, extended,
trimmed and deleted. It costs a metadata request and two offset requests, and copies nothing.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from ottla.backup.create.source import EARLIEST, LATEST, Source, TryAgain
from ottla.backup.layout import Sample, TopicOffsets
from ottla.model import TopicPartition
from ottla.model.internal_topics import INTERNAL_TOPICS
from ottla.wire.errors import KafkaError

PAUSE_SECONDS_MIN: Final = 0.5
PAUSE_PER_SAMPLE_TIME: Final = 20
"""The pause is at least this many times as long as the last sample took, so a large cluster is sampled less often."""
CHANGES_MAX: Final = 20_000
"""The most samples and changed partitions in a restore point, beside the first sample."""


class Sampler:
    def __init__(self, source: Source, now_ms: Callable[[], int]) -> None:
        self.samples: list[Sample] = []
        """Those since the last restore point."""
        self._source = source
        self._now_ms = now_ms
        self._topics: Mapping[str, TopicOffsets] = {}
        self._pause_seconds = PAUSE_SECONDS_MIN

    def clear(self) -> None:
        self.samples = []
        self._topics = {}
        self._pause_seconds = PAUSE_SECONDS_MIN

    async def sample_until(self, deadline: float) -> None:
        """Take samples until this time of the event loop."""
        loop = asyncio.get_running_loop()
        with suppress(TimeoutError):
            async with asyncio.timeout_at(deadline):
                seconds = 0.0
                while True:
                    await asyncio.sleep(max(self._pause_seconds, PAUSE_PER_SAMPLE_TIME * seconds))
                    began = loop.time()
                    # Without a sample, timestamps decide over a longer time. The next point reports a lasting error.
                    with suppress(TryAgain, OSError, KafkaError):
                        await self.sample()
                        seconds = loop.time() - began

    async def sample(self) -> None:
        """Raises ``TryAgain``, and the errors of requests."""
        start_ms = self._now_ms()
        listed = {name: topic for name, topic in (await self._source.topics()).items() if name not in INTERNAL_TOPICS}
        starts = await self._source.offsets(listed, EARLIEST)
        ends = await self._source.offsets(listed, LATEST)
        topics = {}
        for name, topic in listed.items():
            partitions = [TopicPartition(name, index) for index in range(len(topic.leaders))]
            topics[name] = TopicOffsets(
                topic_id=str(topic.topic_id),
                start_offsets=tuple(starts.get(partition, -1) for partition in partitions),
                end_offsets=tuple(ends.get(partition, -1) for partition in partitions),
            )
        names = sorted(topics.keys() | self._topics.keys())
        changes = {name: topics.get(name) for name in names if topics.get(name) != self._topics.get(name)}
        self.samples.append(Sample(start_ms=start_ms, end_ms=self._now_ms(), changes=changes))
        self._topics = topics
        if sum(map(_size, self.samples[1:])) > CHANGES_MAX:
            self.samples = halved(self.samples)
            self._pause_seconds *= 2


def halved(samples: list[Sample]) -> list[Sample]:
    """Return the last sample and every second one before it, each with the changes of the dropped one."""
    kept = samples[: len(samples) % 2]
    rest = samples[len(kept) :]
    for dropped, sample in zip(rest[::2], rest[1::2], strict=True):
        kept.append(replace(sample, changes={**dropped.changes, **sample.changes}))
    return kept


def _size(sample: Sample) -> int:
    return 1 + sum(len(topic.end_offsets) for topic in sample.changes.values() if topic is not None)
