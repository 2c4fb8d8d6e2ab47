"""No reader decodes an Avro value that expands far beyond its bytes."""

import json
from collections.abc import Callable
from io import BytesIO
from typing import Any

import fastavro
import pytest

from ottla.formats.avro import avro_reader, is_one_value
from ottla.formats.avro_json import avro_json_reader
from ottla.formats.avro_schema import parse_avro
from ottla.formats.contracts.messages.avro import AvroMessages
from ottla.formats.registry_client import RegisteredSchema
from ottla.formats.values.avro_expansion import with_bounded_expansion
from ottla.sql.formats.avro import decoder

LONG_NAME = "n" * 10_000
READERS: list[Callable[[RegisteredSchema, bytes], Any]] = [
    lambda schema, payload: avro_reader(schema)(payload),
    lambda schema, payload: avro_json_reader(parse_avro(schema.text))(payload),
    lambda schema, payload: AvroMessages(schema, exact_decimals=False).read(payload, None),
    lambda schema, payload: decoder(schema, ())(payload),
]


def record(name: str, /, **fields: Any) -> dict[str, Any]:
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def array(items: Any) -> dict[str, Any]:
    return {"type": "array", "items": items}


def doubling(depth: int) -> dict[str, Any]:
    return (
        record(f"R{depth}", a=doubling(depth - 1), b=f"R{depth - 1}") if depth else record("R0", **{LONG_NAME: "null"})
    )


def encoded(schema: Any, value: Any) -> bytes:
    buffer = BytesIO()
    fastavro.schemaless_writer(buffer, schema, value)
    return buffer.getvalue()


@pytest.mark.parametrize(
    ("schema", "payload"),
    [
        (array("null"), encoded("long", 300_000) + b"\0"),
        (array(record("R", **{LONG_NAME: "int"})), encoded(array("int"), [0] * 500)),
        (array({"type": "enum", "name": "E", "symbols": [LONG_NAME]}), encoded(array("int"), [0] * 500)),
        (array(["null", record(LONG_NAME)]), encoded(array("int"), [1] * 500)),
        ({"type": "map", "values": record("R", **{LONG_NAME: "null"})}, encoded(array("string"), ["k"] * 500)),
        (doubling(9), b""),
    ],
    ids=["nulls", "fields", "symbols", "branches", "entries", "nested"],
)
def test_a_value_that_expands_too_much_is_refused(schema: Any, payload: bytes) -> None:
    registered = RegisteredSchema(1, "AVRO", json.dumps(schema))
    for read in READERS:
        with pytest.raises(ValueError, match="expands to more than"):
            read(registered, payload)
    assert not is_one_value(registered, payload)


def test_a_measured_value_within_the_limit_is_read() -> None:
    value = {"b": True, "f": 1.5, "d": 2.5, "s": "x", "x": b"ab", "e": "A", "m": {"k": 300}, "nulls": [None] * 1000}
    schema = record(
        "R",
        b="boolean",
        f="float",
        d="double",
        s=["null", "string"],
        x={"type": "fixed", "name": "F", "size": 2},
        e={"type": "enum", "name": "E", "symbols": ["A"]},
        m={"type": "map", "values": "long"},
        nulls=array("null"),
    )
    assert avro_reader(RegisteredSchema(1, "AVRO", json.dumps(schema)))(encoded(schema, value)) == value


def test_a_payload_that_is_too_short_to_expand_is_not_measured() -> None:
    schema = parse_avro(json.dumps(array(record("R", **{LONG_NAME: "int"}))))
    cut_off = encoded("long", 5)
    assert with_bounded_expansion(schema, bytes)(cut_off) == cut_off


def test_the_values_of_a_usual_schema_are_not_measured() -> None:
    line = record("com.example.shop.OrderLine", product_description=["null", "string"], next=["null", "OrderLine"])
    assert with_bounded_expansion(parse_avro(json.dumps(record("Order", lines=array(line)))), bytes) is bytes
