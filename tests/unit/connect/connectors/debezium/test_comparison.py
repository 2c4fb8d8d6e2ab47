"""A table against its topic. Covers: connect/connectors/debezium/comparison, connect/tasks/json_view."""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing
from decimal import Decimal
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from harness.change_events import CONFIG, NAMES, SOURCE, TOPIC, UNWRAP, pipeline, table
from harness.tables import each_row
from ottla.connect.api import DataType
from ottla.connect.connectors.debezium.comparison.comparison import Comparison, TopicReplacedError, Values
from ottla.connect.connectors.debezium.comparison.index import TopicIndex, temporary_database
from ottla.connect.connectors.debezium.comparison.keys import canonical_keys, folded_keys, have_same_value
from ottla.connect.connectors.debezium.comparison.rules import Criterion, SameRecord, SameValues
from ottla.connect.connectors.debezium.comparison.shape import Conversion
from ottla.connect.connectors.debezium.events import Events
from ottla.connect.connectors.debezium.snapshot_queue import Baseline
from ottla.connect.connectors.debezium.tables import TableSchema
from ottla.connect.tasks.output import TaskOutput
from ottla.connect.testing import MemoryTopics
from ottla.formats.values.json_numbers import decode_json

UNCHANGED = "unavailable"
INT = DataType("int32")
TEXT = DataType("string")
WITH_FIELDS = UNWRAP | {"transforms.unwrap.add.fields": "op,ts_ms"}
TABLE = table(id=INT, n=INT, big=TEXT)


class Topic:
    """A connector's topic, which a test writes events to and compares with rows."""

    def __init__(self, stack: ExitStack, settings: Mapping[str, str] | None = None) -> None:
        context = Mock()
        context.name = "cdc"
        self.topics = MemoryTopics(2)
        self._pipeline = pipeline(settings)
        self._events = Events(CONFIG, context, NAMES, "test")
        self._conversion = Conversion(TaskOutput(self._pipeline, self.topics), self._events)
        self._database = stack.enter_context(closing(temporary_database()))

    def write(self, operation: str, *values: Any, schema: TableSchema = TABLE, partition: int | None = None) -> None:
        key, row = schema.decode(values) if values else (None, None)
        event = replace(self._events.example(schema, operation, key, row, SOURCE), partition=partition)
        for outgoing in self._pipeline.outgoing([event]):
            self.topics.append(outgoing.serialized)

    def compare(self, criterion: Criterion, *rows: tuple[Any, ...], schema: TableSchema = TABLE) -> Comparison:
        extent = self.topics.extent(TOPIC)
        assert extent is not None
        decoded = [schema.decode(row) for row in rows]
        values = Values(self._conversion.shape(schema, decoded, SOURCE), criterion)
        baseline = Baseline(TOPIC, extent.topic_id, dict(extent.ends))
        comparison = Comparison(self._conversion, TopicIndex(self._database), baseline, values)
        list(comparison.load())
        comparison.defer(comparison.compare(schema, decoded, SOURCE).mismatches.values())
        return comparison


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


@pytest.fixture
def topic(stack: ExitStack) -> Topic:
    return Topic(stack)


def differences(comparison: Comparison) -> list[tuple[Any, ...]]:
    list(comparison.follow())
    return sorted((decode_json(found.key)["id"], found.kind, *found.columns) for found in comparison.mismatches())


@pytest.mark.parametrize("settings", [{}, {"value.converter.schemas.enable": "false"}, WITH_FIELDS])
def test_both_criteria_find_missing_extra_and_different_rows(stack: ExitStack, settings: dict[str, str]) -> None:
    topic = Topic(stack, settings)
    for number in (1, 2, 3, 4, 6):
        topic.write("c", number, 0, "")
    topic.write("u", 1, 1, "")
    topic.write("d", 4, 0, "")
    topic.write("d", 6, 0, "")
    rows = [(1, 1, ""), (2, 1, ""), (4, 0, ""), (5, 0, "")]
    others = [(3, "extra"), (4, "missing"), (5, "missing")]
    assert differences(topic.compare(SameValues(""), *rows)) == [(2, "different", "n"), *others]
    assert differences(topic.compare(SameRecord(), *rows)) == [(2, "different"), *others]


def test_only_a_backfill_takes_an_outdated_record_with_the_same_values_for_different(topic: Topic) -> None:
    topic.write("c", 1, 0, schema=table(id=INT, n=INT))
    topic.write("c", 2, 0, None, schema=table(id=INT, n=DataType("int16"), big=TEXT))
    topic.write("c", 3, 0, "long")
    topic.write("u", 3, 1, UNCHANGED)
    topic.write("c", 4, 0, "long", partition=1)
    topic.write("u", 4, 1, UNCHANGED, partition=0)
    rows = [(1, 0, None), (2, 0, None), (3, 1, "long"), (4, 1, "long")]
    assert differences(topic.compare(SameValues(UNCHANGED), *rows)) == []
    assert differences(topic.compare(SameRecord(), *rows)) == [(number, "different") for number in (1, 2, 3, 4)]


