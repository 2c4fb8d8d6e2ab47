"""The behavior of transforms that has no oracle: old settings, other vendors' classes, and deliberate differences."""

from __future__ import annotations

from datetime import UTC, datetime
from decimal import Decimal
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from harness.connect_oracle.change_events import change_event
from ottla.connect.api import ConfigError, DataType, Default, Header, SourceRecord, array_of, map_of, struct_of
from ottla.connect.transforms import PREDICATES, TRANSFORMS
from ottla.connect.transforms.json_path import json_path

STRING = DataType("string")
CONFLUENT = "io.confluent.connect.transforms."


def transform(name: str, config: dict[str, str]) -> Any:
    transform_class = TRANSFORMS.get(name).load()
    return transform_class(transform_class.settings.parse(config))


def record(value: Any, schema: DataType | None = None) -> SourceRecord:
    return SourceRecord(topic="t", value=value, value_schema=schema)


def test_every_class_loads_and_is_documented() -> None:
    assert all(plugin.load().__doc__ for plugin in (*TRANSFORMS.builtin, *PREDICATES.builtin))


def test_a_schema_is_derived_once() -> None:
    insert = transform("InsertField$Value", {"topic.field": "topic"})
    first, second = (insert(record({"a": "x"}, struct_of([("a", STRING)]))) for _ in range(2))
    assert first.value_schema is second.value_schema


@pytest.mark.parametrize(
    ("name", "config"),
    [
        ("ReplaceField$Value", {"exclude": "x"}),
        ("InsertField$Value", {"topic.field": "topic"}),
        ("Cast$Value", {"spec": "note:string"}),
        ("SetSchemaMetadata$Value", {"schema.name": "Row"}),
        ("Flatten$Value", {}),
    ],
)
def test_null_stays_null_beside_a_default_unless_the_field_is_required(name: str, config: dict[str, str]) -> None:
    required = replace(STRING, default=Default("none"))
    row = record({"note": None}, struct_of([("note", replace(required, optional=True)), ("code", required)]))
    value = transform(name, config)(row).value
    assert (value["note"], value["code"]) == (None, "none")
    assert transform(name, config | {"replace.null.with.default": "true"})(row).value["note"] == "none"


def test_whitelist_and_blacklist_are_the_old_names() -> None:
    replace_field = transform("ReplaceField$Value", {"whitelist": "a,b", "blacklist": "b"})
    assert replace_field(record({"a": 1, "b": 2, "c": 3})).value == {"a": 1}


@pytest.mark.parametrize(
    ("name", "config", "key", "reason"),
    [
        ("RegexRouter", {"regex": "(a)", "replacement": "$2"}, "replacement", "neither a group nor an escape"),
        ("Cast$Key", {"spec": "a:int8,string"}, "spec", "cannot be combined"),
        ("TimestampConverter$Value", {"target.type": "string"}, "format", "missing"),
        ("TimestampRouter", {"timestamp.format": "yyyy-MM-ddTHH"}, "timestamp.format", "unexpected 'T'"),
        ("EventRouter", {"table.fields.additional.placement": "type"}, "table.fields.additional.placement", "COLUMN"),
        (
            f"{CONFLUENT}Filter$Key",
            {"filter.condition": "$..a", "filter.type": "include"},
            "filter.condition",
            "index 1",
        ),
    ],
)
def test_an_invalid_setting_is_named_before_any_record(
    name: str, config: dict[str, str], key: str, reason: str
) -> None:
    with pytest.raises(ConfigError, match=reason) as raised:
        transform(name, config)
    assert raised.value.key == key


PRICE = struct_of([("a", DataType("decimal", scale=2))])
TAGS = struct_of([("a", struct_of([("tags", map_of(STRING, STRING))]))])


