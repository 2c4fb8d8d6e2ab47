"""Columns of topics without registered schemas."""

import json
import struct
from decimal import Decimal
from random import Random

import pyarrow as pa
import pytest

from analytics.decoding.topics import Sent, Table, batches
from harness import seeds
from ottla.analytics.decoding import TopicDecoder
from ottla.analytics.errors import AnalyticsError


def objects(*values: str) -> list[str]:
    return [f'{{"a": {value}}}' for value in values]


@pytest.mark.parametrize("sampled", [0, 1, None])
@pytest.mark.parametrize(
    ("values", "kind", "texts"),
    [
        (["null", "true"], "BOOLEAN", [None, "true"]),
        (["1", "-9223372036854775808"], "BIGINT", None),
        (["1", "18446744073709551615"], "DECIMAL(20,0)", None),
        (["2.5e+20", "1"], "DECIMAL(22,1)", ["250000000000000000000.0", "1.0"]),
        (["1e+37", "1"], "DOUBLE", ["1e+37", "1.0"]),
        (["1", "83.0"], "DECIMAL(20,1)", ["1.0", "83.0"]),
        (["[1]", "[1e2]"], "DECIMAL(20,1)[]", ["[1.0]", "[100.0]"]),
        (["1", "19.99", "1e2"], "DECIMAL(21,2)", ["1.00", "19.99", "100.00"]),
        (["0.5", "0.30000000000000004", "1e+300"], "DOUBLE", None),
        (["0.5", "0.10000000000000001"], "DOUBLE", ["0.5", "0.1"]),
        (["1e-12", "1.123456789012345678"], "DECIMAL(37,18)", ["0.000000000001000000", "1.123456789012345678"]),
        (['"19.99"', '"007"'], "VARCHAR", ["19.99", "007"]),
        (['"1995-03-15"'], "DATE", ["1995-03-15"]),
        (['"1995-03-15"', '"1995-02-30"'], "VARCHAR", ["1995-03-15", "1995-02-30"]),
        (['"2025-01-01 10:00:00"'], "TIMESTAMP", ["2025-01-01 10:00:00"]),
        (['"2025-01-01T10:00:00+05:30"'], "TIMESTAMP WITH TIME ZONE", ["2025-01-01 04:30:00+00"]),
        (['"2025-01-01T10:00Z"', '"2025-01-01T10:00"'], "VARCHAR", ["2025-01-01T10:00Z", "2025-01-01T10:00"]),
        pytest.param(
            ['"2025-01-01T10:00:00Z"', '"1969-01-01T10:00:00.12345678Z"'],
            "TIMESTAMPTZ_NS",
            ["2025-01-01 10:00:00+00", "1969-01-01 10:00:00.12345678+00"],
            marks=pytest.mark.duckdb_2,
        ),
        (["[]", "[1.5, null]", "null"], "DECIMAL(20,1)[]", ["[]", "[1.5, NULL]", None]),
        (['["EUR", 1.10]'], "JSON[]", None),
        (["1", '"1"', "true", "[1.10]", '{"b":NaN}'], "JSON", None),
        (['"1995-03-15"', "7"], "JSON", None),
        (['[{"b": 1}]', '[{"b": []}]'], "STRUCT(b JSON)[]", ["[{'b': 1}]", "[{'b': '[]'}]"]),
        (["1", "1.5", "NaN", "-Infinity"], "DOUBLE", ["1.0", "1.5", "nan", "-inf"]),
        (["1.123456789012345678", "NaN"], "DOUBLE", ["1.1234567890123457", "nan"]),
        (["1", "1" * 39], "DOUBLE", ["1.0", "1.111111111111111e+38"]),
        (["1.5", "1e999999999"], "DOUBLE", ["1.5", "inf"]),
        (["1e-30", "1.123456789012345678"], "DOUBLE", ["1e-30", "1.1234567890123457"]),
        (
            ["{}", '{"x": 1, "X": 2}'],
            "STRUCT(x BIGINT, X_1 BIGINT)",
            ["{'x': NULL, 'X_1': NULL}", "{'x': 1, 'X_1': 2}"],
        ),
    ],
)
def test_a_type_holds_all_values_whatever_was_sampled(values, kind, texts, sampled):
    table = Table(objects(*values), sampled=sampled)
    assert (table.types["a"], table.texts("a"), table.bad) == (kind, texts or values, {})


