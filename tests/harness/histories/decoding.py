"""Reads a topic of change events as a consumer in plain Python would, without Ottla's converters."""

import base64
import io
import json
from collections import Counter
from collections.abc import Iterable
from datetime import date, datetime, timedelta
from decimal import Context, Decimal
from functools import cache
from typing import Any
from urllib.request import urlopen

import fastavro

from harness.histories.databases import Row
from harness.histories.topics import Record

UNAVAILABLE = "__debezium_unavailable_value"
EPOCH = datetime(1970, 1, 1)  # noqa: DTZ001  # The columns have no time zone.


def fold(records: Iterable[Record], registry_url: str | None, *, has_key: bool) -> list[Row]:
    """Return the rows that a table has after the records of its topic."""
    rows: dict[str, Row] = {}
    keyless: Counter[str] = Counter()
    for record in records:
        key = decode(record.key, registry_url)
        event = decode(record.value, registry_url) or {"before": None, "after": None}
        if "after" not in event:  # The source has unwrapped it.
            event = {"after": event}
        if has_key and key is not None:
            identity = repr(sorted(key.items()))
            earlier = rows.pop(identity, {})
            if event["after"] is not None:
                rows[identity] = {
                    name: earlier.get(name, value) if value == UNAVAILABLE else value
                    for name, value in event["after"].items()
                }
        elif not has_key and event.get("op") == "t":
            keyless.clear()
        elif not has_key:
            # Records without a key are in any partition, so a row's removal may come before it.
            for row, change in ((event["before"], -1), (event["after"], 1)):
                if row is not None:
                    rows[repr(row)] = row
                    keyless[repr(row)] += change
    return list(rows.values()) if has_key else [rows[identity] for identity in keyless.elements()]


def decode(data: bytes | None, registry_url: str | None) -> Any:
    if data is None:
        return None
    if registry_url is None:
        document = json.loads(data)
        return document and _from_json(document["payload"], document["schema"])
    schema, parsed = _registered(registry_url, int.from_bytes(data[1:5]))
    value = fastavro.schemaless_reader(io.BytesIO(data[5:]), parsed, None)
    schema = _branch(schema)
    row_schema = _branch(schema["fields"][0]["type"])
    if "after" not in value:
        return _from_avro(value, schema)
    rows = {part: value[part] and _from_avro(value[part], row_schema) for part in ("before", "after")}
    return rows | {"op": value["op"]}


def _from_json(value: Any, schema: dict[str, Any]) -> Any:
    if value is None:
        return None
    if schema["type"] == "struct":
        return {field["field"]: _from_json(value.get(field["field"]), field) for field in schema["fields"]}
    if schema["type"] == "bytes":
        value = base64.b64decode(value)
    if schema.get("name") == "org.apache.kafka.connect.data.Decimal":
        unscaled = int.from_bytes(value, signed=True)
        return Decimal(unscaled).scaleb(-int(schema["parameters"]["scale"]), Context(prec=100))
    return _temporal(value, schema.get("name"))


def _from_avro(row: Row, schema: dict[str, Any]) -> Row:
    return {
        field["name"]: _temporal(row[field["name"]], _branch(field["type"]).get("connect.name"))
        for field in schema["fields"]
    }


def _branch(avro_type: Any) -> dict[str, Any]:
    """Return the type that is not null, or nothing for a type without properties."""
    branches = avro_type if isinstance(avro_type, list) else [avro_type]
    return next((branch for branch in branches if isinstance(branch, dict)), {})


def _temporal(value: Any, name: str | None) -> Any:
    if value is None:
        return None
    if name == "io.debezium.time.Date":
        return date(1970, 1, 1) + timedelta(days=value)
    if name == "io.debezium.time.Timestamp":
        return EPOCH + timedelta(milliseconds=value)
    if name == "io.debezium.time.MicroTimestamp":
        return EPOCH + timedelta(microseconds=value)
    return value


@cache
def _registered(registry_url: str, number: int) -> tuple[dict[str, Any], Any]:
    with urlopen(f"{registry_url}/schemas/ids/{number}", timeout=60) as response:
        text = json.load(response)["schema"]
    return json.loads(text), fastavro.parse_schema(json.loads(text))
