"""A table that gets change events equals its source table, or the task says why not."""

import re
from collections import Counter
from contextlib import suppress
from datetime import date, datetime
from decimal import Decimal
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from harness import seeds
from ottla.client import ConsumerRecord
from ottla.connect.api import BadRecordError, DataType, Default, array_of, struct_of
from ottla.connect.converters.json_converter import JsonConverter
from ottla.connect.testing import SinkTester

pytest.importorskip("pyiceberg", reason="needs the iceberg extra")
from pyiceberg.catalog.sql import SqlCatalog

from harness.iceberg_lake import BUFFERING, EVOLVING, Lake
from ottla.connect.connectors.iceberg.destination import RewindError

INT = DataType("int32")
LONG = DataType("int64")
TEXT = DataType("string")
OPTIONAL_TEXT = DataType("string", optional=True)
DATE = DataType("int32", name="io.debezium.time.Date")
TIMESTAMP = DataType("int64", name="io.debezium.time.MicroTimestamp")
TOAST = "__debezium_unavailable_value"
UPSERT = {"iceberg.tables.upsert-mode-enabled": "true"}
UNWRAP = {"transforms": "unwrap", "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState"}
FIXED_SCHEMA = {"iceberg.tables.evolve-schema-enabled": "false"}
SOURCE = struct_of([("db", TEXT), ("schema", TEXT), ("table", TEXT)])
JSON = JsonConverter(JsonConverter.settings.parse({}), is_key=False)


class Source:
    """A captured table, and the records of its topic. Its ``columns`` and ``key`` can be changed."""

    def __init__(self, name: str = "t", *, key: tuple[str, ...] = ("id",), partitions: int = 1, **columns: DataType):
        self.columns = columns
        self.key = key
        self.records: list[ConsumerRecord[bytes, bytes]] = []
        self._name = name
        self._partitions = partitions
        self._ends: Counter[int] = Counter()

    def emit(self, operation: str, **row: Any) -> None:
        topic = f"shop.public.{self._name}"
        value = struct_of(self.columns.items(), name=f"{topic}.Value", optional=True)
        envelope = struct_of(
            [("before", value), ("after", value), ("source", SOURCE), ("op", TEXT), ("ts_ms", LONG)],
            name=f"{topic}.Envelope",
        )
        event = {"source": {"db": "shop", "schema": "public", "table": self._name}, "op": operation, "ts_ms": 1}
        event["before" if operation == "d" else "after"] = row or None
        key = None
        if row and self.key:
            key_schema = struct_of((name, self.columns[name]) for name in self.key)
            key = JSON.to_bytes(topic, {name: row[name] for name in self.key}, key_schema)
        partition = row["id"] % self._partitions if row and self._partitions > 1 else 0
        self._append(topic, partition, key, JSON.to_bytes(topic, event, envelope))
        if operation == "d":
            self._append(topic, partition, key, None)

    def _append(self, topic: str, partition: int, key: bytes | None, value: bytes | None) -> None:
        offset = self._ends[partition]
        self._ends[partition] += 1
        self.records.append(
            ConsumerRecord(
                topic=topic, partition=partition, offset=offset, timestamp=1, key=key, value=value, headers=()
            )
        )


def deliver(sink: SinkTester, records: list[ConsumerRecord[bytes, bytes]]) -> None:
    """Consume and commit, with the restarts that the worker would make."""
    for _ in range(5):
        with suppress(RewindError):
            sink.consume(records)
            sink.flush(closing=True)
            return
        sink.restart()
    pytest.fail("the task keeps restarting")


def copy_of(lake: Lake, source: Source, table: str = "lake.t") -> list[dict[str, Any]]:
    return [{name: row[name] for name in source.columns} for row in lake.rows(table)]