def test_sums_of_json_numbers_are_exact():
    random = Random(seeds.seed())
    amounts = [Decimal(random.randrange(-(10**17), 10**17)).scaleb(-random.randrange(4)) for _ in range(2500)]
    assert Table(objects(*map(str, amounts))).sql("SELECT sum(a) FROM records") == [(sum(amounts),)]


@pytest.mark.parametrize("sampled", [2, None])
@pytest.mark.parametrize(
    ("good", "bad", "reason"),
    [
        ("1", '"1"', 'field a: "1" does not fit BIGINT'),
        ("1", "true", "field a: true does not fit BIGINT"),
        ('"x"', "1", "field a: 1 does not fit VARCHAR"),
        ("1", "1" * 39, "out of range"),
        ("1.5", "1e999999999", "more than 4,000 digits"),
        ("1.5", "0." + "1" * 37, "decimal places"),
        ("1", "1e" + "9" * 30, "not valid JSON"),
        ("1", "NaNa", "not valid JSON"),
        ("1", '[NaN, "\\ud800"]', "not valid JSON"),
        ('"x"', '"\\ud800"', "not valid JSON"),
        ('[{"b": 1}]', '[{"b": 1}, {"b": []}]', "field a[].b: [] does not fit BIGINT"),
        pytest.param("1", "[" * 100_000, "not valid JSON", id="deep"),
    ],
)
def test_a_value_that_does_not_fit_a_uniform_field_is_a_bad_record(good, bad, reason, sampled):
    table = Table(objects(good, good, good, good, bad, good), sampled=sampled, uniform={"a", "b"})
    assert list(table.bad) == [4]
    assert reason in table.bad[4]
    assert table.arrow == Table(objects(good) * 5).arrow


@pytest.mark.parametrize(
    "bad",
    [
        ['{"a": 1}\n{"a": 2}'],
        ['{"a":', "1}", '{"a": 1},{"a": 2}'],
        ["[1]", "7"],
        ['{"schema": null, "payload": {"a": 1}}'],
        [b'\0\0\0\0\1{"a": 1}'],
    ],
)
def test_records_are_neither_merged_nor_split(bad):
    table = Table(['{"a":\n5}', *bad], sampled=1)
    assert (table.values("a"), len(table.bad)) == ([5], len(bad))


def test_only_a_valid_record_widens_the_columns():
    table = Table(['{"a": 1}', '{"a": "x", "junk": 1}', '{"a": 2, "late": true}'], sampled=1, uniform={"a"})
    assert str(table.widening) == "topic orders, partition 0, offset 2: field late is not among the columns"
    assert table.sql("FROM records") == [(None, 1, None), (None, 2, True)]


def test_blank_values_have_no_rows_and_do_not_decide_the_format():
    table = Table(["", "", " ", "\r", "", '{"a": 1}', ""])
    assert (table.values("a"), table.bad) == ([1], {})
    assert Table(["", "text", " "]).values("_value") == ["", "text", " "]


def test_fields_of_mixed_types_are_json_and_objects_with_many_names_are_maps():
    assert Table(objects("[1.10]", '"x"') * 10).texts("a") == ["[1.10]", '"x"'] * 10
    table = Table(objects(json.dumps({f"user{number}": number for number in range(1100)}), "null", "{}"))
    assert (table.types["a"], table.texts("a['user7']")) == ("MAP(VARCHAR, BIGINT)", ["7", None, None])


@pytest.mark.parametrize("sampled", [1, None])
@pytest.mark.parametrize(
    ("first", "second", "items"),
    [
        (0.25, 1, "DECIMAL(21,2)"),
        ("2025-01-01", "soon", "VARCHAR"),
        ({"x": 1}, {"y": [True]}, "STRUCT(x BIGINT, y BOOLEAN[])"),
        (1, "a", "JSON"),
    ],
)
def test_the_items_of_a_map_have_one_type_for_all_names(first, second, items, sampled):
    maps = [{f"{prefix}{number}": item for number in range(600)} for prefix, item in (("a", first), ("b", second))]
    table = Table(objects(*map(json.dumps, maps)), sampled=sampled)
    assert table.types["a"] == f"MAP(VARCHAR, {items})"


