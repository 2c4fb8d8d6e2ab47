"""Keys and values in the formats without a registry. Covers: sql/formats/serdes, delimited, coercion."""

import json
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from harness.sql_columns import EVERY_TYPE, ROW, SCALAR_ROW, SCALARS, columns_of
from ottla.formats.serdes import Serde
from ottla.services.errors import is_bad_record
from ottla.sql.errors import SqlError
from ottla.sql.formats.envelopes import key_without_schema
from ottla.sql.formats.layout import Layout
from ottla.sql.formats.serdes import key_serde, value_serde
from ottla.sql.plan.relation import Format

COMMONS_CSV = list(
    map(json.loads, (Path(__file__).parents[3] / "data/golden/delimited_lines.jsonl").read_text().splitlines())
)


def values(name: str, declarations: str, needed: list[int] | None = None, **options: Any) -> Serde:
    return value_serde(columns_of(declarations), Format(name, **options), "s", None, needed)


def keys(name: str, declarations: str) -> Serde:
    return key_serde(columns_of(declarations), Format(name), "s", None)


@pytest.mark.parametrize(
    ("name", "declarations", "row"),
    [("JSON", EVERY_TYPE, ROW), ("PROTOBUF_NOSR", EVERY_TYPE, ROW), ("DELIMITED", SCALARS, SCALAR_ROW)],
)
def test_a_row_comes_back_as_it_was(name: str, declarations: str, row: list[Any]) -> None:
    serde = values(name, declarations)
    data = serde.serialize(row)
    assert repr(list(serde.deserialize(data))) == repr(row)
    assert list(values(name, declarations, [4, 0]).deserialize(data)) == [row[4], row[0]]
    assert list(values(name, declarations, []).deserialize(data)) == []


@pytest.mark.parametrize(
    ("name", "declarations", "key", "data"),
    [
        ("KAFKA", "k INT", [-2], b"\xff\xff\xff\xfe"),
        ("KAFKA", "k BIGINT", [1], b"\0\0\0\0\0\0\0\1"),
        ("KAFKA", "k DOUBLE", [1.0], b"\x3f\xf0\0\0\0\0\0\0"),
        ("KAFKA", "k STRING", ["ä"], b"\xc3\xa4"),
        ("JSON", "k STRING", ["a"], b'"a"'),
        ("JSON", "k DOUBLE", [1e7], b"1.0E7"),
        ("JSON", "k STRUCT<x INT>", [{"X": 1}], b'{"X":1}'),
        ("JSON", "a DOUBLE, b INT", [1e-4, None], b'{"A":1.0E-4,"B":null}'),
        ("DELIMITED", "a STRING, b INT", ["a", 1], b"a,1"),
        ("PROTOBUF_NOSR", "k INT", [1], b"\x08\x01"),
    ],
)
def test_keys_have_the_bytes_of_java(name: str, declarations: str, key: list[Any], data: bytes) -> None:
    serde = keys(name, declarations)
    assert serde.serialize(key) == data
    assert list(serde.deserialize(data)) == key


def test_no_key_and_no_row() -> None:
    keyless = key_serde((), Format("NONE"), "s", None)
    assert [keyless.serialize(()), keyless.deserialize(b"x")] == [None, None]
    for serde in (keys("KAFKA", "k INT"), keys("JSON", "k INT"), values("JSON", "v INT", wrap_single=False)):
        assert serde.serialize([None]) is None
    assert values("JSON", "v INT").serialize([None]) == b'{"V":null}'
    assert values("JSON", "v INT").deserialize(b"null") is None
    assert values("JSON", "v INT", wrap_single=False).deserialize(b"null") == [None]


