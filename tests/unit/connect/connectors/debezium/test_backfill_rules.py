"""What a backfill emits and reports, in memory.

Covers: connect/connectors/debezium/backfills, connect/connectors/debezium/comparison.
"""

from collections.abc import Iterable, Mapping
from contextlib import closing
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec import Struct
from msgspec.structs import replace

from harness.change_events import NAMES, SOURCE, TABLE_ID, TOPIC, UNWRAP, capture_config, pipeline, table
from harness.tables import each_row
from ottla.client import ProducerRecord
from ottla.connect.api import DataType, SourceRecord
from ottla.connect.connectors.debezium.backfills import Backfills
from ottla.connect.connectors.debezium.events import Events
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.incremental import Chunk, IncrementalSnapshot
from ottla.connect.connectors.debezium.snapshot_queue import Request, SnapshotQueue
from ottla.connect.connectors.debezium.tables import Row, TableSchema
from ottla.connect.tasks.output import TaskOutput
from ottla.connect.testing import MemoryTopics

INT = DataType("int32")
TABLE = table(id=INT, n=INT)
KEYLESS = table((), id=INT, n=INT)
ONE_TOPIC = {
    "transforms": "route",
    "transforms.route.type": "org.apache.kafka.connect.transforms.RegexRouter",
    "transforms.route.regex": ".*",
    "transforms.route.replacement": TOPIC,
}
BY_DAY = {"transforms": "route", "transforms.route.type": "org.apache.kafka.connect.transforms.TimestampRouter"}
STEPS_MAX = 1000


class Case(Struct, frozen=True, kw_only=True):
    """The topic has the rows (1, 0), (2, 0) and (3, 0) when the table becomes suspect."""

    rows: tuple[tuple[Any, ...], ...] = ((1, 0), (2, 7), (4, 0))
    schema: TableSchema = TABLE
    earlier_schemas: tuple[TableSchema, ...] = (TABLE,)
    """The topic has its rows once with each."""
    settings: Mapping[str, str] = {}
    cause: str = "suspicion"
    partitions: int = 1
    events: str
    """The operation and the id of each."""
    status: str = ""
    has_moved_keys: bool = False


CASES = [
    Case(events="r2 r4 d3"),
    Case(rows=((1, 0), (2, 0), (3, 0)), events=""),
    Case(settings=UNWRAP, events="r2 r4 d3"),
    Case(settings={"key.converter": "StringConverter", "value.converter.schemas.enable": "false"}, events="r2 r4 d3"),
    Case(cause="signal", events="r1 r2 r4 d3"),
    Case(cause="column", events="r1 r2 r4"),
    Case(cause="truncate", rows=(), events="d1 d2 d3"),
    Case(cause="truncate", settings={"skipped.operations": "t"}, events="", status="the settings skip that"),
    Case(cause="truncate", rows=(), settings={"skipped.operations": "none"}, events="t"),
    Case(cause="expiry", events="r1 r2 r4", status="retention has deleted the beginning of the topic"),
    Case(cause="foreign record", events="r2 r4 d3", status="records without a readable key"),
    Case(cause="skipped row", events="r2 r4", status="were kept, because rows were skipped"),
    Case(settings={"snapshot.mode": "no_data"}, events="", status="snapshot.mode allows no backfill"),
    Case(settings={"skipped.operations": "d"}, events="r1 r2 r4"),
    Case(settings=BY_DAY, events="r1 r2 r4", status="choose its topic by the content or the time"),
    Case(settings=ONE_TOPIC, events="r2 r4 d3"),
    Case(settings=ONE_TOPIC | UNWRAP | {"transforms": "route,unwrap"}, events="r2 r4", status="may be another table's"),
    Case(schema=KEYLESS, rows=((1, 0),), events="r1", status="it has no key"),
    Case(earlier_schemas=(KEYLESS, KEYLESS), events="r1 r2 r4 d3"),
    Case(earlier_schemas=(KEYLESS,), cause="signal", settings=UNWRAP, partitions=2, events="r1 r2 r4 d3"),
    Case(earlier_schemas=(TABLE, KEYLESS), events="r1 r2 r4 d3"),
    Case(earlier_schemas=(KEYLESS,), schema=table(("added",), id=INT, added=INT), rows=((1, 5),), events="r1"),
    Case(schema=table(("id", "n"), id=INT, n=INT), rows=((1, 0),), events="r1 d1 d2 d3 r1"),
    Case(
        schema=table(id=DataType("int32", name="io.debezium.time.Date"), n=INT),
        rows=((1, 0),),
        partitions=2,
        events="r1 d2 d3 r1",
        has_moved_keys=True,
    ),
]


