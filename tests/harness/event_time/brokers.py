"""Writes input to a real cluster, waits until an application has processed it, and reads the results."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Sequence

from ottla.client import Admin, Consumer, ConsumerRecord, KafkaError, Producer, TopicPartition

HOUR_MS = 3_600_000


def recent_hour_ms() -> int:
    """Return the start of the previous hour. Windows begin there, and no topic's retention has reached it."""
    return (time.time_ns() // 10**6 // HOUR_MS - 1) * HOUR_MS


async def is_drained(admin: Admin, group: str, topics: Collection[str]) -> bool:
    """Return True if a group has committed all records of these topics, and they exist."""
    # In this order: a record that one task writes for another is there when the first has committed.
    committed = await admin.group_offsets(group)
    listed = [topic for topic in await admin.list_topics() if topic.name in topics]
    partitions = [TopicPartition(topic.name, number) for topic in listed for number in topic.partitions]
    for partition, end in (await admin.list_offsets(dict.fromkeys(partitions, "latest"))).items():
        offset = committed.get(partition)
        if isinstance(end, KafkaError) or isinstance(offset, KafkaError):
            return False
        if (0 if offset is None else offset.offset) < end.offset:
            return False
    return len(listed) == len(topics)


async def wait_drained(bootstrap: str, group: str, topics: Collection[str]) -> None:
    async with Admin(bootstrap) as admin:
        while not await is_drained(admin, group, topics):
            await asyncio.sleep(0.05)


async def read_all(bootstrap: str, topic: str) -> list[ConsumerRecord]:
    """Return the committed records of a topic. Waits for the transactions that are open at the start."""
    records: list[ConsumerRecord] = []
    async with (
        Admin(bootstrap) as admin,
        Consumer(bootstrap, topics=[topic], auto_offset_reset="earliest", isolation_level="read_committed") as consumer,
    ):
        ends = await admin.list_offsets(dict.fromkeys(await consumer.partitions(), "latest"))
        for partition, end in ends.items():
            assert not isinstance(end, KafkaError), end
            while end.offset and (partition not in consumer.assignment() or consumer.position(partition) < end.offset):
                records += await consumer.get_many(10_000, 0.05)
    return records


async def write_zones(bootstrap: str, topic: str, partition: int, records: Sequence[tuple[str, int]]) -> None:
    """Write values with their timestamps, and without keys."""
    async with Producer(bootstrap) as producer:
        values = [zone.encode() for zone, _ in records]
        timestamps = [timestamp_ms for _, timestamp_ms in records]
        await (await producer.send_columns(topic, None, values, timestamps, partition=partition))
