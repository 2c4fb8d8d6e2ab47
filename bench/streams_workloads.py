"""The input of bench/streams.py, and the correct results of its applications."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import islice

import msgspec

from ottla.model.murmur2 import murmur2
from runs import digest

PARTITIONS = 4
CHUNK_RECORDS = 1_000
"""A partition is written in chunks with one timestamp each. Event time advances by 1 ms for each record."""
WINDOW_MS = 300_000
EVENT = b'{"amount":%d,"text":"a few words"}'
COALESCING = ("count", "aggregate", "window")
"""The workloads of which only the last result of each key is determined."""

Pair = tuple[bytes, bytes]
"""A key and a value."""


class Input:
    """Events with seeded random keys. The amount of an event is its offset."""

    def __init__(self, records: int, users: int, start_ms: int) -> None:
        rng = random.Random(1)
        self.start_ms = start_ms
        self.users = [b"user%d" % number for number in range(users)]
        self._keys = []
        for partition in range(PARTITIONS):
            own = [user for user in self.users if murmur2(user) % PARTITIONS == partition]
            self._keys.append(rng.choices(own, k=len(range(partition, records, PARTITIONS))))

    def chunks(self, partition: int) -> Iterator[tuple[list[bytes], list[bytes], list[int]]]:
        """Yield the keys, values and timestamps of a partition."""
        for first in range(0, len(self._keys[partition]), CHUNK_RECORDS):
            keys = self._keys[partition][first : first + CHUNK_RECORDS]
            values = [EVENT % amount for amount in range(first, first + len(keys))]
            yield keys, values, [self._timestamp(first)] * len(keys)

    def results(self, workload: str, partition: int, end: int) -> Iterable[Pair]:
        """Return the results of a partition's first events, in the form that ``Output`` compares."""
        keys: Iterable[bytes] = islice(self._keys[partition], end)
        if workload.startswith("window"):
            keys = (key + self._window_start(offset).to_bytes(8) for offset, key in enumerate(keys))
        match workload:
            case "count" | "window":
                return ((key, count.to_bytes(8)) for key, count in Counter(keys).items())
            case "count-updates" | "window-updates":
                counts = Counter(keys).items()
                return (_update(key, (step + 1).to_bytes(8)) for key, count in counts for step in range(count))
            case "aggregate":
                return _totals(keys)
            case "join":
                return ((key, b'{"amount":%d,"name":"%s"}' % (amount, key)) for amount, key in enumerate(keys))
            case "stateless":
                kept = islice(enumerate(keys), 1, None, 2)
                return ((key, b'{"amount":%d,"text":"A FEW WORDS"}' % (amount + 1)) for amount, key in kept)
        raise ValueError(f"unknown workload {workload}")

    def _timestamp(self, offset: int) -> int:
        return self.start_ms + (offset - offset % CHUNK_RECORDS) * PARTITIONS

    def _window_start(self, offset: int) -> int:
        return self._timestamp(offset) // WINDOW_MS * WINDOW_MS


class Output:
    """The digest of the records that an application has written."""

    def __init__(self, workload: str) -> None:
        self._workload = workload
        self._latest: dict[bytes, bytes] = {}
        self._count = 0
        self._checksum = 0

    def add(self, records: Iterable[Pair]) -> None:
        if self._workload in COALESCING:
            self._latest.update(records)
            return
        if self._workload.endswith("-updates"):
            records = (_update(key, value) for key, value in records)
        count, checksum = digest(records)
        self._count += count
        self._checksum += checksum

    def digest(self) -> tuple[int, int]:
        return digest(self._latest.items()) if self._workload in COALESCING else (self._count, self._checksum)


def _update(key: bytes, count: bytes) -> Pair:
    """Return an update of a count as quixstreams writes it: without the window's start, and in four bytes."""
    return key.partition(b"\0")[0], count[-4:]


def _totals(keys: Iterable[bytes]) -> Iterable[Pair]:
    counts: Counter[bytes] = Counter()
    amounts: Counter[bytes] = Counter()
    for amount, key in enumerate(keys):
        counts[key] += 1
        amounts[key] += amount
    return ((key, msgspec.json.encode({"count": counts[key], "amount": amounts[key]})) for key in counts)
