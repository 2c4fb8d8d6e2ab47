"""Rows in Avro, JSON Schema and Protobuf, with schemas that are in memory. Covers: sql/formats."""

import io
import json
from decimal import Decimal
from typing import Any

import fastavro
import pytest

from harness.sql_columns import EVERY_TYPE, ROW, columns_of
from ottla.formats.avro_schema import parse_avro, print_avro
from ottla.formats.framing import frame
from ottla.formats.registry.cache import SchemaNeeded
from ottla.formats.registry_client import RegisteredSchema
from ottla.formats.serdes import Serde
from ottla.services.errors import is_bad_record
from ottla.sql.errors import SqlError
from ottla.sql.formats.layout import Layout
from ottla.sql.formats.registered import writer_schema
from ottla.sql.formats.schemas import SchemaMissing, Schemas, WriterSchema
from ottla.sql.formats.serdes import value_serde
from ottla.sql.plan.relation import Format

FORMATS = ["AVRO", "JSON_SR", "PROTOBUF"]


def schema_of(serialization: Format, declarations: str) -> WriterSchema:
    schema = writer_schema(Layout("value", columns_of(declarations), serialization), "s")
    assert isinstance(schema, WriterSchema)
    return schema


def serde_of(name: str, declarations: str = EVERY_TYPE, stored: tuple[str, Any] | None = None, **options: Any) -> Serde:
    """Return a serde that writes with id 7, which the registry has for ``stored`` or else for the serde's schema."""
    serialization, schemas = Format(name, **options), Schemas(None)
    own = schema_of(serialization, declarations)
    kind, text = (own.kind, own.text) if stored is None else (stored[0], json.dumps(stored[1]))
    schemas._registered[own] = RegisteredSchema(7, own.kind, own.text)
    schemas._cache._schemas[7, "s-value"] = RegisteredSchema(7, kind, text)
    schemas._cache._unknown[8, "s-value"] = 0.0
    return value_serde(columns_of(declarations), serialization, "s", schemas)


def read_avro(declarations: str, field_type: Any, value: Any) -> Any:
    """Return the column of a record that ``fastavro`` has written."""
    schema = {"type": "record", "name": "R", "fields": [{"name": "v", "type": field_type}]}
    buffer = io.BytesIO()
    fastavro.schemaless_writer(buffer, schema, {"v": value})
    return serde_of("AVRO", f"v {declarations}", ("AVRO", schema)).deserialize(frame(7, buffer.getvalue()))[0]


@pytest.mark.parametrize("name", FORMATS)
def test_a_row_comes_back_as_it_was(name: str) -> None:
    serde = serde_of(name)
    data = serde.serialize(ROW)
    assert data[:5] == b"\0\0\0\0\7"
    assert repr(list(serde.deserialize(data))) == repr(ROW)


@pytest.mark.parametrize("name", ["AVRO", "JSON_SR"])
def test_times_have_no_limit_at_the_year_9999(name: str) -> None:
    serde, row = serde_of(name, "t TIMESTAMP, d DATE, n DECIMAL(1, 0)"), [2**63 - 1, -(2**31), Decimal(1)]
    assert serde.deserialize(serde.serialize(row)) == row


@pytest.mark.parametrize("name", ["AVRO", "JSON_SR"])
@pytest.mark.parametrize(
    ("data_type", "value"),
    [("INT", 7), ("BYTES", b"\2a"), ("ARRAY<INT>", [7]), ("MAP<STRING, INT>", {"a": 1}), ("STRUCT<x INT>", {"X": 1})],
)
def test_a_single_column_may_stand_alone(name: str, data_type: str, value: Any) -> None:
    serde = serde_of(name, f"v {data_type}", wrap_single=False)
    assert serde.deserialize(serde.serialize([value])) == [value]
    assert serde.serialize([None]) is None


ZEROS = {0: 0, 1: 0, 2: 0.0, 3: False, 4: "", 5: b""}
EMPTY: dict[int, Any] = {10: [], 11: {}}


