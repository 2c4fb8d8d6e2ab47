"""Avro's JSON encoding in both directions, against bytes that follow from the specification."""

import json
from typing import Any

import pytest

from ottla.formats.avro_json import avro_json_reader
from ottla.formats.avro_schema import parse_avro
from ottla.formats.texts import declared_for_json

NAMED = {"type": "record", "name": "a.R", "fields": [{"name": "n", "type": ["int", "long"]}]}
SUIT = {"type": "enum", "name": "Suit", "symbols": ["A", "B"]}
DECIMAL = {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 2}
FIXED_DECIMAL = DECIMAL | {"type": "fixed", "name": "D", "size": 5}


@pytest.mark.parametrize(
    ("schema", "value", "payload"),
    [
        (["null", "string"], None, b"\0"),
        ([{"type": "map", "values": "string"}, "string"], {"string": "x"}, b"\x02\x02x"),
        ([{"type": "map", "values": "string"}, "string"], {"map": {"k": "x"}}, b"\0\x02\x02k\x02x\0"),
        (["null", NAMED], {"a.R": {"n": {"long": 1}}}, b"\x02\x02\x02"),
        (["string", SUIT], {"Suit": "B"}, b"\x02\x02"),
        (["string", "bytes"], {"bytes": "AAAA"}, b"\x02\x08AAAA"),
        ("bytes", "\0\xff", b"\0\xff"),
        ({"type": "fixed", "name": "F", "size": 2}, "\0\xff", b"\0\xff"),
        (DECIMAL, "1x", b"\x041x"),
        (DECIMAL, "\x0012", b"\x0412"),
        (FIXED_DECIMAL, "\x0012.34", b"12.34"),
        (FIXED_DECIMAL, "\x001234", b"\x001234"),
        ({"type": "long", "logicalType": "timestamp-millis"}, 1, b"\x02"),
        ({"type": "array", "items": "boolean"}, [True, False], b"\x04\x01\0\0"),
        ("double", "Infinity", b"\0\0\0\0\0\0\xf0\x7f"),
    ],
)
def test_both_directions(schema: Any, value: Any, payload: bytes) -> None:
    text = json.dumps(schema)
    assert declared_for_json("AVRO", text, {}, None, standard_avro=True).encode(value) == payload
    assert json.loads(avro_json_reader(parse_avro(text))(payload)) == value


@pytest.mark.parametrize("text", ["12.34", "-1234", "+.125", "0E-10"])
@pytest.mark.parametrize("schema", [DECIMAL, FIXED_DECIMAL, ["null", DECIMAL]])
def test_a_number_in_a_string_is_not_taken_for_the_bytes_of_a_decimal(schema: Any, text: str) -> None:
    with pytest.raises(ValueError, match="without quotes"):
        declared_for_json("AVRO", json.dumps(schema), {}, None, standard_avro=True).encode(text)


def test_a_block_with_its_size_is_read() -> None:
    assert avro_json_reader(parse_avro('{"type": "array", "items": "int"}'))(b"\x01\x02\x06\0") == b"[3]"


@pytest.mark.parametrize(
    ("schema", "payload"), [({"type": "array", "items": "null"}, b"\xfe\xff\xff\xff\x7f\0"), (SUIT, b"\x01")]
)
def test_impossible_counts_and_indexes_are_refused(schema: Any, payload: bytes) -> None:
    with pytest.raises(ValueError, match=r"expands to more than|not the index"):
        avro_json_reader(parse_avro(json.dumps(schema)))(payload)
