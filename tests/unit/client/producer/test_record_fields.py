"""Fields of records that cannot be written: the error names the field, at the call that sent the record."""

from typing import Any

import pytest

from ottla.client._producer.record_fields import header_fault, partition_of, timestamp_of


@pytest.mark.parametrize(
    ("headers", "text"),
    [
        ([("a", "b")], "the value of header 'a' must be bytes or None, not str: encode it"),
        ([("a", b"b"), (b"c", b"d")], "a header name must be str, not bytes"),
        ([("a",)], r"\('a',\) is not such a pair"),
        (5, "mapping of names to values, or pairs .*not int"),
        ("ab", "mapping of names to values, or pairs .*not str"),
    ],
)
def test_headers(headers: Any, text: str) -> None:
    with pytest.raises(TypeError, match=text):
        raise header_fault(headers)


def test_numbers() -> None:
    assert (timestamp_of(5), partition_of(True)) == (5, 1)
    with pytest.raises(TypeError, match="milliseconds since the epoch, not str"):
        timestamp_of("5")
    for value in (-2, 2**63):
        with pytest.raises(ValueError, match="64 bits"):
            timestamp_of(value)
    with pytest.raises(TypeError, match="a non-negative integer, not float"):
        partition_of(1.0)
