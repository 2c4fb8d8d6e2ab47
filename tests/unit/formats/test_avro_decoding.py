"""The generated Avro decoder has the values and the errors of ``fastavro``. Covers: formats/values/avro_decoding."""

import json
from collections.abc import Callable
from io import BytesIO
from typing import Any
from unittest.mock import patch

import fastavro
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ottla.formats.avro_schema import parse_avro
from ottla.formats.values.avro_decoding import avro_decoder
from ottla.formats.values.avro_layout import fastavro_schema
from ottla.records.varint import zigzag_varint

SCALARS: list[tuple[Any, st.SearchStrategy[Any]]] = [
    ("boolean", st.booleans()),
    ("int", st.integers(-(2**31), 2**31 - 1)),
    ("long", st.integers(-(2**62), 2**62 - 1)),
    ("float", st.floats(width=32)),
    ("double", st.floats()),
    ("string", st.text(max_size=4) | st.just("ä" * 64)),
    ("bytes", st.binary(max_size=4)),
    ({"type": "enum", "name": "E", "symbols": ["A", "B"]}, st.sampled_from("AB")),
    ({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}, st.binary(max_size=4)),
    ({"type": "long", "logicalType": "timestamp-millis"}, st.integers(-(2**45), 2**47)),
    ({"type": "long", "logicalType": "timestamp-micros"}, st.integers(-(2**55), 2**57)),
    ({"type": "int", "logicalType": "date"}, st.integers(-1000, 1000)),
    ({"type": "int", "logicalType": "unknown"}, st.just(1)),
]
EXTREMES = [zigzag_varint[number] for number in (-1, 2**31, 2**61, 2**63 - 1, -(2**63))] + [b"\x80\0", b"\xff" * 11]


def record(name: str, fields: dict[str, Any]) -> dict[str, Any]:
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def parse(schema: Any) -> Any:
    return fastavro_schema(parse_avro(json.dumps(schema), check_names=False))


def outcome(decode: Callable[..., Any], *arguments: Any) -> str:
    try:
        return repr(decode(*arguments))
    except Exception as error:
        return repr(error).partition(" at 0x")[0]


@pytest.mark.parametrize(("scalar", "values"), SCALARS)
def test_valid_and_damaged_values_are_read_as_by_fastavro(scalar: Any, values: st.SearchStrategy[Any]) -> None:
    name = "{0}'\"\n"
    parsed = parse(record("a.Envelope", {"before": ["null", record("Row", {name: scalar})], "after": ["Row", "null"]}))
    decode = avro_decoder(parsed)
    rows = st.fixed_dictionaries({name: values}) | st.none()

    @settings(max_examples=30)
    @given(rows, rows, st.binary(max_size=2))
    def check(before: Any, after: Any, noise: bytes) -> None:
        buffer = BytesIO()
        fastavro.schemaless_writer(buffer, parsed, {"before": before, "after": after})
        data = buffer.getvalue()
        with patch.object(fastavro, "schemaless_reader", side_effect=AssertionError("valid bytes need no fallback")):
            decode(data)
        variants = [data, data + noise, *(b"\0\0" + extreme for extreme in EXTREMES)]
        for cut in range(len(data)):
            variants += data[:cut], data[:cut] + noise + data[cut + 1 :]
        for variant in variants:
            assert outcome(decode, variant) == outcome(fastavro.schemaless_reader, BytesIO(variant), parsed, None)

    check()


def test_other_schemas_are_left_to_fastavro() -> None:
    assert avro_decoder(parse({"type": "array", "items": "int"}))(b"\2\4\0") == [2]
    assert avro_decoder(parse(record("Node", {"next": ["null", "Node"]})))(b"\2\0") == {"next": {"next": None}}
    doubling = record("R0", {})
    for level in range(18):
        doubling = record(f"R{level + 1}", {"left": doubling, "right": f"R{level}"})
    assert avro_decoder(parse(["null", doubling]))(b"\0") is None
