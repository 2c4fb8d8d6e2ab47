"""Exact conversions of decimal numbers, for every format.

Arithmetic on ``Decimal`` (``scaleb``, ``quantize``, even ``-x``) rounds to the 28 digits of the thread's context, which
nothing here depends on. A number that does not fit is rejected, never rounded. Sizes are checked before a number is
expanded: ``1E+999999999`` is twelve characters, but a gigabyte of digits.
"""

from decimal import MAX_EMAX, MAX_PREC, MIN_EMIN, Context, Decimal, InvalidOperation
from typing import Any, Final

DIGITS_MAX: Final = 4_000
"""The most digits on either side of the decimal point. PostgreSQL's largest declared precision is 1,000."""
_BYTES_MAX: Final = DIGITS_MAX
"""More bytes than the unscaled value of any number within ``DIGITS_MAX`` needs."""
_UNLIMITED: Final = Context(prec=MAX_PREC, Emax=MAX_EMAX, Emin=MIN_EMIN)
_SHOWN_MAX: Final = 60


def to_decimal(value: Any) -> Decimal:
    """Return the decimal that a number or its text denotes; a float denotes the digits that it prints as. Raises
    ``ValueError`` for any other value, and for a number beyond ``DIGITS_MAX``."""
    if isinstance(value, bool) or not isinstance(value, Decimal | int | float | str):
        raise ValueError(f"{type(value).__name__} is not a decimal number")
    if isinstance(value, int) and value.bit_length() > 8 * _BYTES_MAX:
        raise ValueError(f"the number has more than {DIGITS_MAX:,} digits before the decimal point")
    try:
        number = Decimal(str(value) if isinstance(value, float) else value)
    except InvalidOperation:
        raise ValueError(f"{abbreviated(repr(value))} is not a valid decimal number") from None
    if not number.is_finite():
        raise ValueError(f"{number} is not a finite decimal number")
    if number.adjusted() >= DIGITS_MAX:
        raise ValueError(f"{abbreviated(value)} has more than {DIGITS_MAX:,} digits before the decimal point")
    if _scale(number) > DIGITS_MAX:
        raise ValueError(f"{abbreviated(value)} has more than {DIGITS_MAX:,} decimal places")
    return number


def to_unscaled(value: Any, scale: int, precision: int | None = None) -> int:
    """Return ``value * 10 ** scale``. Raises ``ValueError`` if that is not an integer of at most ``precision``
    digits."""
    number = to_decimal(value)
    _check_scale(scale)
    shifted = number.scaleb(scale, _UNLIMITED)
    if precision is not None and shifted and shifted.adjusted() >= precision:
        raise ValueError(
            f"{abbreviated(number)} has more than {precision - scale} digits before the decimal point "
            f"(precision {precision}, scale {scale})"
        )
    unscaled = int(shifted)
    if unscaled != shifted:
        raise ValueError(f"{abbreviated(number)} has more than {scale} decimal places")
    return unscaled


def from_unscaled(unscaled: int, scale: int) -> Decimal:
    """Return ``unscaled / 10 ** scale`` with exactly ``scale`` decimal places. Raises ``ValueError``."""
    _check_scale(scale)
    if unscaled.bit_length() > 8 * _BYTES_MAX:
        raise ValueError(f"the decimal has more than {DIGITS_MAX:,} digits")
    return Decimal(unscaled).scaleb(-scale, _UNLIMITED)


def unscaled_bytes(unscaled: int) -> bytes:
    """Return an integer as Java's ``BigInteger.toByteArray`` does: big-endian two's complement of minimal length."""
    return unscaled.to_bytes((unscaled + (unscaled < 0)).bit_length() // 8 + 1, "big", signed=True)


def from_unscaled_bytes(data: bytes, scale: int) -> Decimal:
    """Return the decimal whose unscaled value is ``data``, big-endian two's complement. Raises ``ValueError``."""
    return from_unscaled(int.from_bytes(data, "big", signed=True), scale)


def is_exact_double(number: Decimal | int) -> bool:
    """Return True if the nearest double prints as the same number, as that of 0.1 does."""
    return Decimal(repr(float(Decimal(number)))) == number


def decimal_text(number: Decimal) -> str:
    """Return a decimal without an exponent (``0.00000001``, not ``1E-8``), unless it is beyond ``DIGITS_MAX``."""
    return format(number, "f") if abs(number.adjusted()) <= DIGITS_MAX else str(number)


def abbreviated(value: object) -> str:
    """Return a value's text for an error message, without the middle of a long one."""
    text = str(Decimal(value) if type(value) is int else value)
    return text if len(text) <= _SHOWN_MAX else f"{text[:30]}...{text[-15:]}"


def _scale(number: Decimal) -> int:
    return -int(number.as_tuple().exponent)


def _check_scale(scale: int) -> None:
    if abs(scale) > DIGITS_MAX:
        raise ValueError(f"the scale {scale} is beyond the limit of {DIGITS_MAX:,} digits")