def test_every_field_gets_a_column_of_its_own():
    names = ["id", "ID", "id_1", "_key", "_OFFSET", "", 'a"b', "id\0"]
    table = Table([json.dumps({name: index for index, name in enumerate(names)})])
    assert list(table.types) == ["_key", "id", "ID_2", "id_1", "_key_1", "_OFFSET_1", "_1", 'a"b', "id_3"]
    assert table.sql("FROM records") == [(None, *range(len(names)))]


@pytest.mark.parametrize(
    ("data", "as_key", "as_value"),
    [
        (b"c1", "c1", "c1"),
        (b"", "", ""),
        (b"42", "42", 42),
        (b'"c1"', "c1", "c1"),
        (b"[1]", [1], [1]),
        (b"\xff\1", b"\xff\1", b"\xff\1"),
        (bytes(8), 0, 0),
        (bytes(7), bytes(7), bytes(7)),
        (b'{"schema": {"type": "int32"}, "payload": 7}', 7, 7),
        (b'{"schema": null, "payload": 7}', 7, 7),
    ],
)
@pytest.mark.parametrize("sampled", [1, None])
def test_keys_and_values_without_fields(data, as_key, as_value, sampled):
    assert Table([None, Sent(data, data)], sampled=sampled).sql("FROM records") == [(None, None), (as_key, as_value)]


@pytest.mark.parametrize("sampled", [struct.pack(">i", 7), b"tea" + struct.pack(">q", 60_000)])
def test_keys_become_blobs_if_one_does_not_have_the_binary_format_of_the_sample(sampled):
    table = Table([Sent(b"{}", sampled), Sent(b"{}", b"\xff")], sampled=1)
    assert (table.values("_key"), table.bad) == ([sampled, b"\xff"], {})


@pytest.mark.parametrize(
    ("key", "kind", "number"),
    [(b"ABCD", pa.int32(), 1094861636), (b"1234", pa.int32(), 1234), (b"AABCDEFG", pa.float64(), 2262150.5333640906)],
)
def test_a_declared_number_is_read_from_printable_bytes(key, kind, number):
    assert Table([Sent(b"{}", key)], declared={"_key": kind}).values("_key") == [number]


def test_a_declared_type_applies_to_the_key_before_a_window():
    records = [Sent(b"{}", struct.pack(">fq", 2.5, 60_000))]
    assert Table(records, declared={"_key": pa.float32()}).texts("_key.key") == ["2.5"]
    assert Table(records, declared={"_key": pa.binary()}).values("_key") == [records[0].key]


def test_an_empty_topic_has_only_the_key():
    assert Table([]).types == {"_key": "VARCHAR"}


def test_a_bad_key_drops_the_row_only_if_the_key_is_used():
    records = batches([Sent(b"{}", b"a"), Sent(b"{}", b"\xff")], size=1)
    errors = []
    decoder = TopicDecoder.infer("orders", records[:1], None)
    assert (decoder.decode(records, [], errors.append).count, errors) == (2, [])
    assert decoder.decode(records, ["_key"], errors.append).count == 1
    assert errors[0].reason.startswith("key: not valid UTF-8")


def test_declared_types_convert_but_never_widen():
    declared = {"A": pa.decimal128(5, 2), "rare": pa.string(), "_KEY": pa.int64()}
    values = [b'{"a": "19.99"}', b'{"a": 1, "rare": %d}' % 10**50, b'{"a": 0.001}']
    table = Table([Sent(value, struct.pack(">q", 2**40)) for value in values], sampled=1, declared=declared)
    assert table.sql("FROM records") == [(2**40, Decimal("19.99"), None), (2**40, 1, str(10**50))]
    assert (table.widening, list(table.bad)) == (None, [2])


def test_a_declared_value_is_one_column():
    assert Table(['{"a": 1}', "{"], declared={"_value": pa.string()}).values("_value") == ['{"a": 1}', "{"]
    assert Table(['{"a": 1.10}', "[]"], declared={"_value": pa.json_()}).texts("_value") == ['{"a":1.10}', "[]"]
    with pytest.raises(AnalyticsError, match="a type is declared for b, but the columns are: _value"):
        Table(["text"], declared={"b": pa.int64()})


def test_a_declared_map_rejects_keys_that_duckdb_cannot_hold():
    table = Table(
        objects('{"x": 1}', '{"1": 2}', '{"1": 1, "01": 2}', "3"), declared={"a": pa.map_(pa.int64(), pa.int64())}
    )
    assert (table.texts("a"), list(table.bad)) == (["{1=2}"], [0, 2, 3])
