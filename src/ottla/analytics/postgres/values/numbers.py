"""The text of floating-point numbers, and the binary format of ``numeric`` (digits in base 10,000)."""

import math
import struct
from decimal import Decimal
from typing import Final

_HEADER: Final = struct.Struct("!HhHH")
_NEGATIVE: Final = 0x4000
_NOT_FINITE: Final = {0xC000: "NaN", 0xD000: "Infinity", 0xF000: "-Infinity"}


def float_text(value: float, exponent_from: float = 1e15) -> str:
    """Return the shortest digits. A ``real`` has an exponent from 1e6 on."""
    if exponent_from <= abs(value) < 1e16:
        mantissa, _, exponent = format(Decimal(repr(value)).normalize(), "e").partition("e+")
        return f"{mantissa}e+{exponent:0>2}"
    if math.isfinite(value):
        return repr(value).removesuffix(".0")
    return str(Decimal(value)) if math.isinf(value) else "NaN"


def numeric_text(value: Decimal | int) -> str:
    return format(Decimal(value), "f")


def pack_numeric(value: Decimal | float) -> bytes:
    """Return the binary format. For example, 12345.6 has the digits 1, 2345 and 6000, the weight 1 and the scale 1."""
    if isinstance(value, float):
        if not math.isfinite(value):
            return _HEADER.pack(0, 0, next(sign for sign, text in _NOT_FINITE.items() if text == float_text(value)), 0)
        value = Decimal(repr(value))
    whole, _, fraction = numeric_text(value).lstrip("-").partition(".")
    fraction_digits = math.ceil(len(fraction) / 4)
    remaining = int(whole + fraction.ljust(4 * fraction_digits, "0"))
    digits: list[int] = []
    while remaining:
        remaining, digit = divmod(remaining, 10_000)
        digits.insert(0, digit)
    weight = len(digits) - fraction_digits - 1 if digits else 0
    while digits and digits[-1] == 0:
        digits.pop()
    sign = _NEGATIVE if value < 0 else 0
    return _HEADER.pack(len(digits), weight, sign, len(fraction)) + struct.pack(f"!{len(digits)}H", *digits)


def unpack_numeric(data: bytes) -> str:
    count, weight, sign, scale = _HEADER.unpack_from(data)
    if sign in _NOT_FINITE:
        return _NOT_FINITE[sign]
    digits = struct.unpack(f"!{count}H", data[_HEADER.size :])
    if sign not in (0, _NEGATIVE) or any(digit >= 10_000 for digit in digits):
        raise ValueError("invalid sign or digit")
    coefficient = "".join(f"{digit:04}" for digit in digits)
    value = Decimal(f"{'-' if sign else ''}0{coefficient}E{4 * (weight + 1 - count)}")
    return f"{value:.{scale}f}"
