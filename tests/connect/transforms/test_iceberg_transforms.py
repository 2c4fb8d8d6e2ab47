"""Iceberg's DebeziumTransform gives the same records and failures as in Java."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from random import Random

import pytest

from harness.connect_oracle import FAILS, ConnectOracle, OracleServer, apply_ours
from harness.connect_oracle.change_events import change_event
from harness.recordings import Recording
from ottla.connect.api import SinkRecord

CLASS = "org.apache.iceberg.connect.transforms.DebeziumTransform"
PATTERNS = [{}, {"cdc.target.pattern": ""}, {"cdc.target.pattern": "lake.{db}_{table}"}]


@pytest.fixture(scope="module")
def server() -> Iterator[OracleServer]:
    with closing(OracleServer("iceberg")) as jvm:
        yield jvm


def test_change_events_are_transformed_as_by_iceberg(server: OracleServer, recording: Recording) -> None:
    java = ConnectOracle(server, recording)
    random = Random(1)
    transformed = 0
    for offset in range(120):
        event = change_event(random, random.choice("cruud-h"))
        value = event.value
        if value is not None and "op" in value:
            # Java replaces a null by the default of its field, and fails on a truncate event.
            rows = {part: value[part] | {"note": "x"} for part in ("before", "after") if value[part]}
            value = value | rows
        has_schemas = random.random() < 0.7
        has_key = random.random() < 0.8
        if value is not None and "op" in value and not has_schemas:
            value = value | {part: {"id": row["id"]} for part, row in rows.items()}
            value["source"] = value["source"] | random.choice([{}, {"schema": "public"}])
        record = SinkRecord(
            topic=event.topic,
            key=event.key if has_key else None,
            key_schema=event.key_schema if has_schemas and has_key else None,
            value=value,
            value_schema=event.value_schema if has_schemas else None,
            headers=event.headers,
            offset=offset,
        )
        config = random.choice(PATTERNS)
        expected = java.apply(CLASS, config, record)
        assert apply_ours(CLASS, config, record) == expected, (config, value, java.last_error)
        transformed += expected not in (FAILS, None)
    assert transformed >= 80
