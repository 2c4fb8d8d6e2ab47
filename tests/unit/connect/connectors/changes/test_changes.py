"""The layer below the sinks: reading change events, unchanged values, merging, and schema changes."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ottla.connect.api import DataType, Default, SinkRecord, array_of, map_of, struct_of
from ottla.connect.connectors.changes.events import read_event
from ottla.connect.connectors.changes.evolution import common_type, schema_changes
from ottla.connect.connectors.changes.merging import NetChanges
from ottla.connect.connectors.changes.unchanged import UNCHANGED, Placeholders, fill_unchanged
from ottla.connect.transforms.debezium.new_state import ExtractNewRecordState

TEXT = "__debezium_unavailable_value"
INT32, INT64, STRING = DataType("int32"), DataType("int64"), DataType("string")
ROW = {"id": 1}


def decimal(precision: int | None, scale: int | None) -> DataType:
    return DataType("decimal", precision=precision, scale=scale)


@pytest.mark.parametrize(
    ("value", "operation", "row"),
    [
        (None, "delete", None),
        (ROW, "upsert", ROW),
        ("text", "upsert", "text"),
        ({"op": "c", "source": {}, "before": None, "after": ROW}, "create", ROW),
        ({"op": "d", "source": {}, "before": ROW, "after": None}, "delete", ROW),
        ({"op": "t", "source": {}, "before": None, "after": None}, "truncate", None),
        ({"op": "d", "source": "a column"}, "upsert", {"op": "d", "source": "a column"}),
        ({"__deleted": "true"}, "delete", {"__deleted": "true"}),
        ({"__deleted": True}, "delete", {"__deleted": True}),
        ({"__deleted": "false", "__op": "u"}, "update", {"__deleted": "false", "__op": "u"}),
        ({"__op": "d"}, "delete", {"__op": "d"}),
    ],
)
def test_each_form_of_a_record_is_a_change(value: Any, operation: str, row: Any) -> None:
    event = read_event(SinkRecord(topic="t", value=value))
    assert event is not None
    assert (event.operation, event.row) == (operation, row)


def test_envelopes_and_markers_can_be_read_as_plain_rows() -> None:
    for value in ({"__deleted": "true"}, {"op": "d", "source": {}, "before": ROW}):
        event = read_event(SinkRecord(topic="t", value=value), envelopes=False, markers=False)
        assert event is not None
        assert (event.operation, event.row) == ("upsert", value)


@pytest.mark.parametrize(
    ("data_type", "placeholder"),
    [
        (STRING, TEXT),
        (DataType("string", name="io.debezium.data.Json"), f'{{"{TEXT}":"{TEXT}"}}'),
        (DataType("bytes"), TEXT.encode()),
        (array_of(STRING), [TEXT]),
        (array_of(INT64), list(TEXT.encode())),
        (map_of(STRING, STRING), {TEXT: TEXT}),
        (None, "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ=="),
        (None, [TEXT]),
    ],
)
@pytest.mark.parametrize("setting", [TEXT, "hex:" + TEXT.encode().hex()])
def test_the_placeholder_is_recognized_in_each_type(data_type: DataType | None, placeholder: Any, setting: str) -> None:
    schema = data_type and struct_of([("large", data_type), ("null", data_type)])
    row = {"large": placeholder, "null": None}
    assert Placeholders(setting).mark(row, schema) == {"large": UNCHANGED, "null": None}
    assert Placeholders("").mark(row, schema) is row


@given(st.lists(st.tuples(st.sampled_from("wwwdt"), st.integers(0, 2), st.sampled_from([1, 2, None, UNCHANGED]))))
def test_merged_changes_have_the_effect_of_the_single_ones(changes: list[tuple[str, int, Any]]) -> None:
    stored: dict[int, Any] = {0: "old", 1: "old"}
    model = dict(stored)
    net: NetChanges[int, dict[str, Any]] = NetChanges(fill_unchanged)
    for operation, key, value in changes:
        if operation == "w":
            net.write(key, {"value": value})
            model[key] = model.get(key) if value is UNCHANGED else value
        elif operation == "d":
            net.delete(key)
            model.pop(key, None)
        else:
            net.truncate()
            model.clear()
    stored = {key: value for key, value in stored.items() if not net.is_truncated and key not in net.deletes}
    for key, row in net.writes.items():
        stored[key] = stored.get(key) if row["value"] is UNCHANGED else row["value"]
    assert stored == model


@pytest.mark.parametrize(
    ("first", "second", "common"),
    [
        (INT32, INT64, INT64),
        (INT32, decimal(6, 2), decimal(12, 2)),
        (decimal(10, 2), decimal(6, 4), decimal(12, 4)),
        (decimal(10, 2), decimal(None, None), decimal(None, None)),
        (INT32, DataType("float32"), DataType("float64")),
        (INT64, DataType("float64"), None),
        (DataType("date"), DataType("timestamp"), DataType("timestamp")),
        (array_of(INT32), array_of(INT64), array_of(INT64)),
        (INT32, STRING, None),
        (INT32, DataType("int32", name="io.debezium.time.Date"), None),
    ],
)
def test_the_common_type_holds_both_in_either_order(first: DataType, second: DataType, common: DataType | None) -> None:
    assert common_type(first, second) == common_type(second, first) == common
    if common is not None:
        assert common_type(common, first) is common_type(common, second) is common


def test_schema_changes_are_classified() -> None:
    target = struct_of([("same", INT64), ("wide", INT32), ("other", INT32), ("gone", INT32)])
    record = struct_of([("same", INT32), ("wide", DataType("int64", True)), ("other", STRING), ("new", STRING)])
    assert [(change.name, change.kind) for change in schema_changes(target, record)] == [
        ("wide", "widened"),
        ("wide", "nullable"),
        ("other", "incompatible"),
        ("new", "added"),
        ("gone", "dropped"),
    ]


def test_a_rewritten_row_keeps_null_beside_a_default() -> None:
    row = struct_of([("n", DataType("int32", True, Default(5)))], optional=True)
    envelope = struct_of([("before", row), ("after", row), ("op", STRING)], name="shop.t.Envelope")
    unwrap = ExtractNewRecordState(ExtractNewRecordState.settings.parse({"delete.tombstone.handling.mode": "rewrite"}))
    event = {"before": None, "after": {"n": None}, "op": "c"}
    record = unwrap(SinkRecord(topic="t", value=event, value_schema=envelope))
    assert record is not None
    assert record.value == {"n": None, "__deleted": "false"}
