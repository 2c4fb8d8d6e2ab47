"""Reads topics and the progress of their consumers. The tool and the tests share these functions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Any, Literal

from ottla.client import ConsumerRecord, KafkaError, TopicPartition
from ottla.client.sync import Admin, Consumer

Isolation = Literal["read_committed", "read_uncommitted"]


def read(
    bootstrap: str, *topics: str, isolation: Isolation = "read_committed", **options: Any
) -> list[ConsumerRecord[Any, Any]]:
    """Return all records of topics. `options` are arguments of the consumer."""
    records: list[ConsumerRecord[Any, Any]] = []
    consumer: Consumer[Any, Any] = Consumer(
        bootstrap,
        topics=topics,
        auto_offset_reset="earliest",
        isolation_level=isolation,
        fetch_max_wait_ms=10,
        **options,
    )
    with consumer:
        ends = consumer.end_offsets()
        while any(end and consumer.position(partition) < end for partition, end in ends.items()):
            records += consumer.get_many(seconds=0.02)
    return records


def committed_offsets(admin: Admin, group: str) -> dict[TopicPartition, int]:
    """Return the offsets of a group. Raises `KafkaError`."""
    offsets = {}
    for partition, committed in admin.group_offsets(group).items():
        if isinstance(committed, KafkaError):
            raise committed
        offsets[partition] = committed.offset
    return offsets


def unread(bootstrap: str, groups: Iterable[str], isolation: Isolation = "read_committed") -> Counter[TopicPartition]:
    """Count the records after the committed offsets of groups, in each topic for which they have an offset."""
    # Offsets come first: the records that a commit has written to a repartition topic are then read too.
    with Admin(bootstrap) as admin:
        offsets_by_group = [committed_offsets(admin, group) for group in groups]
    topics = {partition.topic for offsets in offsets_by_group for partition in offsets}
    records = read(bootstrap, *topics, isolation=isolation) if topics else []
    counts: Counter[TopicPartition] = Counter()
    for offsets in offsets_by_group:
        inputs = {partition.topic for partition in offsets}
        for record in records:
            partition = TopicPartition(record.topic, record.partition)
            if record.topic in inputs and record.offset >= offsets.get(partition, 0):
                counts[partition] += 1
    return counts