class History:
    """Random changes to a table whose schema changes, and the rows that it has after them."""

    def __init__(self, random: Random) -> None:
        note = DataType("string", optional=True, default=Default("none"))
        price = DataType("decimal", precision=6, scale=1)
        columns = {"id": INT, "body": TEXT, "tags": array_of(TEXT), "note": note, "price": price, "legacy": INT}
        self.source = Source(key=("id", "region"), partitions=3, region=TEXT, **columns)
        self.rows: dict[tuple[int, str], dict[str, Any]] = {}
        self._random = random
        self._alterations = random.sample(["add", "drop", "promote", "rescale"], 4)

    def alter(self) -> None:
        columns = self.source.columns
        match self._alterations.pop():
            case "add":
                columns["extra"] = OPTIONAL_TEXT
            case "drop":
                del columns["legacy"]
            case "promote":
                columns["id"] = LONG
            case "rescale":
                columns["price"] = DataType("decimal", precision=9, scale=3)

    def change(self) -> None:
        random = self._random
        key = self._key()
        old = self.rows.pop(key, None)
        if old is not None and random.random() < 0.3:
            self.source.emit("d", **self._row(key))
            if random.random() < 0.5 or (key := self._key()) in self.rows:
                return
            old = None
        row = self._row(key)
        unchanged = {}
        if old is not None:
            unchanged = {name: form for name, form in (("body", TOAST), ("tags", [TOAST])) if random.random() < 0.6}
            row |= {name: old[name] for name in unchanged}
        self.rows[key] = row
        operation = "c" if old is None else "u" if unchanged else random.choice("ur")
        self.source.emit(operation, **row | unchanged)

    def expected(self) -> list[dict[str, Any]]:
        return [{name: row.get(name) for name in self.source.columns} for _, row in sorted(self.rows.items())]

    def _key(self) -> tuple[int, str]:
        is_large = self.source.columns["id"] == LONG and self._random.random() < 0.1
        return self._random.randrange(8) + (2**40 if is_large else 0), self._random.choice("xy")

    def _row(self, key: tuple[int, str]) -> dict[str, Any]:
        number = self._random.randrange(10_000)
        price = Decimal(number).scaleb(-(self.source.columns["price"].scale or 0))
        row = {"id": key[0], "region": key[1], "body": f"body {number}", "tags": [str(number)], "price": price}
        row |= {"note": self._random.choice([None, "x"]), "legacy": number, "extra": str(number)}
        return {name: row[name] for name in self.source.columns}


class Crash(BaseException):
    """The process dies."""