def test_a_later_record_settles_every_column_that_it_has_a_value_for(topic: Topic) -> None:
    for number in (1, 2, 3, 4):
        topic.write("c", number, 0, "old")
    comparison = topic.compare(SameValues(UNCHANGED), (1, 1, "new"), (2, 1, "new"), (3, 1, "old"), (5, 0, ""))
    topic.write("u", 1, 2, "newer")
    topic.write("u", 1, 3, UNCHANGED)
    topic.write("u", 2, 2, UNCHANGED)
    topic.write("u", 3, 2, UNCHANGED)
    topic.write("d", 4, 0, "old")
    topic.write("c", 5, 0, "")
    assert differences(comparison) == [(2, "different", "big")]


def test_a_placeholder_without_an_earlier_value_may_be_due_to_retention(topic: Topic) -> None:
    topic.write("u", 1, 0, UNCHANGED)
    topic.write("d", 2, 0, "")
    comparison = topic.compare(SameValues(UNCHANGED), (1, 0, "long"), (2, 0, ""), (3, 0, ""))
    assert [found.lacks_history for found in comparison.mismatches()] == [True, False, True]


def test_a_truncate_event_removes_the_earlier_rows_of_all_partitions(topic: Topic) -> None:
    topic.write("c", 1, 0, "", partition=1)
    topic.write("c", 2, 0, "", partition=1)
    topic.write("t")
    topic.write("c", 3, 0, "", partition=1)
    comparison = topic.compare(SameRecord(), (1, 0, ""))
    assert differences(comparison) == [(1, "missing"), (3, "extra")]
    topic.write("t")
    assert differences(comparison) == []


def test_a_key_is_the_same_in_a_wider_type_but_not_with_the_digits_of_another_scale(topic: Topic) -> None:
    tenths, hundredths = (table(id=DataType("decimal", precision=5, scale=scale)) for scale in (1, 2))
    topic.write("c", Decimal("1.5"), schema=tenths)
    topic.write("c", 7, 0, "")
    found = differences(topic.compare(SameValues(""), (Decimal("0.15"),), schema=hundredths))
    assert found == [(0.15, "missing"), (1.5, "extra"), (7, "extra")]
    wider = table(id=DataType("int64"), n=INT, big=TEXT)
    assert differences(topic.compare(SameValues(""), (7, 0, ""), schema=wider)) == [(1.5, "extra")]


def test_the_records_of_stale_keys_are_read_again_in_each_form(topic: Topic) -> None:
    for number, partition in ((1, 0), (1, 0), (2, 0), (1, 1), (3, 1)):
        topic.write("c", number, 0, "", partition=partition)
    comparison = topic.compare(SameRecord(), (2, 0, ""))
    topic.write("u", 3, 1, "", partition=0)
    list(comparison.follow())
    places = [(record.partition, record.offset) for batch in comparison.stale_records() for record, _ in batch]
    assert (places, comparison.has_moved_keys) == ([(0, 1), (1, 0)], True)


def test_rows_with_one_key_and_a_replaced_topic_are_noticed(topic: Topic) -> None:
    topic.write("c", 1, 0, "")
    assert not topic.compare(SameValues(""), (1, 1, "")).has_duplicates
    comparison = topic.compare(SameValues(""), (1, 0, ""), (1, 1, ""))
    assert comparison.has_duplicates
    topic.topics.delete(TOPIC)
    topic.write("c", 1, 0, "")
    with pytest.raises(TopicReplacedError):
        differences(comparison)


KEY_PAIRS = [
    ('{"a":1,"b":2}', '{"b": 2, "a": 1}', "same"),
    ('{"a":1,"b":2}', r'"{\"b\":2,\"a\":1}"', "same"),
    ('"é"', r'"\u00e9"', "same"),
    ("1.0E10", "10000000000.0", "same"),
    ('{"id":1.0}', '{"id":1.00}', "same value"),
    ('{"id":1.50}', '{"id":"1.5"}', "same value"),
    ("1", '"1.0"', "same value"),
    ('"2020-01-01T00:00:00.500Z"', '"2020-01-01T00:00:00.5Z"', "same value"),
    ('{"id":"e"}', '{"id":"É  "}', "similar"),
    ('{"id":10}', '{"id":100}', "other"),
    ('"v1.10"', '"v1.1"', "other"),
    ("0.12345678901234567891", "0.12345678901234567892", "other"),
]


@each_row(("first", "second", "expected"), KEY_PAIRS)
def test_how_closely_two_keys_are_related(first: str, second: str, expected: str) -> None:
    [key], [other] = (canonical_keys([text.encode()]) for text in (first, second))
    is_similar = folded_keys([key]) == folded_keys([b"0", other])[1:]
    related = {
        "same": key == other,
        "same value": have_same_value(key, other),
        "similar": is_similar,
        "other": True,
    }
    assert next(name for name, holds in related.items() if holds) == expected
    assert is_similar == (expected != "other")


def test_a_row_is_compared_after_the_transforms_even_if_they_leave_the_first_one_unchanged(stack: ExitStack) -> None:
    mask = {
        "transforms": "unwrap,mask",
        "transforms.mask.type": "org.apache.kafka.connect.transforms.MaskField$Value",
        "transforms.mask.fields": "n",
    }
    rows = [(1, 0, "a"), (2, 7, "b")]
    unmasked = Topic(stack, UNWRAP)
    for row in rows:
        unmasked.write("r", *row)
    masked = Topic(stack, UNWRAP | mask)
    masked.topics = unmasked.topics
    masked._conversion = Conversion(TaskOutput(masked._pipeline, unmasked.topics), masked._events)
    assert [found[0] for found in differences(masked.compare(SameRecord(), *rows))] == [2]
