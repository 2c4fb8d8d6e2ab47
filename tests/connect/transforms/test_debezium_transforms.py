"""Debezium's transforms give the same records and failures as in Java."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from random import Random

import pytest

from harness.connect_oracle import FAILS, INVALID, ConnectOracle, OracleServer, apply_ours
from harness.connect_oracle.change_events import change_event
from harness.recordings import Recording

BOOLEAN = [None, "true", "false"]
METADATA = [None, "op", "op,table,lsn:position,source.ts_ms, ts_ms", "id:tx,transaction.total_order,snapshot", "absent"]
ROUTER: dict[str, list[str | None]] = {
    "topic.regex": [r"(.*)\.shard\d\.(.*)", r"(db)\.(other)"],
    "topic.replacement": ["$1.all-shards.$2", "1_$2"],
    "key.enforce.uniqueness": BOOLEAN,
    "key.field.name": [None, "shard"],
    "key.field.regex": [None, r".*(shard\d).*", "(x)"],
    "key.field.replacement": ["$1"],
    "schema.name.adjustment.mode": [None, "avro", "avro_unicode"],
}
RULES = [
    "source:orders",
    "topic:db.shard1.orders:zoned",
    "orders:after.created,orders:at",
    "source:x",
    "source:orders:source.ts_ms",
]
CHOICES: dict[str, dict[str, list[str | None]]] = {
    "ExtractNewRecordState": {
        "delete.tombstone.handling.mode": [None, "drop", "rewrite", "rewrite-with-tombstone", "delete-to-tombstone"],
        "add.fields": METADATA,
        "add.fields.prefix": [None, "", "cdc_"],
        "add.headers": METADATA,
        "add.headers.prefix": [None, ""],
        "route.by.field": [None, None, None, "aggregatetype", "payload", "id"],
        "drop.fields.header.name": [None, None, "drop"],
        "drop.fields.from.key": BOOLEAN,
        "drop.fields.keep.schema.compatible": BOOLEAN,
        "replace.null.with.default": BOOLEAN,
    },
    "outbox.EventRouter": {
        "table.field.event.key": [None, "id"],
        "table.field.event.timestamp": [None, "created"],
        "table.fields.additional.placement": [
            None,
            "note:header:n,id:partition",
            "price:envelope,at:envelope:t",
            "x:header",
        ],
        "table.field.additional.missing": [None, "ignore"],
        "table.field.event.schema.version": [None, "id"],
        "table.expand.json.payload": [None, "true", "true"],
        "table.json.payload.null.behavior": [None, "optional_bytes"],
        "table.json.payload.empty.array.behavior": [None, "optional_string"],
        "table.op.invalid.behavior": [None, "error", "fatal"],
        "route.topic.regex": [None, "(?<routedByValue>[a-z]+)"],
        "route.topic.replacement": [None, "${routedByValue}.events"],
        "route.tombstone.on.empty.payload": BOOLEAN,
    },
    "ByLogicalTableRouter": ROUTER,
    "ToLogicalTopicRouter": ROUTER,
    "HeaderToValue": {
        "headers": ["h,drop"],
        "fields": ["f,g", "source.f,source.g", "f"],
        "operation": ["copy", "move"],
    },
    "ExtractChangedRecordState": {"header.changed.name": [None, "changed"], "header.unchanged.name": [None, "same"]},
    "partitions.PartitionRouting": {
        "partition.payload.fields": [
            *(
                f"change.{name}"
                for name in ("id", "aggregatetype", "note", "created", "at", "price", "ratio", "paid", "x")
            ),
            "source.table,change.id,op",
        ],
        "partition.topic.num": ["1009"],
        "partition.hash.function": [None, "murmur"],
    },
    "TimezoneConverter": {
        "converted.timezone": ["+05:30", "America/New_York", "UTC"],
        "include.list": [None] * 5 + [*RULES],
        "exclude.list": [None] * 5 + [*RULES],
    },
}
JAVA_BUGS = ('because "schema" is null', "[Read Outbox Event], found: null")
"""Dropping fields from a tombstone, and truncating an outbox table, fail only in Java."""


@pytest.fixture(scope="module")
def server() -> Iterator[OracleServer]:
    with closing(OracleServer("debezium")) as jvm:
        yield jvm


@pytest.fixture
def java(server: OracleServer, recording: Recording) -> ConnectOracle:
    return ConnectOracle(server, recording)


@pytest.mark.parametrize("name", CHOICES)
def test_change_events_are_transformed_as_by_debezium(java: ConnectOracle, name: str) -> None:
    random, class_name, transformed = Random(name), f"io.debezium.transforms.{name}", 0
    for _ in range(30 * len(CHOICES[name]) + 50):
        choices = {key: random.choice(values) for key, values in CHOICES[name].items()}
        config, record = {key: value for key, value in choices.items() if value is not None}, change_event(random)
        expected = java.apply(class_name, config, record)
        if expected != INVALID and not any(text in java.last_error for text in JAVA_BUGS):
            # The default of this setting differs from Debezium's on purpose.
            own = {"replace.null.with.default": "true"} | config if name == "ExtractNewRecordState" else config
            assert apply_ours(class_name, own, record) == expected, (config, record.value, java.last_error)
            transformed += expected not in (FAILS, None)
    assert transformed >= 40
