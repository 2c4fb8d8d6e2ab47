"""Which of a connector's topics fill which tables. Transforms decide that, so only records can tell."""

from collections.abc import Iterable, Sequence
from contextlib import closing, suppress

from ottla.connect.api import BadRecordError, ConfigError, SinkContext, SinkRecord
from ottla.connect.connectors.databases.writes import Change
from ottla.connect.connectors.jdbc.sink.changes import ChangeReader


class Routes:
    """What a task has seen. Other topics are sampled when they are asked for, which raises ``KafkaError``."""

    def __init__(self, context: SinkContext, reader: ChangeReader) -> None:
        self._context = context
        self._reader = reader
        self._tables: dict[str, set[str]] = {}
        self._sampled: set[str] = set()

    def note(self, changes: Iterable[Change]) -> None:
        # Asking each record for its original topic would slow down every put.
        samples = {(change.record.topic, change.table, change.layout): change for change in changes}
        for change in samples.values():
            self._tables.setdefault(change.record.topic_partition.topic, set()).add(change.table)

    def tables_of(self, topic: str) -> list[str]:
        if topic not in self._tables:
            self.sample(topic)
        return sorted(self._tables.get(topic, ()))

    def topics_of(self, table: str) -> list[str]:
        """Return the topics of a table, also those that only other tasks read."""
        for topic in list(self._context.partition_counts):
            if topic not in self._tables:
                self.sample(topic)
        return self.known_topics_of(table)

    def known_topics_of(self, table: str) -> list[str]:
        return sorted(topic for topic, tables in self._tables.items() if table in tables)

    def sample(self, topic: str) -> None:
        """Read the first records of a topic, unless that was done."""
        if topic in self._sampled or (extent := self._context.input.extent(topic)) is None:
            return
        batches = self._context.input.read(topic, extent.starts, extent.ends)
        # The task's ordinary reading reports a record that cannot be converted.
        with closing(batches), suppress(BadRecordError):
            for batch in batches:
                changes, _ = read_valid(self._reader, batch.records)
                self.note(changes)
                if changes:
                    self._sampled.add(topic)
                if changes or not batch.records:
                    return


def read_valid(reader: ChangeReader, records: Sequence[SinkRecord]) -> tuple[list[Change], int]:
    """Return the changes of the valid records, and the number of the others."""
    changes = []
    invalid_count = 0
    for record in records:
        try:
            change = reader.read(record)
        except (ConfigError, ValueError):
            invalid_count += 1
            continue
        if change is not None:
            changes.append(change)
    return changes, invalid_count
