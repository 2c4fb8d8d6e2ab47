"""Topics in memory, and the orders in which a consumer may receive their records."""

import zlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from random import Random

from ottla.client import ConsumerRecord, ProducerRecord, TopicPartition

Record = ConsumerRecord[bytes, bytes]


class Topics:
    def __init__(self, partition_count: int) -> None:
        self.logs: dict[TopicPartition, list[Record]] = defaultdict(list)
        self._partition_count = partition_count
        self._keyless_count = 0

    def append(self, records: Iterable[ProducerRecord]) -> None:
        for record in records:
            partition = self._partition_of(record)
            log = self.logs[TopicPartition(record.topic, partition)]
            timestamp = record.timestamp_ms or 0
            log.append(
                ConsumerRecord(
                    record.topic, partition, len(log), timestamp, record.key, record.value, tuple(record.headers)
                )
            )

    def count(self, topic: str) -> int:
        return sum(len(log) for partition, log in self.logs.items() if partition.topic == topic)

    def batches(self, rng: Random, starts: Mapping[TopicPartition, int], sizes: range) -> Iterator[list[Record]]:
        """Yield the records from `starts` on. Only those of one partition are in order, and some partitions lag far."""
        positions = {
            partition: start for partition, start in sorted(starts.items()) if start < len(self.logs[partition])
        }
        speeds = {partition: rng.choice([1, 1, 20]) for partition in positions}
        while positions:
            batch: list[Record] = []
            size = rng.choice(sizes)
            while positions and len(batch) < size:
                [partition] = rng.choices(list(positions), [speeds[partition] for partition in positions])
                log = self.logs[partition]
                fetched = log[positions[partition] :][: rng.randint(1, 4)]
                batch += fetched
                positions[partition] += len(fetched)
                if positions[partition] == len(log):
                    del positions[partition]
            yield batch

    def _partition_of(self, record: ProducerRecord) -> int:
        if record.partition is not None:
            return record.partition
        if record.key is None:
            self._keyless_count += 1
            return self._keyless_count % self._partition_count
        # Like a producer, this hashes the serialized key, with its schema or the ID of its schema.
        return zlib.crc32(record.key) % self._partition_count