@pytest.mark.parametrize(
    ("name", "nulls", "zeros"),
    [
        ("AVRO", None, {}),
        ("JSON_SR", None, {}),
        ("PROTOBUF", None, ZEROS | EMPTY),
        ("PROTOBUF", "OPTIONAL", EMPTY),
        ("PROTOBUF", "WRAPPER", EMPTY),
    ],
)
def test_only_protobuf_reads_nulls_as_zero(name: str, nulls: str | None, zeros: dict[int, Any]) -> None:
    serde = serde_of(name, protobuf_nulls=nulls)
    assert serde.deserialize(serde.serialize([None] * len(ROW))) == [zeros.get(index) for index in range(len(ROW))]


def test_protobuf_writes_null_elements_as_zero() -> None:
    serde = serde_of("PROTOBUF", "a ARRAY<STRING>, r ARRAY<STRUCT<x INT>>, t ARRAY<TIMESTAMP>")
    assert serde.deserialize(serde.serialize([[None, "x"], [None], [None]])) == [["", "x"], [{"X": 0}], [0]]
    assert serde.serialize([None, None, [2**63 - 1]])


def test_avro_schema_and_bytes_are_those_of_earlier_releases() -> None:
    declarations = "a INT, t TIMESTAMP, tags ARRAY<STRING>, r STRUCT<x BIGINT, `y` BYTES>"
    assert print_avro(parse_avro(schema_of(Format("AVRO"), declarations).text)) == (
        '{"type":"record","name":"KsqlDataSourceSchema","namespace":"io.confluent.ksql.avro_schemas","fields":['
        '{"name":"A","type":["null","int"],"default":null},'
        '{"name":"T","type":["null",{"type":"long","logicalType":"timestamp-millis"}],"default":null},'
        '{"name":"TAGS","type":["null",{"type":"array","items":["null","string"]}],"default":null},'
        '{"name":"R","type":["null",{"type":"record","name":"KsqlDataSourceSchema_R","fields":['
        '{"name":"X","type":["null","long"],"default":null},{"name":"y","type":["null","bytes"],"default":null}]}],'
        '"default":null}]}'
    )
    written = serde_of("AVRO", declarations).serialize([5, 1700, ["x", None], {"X": 1 << 40, "y": b"\0"}])
    assert written[5:].hex(" ") == "02 0a 02 c8 1a 02 04 02 02 78 00 00 02 02 80 80 80 80 80 40 02 02 00"


def test_a_schema_has_the_full_name_of_its_statement() -> None:
    avro = json.loads(schema_of(Format("AVRO", schema_name="com.shop.Order"), "a INT").text)
    assert (avro["namespace"], avro["name"]) == ("com.shop", "Order")
    protobuf = schema_of(Format("PROTOBUF", schema_name="com.shop.Order"), "a INT").text
    assert "package com.shop;" in protobuf
    assert "message Order {" in protobuf


MICROS = {"type": "long", "logicalType": "timestamp-micros"}
CAT = {"type": "record", "name": "zoo.Cat", "fields": [{"name": "lives", "type": "int"}]}


@pytest.mark.parametrize(
    ("data_type", "field_type", "value", "column"),
    [
        ("BIGINT", "int", 1, 1),
        ("DOUBLE", "float", 0.5, 0.5),
        ("STRING", "double", 1e20, "1.0E20"),
        ("STRING", {"type": "enum", "name": "E", "symbols": ["on"]}, "on", "on"),
        ("BYTES", {"type": "fixed", "name": "F", "size": 1}, b"x", b"x"),
        ("BIGINT", MICROS, -1500, -1500),
        ("TIMESTAMP", MICROS, -1500, -2),
        ("INT", {"type": "int", "logicalType": "date"}, 3, 3),
        ("MAP<STRING, BIGINT>", {"type": "map", "values": "int"}, {"a": 1}, {"a": 1}),
        ("STRUCT<lives INT, age INT>", ["null", CAT], {"lives": 9}, {"LIVES": 9, "AGE": None}),
        ("STRING", ["null", "int", "string"], 1, "1"),
        ("STRUCT<`int` INT, long BIGINT>", ["int", "long"], 2**40, {"int": None, "LONG": 2**40}),
        ("STRUCT<cat STRUCT<lives INT>>", ["string", CAT], {"lives": 9}, {"CAT": {"LIVES": 9}}),
        ("STRUCT<lives INT>", ["string", CAT], {"lives": 9}, {"LIVES": 9}),
    ],
)
def test_an_avro_field_may_differ_from_its_column(data_type: str, field_type: Any, value: Any, column: Any) -> None:
    assert read_avro(data_type, field_type, value) == column


