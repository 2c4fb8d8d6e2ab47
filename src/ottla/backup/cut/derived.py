"""Recognizes output that a job wrote after the moment with the timestamps of its input.

Kafka stores no time of appending beside a producer's timestamp, but the offset commits of a job have the broker's time.
A record is *pending* if a group consumed it only after the moment. If a partition's last batches before the moment have
only the timestamps of pending records of other topics, they were probably derived from those, and so written later::

    orders     t=10  t=12  t=17         the group `billing` first commits offset 3 at t=40
    invoices   t=10  t=12  t=17         the moment is t=30

Leaving out an acknowledged record is worse than keeping a later one. So the batches are left out only if there is no
other explanation, and the restored group then writes them again. Otherwise they stay, and their topic is named.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from math import prod
from typing import Final

from msgspec import Struct

from ottla.model import TopicPartition
from ottla.records.batch import NO_PRODUCER_ID, BatchHeader, CorruptRecord, TimestampType, iter_headers
from ottla.records.reader import read_records

_PAGE_MS: Final = 8192
_PAGES_MAX: Final = 20_000
"""Bounds the memory to about 50 MB. Beyond it, the timestamps of further pages are not recognized."""
_CHANCE_MAX: Final = 0.01
"""The highest probability that any partition of a restore matches pending timestamps by coincidence."""


class _Page(Struct):
    """The timestamps that one topic has within ``_PAGE_MS``, as bits."""

    pending: int = 0
    consumed: int = 0
    """Those of the pending records that another group had consumed at the moment."""


class PendingInputs:
    """The timestamps of the pending records, up to the moment."""

    def __init__(self, moment_ms: int) -> None:
        self.consumed: dict[TopicPartition, int] = {}
        """The highest offset that any group had committed at the moment."""
        self.producers: dict[str, set[int]] = defaultdict(set)
        self.pages: dict[int, dict[str, _Page]] = {}
        self._page_count = 0
        self._moment_ms = moment_ms

    def feed(self, partition: TopicPartition, offsets: range, batches: memoryview) -> None:
        for position, header in iter_headers(batches):
            if header.is_control or header.next_offset <= offsets.start or header.base_offset >= offsets.stop:
                continue
            self.producers[partition.topic].add(header.producer_id)
            is_consumed = header.base_offset < self.consumed.get(partition, 0)
            for timestamp in _timestamps(batches[position : position + header.size], header):
                if timestamp <= self._moment_ms:
                    self._add(partition.topic, timestamp, is_consumed=is_consumed)

    def _add(self, topic: str, timestamp: int, *, is_consumed: bool) -> None:
        number, bit = divmod(timestamp, _PAGE_MS)
        page = self.pages.get(number, {}).get(topic)
        if page is None:
            if self._page_count == _PAGES_MAX:
                return
            self._page_count += 1
            page = self.pages.setdefault(number, {})[topic] = _Page()
        page.pending |= 1 << bit
        if is_consumed:
            page.consumed |= 1 << bit


class DerivedRecords:
    """The last batches of a partition that have only pending timestamps. It takes the batches up to the moment."""

    def __init__(self, topic: str, pending: PendingInputs) -> None:
        self.start_offset: int | None = None
        self.inputs: set[str] = set()
        self._topic = topic
        self._pending = pending
        self._densities: dict[int, float] = {}
        self._producers: set[int] = set()
        self._are_producers_new = True
        self._was_consumed = False

    def clear(self) -> None:
        if self.start_offset is None:
            return
        self.start_offset = None
        self.inputs.clear()
        self._densities.clear()
        self._producers.clear()
        self._are_producers_new = True
        self._was_consumed = False

    def add(self, batch: memoryview, header: BatchHeader) -> None:
        is_candidate = header.timestamp_type is TimestampType.CREATE_TIME and header.record_count > 0
        if not is_candidate or not self._match(header.max_timestamp, header.producer_id):
            self.clear()
            return
        if self.start_offset is None:
            self.start_offset = header.base_offset
        if header.producer_id not in self._producers:
            self._producers.add(header.producer_id)
            self._are_producers_new = self._are_producers_new and header.base_sequence == 0
        if not all(self._match(timestamp, header.producer_id) for timestamp in _timestamps(batch, header)):
            self.clear()

    def is_suspect(self, candidates: int) -> bool:
        """Return True if the batches may be later output. ``candidates`` partitions had a chance to match."""
        return self.start_offset is not None and (self._are_producers_new or self._is_significant(candidates))

    def is_later_output(self, candidates: int) -> bool:
        """Return True if a job that began after the moment is the only explanation."""
        if self.start_offset is None or self._was_consumed or not self._are_producers_new:
            return False
        # A broker gives out rising ids, so a producer with a lower id than all of the input may be older than that.
        oldest_input = min(min(self._pending.producers[topic]) for topic in self.inputs)
        return min(self._producers) > oldest_input and self._is_significant(candidates)

    def _match(self, timestamp: int, producer_id: int) -> bool:
        number, bit = divmod(timestamp, _PAGE_MS)
        density = 0.0
        is_pending = False
        for topic, page in self._pending.pages.get(number, {}).items():
            # A producer that writes to both topics at once derives nothing.
            is_own = producer_id != NO_PRODUCER_ID and producer_id in self._pending.producers[topic]
            if topic == self._topic or is_own:
                continue
            density += page.pending.bit_count() / _PAGE_MS
            if page.pending >> bit & 1:
                is_pending = True
                self.inputs.add(topic)
                self._was_consumed = self._was_consumed or bool(page.consumed >> bit & 1)
        if is_pending:
            self._densities[number] = min(density, 1.0)
        return is_pending

    def _is_significant(self, candidates: int) -> bool:
        # Records come in bursts, so all matches within one page count as one.
        return candidates * prod(self._densities.values()) <= _CHANCE_MAX


def find_later_output(derived: Mapping[TopicPartition, DerivedRecords]) -> tuple[dict[TopicPartition, int], set[str]]:
    """Return the offsets at which later output begins, and the other topics that may have some."""
    candidates = len({partition.topic for partition in derived})
    inputs: dict[str, set[str]] = defaultdict(set)
    for partition, records in derived.items():
        inputs[partition.topic] |= records.inputs
    starts = {}
    suspects = set()
    for partition, records in derived.items():
        # If two topics have each other's timestamps, either one can be the original.
        is_mutual = any(partition.topic in inputs.get(topic, ()) for topic in records.inputs)
        if records.start_offset is not None and records.is_later_output(candidates) and not is_mutual:
            starts[partition] = records.start_offset
        elif records.is_suspect(candidates):
            suspects.add(partition.topic)
    return starts, suspects


def _timestamps(batch: memoryview, header: BatchHeader) -> Iterable[int]:
    if header.record_count == 1:
        return (header.max_timestamp,)
    try:
        return {record.timestamp for record in read_records(batch)}
    except CorruptRecord:
        return (header.max_timestamp,)  # No consumer can read it either. It is restored as it is.