class Reader:
    """Implements ``ChunkReader`` with a single chunk."""

    def __init__(self, case: Case) -> None:
        self._schema = case.schema
        self._rows = [case.schema.decode(row) for row in case.rows]

    def read_chunk(self, _request: Request) -> Chunk:
        return Chunk(table=self._schema, rows=self._rows, source=SOURCE, position=0, rest=None)

    def describe(self, _table: TableId) -> tuple[TableSchema, Row]:
        return self._schema, SOURCE

    def has_streamed(self, _position: int) -> bool:
        return True


class Connector:
    def __init__(self, case: Case) -> None:
        context = Mock(**{"offsets.return_value": []})
        context.name = "cdc"
        own = {name: value for name, value in case.settings.items() if name.startswith(("skipped.", "snapshot."))}
        reader = Reader(case)
        self.topics = MemoryTopics(case.partitions)
        self.events = Events(capture_config(own), context, NAMES, "test")
        self.queue = SnapshotQueue(context, "shop")
        self._pipeline = pipeline({name: value for name, value in case.settings.items() if name not in own})
        self._snapshot = IncrementalSnapshot(self.queue, reader, self.events)
        self.backfills = Backfills(
            TaskOutput(self._pipeline, self.topics),
            self.queue,
            self.events,
            reader=reader,
            snapshot=self._snapshot,
            tables=lambda: [TABLE_ID, TableId("public", "other")],
        )

    def commit(self) -> list[SourceRecord]:
        self.backfills.end_poll()
        records = self.events.take()
        for outgoing in self._pipeline.outgoing(replace(record, timestamp_ms=0) for record in records):
            self.topics.append(outgoing.serialized)
        return records

    def suspect(self, cause: str) -> None:
        if cause == "signal":
            self.queue.put(Request(TABLE_ID, "incremental"), is_signalled=True)
        elif cause == "truncate":
            self.events.truncate(TABLE, SOURCE)
        else:
            self.queue.backfill(TABLE_ID, "a test", keeps_keys=cause == "column")
        if cause == "expiry":
            self.topics.expire(TOPIC)
        elif cause == "foreign record":
            self.topics.append(ProducerRecord(TOPIC, b"not JSON", b"nor this"))
        elif cause == "skipped row":
            self.events.reject(ValueError("a bad value"), b"", {"table": TABLE_ID})

    def finish(self) -> list[SourceRecord]:
        records = self.commit()
        for _ in range(STEPS_MAX):
            if not (self.queue.backfills or self.queue.pending):
                return records
            for _ in self.backfills.step():
                records += self.commit()
            self._snapshot.step()
            records += self.commit()
        raise AssertionError(f"the backfill does not end: {self.backfills.progress}")


def summary(records: Iterable[SourceRecord]) -> list[str]:
    events = [record.value for record in records if record.value is not None]
    return [f"{event['op']}{(event['after'] or event['before'] or {'id': ''})['id']}" for event in events]


@each_row("case", CASES)
def test_a_backfill_emits_what_the_topic_needs_or_says_why_it_cannot(
    case: Case, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ottla.connect.connectors.debezium.backfills._TURN_SECONDS", 0)
    connector = Connector(case)
    for schema in case.earlier_schemas:
        connector.events.read(schema, [schema.decode((number, 0)) for number in (1, 2, 3)], SOURCE)
    connector.commit()
    connector.suspect(case.cause)
    with closing(connector.backfills):
        events = summary(connector.finish())
    expected = case.events.split()
    # Partitions have no order, so the deletes may have any.
    assert ([event[0] for event in events], sorted(events)) == ([event[0] for event in expected], sorted(expected))
    status = "; ".join(connector.backfills.problems)
    assert case.status in status
    assert (bool(status), bool(connector.queue.moved_keys)) == (bool(case.status), case.has_moved_keys)


def test_a_dropped_table_is_named_until_its_topic_is_empty() -> None:
    connector = Connector(replace(CASES[0], rows=()))
    connector.events.read(TABLE, [TABLE.decode((1, 0))], SOURCE)
    connector.commit()
    connector.queue.report_stale(TABLE_ID, "any", "an earlier warning")
    connector.backfills.inspect_dropped(set())
    [leftover] = connector.backfills.leftovers
    assert ("(public.t)" in leftover, connector.backfills.problems) == (True, [])
    connector.topics.expire(TOPIC)
    connector.backfills.inspect_dropped(set())
    assert connector.backfills.leftovers == []