@pytest.mark.parametrize(
    ("name", "config", "given", "expected"),
    [
        ("MaskField$Value", {"fields": "a"}, record(None), None),
        ("MaskField$Value", {"fields": "a"}, record({"a": Decimal("1.25")}, PRICE), {"a": Decimal("0.00")}),
        ("MaskField$Value", {"fields": "a"}, record({"a": b"x"}, struct_of([("a", DataType("bytes"))])), {"a": b""}),
        ("Flatten$Value", {}, record({"a": {"tags": {"k": "v"}}}, TAGS), {"a.tags": {"k": "v"}}),
        (
            "Cast$Value",
            {"spec": "string"},
            record(datetime(1969, 7, 20, 20, 17, tzinfo=UTC), DataType("timestamp")),
            "1969-07-20T20:17:00.000Z",
        ),
        (
            "ChangeCase$Value",
            {"from": "UPPER_UNDERSCORE", "to": "LOWER_CAMEL"},
            record({"A_B": [{"C": 1}]}),
            {"aB": [{"c": 1}]},
        ),
        ("ToJSON$Value", {}, record({"a": [1]}), '{"a":[1]}'),
        ("ToJSON$Value", {"output.schema.type": "BYTES"}, record("x", STRING), b'"x"'),
    ],
)
def test_values(name: str, config: dict[str, str], given: SourceRecord, expected: Any) -> None:
    assert repr(transform(name, config)(given).value) == repr(expected)


@pytest.mark.parametrize(
    ("name", "config", "expected"),
    [
        ("UnwrapFromEnvelope", {}, ("dropped", "dropped")),
        ("UnwrapFromEnvelope", {"drop.deletes": "false"}, ("null", "dropped")),
        ("ExtractNewRecordState", {}, ("null", "dropped")),
        ("ExtractNewRecordState", {"drop.tombstones": "false"}, ("dropped", "null")),
        ("ExtractNewRecordState", {"delete.handling.mode": "none", "drop.tombstones": "false"}, ("null", "null")),
        ("ExtractNewRecordState", {"delete.handling.mode": "rewrite"}, ("true", "dropped")),
        (
            "ExtractNewRecordState",
            {"drop.tombstones": "false", "delete.tombstone.handling.mode": "drop"},
            ("dropped",) * 2,
        ),
    ],
)
def test_the_old_settings_decide_about_a_delete_and_its_tombstone(
    name: str, config: dict[str, str], expected: tuple[str, str]
) -> None:
    results = [transform(name, config)(change_event(Random(0), operation)) for operation in "d-"]
    assert (
        tuple((result.value or {}).get("__deleted", "null") if result else "dropped" for result in results) == expected
    )


def test_the_old_settings_add_source_fields_and_the_operation() -> None:
    unwrap = transform("UnwrapFromEnvelope", {"add.source.fields": "table,ts_ms", "operation.header": "true"})
    result = unwrap(change_event(Random(0), "c"))
    assert (result.value["__table"], result.value["__ts_ms"]) == ("orders", 1_700_000_000_000)
    assert result.headers[-1][:2] == ("__debezium-operation", "c")


def test_the_elements_of_a_payloads_array_are_merged() -> None:
    event = change_event(Random(0), "c")
    payload = '{"a": [{"n": 1, "tags": []}, null, {"n": 2.5, "tags": [3000000000]}]}'
    event = replace(event, value=event.value | {"after": event.value["after"] | {"payload": payload}})
    result = transform("EventRouter", {"table.expand.json.payload": "true"})(event)
    assert result.value == {"a": [{"n": 1.0, "tags": []}, None, {"n": 2.5, "tags": [3_000_000_000]}]}
    assert str(result.value_schema) == "STRUCT<`a` ARRAY<STRUCT<`n` DOUBLE, `tags` ARRAY<BIGINT>>>>"


@pytest.mark.parametrize(
    ("name", "config", "topic"),
    [
        ("ExtractTopic$Key", {}, "7"),
        ("ExtractTopic$Value", {"field": "kind"}, "order"),
        ("ExtractTopic$Value", {"field": "x", "skip.missing.or.null": "true"}, "shop-orders"),
        ("ExtractTopic$Value", {"field": '$["to"]["name"]', "field.format": "JSON_PATH"}, "nested"),
        ("ExtractTopic$Header", {"field": "h"}, "last"),
        (
            "MessageTimestampRouter",
            {"message.timestamp.keys": "x,at", "message.timestamp.format": "yyyy-MM-dd"},
            "shop-orders-2024.02.29",
        ),
        ("ChangeTopicCase", {"from": "LOWER_HYPHEN", "to": "UPPER_CAMEL"}, "ShopOrders"),
    ],
)
def test_topics(name: str, config: dict[str, str], topic: str) -> None:
    value = {"kind": "order", "to": {"name": "nested"}, "at": "2024-02-29T10:00"}
    given = SourceRecord(topic="shop-orders", key=7, value=value, headers=(Header("h", "first"), Header("h", b"last")))
    assert transform(name, config)(given).topic == topic