@pytest.mark.parametrize(
    ("name", "declarations", "reason"),
    [
        ("NONE", "k INT", "KEY_FORMAT='NONE' cannot hold any column"),
        ("KAFKA", "a INT, b INT", "exactly one key column: set KEY_FORMAT"),
        ("KAFKA", "k DECIMAL(2, 1)", r"cannot hold K, which is of type DECIMAL\(2, 1\)"),
        ("DELIMITED", "k ARRAY<INT>", "cannot hold K"),
        ("JSON", "k STRUCT<m MAP<STRING, INT>>", "key column K contains a MAP"),
    ],
)
def test_columns_that_a_format_cannot_hold_are_rejected(name: str, declarations: str, reason: str) -> None:
    with pytest.raises(SqlError, match=reason):
        keys(name, declarations)


@pytest.mark.parametrize("name", ["JSON", "PROTOBUF_NOSR"])
def test_map_keys_keep_their_type(name: str) -> None:
    serde = values(name, "i MAP<INT, DOUBLE>, b MAP<BOOLEAN, INT>, y MAP<BYTES, INT>, d MAP<DOUBLE, INT>")
    row = [{-1: float("inf")}, {True: 1}, {b"\xff": 2}, {1e20: 3}]
    assert list(serde.deserialize(serde.serialize(row))) == row


@pytest.mark.parametrize(
    ("data_type", "text", "value"),
    [
        ("INT", '"12"', 12),
        ("BIGINT", "9007199254740993.0", 9007199254740993),
        ("DOUBLE", '"1e3"', 1000.0),
        ("DOUBLE", '"NaN"', float("nan")),
        ("DOUBLE", "1", 1.0),
        ("BOOLEAN", '"TRUE"', True),
        ("DECIMAL(4, 2)", "1.5", Decimal("1.50")),
        ("DECIMAL(4, 2)", '"10"', Decimal("10.00")),
        ("STRING", "14.7600", "14.7600"),
        ("STRING", "1e5", "1E+5"),
        ("STRING", "true", "true"),
        ("STRING", '{"b": 1.10, "a": [1, "x"]}', '{"b":1.10,"a":[1,"x"]}'),
        ("STRING", '["a", null, [1], {"b": 2}]', '[a, null, [1], {"b":2}]'),
        ("DATE", '"1970-01-03"', 2),
        ("TIME", '"00:00:01"', 1000),
        ("TIMESTAMP", "1700000000000000", 1700000000000000),
        ("ARRAY<INT>", '["1", null]', [1, None]),
        ("STRUCT<a INT, b INT>", '{"c": 0, "b": "2"}', {"A": None, "B": 2}),
    ],
)
def test_json_is_read_leniently(data_type: str, text: str, value: Any) -> None:
    assert repr(values("JSON", f"v {data_type}").deserialize(f'{{"v": {text}}}'.encode())[0]) == repr(value)


@pytest.mark.parametrize(
    ("data_type", "text", "reason"),
    [
        ("INT", '"1.5"', "'1.5' is not an integer"),
        ("INT", '"2147483648"', "not an integer of 32 bits"),
        ("INT", "2147483648", "it is out of range"),
        ("INT", '"1_0"', "not an integer"),
        ("INT", "true", "not an integer"),
        ("INT", "1e999999999", "more than 4,000 digits"),
        ("DOUBLE", '"inf"', "not a number"),
        ("BOOLEAN", "1", "not a boolean"),
        ("DECIMAL(4, 2)", "1.234", "more than 2 decimal places"),
        ("DECIMAL(4, 2)", "100", "more than 2 digits before"),
        ("BYTES", '"*"', "not valid base64"),
        ("TIME", "86400000", "within a day"),
        ("ARRAY<INT>", "1", "list is expected"),
        ("STRUCT<a INT>", '{"a": []}', "field A"),
    ],
)
def test_an_unreadable_value_names_its_column(data_type: str, text: str, reason: str) -> None:
    with pytest.raises(ValueError, match=f"^column V: .*{reason}") as raised:
        values("JSON", f"v {data_type}").deserialize(f'{{"v": {text}}}'.encode())
    assert is_bad_record(raised.value)