@pytest.mark.parametrize("number", [0, 1, *(pytest.param(number, marks=pytest.mark.soak) for number in range(2, 30))])
def test_the_recipe_copies_generated_changes_despite_crashes(
    lake: Lake, monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    random = Random(seeds.seed(number))
    commit = SqlCatalog.commit_table
    crash = None

    def crashing(*arguments: Any) -> Any:
        if crash == "before":
            raise Crash
        response = commit(*arguments)
        if crash == "after":
            raise Crash
        return response

    monkeypatch.setattr(SqlCatalog, "commit_table", crashing)
    monkeypatch.setattr("ottla.connect.connectors.iceberg.data_files._READ_ROWS_MAX", 3)
    monkeypatch.setattr("ottla.connect.connectors.iceberg.data_files.FILE_BYTES_MAX", 800)
    history = History(random)
    partition_by = {"iceberg.tables.default-partition-by": "bucket(id, 2)" if number % 2 else ""}
    with lake.recipe(BUFFERING, partition_by) as sink:
        for round_number in range(6):
            for step in range(30):
                if step == 15 and 0 < round_number < 5:
                    history.alter()
                history.change()
            # One partition after the other, so that old and new schemas alternate.
            order = random.sample(range(3), 3)
            records = sorted(history.source.records, key=lambda record: order[record.partition])
            crash = random.choice([None, "before", "after"])
            try:
                deliver(sink, records[: random.randrange(len(records) // 2, len(records))])
            except Crash:
                if random.random() < 0.3:
                    sink.offsets.clear()
                sink.restart()
            crash = None
            deliver(sink, records)
            found = sorted(copy_of(lake, history.source), key=lambda row: (row["id"], row["region"]))
            assert (found, sink.waiting) == (history.expected(), None), round_number


@pytest.mark.parametrize(
    "settings",
    [
        UPSERT,
        UPSERT | UNWRAP,
        UNWRAP | {"transforms.unwrap.add.fields": "op", "iceberg.tables.cdc-field": "__op"},
        {
            "transforms": "cdc",
            "transforms.cdc.type": "io.tabular.iceberg.connect.transforms.DebeziumTransform",
            "iceberg.tables.cdc-field": "_cdc.op",
        },
    ],
)
def test_each_form_of_change_events_deletes_and_keeps_nulls_and_unchanged_values(
    lake: Lake, settings: dict[str, str]
) -> None:
    source = Source(id=INT, body=replace(OPTIONAL_TEXT, default=Default("none")))
    source.emit("d", id=9, body=None)
    source.emit("c", id=1, body="long")
    source.emit("c", id=2, body="other")
    with lake.sink(settings) as sink:
        deliver(sink, source.records)
        source.emit("u", id=1, body=TOAST)
        source.emit("d", id=2, body=None)
        source.emit("c", id=3, body=None)
        deliver(sink, source.records)
    assert copy_of(lake, source, "db.t") == [{"id": 1, "body": "long"}, {"id": 3, "body": None}]


def test_a_delete_that_cannot_find_its_table_or_its_row_is_an_error(lake: Lake) -> None:
    source = Source(id=INT, code=TEXT)
    source.emit("c", id=1, code="a")
    source.emit("d", id=1, code="")
    routed = {"iceberg.tables.route-field": "code", "iceberg.table.db.t.route-regex": ".*"}
    with lake.sink(UPSERT, UNWRAP, routed) as sink, pytest.raises(BadRecordError, match="mode=rewrite"):
        deliver(sink, source.records)
    by_code = {"iceberg.tables.default-id-columns": "code"}
    with lake.sink(UPSERT, UNWRAP, by_code) as sink, pytest.raises(BadRecordError, match="this key is not an ID"):
        deliver(sink, source.records)


def test_each_table_gets_its_own_key_and_one_without_blocks_no_other(lake: Lake) -> None:
    orders = Source("orders", id=INT)
    rates = Source("rates", key=("rate",), rate=DataType("float64"), n=INT)
    log = Source("log", key=(), line=TEXT)
    orders.emit("c", id=1)
    log.emit("c", line="x")
    with lake.recipe() as sink:
        for number in range(2):
            rates.emit("r", rate=0.1, n=number)
            deliver(sink, log.records + orders.records + rates.records)
        assert "cannot write lake.log" in str(sink.waiting)
        assert "primary key" in str(sink.waiting)
        log.key = ("line",)
        log.emit("r", line="x")
        deliver(sink, log.records)
        sink.flush()
        assert sink.waiting is None
        orders.key = ()
        orders.emit("c", id=1)
        deliver(sink, orders.records)
        assert "cannot write lake.orders: its records have no key anymore" in str(sink.waiting)
    assert lake.table("lake.orders").schema().identifier_field_names() == {"id"}
    assert copy_of(lake, log, "lake.log") == [{"line": "x"}]
    assert copy_of(lake, rates, "lake.rates") == [{"rate": 0.1, "n": 1}]


def test_an_unchanged_value_of_an_unknown_row_is_null_and_named(lake: Lake) -> None:
    source = Source(id=INT, body=TEXT)
    source.emit("u", id=1, body=TOAST)
    with lake.recipe(FIXED_SCHEMA) as sink:
        deliver(sink, source.records)
        assert "leaves the required column body unchanged" in str(sink.waiting)
        sink.restart(EVOLVING)
        deliver(sink, source.records)
        assert "lake.t has stored null in the column body" in str(sink.waiting)
    assert copy_of(lake, source) == [{"id": 1, "body": None}]


def test_incomplete_rows_are_named_across_restarts_until_they_are_repaired(lake: Lake) -> None:
    source = Source(id=INT, body=OPTIONAL_TEXT)
    steps = [("u", 1, TOAST), ("u", 2, TOAST), ("c", 3, "x"), ("d", 2, None), ("u", 1, TOAST)]
    with lake.recipe() as sink:
        for operation, key, body in steps:
            source.emit(operation, id=key, body=body)
            deliver(sink, source.records)
            sink.restart()
            deliver(sink, source.records)
            assert "lake.t has stored null in the column body" in str(sink.waiting)
        source.emit("r", id=1, body="whole")
        deliver(sink, source.records)
        assert sink.waiting is None
        assert list(sink.offsets.values()) == [len(source.records)]


def test_too_many_incomplete_rows_are_named_until_their_property_is_removed(
    lake: Lake, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ottla.connect.connectors.iceberg.incomplete.ROWS_MAX", 1)
    monkeypatch.setattr("ottla.connect.connectors.iceberg.task.REVIEW_SECONDS", 0)
    source = Source(id=INT, body=OPTIONAL_TEXT)
    with lake.recipe() as sink:
        for key, body in ((1, TOAST), (2, TOAST), (1, "whole")):
            source.emit("u", id=key, body=body)
            deliver(sink, source.records)
        key_of_property = str(sink.waiting).partition("then remove the table property ")[2].partition(",")[0]
        lake.table("lake.t").transaction().remove_properties(key_of_property).commit_transaction()
        sink.flush()
        assert sink.waiting is None


@pytest.mark.parametrize(
    ("old", "new", "value", "expected"),
    [
        (None, TEXT, "x", [None, "x"]),
        (INT, None, None, [1, None]),
        (INT, LONG, 2**40, [1, 2**40]),
        (INT, DataType("decimal", precision=5, scale=2), Decimal("0.25"), [1, Decimal("0.25")]),
        (array_of(INT), array_of(DataType("float64")), [0.5], [[1], [0.5]]),
        (DATE, TIMESTAMP, 1, [datetime.fromisoformat(text) for text in ("1970-01-02", "1970-01-01T00:00:00.000001")]),
    ],
)
def test_a_changed_column_needs_evolution_and_says_so(
    lake: Lake, old: DataType | None, new: DataType | None, value: Any, expected: list[Any]
) -> None:
    source = Source()
    for number, (column, given) in enumerate([(old, [1] if old and old.items else 1), (new, value)]):
        source.columns = {"id": INT, "v": column, "z": INT} if column else {"id": INT, "z": INT}
        source.emit("c", id=number, v=given, z=0)
    with lake.recipe(FIXED_SCHEMA) as sink:
        deliver(sink, source.records)
        assert re.search(r"at offset \d .*(field|column) v.*evolve-schema-enabled=true", str(sink.waiting))
        sink.restart(EVOLVING)
        deliver(sink, source.records)
    assert [row["v"] for row in lake.rows("lake.t")] == expected
    assert old is None or list(lake.rows("lake.t")[0]) == ["id", "v", "z", "_cdc"]


@pytest.mark.parametrize(
    ("settings", "subject", "problem"),
    [
        pytest.param(
            {},
            "table lake.split is being rebuilt",
            "the column id partitions or sorts it, and cannot keep its type",
            id="rebuilt",
        ),
        pytest.param(
            {"iceberg.tables.default-id-columns": "id"},
            "cannot write lake.split",
            "column id needs the type decimal(12, 1)",
            id="altered",
        ),
    ],
)
def test_an_id_can_be_replaced_by_a_wider_one_but_a_partition_column_cannot(
    lake: Lake, monkeypatch: pytest.MonkeyPatch, settings: dict[str, str], subject: str, problem: str
) -> None:
    monkeypatch.setattr("ottla.connect.connectors.changes.rebuilding.plan.SNAPSHOT_SECONDS", 0.0)
    sources = [Source("t", id=INT), Source("split", id=INT)]
    for source in sources:
        source.emit("c", id=1)
        source.columns["id"] = DataType("decimal", precision=12, scale=1)
        source.emit("c", id=Decimal("1.5"))
        source.emit("r", id=Decimal("1.0"))
    with lake.recipe({"iceberg.table.lake.split.partition-by": "id", **settings}) as sink:
        deliver(sink, sources[0].records[:1] + sources[1].records[:1])
        deliver(sink, sources[0].records + sources[1].records)
        assert subject in str(sink.waiting)
        assert problem in str(sink.waiting)
    assert lake.ids("lake.t") == [1, Decimal("1.5")]


@pytest.mark.parametrize("partitions", [1, 2])
def test_a_truncate_event_is_applied_only_where_it_has_an_order(lake: Lake, partitions: int) -> None:
    source = Source(partitions=partitions, id=INT)
    source.emit("c", id=1)
    with lake.recipe() as sink:
        deliver(sink, source.records)
        source.emit("c", id=2)
        source.emit("t")
        source.emit("c", id=3)
        deliver(sink, source.records)
        if partitions == 1:
            assert (lake.ids("lake.t"), sink.waiting) == ([3], None)
        else:
            assert lake.ids("lake.t") == [1, 2, 3]
            assert "lake.t has skipped a truncate event" in str(sink.waiting)


def test_infinity_is_the_last_or_the_first_day(lake: Lake) -> None:
    source = Source(id=INT, day=DATE, at=TIMESTAMP)
    source.emit("c", id=1, day=2**31 - 1, at=-9_223_372_036_832_400_000)
    with lake.recipe() as sink:
        deliver(sink, source.records)
    assert copy_of(lake, source) == [{"id": 1, "day": date.max, "at": datetime.fromisoformat("0001-01-01")}]


def test_a_log_of_change_events_keeps_a_null_beside_a_default(lake: Lake) -> None:
    source = Source(id=INT, note=DataType("string", optional=True, default=Default("none")))
    source.emit("c", id=1, note=None)
    with lake.sink(UNWRAP) as sink:
        deliver(sink, source.records)
    assert lake.rows() == [{"id": 1, "note": None}]


def test_a_name_that_no_table_can_have_stops_no_other_table(lake: Lake) -> None:
    sources = [Source(name, id=INT) for name in ("100%", "Order", "order")]
    for key, source in enumerate(sources):
        source.emit("c", id=key)
    with lake.recipe() as sink:
        deliver(sink, [record for source in sources for record in source.records])
        assert "cannot write lake.100%" in str(sink.waiting)
        assert "the rows of shop.public.Order would be mixed with those of shop.public.order" in str(sink.waiting)
        assert list(sink.offsets.values()).count(0) == 2
    assert copy_of(lake, sources[2], "lake.order") == [{"id": 2}]
