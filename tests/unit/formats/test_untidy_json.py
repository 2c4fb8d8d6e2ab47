"""JSON that is not quite standard, and the values that a sample does not stand for."""

import pytest

from ottla.formats.detection.detector import JSON_ERRORS, parse_json
from ottla.formats.detection.unusual import FOUND_MAX, UnusualValues

USUAL = b'{"n": 1, "x": 0.5, "none": null, "inner": {"list": ["a"]}}'


@pytest.mark.parametrize(
    ("data", "value"),
    [
        (b'{"a": NaN, "b": "NaN,]", "c": 1.10}', "{'a': nan, 'b': 'NaN,]', 'c': Decimal('1.10')}"),
        (b"[nan, -inf, Infinity, ]", "[nan, -inf, inf]"),
        (b'\xef\xbb\xbf{"a": "\\"inf",}', """{'a': '"inf'}"""),
    ],
)
def test_what_duckdb_accepts_is_parsed(data: bytes, value: str) -> None:
    assert repr(parse_json(data)) == value


@pytest.mark.parametrize("data", [b"", b"inf", b"[INFO]", b"[1,,]", b"[1.nan]", b'[NaN, "\\ud800"]', b'["NaN'])
def test_other_text_is_refused(data: bytes) -> None:
    with pytest.raises(JSON_ERRORS):
        parse_json(data)


@pytest.mark.parametrize(
    "data",
    [
        b'{"n": 1.5}',
        b'{"n": NaN}',
        b'{"n": "1"}',
        b'{"n": 9223372036854775808}',
        b'{"none": 1}',
        b'{"late": 1}',
        b'{"inner": {"list": [1]}}',
    ],
)
def test_an_unusual_value_is_found_once(data: bytes) -> None:
    unusual = UnusualValues([USUAL])
    unusual.add([USUAL, data, USUAL, data])
    assert unusual.found == [data]


def test_usual_values_and_bad_records_are_not_found() -> None:
    unusual = UnusualValues([USUAL])
    unusual.add([b'{"x": 2}', b'{"x": NaN}', b'{"n": null}', b"{}", b"", None, b"7", b"{"])
    assert unusual.found == []


def test_names_that_are_data_do_not_fill_the_memory() -> None:
    unusual = UnusualValues([USUAL])
    unusual.add(b'{"user%d": 1}' % number for number in range(2 * FOUND_MAX))
    assert len(unusual.found) == FOUND_MAX