@pytest.mark.parametrize(
    ("text", "milliseconds"),
    [
        ("1700000000000", 1700000000000),
        ("1701011212345", 1701011212345),  # It also reads as 1701-01-12, at 23:45.
        ("20260131", 20260131),
        ("0", 0),
        ("-1", -1),
        (" 1700000000000", 1700000000000),
        ("1970-01-02T00:00:00", 86_400_000),
    ],
)
def test_a_time_as_text_is_read_unchanged(text: str, milliseconds: int) -> None:
    assert values("DELIMITED", "ts TIMESTAMP").deserialize(text.encode()) == [milliseconds]
    assert values("JSON", "ts TIMESTAMP").deserialize(json.dumps({"ts": text}).encode()) == [milliseconds]


@pytest.mark.parametrize("text", ["1701011212345.5", "9223372036854775808"])
def test_a_number_that_is_not_a_count_of_milliseconds_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=text):
        values("DELIMITED", "ts TIMESTAMP").deserialize(text.encode())


def test_delimited_lines_are_those_of_commons_csv() -> None:
    for action, delimiter, content, line in COMMONS_CSV:
        serde = values("DELIMITED", "a STRING, b STRING", delimiter=delimiter)
        if action == "write":
            assert serde.serialize([content, content]).decode() == line
        fields = content if action == "read" else [content, content]
        if len(fields) == 2:
            assert serde.deserialize(line.encode()) == [field or None for field in fields]
        else:
            with pytest.raises(ValueError, match="field"):
                serde.deserialize(line.encode())


def test_delimited_numbers_have_javas_notation() -> None:
    serde = values("DELIMITED", "w STRING, d DOUBLE, n DECIMAL(9, 8), b BOOLEAN")
    assert serde.serialize([" hi", 1e20, Decimal("1E-8"), False]) == b'" hi",1.0E20,0.00000001,false'


def test_a_delimited_field_may_be_long() -> None:
    serde = values("DELIMITED", "s STRING")
    assert serde.deserialize(serde.serialize(['"x' * 200_000])) == ['"x' * 200_000]


def test_the_advice_for_a_number_as_text_is_in_sql() -> None:
    with pytest.raises(ValueError, match=r"not 2: .* as text with KEY_FORMAT='JSON'$"):
        keys("KAFKA", "k INT").deserialize(b"42")
    assert list(keys("JSON", "k INT").deserialize(b"42")) == [42]


@pytest.mark.parametrize(
    ("format_name", "key", "hashed"),
    [
        ("AVRO", b"\0\0\0\0\x09\x0e", b"\x0e"),
        (
            "JSON",
            b'{"schema": {"type": "struct", "fields": [{"type": "int32", "field": "id"}]}, "payload": {"id": 7}}',
            b"\x91\x07",
        ),
        ("JSON", b'{"id": 7}', b'{"id": 7}'),
    ],
)
def test_the_bytes_by_which_the_state_of_a_debezium_table_is_partitioned(
    format_name: str, key: bytes, hashed: bytes
) -> None:
    layout = Layout("key", tuple(columns_of("id BIGINT")), Format(format_name, envelope="DEBEZIUM"))
    assert key_without_schema(layout)(key) == hashed


@pytest.mark.parametrize(
    ("column", "key", "is_rounded"),
    [
        ("k TIMESTAMP", b'"2026-01-01T00:00:00.123000+01:00"', False),
        ("k TIMESTAMP", b'"2026-01-01T00:00:00.1234+01:00"', True),
        ("k TIMESTAMP", b"1001", False),
        ("k TIME", b'"00:00:00.000001"', True),
        ("k DOUBLE", b"0.1", False),
        ("k DOUBLE", b"9007199254740993", True),
        ("k STRUCT<t TIME>", b'{"t": "00:00:00.000001"}', True),
    ],
)
def test_a_key_that_loses_digits_is_reported(column: str, key: bytes, is_rounded: bool) -> None:
    messages: list[str] = []
    columns = [replace(each, role="key") for each in columns_of(column)]
    key_serde(columns, Format("JSON"), "s", None, on_fraction=messages.append).deserialize(key)
    assert ["keys lose digits" in message for message in messages] == [True] * is_rounded
