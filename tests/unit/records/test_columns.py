"""The loops over columns, as Python and compiled, against their definitions and against ``BatchBuilder.append``."""

from array import array
from itertools import accumulate
from types import ModuleType
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from harness.compiled_modules import load_compiled, load_pure
from ottla.records import builder
from ottla.records.batch import read_header
from ottla.records.builder import BatchBuilder
from ottla.records.errors import CorruptRecord
from ottla.records.reader import read_body, read_header_fields
from ottla.records.scan import scan

fields = st.none() | st.binary(max_size=70) | st.sampled_from((63, 64, 8191, 8192)).map(bytes)
headers = st.just(()) | st.lists(st.tuples(st.text(max_size=3), fields), max_size=2)
timestamps = st.integers(-2, 200) | st.integers(0, 2**62)
runs = st.tuples(st.tuples(timestamps, fields, fields, headers), st.sampled_from((1, 1, 2, 7, 70)))
records = st.lists(runs, max_size=6).map(lambda drawn: [record for record, count in drawn for _ in range(count)])


@pytest.fixture(scope="module", params=["pure", "compiled"])
def columns(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> ModuleType:
    if request.param == "pure":
        return load_pure("columns")
    return load_compiled("columns", tmp_path_factory.mktemp("compiled"))


@given(records)
@example([(0, None, None, ()), (2**63 - 1, b"", b"", ()), (-(2**63), None, b"", ())])
@example([(number % 130, None, b"%d" % number, ()) for number in range(8200)])
def test_a_batch_of_columns_has_the_bytes_of_appended_records(columns: ModuleType, rows: list[Any]) -> None:
    expected = BatchBuilder()
    for row in rows:
        expected.append(*row)
    times, keys, values, all_headers = ([row[field] for row in rows] for field in range(4))
    sparse_headers = {index: own for index, own in enumerate(all_headers) if own}
    for by_runs in (False, True):
        filled = BatchBuilder()
        with patch.multiple(builder, COMPILED=not by_runs, encode_records=columns.encode_records):
            filled.fill(times, None if set(keys) == {None} else keys, values, sparse_headers)
        assert filled.build() == expected.build()


@given(st.lists(st.tuples(fields, fields)), st.sampled_from((list, tuple)))
def test_the_loops_follow_their_definitions(columns: ModuleType, pairs: list[Any], kind: type) -> None:
    keys = kind(key for key, _ in pairs)
    values = kind(value for _, value in pairs)
    assert columns.has_null(keys) == (None in keys)
    assert columns.is_binary(keys)
    assert not columns.is_binary([*keys, bytearray()])
    assert columns.total_size(keys) == len(b"".join(filter(None, keys)))
    sizes = [len(key or b"") + len(value or b"") + 21 for key, value in pairs]
    assert columns.running_sizes(keys, values, 21) == list(accumulate(sizes))
    assert columns.running_sizes(None, values, 0) == list(accumulate(len(value or b"") for value in values))
    groups = columns.indexes_by_value(keys)
    assert list(groups) == list(dict.fromkeys(keys))
    for wanted, indexes in groups.items():
        assert columns.take(values, indexes) == [value for key, value in pairs if key == wanted]


@given(st.lists(st.integers(-(2**63), 2**63 - 1)))
def test_the_highest_number_of_a_list_or_an_array(columns: ModuleType, numbers: list[int]) -> None:
    assert columns.highest(numbers) == columns.highest(array("q", numbers)) == max(numbers, default=-1)


@pytest.mark.parametrize(
    ("function", "arguments", "error"),
    [
        ("take", ([1], [1]), IndexError),
        ("take", ([1], [-2]), IndexError),
        ("take", (None, [0]), TypeError),
        ("total_size", ([1],), TypeError),
        ("running_sizes", ([], [b""], 0), IndexError),
        ("encode_records", ([], None, [b""], None), IndexError),
        ("encode_records", ([0], [], [b""], None), IndexError),
        ("encode_records", ([0], None, [b""], []), IndexError),
        ("encode_records", ([0], None, [b""], [None]), TypeError),
        ("encode_records", ([0], None, ["text"], None), TypeError),
        ("encode_records", ([0, 1.5], None, [b"", b""], None), TypeError),
    ],
)
def test_malformed_columns_raise(columns: ModuleType, function: str, arguments: Any, error: type[Exception]) -> None:
    with pytest.raises(error):
        getattr(columns, function)(*arguments)


@given(st.lists(st.lists(st.tuples(st.sampled_from(("id", "i", "idx", "di")), fields), max_size=3), min_size=1))
def test_the_last_header_of_a_name_counts(columns: ModuleType, all_headers: list[Any]) -> None:
    built = BatchBuilder()
    for own in all_headers:
        built.append(0, None, b"id", own)
    batch = built.build()
    body = read_body(batch, read_header(batch))
    spans = scan(read_header(batch), body)[-1]
    last = {index: dict(own).get("id") for index, own in enumerate(all_headers)}
    expected = {index: value for index, value in last.items() if value is not None}
    assert columns.header_values(body, spans, b"id") == expected


@given(st.lists(st.sampled_from((0, 1, 2, 4, 0x82, 0xFF)), max_size=5).map(lambda rest: bytes((2, *rest))))
def test_headers_are_malformed_exactly_if_the_reader_says_so(columns: ModuleType, body: bytes) -> None:
    span = (0, len(body))
    try:
        expected = dict(read_header_fields(body, span)).get("")
    except CorruptRecord:
        with pytest.raises(CorruptRecord):
            columns.header_values(body, {0: span}, b"")
    else:
        assert columns.header_values(body, {0: span}, b"").get(0) == expected
