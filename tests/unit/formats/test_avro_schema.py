"""Avro schemas are read and printed as Apache Avro does it. Covers: formats/avro_schema,
formats/schema_files."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from ottla.formats.avro_schema import AvroError, parse_avro, print_avro
from ottla.formats.schema_files import schema_text

GOLDEN = Path(__file__).resolve().parents[2] / "data" / "golden" / "avro_schemas.tsv"


def test_schemas_are_printed_as_java_prints_them() -> None:
    rows = [line.split("\t") for line in GOLDEN.read_text(encoding="utf-8").splitlines()]
    assert len(rows) > 100
    for text, printed in rows:
        assert print_avro(parse_avro(text)) == printed


def test_a_printed_schema_is_printed_the_same_again() -> None:
    for line in GOLDEN.read_text(encoding="utf-8").splitlines():
        printed = line.split("\t")[1]
        assert print_avro(parse_avro(printed)) == printed


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ('{"type":"record","name":"R"}', 'needs "fields"'),
        (
            '{"type":"record","name":"R","fields":[{"name":"a","type":"nope"}]}',
            "/fields/0/type: type 'nope' is not defined",
        ),
        ('{"type":"record","name":"1R","fields":[]}', "is not a valid name"),
        (
            '{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":"x"}]}',
            '"x" is not a valid default',
        ),
        ('{"type":"enum","name":"E","symbols":["A","A"]}', "duplicate"),
        ('["int","int"]', "duplicate"),
        ('{"type":"fixed","name":"F"}', '"size"'),
        ('{"type":"array"}', 'needs "items"'),
        ('{"type":', "not valid JSON"),
        ("[" * 5000, "not valid JSON"),
    ],
)
def test_what_is_no_schema_is_refused_with_the_place_and_the_reason(text: str, reason: str) -> None:
    with pytest.raises(AvroError) as caught:
        parse_avro(text)
    assert reason in str(caught.value)


def test_a_byte_order_mark_and_windows_line_ends_change_nothing() -> None:
    text = '\ufeff{\r\n "type": "record", "name": "R",\r\n "fields": []}\r\n'
    assert json.loads(print_avro(parse_avro(text))) == {"type": "record", "name": "R", "fields": []}


def test_types_of_references_are_known_by_name() -> None:
    address = '{"type":"record","name":"a.Address","fields":[{"name":"street","type":"string"}]}'
    user = '{"type":"record","name":"a.User","fields":[{"name":"home","type":"a.Address"}]}'
    schema = parse_avro(user, [address])
    printed = print_avro(schema, [parse_avro(address)])
    assert printed == '{"type":"record","name":"User","namespace":"a","fields":[{"name":"home","type":"Address"}]}'


@pytest.mark.parametrize(
    "text",
    [
        '\ufeff{"type": "string"}\r\n',
        '// an order\n{"type": "string" /* " */ }',
        '{"type": "string"}\x1a',
        '{"x": "http://x/*", "type": "string"}',
    ],
)
def test_a_schema_as_people_save_it(text: str) -> None:
    assert parse_avro(text).kind == "string"


TRAILING_COMMA = "Illegal trailing comma before end of object"


@pytest.mark.parametrize(
    ("kind", "fault"),
    [
        ('"String"', "/fields/0/type: type 'String' is not defined; did you mean 'string'?"),
        ('"array", "items": "int"', 'it needs an object: {"type": "array", ...}'),
        ('"datetime"', '{"type": "long", "logicalType": "timestamp-millis"}'),
        ('"integer"', "Avro has 'int', 'long' and 'double'"),
        ('{"type": "fixed", "name": "F", "size": "4"}', "/fields/0/type: \"size\" of fixed 'F' must be a number"),
        ('"int", "default": "0"', '/fields/0/default: "0" is not a valid default'),
        ('"int", "default": 1.0', "/fields/0/default: 1.0 is not a valid default"),
        ('"int",', f"not valid JSON: {TRAILING_COMMA}: line 2"),
    ],
)
def test_what_java_refuses_is_refused_with_its_place(kind: str, fault: str) -> None:
    with pytest.raises(AvroError, match=re.escape(fault)):
        parse_avro(f'{{"type": "record", "name": "Order", "fields": [\n{{"name": "a", "type": {kind}}}]}}')


def test_a_file_in_another_encoding_names_the_line(tmp_path: Path) -> None:
    file = tmp_path / "order.avsc"
    for encoding in ("utf-8-sig", "utf-16"):
        file.write_text('{"type": "string", "doc": "Käse"}', encoding=encoding)
        assert schema_text(file) == '{"type": "string", "doc": "Käse"}'
    file.write_text('{"type": "string",\n "doc": "Käse"}', encoding="latin-1")
    with pytest.raises(ValueError, match=r"order.avsc, line 2: byte 0xe4 is not valid UTF-8; if the file is Latin-1"):
        schema_text(file)
    file.write_text(" ")
    with pytest.raises(ValueError, match=r"order.avsc is empty"):
        schema_text(file)