@pytest.mark.parametrize(
    ("name", "config", "value", "reason"),
    [
        ("ExtractTopic$Value", {"field": "x"}, {}, "x is missing or null"),
        ("TombstoneHandler", {"behavior": "fail"}, None, "tombstone"),
        (
            f"{CONFLUENT}Filter$Value",
            {"filter.condition": "$.a[?(@.b)]", "filter.type": "include"},
            {},
            "missing or null",
        ),
        ("InsertField$Value", {"topic.field": "t"}, "text", "expected a struct or a JSON object, but found str"),
        ("Cast$Value", {"spec": "a:int8"}, {"a": "300"}, "field a: '300' is not a valid int8"),
    ],
)
def test_a_bad_record_fails_with_the_cause(name: str, config: dict[str, str], value: Any, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        transform(name, config)(record(value))


@pytest.mark.parametrize(
    ("behavior", "schema"), [("nullify", None), ("retain", STRING), ("force_optional", replace(STRING, optional=True))]
)
def test_drop_nulls_the_value(behavior: str, schema: DataType | None) -> None:
    assert transform("Drop$Value", {"schema.behavior": behavior})(record("x", STRING)) == record(None, schema)


def test_tombstones_are_dropped() -> None:
    assert [transform("TombstoneHandler", {})(record(value)) for value in (None, 0)] == [None, record(0)]


@pytest.mark.parametrize(("kind", "kept"), [("include", [{"a": 2}, None]), ("exclude", [{"a": 1}, {}, None])])
def test_a_filter_keeps_or_drops_what_matches(kind: str, kept: list[Any]) -> None:
    config = {"filter.condition": "$[?(@.a > 1)]", "filter.type": kind, "missing.or.null.behavior": "include"}
    keep = transform(f"{CONFLUENT}Filter$Value", config)
    assert [value for value in ({"a": 1}, {"a": 2}, {}, None) if keep(record(value))] == kept


@pytest.mark.parametrize(
    ("path", "matches"),
    [
        ("$.[?(@.name)]", True),
        ("$[?(!@.name)]", False),
        ("""$[?(@.name == "it's" && @['n'] <= 0.1)]""", True),
        ("$[?(@.n == 1 && @.n == 2 || @.ok == true)]", True),
        ("$[?(@.n == 1 && (@.n == 2 || @.ok == true))]", False),
        ("$[?(@.ok == 1 || @.name > 1)]", False),
        ("$[?(@.name =~ /IT.*/i && @.absent != 1 && @.none == null)]", True),
        ("$.lines[?(@.sku in ['a', 'b'])]", True),
        ("$[?(@.lines[-1].sku nin ['b'] || @.lines[*].sku == 'c')]", False),
    ],
)
def test_json_paths(path: str, matches: bool) -> None:
    value = {"name": "it's", "n": 0.1, "ok": True, "none": None, "lines": [{"sku": "x"}, {"sku": "b"}]}
    assert bool(json_path(path)(value)) == matches


def test_the_case_of_nested_fields_changes_with_their_schema() -> None:
    schema = struct_of([("orderLines", array_of(struct_of([("skuId", STRING)], optional=True)))])
    change = transform("ChangeCase$Value", {"from": "LOWER_CAMEL", "to": "LOWER_UNDERSCORE"})
    result = change(record({"orderLines": [{"skuId": "a"}, None]}, schema))
    assert result.value == {"order_lines": [{"sku_id": "a"}, None]}
    assert result.value_schema == struct_of([("order_lines", array_of(struct_of([("sku_id", STRING)], optional=True)))])
