"""The typed path of JSON gives what the lenient one gives."""

import json
from collections.abc import Callable
from itertools import product
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from harness.sql_columns import EVERY_TYPE, columns_of
from ottla.sql.formats.json_rows import ObjectReader
from ottla.sql.formats.serdes import value_serde
from ottla.sql.plan.relation import Column, Format
from ottla.sql.types import DOUBLE, INTEGER

TYPES = [column.type for column in columns_of(f"{EVERY_TYPE}, x ARRAY<DOUBLE>, z MAP<STRING, INT>")]
NAMES = st.sampled_from(["ab", "AB", "Ab", "c", 'q"'])
LITERALS = [
    *("null", "true", "0", "-0", "-0.0", "7", "1.0", "1.5", "1e2", "1e400", "1e-400", "0.1234567890123456789012"),
    *("2147483647", "2147483648", "-2147483649", "86400000", "9007199254740993", "9223372036854775808", "1" * 30),
    *('"7"', '"x"', '"aGk="', '""'),
]
SCALARS = st.sampled_from(LITERALS)


def object_text(fields: list[tuple[str, str]]) -> str:
    return "{" + ",".join(f"{json.dumps(name)}:{value}" for name, value in fields) + "}"


def objects(values: st.SearchStrategy[str]) -> st.SearchStrategy[str]:
    return st.lists(st.tuples(NAMES, values), max_size=3).map(object_text)


VALUES = SCALARS | st.lists(SCALARS, max_size=2).map(lambda items: f"[{','.join(items)}]") | objects(SCALARS)


def outcome(read: Callable[[bytes], Any], record: str) -> str:
    try:
        return repr(list(read(record.encode())))
    except ValueError as error:
        return str(error)


@settings(max_examples=300, deadline=None)
@given(st.dictionaries(NAMES, st.sampled_from(TYPES), max_size=2), st.lists(objects(VALUES), min_size=1, max_size=6))
def test_both_paths_agree(declared: dict[str, Any], records: list[str]) -> None:
    columns = [Column(*column) for column in declared.items()]
    reader = ObjectReader(columns)
    for record in records * 2:
        assert outcome(reader.read, record) == outcome(ObjectReader(columns).read_leniently, record)


def test_both_paths_agree_on_every_literal_for_every_type() -> None:
    for data_type, literal, shape in product(TYPES, LITERALS, ("%s", "[%s]", '{"k":%s}')):
        reader, record = ObjectReader([Column("V", data_type)]), f'{{"V":{shape % literal}}}'
        assert outcome(reader.read, record) == outcome(reader.read_leniently, record)


@pytest.mark.parametrize("columns", ["id INT", "id INT, price DECIMAL(4, 2), tags ARRAY<STRING>"])
def test_a_column_of_records_is_read_like_each_of_them(columns: str) -> None:
    reader, records = ObjectReader(columns_of(columns)), [b'{"id": 1, "price": 1.5, "tags": ["a"]}', b'{"id": 2}']
    rows = [tuple(reader.read(record) or ()) for record in records]
    assert repr(reader.read_all(records)) == repr(rows)
    with pytest.raises(ValueError, match="unknown field"):
        reader.read_all([*records, b'{"Id": 3}'])


def test_the_spelling_of_a_topic_is_learned(monkeypatch: pytest.MonkeyPatch) -> None:
    reader = ObjectReader(columns_of("id INT, price DOUBLE"))
    assert reader.read(b'{"id": 1, "note": "x", "Price": 2}') == [1, 2.0]
    monkeypatch.delattr(ObjectReader, "read_leniently")
    assert reader.read(b'{"note": [], "Price": 2.5}') == (None, 2.5)


def test_the_exact_name_goes_before_the_first_other_spelling() -> None:
    reader = ObjectReader(columns_of("id INT"))
    records = [b'{"id": 1}', b'{"id": 1, "ID": 2}', b'{"Id": 3, "id": 1}', b'{"iD": 4}']
    assert [reader.read(record) for record in records] == [[1], [2], [3], [4]]


@pytest.mark.parametrize("name", ["a b", 'a"b', "a\\", "\n", "__class__", "field_1", "ä"])
def test_any_text_is_a_column_name(name: str) -> None:
    serde = value_serde([Column(name, INTEGER), Column("D", DOUBLE)], Format("JSON"), "s", None)
    data = serde.serialize((1, float("inf")))
    assert json.loads(data) == {name: 1, "D": "Infinity"}
    assert list(serde.deserialize(data)) == [1, float("inf")]


def test_a_nested_double_that_is_not_finite_is_not_null() -> None:
    serde = value_serde(columns_of("a ARRAY<DOUBLE>"), Format("JSON"), "s", None)
    assert serde.serialize([[float("nan"), None]]) == b'{"A":["NaN",null]}'


@pytest.mark.parametrize("number", [b"2.5", b"9223372036854775808"])
def test_an_exact_reader_truncates_no_nested_number(number: bytes) -> None:
    reader = ObjectReader(columns_of("s STRUCT<a ARRAY<MAP<STRING, BIGINT>>>"))
    assert list(reader.read(b'{"s": {"a": [{"k": 2.0}]}}') or ()) == [{"A": [{"k": 2}]}]
    with pytest.raises(ValueError, match=f"column S: field A: .*{number.decode()} is not a BIGINT"):
        reader.read(b'{"s": {"a": [{"k": %s}]}}' % number)
