"""Writes records with chosen partitions and timestamps, and observes what queries fetch."""

import json
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple
from unittest.mock import patch

from ottla.client._consumer.fetcher import Fetcher
from ottla.client.sync import Admin, Producer
from ottla.model import TopicPartition

START_MS = 1_700_000_000_000


class Entry(NamedTuple):
    """A record. A value other than bytes or None is written as JSON."""

    value: Any
    key: str | None = None
    partition: int = 0
    time_ms: int | None = None


def write(bootstrap: str, topic: str, entries: Iterable[Entry]) -> list[int]:
    """Write records, and return their offsets."""
    with Producer(bootstrap, batch_size=16 * 1024) as producer:
        return send(producer, topic, entries)


def send(producer: Producer, topic: str, entries: Iterable[Entry]) -> list[int]:
    futures = []
    for entry in entries:
        value = entry.value if isinstance(entry.value, bytes | None) else json.dumps(entry.value).encode()
        key = None if entry.key is None else entry.key.encode()
        futures.append(producer.send_soon(topic, value, key=key, partition=entry.partition, timestamp_ms=entry.time_ms))
    producer.flush()
    return [future.result().offset for future in futures]


def numbered(count: int) -> list[Entry]:
    return [Entry({"n": number}, f"k{number}", time_ms=START_MS + number) for number in range(count)]


def moment(time_ms: int) -> datetime:
    return datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=time_ms)


def wait_until(holds) -> None:
    deadline = time.monotonic() + 120
    while not holds():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def wait_stable(bootstrap: str, topic: str, partitions: int = 1) -> None:
    """Wait for the markers of ended transactions, which are written after the producer's response."""
    specs = {TopicPartition(topic, partition): "latest" for partition in range(partitions)}

    def ends(**options) -> list[int]:
        return [listed.offset for _, listed in sorted(admin.list_offsets(specs, **options).items())]

    with Admin(bootstrap) as admin:
        wait_until(lambda: ends(read_committed=True) == ends())


@contextmanager
def fetched_offsets() -> Iterator[Counter[str]]:
    """Count by topic the offsets that this process receives, including those that it fetches ahead in vain."""
    counts = Counter()
    put = Fetcher._put

    def counting_put(fetcher, reading, *arguments):
        before = reading.fetched
        outcome = put(fetcher, reading, *arguments)
        counts[reading.partition.topic] += reading.fetched - before
        return outcome

    with patch.object(Fetcher, "_put", counting_put):
        yield counts
