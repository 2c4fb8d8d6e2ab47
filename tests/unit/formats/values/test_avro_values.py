"""Avro values: unions, defaults, references and numbers.
Covers: formats/values/avro_values, formats/values/avro_unions, formats/values/avro_numbers, formats/values/avro_layout,
formats/avro_text."""

import asyncio
import json
import re
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import pytest
from msgspec import Struct

from harness.memory_registry import MemoryRegistry
from ottla.formats import AvroSerializer, SchemaDeserializer
from ottla.formats.avro import declared_avro
from ottla.formats.registry_client import Reference
from ottla.formats.texts import SchemaTexts, TextSerializer
from ottla.formats.values.json_numbers import decode_decimals

MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 2}


def record(name: str, /, **fields: Any) -> dict[str, Any]:
    """Return a record's schema; a field is its type, or a pair of type and default."""
    declared = [
        {"name": field, "type": kind[0], "default": kind[1]}
        if isinstance(kind, tuple)
        else {"name": field, "type": kind}
        for field, kind in fields.items()
    ]
    return {"type": "record", "name": name, "namespace": "shop", "fields": declared}


EVENTS = [record("Created", id="long"), record("Deleted", id="long")]


@dataclass
class Created:
    id: int


@dataclass
class Deleted:
    id: int


class Log(Struct, rename="camel"):
    all_events: list[dict[str, Any]]


@pytest.fixture
def registry() -> Any:
    return MemoryRegistry()


def payload(schema: Any, value: Any) -> bytes:
    registry: Any = MemoryRegistry()
    return (AvroSerializer(registry, json.dumps(schema), subject="s")(value) or b"")[5:]


def payload_of_json(schema: Any, text: str) -> bytes:
    registry: Any = MemoryRegistry()
    write = TextSerializer(registry, ("AVRO", json.dumps(schema)), subject="s")
    return (write(decode_decimals(text.encode())) or b"")[5:]


def test_a_union_of_referenced_records_is_written_and_read(registry: Any) -> None:
    registry.register("money", json.dumps(record("Money", cents="int")), "AVRO")
    registry.register("paid", json.dumps(record("Paid", sum="Money")), "AVRO", references=[Reference("m", "money", 1)])
    registry.register("events", '["string", "shop.Paid"]', "AVRO", references=[Reference("shop.Paid", "paid", 1)])
    data = AvroSerializer(registry, subject="events")({"sum": {"cents": 3}})
    assert data == b"\0\0\0\0\3" + b"\2\6"
    assert SchemaDeserializer(registry)(data) == {"sum": {"cents": 3}}


# The shorter chain fails in a later stage.
@pytest.mark.parametrize("links", [400, 900])
def test_a_chain_of_references_that_is_too_deep_is_rejected(links: int) -> None:
    chain = [record(f"T{link}", next=["null", f"T{link - 1}" if link else "int"]) for link in range(links)]
    with pytest.raises(ValueError, match="nested too deeply"):
        declared_avro(f'"shop.T{links - 1}"', {link["name"]: json.dumps(link) for link in chain})


@pytest.mark.parametrize("value", [Deleted(1), ("shop.Deleted", {"id": 1}), {"-type": "shop.Deleted", "id": 1}])
def test_a_class_or_a_name_selects_the_record_of_a_union(value: Any) -> None:
    assert payload(EVENTS, value) == b"\2\2"


def test_classes_select_records_at_any_depth() -> None:
    schema = record("Log", allEvents={"type": "array", "items": {"type": "map", "values": ["null", *EVENTS]}})
    written = payload(schema, Log([{"a": Deleted(1), "b": Created(2), "c": None}]))
    assert written == b"\2\6" + b"\2a\4\2" + b"\2b\2\4" + b"\2c\0" + b"\0\0"


def test_a_value_that_fits_two_records_is_rejected() -> None:
    with pytest.raises(ValueError, match=r"/what: ambiguous: the value matches shop\.Created and shop\.Deleted"):
        payload(record("Event", what=EVENTS), {"what": {"id": 1}})
    with pytest.raises(ValueError, match=re.escape('name the record: {"shop.Created": {...}}')):
        payload_of_json(EVENTS, '{"id": 1}')


def test_the_record_that_needs_no_default_is_preferred() -> None:
    union = [record("Updated", id="long", note=("string", "")), record("Created", id="long")]
    assert payload(union, {"id": 1}) == payload_of_json(union, '{"id": 1}') == b"\2\2"


