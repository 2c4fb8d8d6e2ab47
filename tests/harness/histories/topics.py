"""Topics in memory, and the orders in which a consumer may receive their records."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from random import Random

from ottla.client import ConsumerRecord, TopicPartition
from ottla.connect.testing import MemoryTopics

Record = ConsumerRecord[bytes, bytes]


class Topics(MemoryTopics):
    def ends(self, topics: Iterable[str]) -> dict[TopicPartition, int]:
        return {partition: len(log) for partition, log in self._logs(topics).items()}

    def batches(self, rng: Random, starts: Mapping[TopicPartition, int], sizes: range) -> Iterator[list[Record]]:
        """Yield the records from `starts` on. Only those of one partition are in order, and some partitions lag far."""
        logs = self._logs({partition.topic for partition in starts})
        positions = {partition: start for partition, start in sorted(starts.items()) if start < len(logs[partition])}
        speeds = {partition: rng.choice([1, 1, 20]) for partition in positions}
        while positions:
            batch: list[Record] = []
            size = rng.choice(sizes)
            while positions and len(batch) < size:
                [partition] = rng.choices(list(positions), [speeds[partition] for partition in positions])
                log = logs[partition]
                fetched = log[positions[partition] :][: rng.randint(1, 4)]
                batch += fetched
                positions[partition] += len(fetched)
                if positions[partition] == len(log):
                    del positions[partition]
            yield batch

    def _logs(self, topics: Iterable[str]) -> dict[TopicPartition, list[Record]]:
        logs = defaultdict(list)
        for topic in topics:
            for record in self.records(topic):
                logs[TopicPartition(topic, record.partition)].append(record)
        return logs
