"""The two connectors of a copy while it is verified: how far they are, and which events pass."""

import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any

from ottla.client import KafkaError
from ottla.connect.api import DataType
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.settings import TOPIC_PREFIX
from ottla.connect.connectors.debezium.table_reader import TableReader
from ottla.connect.copies.tables import captured_tables
from ottla.connect.tasks.error_policy import ErrorPolicy
from ottla.connect.tasks.pipeline import Pipeline
from ottla.connect.verify.control import Control, NotCaughtUp
from ottla.connect.verify.copy.table import Event
from ottla.connect.verify.messages import ConnectorState
from ottla.connect.verify.topics import Offsets, Topics
from ottla.formats.types.conversion import Convert
from ottla.formats.types.debezium import with_logical_types


class CopyPipeline:
    """Its methods raise ``NotCaughtUp`` if a whole connector is halted or behind."""

    def __init__(
        self, source: ConnectorConfig, reader: TableReader, topics: Topics, *, group: str, control: Control
    ) -> None:
        self._source = source
        self._reader = reader
        self._topics = topics
        self._group = group
        self._control = control
        self._converters = Pipeline(source, ErrorPolicy(source, 0))

    def ends(self, topics: Collection[str]) -> Offsets:
        """Return the offsets after all records, including those whose transaction has no marker yet."""
        return self._topics.high_watermarks(self._topics.partitions(topics))

    def wait_for_source(self, tables: Collection[TableId]) -> dict[TableId, str]:
        """Wait until the topics have all changes so far. Return why those of some tables do not."""
        position = self._reader.position()
        server = {"server": self._source.values[TOPIC_PREFIX]}
        pending: dict[TableId, str] = {}

        def obstacle(state: ConnectorState) -> str | None:
            pending.clear()
            offset = next((entry["offset"] for entry in state.offsets if entry["partition"] == server), None)
            if lag := "the source has no offset yet" if offset is None else self._reader.lag(offset, position):
                return lag
            assert offset is not None
            phases = {table.id: table.phase for table in captured_tables(self._source.values, state.offsets)}
            reasons = {
                table: f"the snapshot of {table} has not ended" for table in tables if phases.get(table) != "streaming"
            }
            reasons |= {cause.table: cause.reason for cause in self._reader.unsettled(offset) if cause.table in tables}
            pending.update(reasons)
            return next(iter(reasons.values()), None)

        try:
            self._control.wait_until(obstacle, of_source=True)
        except NotCaughtUp as error:
            if not pending:
                raise
            return {table: _with_status(reason, error) for table, reason in pending.items()}
        return {}

    def wait_for_sink(self, topics: Collection[str]) -> dict[str, str]:
        """Wait until the sink has written all records so far. Return why it has not for some topics."""
        ends = self.ends(topics)
        behind: dict[str, str] = {}

        def obstacle(_: ConnectorState) -> str | None:
            committed = self._topics.admin.group_offsets(self._group)
            behind.clear()
            for partition, end in ends.items():
                stored = committed.get(partition)
                lag = end - (0 if stored is None or isinstance(stored, KafkaError) else stored.offset)
                if lag > 0:
                    place = f"partition {partition.partition} of {partition.topic}"
                    behind[partition.topic] = f"the sink is {lag:,} offsets behind in {place}"
            return next(iter(behind.values()), None)

        try:
            self._control.wait_until(obstacle)
        except NotCaughtUp as error:
            if not behind:
                raise
            return {topic: _with_status(reason, error) for topic, reason in behind.items()}
        return {}

    def events(self, topic: str, earlier_ends: Offsets) -> Iterator[Event]:
        """Yield a topic's events from earlier ends until now. Dates, times and decimals have Python's types."""
        partitions = self._topics.partitions([topic])
        # What the sink has read is before the last stable offset.
        ends = self._topics.readable_ends(partitions) if partitions else {}
        starts = {partition: earlier_ends.get(partition, 0) for partition in partitions}
        for batch in self._topics.read(starts, ends):
            for stored in batch:
                record = self._converters.decode(stored)
                field = record.value_schema and record.value_schema.field("after")
                if field:
                    yield _logical(record.value["before"], field.type), _logical(record.value["after"], field.type)


def _with_status(reason: str, error: NotCaughtUp) -> str:
    """The error of a wait has only one of its reasons, and then what the connector's status says."""
    status = re.search("; its status says: .*", str(error))
    return reason + (status[0] if status else "")


def _logical(row: Mapping[str, Any] | None, schema: DataType) -> dict[str, Any] | None:
    if row is None:
        return None
    converted = dict(row)
    for name, convert in _conversions(schema).items():
        if converted.get(name) is not None:
            with suppress(ValueError, ArithmeticError):  # Python's types cannot hold it.
                converted[name] = convert(converted[name])
    return converted


@lru_cache(256)
def _conversions(schema: DataType) -> dict[str, Convert]:
    return {field.name: found[1] for field in schema.fields if (found := with_logical_types(field.type))}