def test_json_names_a_record_only_where_its_fields_do_not_identify_it(registry: Any) -> None:
    schema = json.dumps({"type": "array", "items": [*EVENTS, record("Moved", to="string")]})
    text = b'[{"shop.Deleted":{"id":1}},{"to":"x"},{"shop.Created":{"id":2}}]'
    data = TextSerializer(registry, ("AVRO", schema), subject="s")(json.loads(text))
    texts = SchemaTexts(registry)
    asyncio.run(texts.fetch("t", "value", [data]))
    assert texts.text("t", "value", data or b"") == text


@pytest.mark.parametrize(
    ("kind", "default", "expected"),
    [
        ("bytes", "\0\xff", b"\0\xff"),
        (MONEY, "\4\xd2", Decimal("12.34")),
        ({"type": "fixed", "name": "Two", "size": 2}, "ab", b"ab"),
        (["bytes", "string"], "a", b"a"),
        ({"type": "array", "items": record("Part", raw=("bytes", "\1"))}, [{}], [{"raw": b"\1"}]),
        (["null", "long"], None, None),
        ("double", "Infinity", float("inf")),
    ],
)
def test_an_omitted_field_gets_its_default(registry: Any, kind: Any, default: Any, expected: Any) -> None:
    data = AvroSerializer(registry, json.dumps(record("R", field=(kind, default))), subject="s")({})
    assert SchemaDeserializer(registry)(data or b"") == {"field": expected}


def test_an_invalid_default_matters_only_when_it_is_needed(registry: Any) -> None:
    write = AvroSerializer(registry, json.dumps(record("R", name=("string", None))), subject="s")
    assert SchemaDeserializer(registry)(write({"name": "a"}) or b"") == {"name": "a"}
    with pytest.raises(ValueError, match="/name: missing, and its default is invalid: None is not a valid string"):
        write({})


def test_json_may_omit_a_nullable_field_without_a_default() -> None:
    assert payload_of_json(record("R", note=["string", "null"]), "{}") == b"\2"


@pytest.mark.parametrize(
    ("schema", "text", "expected"),
    [
        ("long", "1.0", b"\2"),
        (["null", "long"], "1e2", b"\2\xc8\1"),
        (["double", "long"], str(2**53 + 1), b"\2\x82" + b"\x80" * 6 + b"\x20"),
        (["double", MONEY], "1.5", b"\2\4\0\x96"),
        (["null", MONEY], '"1.500"', b"\2\4\0\x96"),
        ({**MONEY, "type": "fixed", "name": "Money", "size": 3}, "-0.01", b"\xff\xff\xff"),
    ],
)
def test_a_number_goes_to_a_type_that_holds_it_exactly(schema: Any, text: str, expected: bytes) -> None:
    assert payload_of_json(schema, text) == payload(schema, decode_decimals(text.encode())) == expected


@pytest.mark.parametrize(
    ("kind", "text", "reason"),
    [
        ("long", "1.5", "1.5 is not a valid long"),
        ("int", str(2**31), "the range is -2147483648 to 2147483647"),
        ("float", "1e39", "beyond the range of a float"),
        ("double", "1e400", "beyond the range of a double"),
        (["null", MONEY], "1.234", "1.234 has more than 2 decimal places"),
        (["double", MONEY], "1.123456789012345678", "more than 2 decimal places"),
        ({**MONEY, "type": "fixed", "name": "Tiny", "size": 1}, "1.28", "needs more than the 1 bytes of shop.Tiny"),
    ],
)
def test_a_number_that_does_not_fit_is_rejected_with_field_and_limit(kind: Any, text: str, reason: str) -> None:
    schema, message = record("R", n=kind), f"^the value does not match its schema: /n: .*{re.escape(reason)}$"
    with pytest.raises(ValueError, match=message):
        payload_of_json(schema, f'{{"n": {text}}}')
    with pytest.raises(ValueError, match=message):
        payload(schema, {"n": decode_decimals(text.encode())})


def test_a_stored_decimal_beyond_its_precision_is_read_exactly(registry: Any) -> None:
    registry.register("s", json.dumps(MONEY), "AVRO")
    assert SchemaDeserializer(registry)(b"\0\0\0\0\1\x08" + (123456789).to_bytes(4)) == Decimal("1234567.89")
