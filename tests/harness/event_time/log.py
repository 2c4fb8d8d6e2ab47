"""Topics, transactions and the groups' offsets in memory, with the parts of the clients that a worker's tasks use."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Generator, Iterable, Mapping
from dataclasses import dataclass
from itertools import repeat
from types import SimpleNamespace, coroutine
from typing import Any, Literal

from harness.event_time.inputs import partition_of
from ottla.client import OffsetAndMetadata, TopicPartition
from ottla.streams.batch import Headers, Input, Output


@dataclass
class Transaction:
    state: Literal["open", "committed", "aborted"]


@dataclass(frozen=True)
class Entry:
    """A record, or with an aborted transaction also a marker."""

    transaction: Transaction
    key: bytes | None = None
    value: bytes | None = None
    timestamp: int = 0
    headers: Headers = ()


NO_TRANSACTION = Transaction("committed")
MARKER = Entry(Transaction("aborted"))


@coroutine
def _round_trip() -> Generator[None]:
    """Let the simulation do other things before a request is answered."""
    yield


class Log:
    """The cluster. It also serves as an admin client whose coroutines the caller steps through."""

    def __init__(self, counts: Mapping[str, int]) -> None:
        self.counts = counts
        self.partitions: dict[TopicPartition, list[Entry]] = {
            TopicPartition(topic, number): [] for topic, count in counts.items() for number in range(count)
        }
        self.committed: dict[str, dict[TopicPartition, OffsetAndMetadata]] = defaultdict(dict)
        self._stable = dict.fromkeys(self.partitions, 0)

    def stable_end(self, partition: TopicPartition) -> int:
        entries = self.partitions[partition]
        while self._stable[partition] < len(entries) and entries[self._stable[partition]].transaction.state != "open":
            self._stable[partition] += 1
        return self._stable[partition]

    def records(self, topic: str) -> list[Entry]:
        """Return the committed records of a topic, partition by partition."""
        entries = (entry for number in range(self.counts[topic]) for entry in self.partitions[topic, number])
        return [entry for entry in entries if entry.transaction.state == "committed"]

    async def find_topics(self, names: Iterable[str]) -> dict[str, Any]:
        return {name: SimpleNamespace(partitions=range(self.counts[name])) for name in names}

    async def group_offsets(self, group: str, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, Any]:
        await _round_trip()
        committed = self.committed[group]
        return {partition: committed[partition] for partition in partitions if partition in committed}

    async def list_offsets(
        self, partitions: Iterable[TopicPartition], *, read_committed: bool = False
    ) -> dict[TopicPartition, Any]:
        await _round_trip()
        end_of = self.stable_end if read_committed else lambda partition: len(self.partitions[partition])
        return {partition: SimpleNamespace(offset=end_of(partition)) for partition in partitions}


class LogConsumer:
    """Reads committed records."""

    def __init__(self, log: Log) -> None:
        self.positions: dict[TopicPartition, int] = {}
        self.paused: set[TopicPartition] = set()
        self._log = log

    def position(self, partition: TopicPartition) -> int:
        return self.positions[partition]

    def lag(self, partition: TopicPartition) -> int:
        return self._log.stable_end(partition) - self.positions[partition]

    def pause(self, *partitions: TopicPartition) -> None:
        self.paused.update(partitions)

    def resume(self, *partitions: TopicPartition) -> None:
        self.paused.difference_update(partitions)

    def fetch(self, partition: TopicPartition, count: int) -> Input | None:
        if partition in self.paused:
            return None
        start, entries = self.positions[partition], self._log.partitions[partition]
        end = self.positions[partition] = min(start + count, self._log.stable_end(partition))
        offsets = [offset for offset in range(start, end) if entries[offset].transaction.state == "committed"]
        if not offsets:
            return None
        keys, values, timestamps, headers = (
            [getattr(entries[offset], name) for offset in offsets] for name in ("key", "value", "timestamp", "headers")
        )
        return Input(partition.topic, keys, values, timestamps, offsets, end, headers if any(headers) else None)


class LogWriter:
    """Writes results and offsets. Changelogs are left out: stores keep their committed state."""

    def __init__(self, log: Log, group: str, *, transactional: bool) -> None:
        self.open = False
        self._group = group
        self._log = log
        self._transactional = transactional
        self._transaction = Transaction("open") if transactional else NO_TRANSACTION
        self._written: dict[TopicPartition, None] = {}

    def write(self, outputs: Iterable[Output]) -> None:
        self.open = True
        for output in outputs:
            columns = output.keys, output.values, output.timestamps, output.headers or repeat(())
            for index, record in enumerate(zip(*columns, strict=False)):
                key = (output.partition_keys or output.keys)[index]
                # The sticky partitioner puts a whole batch of records without keys into any one partition.
                sticky = str(output.timestamps[0]).encode()
                partition = TopicPartition(output.topic, partition_of(key or sticky, self._log.counts[output.topic]))
                self._log.partitions[partition].append(Entry(self._transaction, *record))
                self._written[partition] = None

    async def write_tombstone(self, *_: object) -> None:
        return

    async def write_changes(self, *_: object) -> dict[TopicPartition, int]:
        return {}

    async def commit(self, offsets: Mapping[TopicPartition, OffsetAndMetadata], _: object) -> None:
        self._log.committed[self._group] |= offsets
        self.end("committed")

    def end(self, state: Literal["committed", "aborted"]) -> None:
        self.open = False
        if self._transactional:
            self._transaction.state = state
            self._transaction = Transaction("open")
            for partition in self._written:
                self._log.partitions[partition].append(MARKER)
        self._written.clear()
