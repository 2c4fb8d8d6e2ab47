"""Samples the keys of a topic, so that a page shows them in the format that a query of the whole topic finds."""

import asyncio
from collections.abc import Mapping
from typing import Any, Final

from ottla.client import Admin, Consumer, KafkaError, TopicPartition
from ottla.console.records.selection import Selection, select
from ottla.formats.detection.detector import Sampled
from ottla.formats.detection.sampling import SampleSize, read_sample

SAMPLE_SIZE: Final = SampleSize(records=200, size_bytes=512 * 1024, whole_batches=False)
SECONDS_MAX: Final = 10.0


async def sample_keys(admin: Admin, config: Mapping[str, Any], topic: str) -> list[Sampled]:
    """Return no keys if the topic cannot be read in time: each key is then judged by itself."""
    consumer = Consumer.from_config(config, dialect="java", fetch_max_wait_ms=20, prefetch_bytes=SAMPLE_SIZE.size_bytes)
    try:
        async with asyncio.timeout(SECONDS_MAX), consumer:
            selected = await select(admin, topic, Selection(isolation="read_committed"))
            ranges = {TopicPartition(topic, number): offsets for number, offsets in selected.ranges.items()}
            batches = await read_sample(consumer, ranges, SAMPLE_SIZE)
    except TimeoutError, KafkaError:
        return []
    return [Sampled(record.key, record.headers) for batch in batches for record in batch if record.key is not None]
