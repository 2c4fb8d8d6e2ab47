"""Implements ``SinkInput``."""

from collections.abc import Generator, Mapping
from contextlib import closing
from functools import cached_property

from ottla.connect.api.input import InputBatch
from ottla.connect.api.output import StoredRecord, TopicExtent, Topics
from ottla.connect.api.records import SinkRecord
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.tasks.error_policy import ErrorPolicy
from ottla.connect.tasks.pipeline import Pipeline


class TaskInput:
    """The input of one sink task."""

    def __init__(self, config: ConnectorConfig, topics: Topics) -> None:
        self._config = config
        self._topics = topics
        # The task's ordinary reading reports each bad record, so this policy's reports are discarded.
        self._policy = ErrorPolicy(config, 0)

    def extent(self, topic: str) -> TopicExtent | None:
        return self._topics.extent(topic)

    def topic_id(self, topic: str) -> str | None:
        return self._topics.topic_id(topic)

    def online_ends(self, topic: str) -> Mapping[int, int | None]:
        return self._topics.online_ends(topic)

    def tombstone_retention_ms(self, topic: str) -> int | None:
        return self._topics.tombstone_retention_ms(topic)

    def read(self, topic: str, starts: Mapping[int, int], ends: Mapping[int, int]) -> Generator[InputBatch]:
        with closing(self._topics.read(topic, starts, ends)) as batches:
            for stored in batches:
                yield InputBatch(self._converted(stored), {record.partition: record.offset + 1 for record in stored})
        yield InputBatch([], ends)

    def release(self) -> None:
        self._topics.release()

    @cached_property
    def _pipeline(self) -> Pipeline:
        """The task's own pipeline may be converting the next batch in another thread."""
        return Pipeline(self._config, self._policy)

    def _converted(self, stored: list[StoredRecord]) -> list[SinkRecord]:
        records: list[SinkRecord] = []
        while stored:
            converted, count = self._pipeline.incoming(stored)
            records += converted
            stored = stored[count:]
        self._policy.take_dead_letters()
        return records