def test_an_avro_uuid_is_read_as_the_string_that_it_is() -> None:
    schema = {
        "type": "record",
        "name": "R",
        "fields": [{"name": "v", "type": {"type": "string", "logicalType": "uuid"}}],
    }
    record = frame(7, b"\x0eno UUID")  # fastavro refuses to write it since 1.15.
    assert serde_of("AVRO", "v STRING", ("AVRO", schema)).deserialize(record)[0] == "no UUID"


def test_json_schema_tells_base64_decimals_and_the_branches_of_unions() -> None:
    decimal = {
        "type": "string",
        "title": "org.apache.kafka.connect.data.Decimal",
        "connect.type": "bytes",
        "connect.parameters": {"scale": "2"},
    }
    union = {"oneOf": [{"type": "string"}, {"type": "integer"}]}
    stored = "JSON", {"type": "object", "properties": {"n": decimal, "u": union}}
    serde = serde_of("JSON_SR", "n DECIMAL(4, 2), u STRUCT<connect_union_field_1 INT>", stored)
    assert serde.deserialize(frame(7, b'{"n": "AJY=", "u": 3}')) == [Decimal("1.50"), {"CONNECT_UNION_FIELD_1": 3}]


def test_a_schema_that_is_not_in_memory_is_not_a_bad_record() -> None:
    serde = value_serde(columns_of("a INT"), Format("AVRO"), "s", Schemas(None))
    with pytest.raises(SchemaNeeded, match="schema 5 ") as missing:
        serde.deserialize(b"\0\0\0\0\5rest")
    assert not is_bad_record(missing.value)
    with pytest.raises(SchemaMissing):
        serde.serialize([1])


@pytest.mark.parametrize("data", [b"{}", b"", b"\0\0\0\0\7", b"\0\0\0\0\10\2"])
def test_what_is_not_avro_is_a_bad_record(data: bytes) -> None:
    with pytest.raises(ValueError, match="schema") as raised:
        serde_of("AVRO").deserialize(data)
    assert is_bad_record(raised.value)


@pytest.mark.parametrize(("name", "kind"), [("JSON_SR", "JSON"), ("PROTOBUF", "PROTOBUF")])
def test_a_record_of_another_format_is_unreadable(name: str, kind: str) -> None:
    with pytest.raises(ValueError, match=f"schema 7 is of type AVRO, not {kind}"):
        serde_of(name, stored=("AVRO", "int")).deserialize(b"\0\0\0\0\7\xff")


@pytest.mark.parametrize(
    ("name", "column", "reason"),
    [
        ("AVRO", "m MAP<INT, INT>", "MAP<INTEGER, INTEGER>"),
        ("PROTOBUF", "a ARRAY<ARRAY<INT>>", "field A: Protobuf has no type"),
        ("PROTOBUF", "`a b` INT", "not a valid Protobuf name"),
    ],
)
def test_columns_that_a_format_cannot_hold_are_rejected(name: str, column: str, reason: str) -> None:
    with pytest.raises(SqlError, match=reason):
        serde_of(name, column)


def test_without_a_registry_the_error_names_the_setting() -> None:
    with pytest.raises(SqlError, match=r"start the server with -X schema\.registry\.url="):
        Schemas(None).require()
