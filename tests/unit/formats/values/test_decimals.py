"""Decimals are converted exactly or rejected. Covers: formats/values/decimals, formats/values/json_numbers."""

import copy
import re
from decimal import Decimal, localcontext
from typing import Any

import pytest

from ottla.formats.values.decimals import decimal_text, from_unscaled, from_unscaled_bytes, to_unscaled, unscaled_bytes
from ottla.formats.values.json_numbers import decode_decimals, decode_json, encode_json


@pytest.mark.parametrize(
    ("value", "scale", "unscaled"),
    [
        ("12345678901234.123456789012345678", 18, 12345678901234123456789012345678),
        (Decimal("-1.500"), 1, -15),
        (Decimal("-0.00"), 2, 0),
        (Decimal("12E+3"), -3, 12),
        (0.1, 3, 100),
        (7, 2, 700),
    ],
)
def test_conversions_ignore_the_context_of_the_thread(value: Any, scale: int, unscaled: int) -> None:
    with localcontext(prec=2):
        assert to_unscaled(value, scale) == unscaled
        assert from_unscaled_bytes(unscaled_bytes(unscaled), scale) == Decimal(str(value))


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("1.234", "1.234 has more than 2 decimal places"),
        ("1000", "1000 has more than 3 digits before the decimal point (precision 5, scale 2)"),
        ("1e999999999", "1e999999999 has more than 4,000 digits before the decimal point"),
        ("1e-999999999", "1e-999999999 has more than 4,000 decimal places"),
        (float("nan"), "NaN is not a finite decimal number"),
        ("1,5", "'1,5' is not a valid decimal number"),
        (True, "bool is not a decimal number"),
    ],
)
def test_a_number_that_does_not_fit_is_rejected_with_the_limit(value: Any, message: str) -> None:
    with pytest.raises(ValueError, match=f"^{re.escape(message)}$"):
        to_unscaled(value, 2, 5)


def test_huge_scales_and_values_are_rejected_before_they_are_expanded() -> None:
    with pytest.raises(ValueError, match="the scale -2147483648 is beyond the limit of 4,000 digits"):
        from_unscaled(1, -(2**31))
    with pytest.raises(ValueError, match="more than 4,000 digits"):
        from_unscaled_bytes(b"\x7f" * 1_000_000, 2)
    assert decimal_text(Decimal("1E+999999999")) == "1E+999999999"
    assert decimal_text(Decimal("0E-8")) == "0.00000000"


@pytest.mark.parametrize("text", ["0.1", "1.10", "0.30000000000000004", "1e22", "-0.0", "0.5000000000000000000"])
def test_a_number_that_a_double_holds_is_a_plain_float(text: str) -> None:
    assert type(decode_json(text.encode())) is float


@pytest.mark.parametrize("text", ["1.123456789012345678", "9007199254740993.0", "1e-400", "1e-99999999999999999999"])
def test_a_longer_number_computes_as_a_float_and_keeps_its_digits(text: str) -> None:
    number = decode_json(text.encode())
    assert number * 1.5 == float(text) * 1.5
    assert str(number) == text
    assert encode_json(copy.deepcopy([number])) == f"[{text}]".encode()


@pytest.mark.parametrize(
    ("decode", "number", "limit"),
    [
        (decode_json, "1e400", "beyond the range of a double"),
        (decode_json, "9" * 5000, "more than 4,000 digits"),
        (decode_decimals, "1e999999999", "more than 4,000 digits"),
    ],
    ids=["double", "integer", "exponent"],
)
def test_a_json_number_out_of_range_is_rejected_with_its_path(decode: Any, number: str, limit: str) -> None:
    with pytest.raises(ValueError, match=f"^/lines/1/price: .* {limit}"):
        decode(b'{"lines": [1.5, {"price": %b}]}' % number.encode())
