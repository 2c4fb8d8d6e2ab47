"""JSON whose numbers keep all their digits (docs/design/services.md#exact-values).

A JSON number may have any precision, and a double has 15 to 17 digits. Where a schema decides the type of a number,
``decode_decimals`` defers the decision. Where nothing does, ``decode_json`` returns floats, as programs expect, and a
float that lost digits carries them along for ``encode_json``.
"""

import json
import math
from collections.abc import Callable, Iterator
from decimal import Decimal, InvalidOperation
from typing import Any, Final, Self

import msgspec

from ottla.formats.values.decimals import DIGITS_MAX, abbreviated, decimal_text, to_decimal

_SHORT: Final = 16
"""A number of this many characters, one of them a point or an ``e``, has no more digits than every double holds."""
_NORMAL_MIN: Final = 1e-300
"""Near zero, doubles hold fewer digits."""


class ExactFloat(float):
    """A JSON number with more digits than a double holds. It computes as the nearest float; ``str`` has all digits."""

    __slots__ = ("_text",)
    _text: str

    def __new__(cls, text: str) -> Self:
        number = super().__new__(cls, text)
        number._text = text
        return number

    def __repr__(self) -> str:
        return self._text

    def __int__(self) -> int:
        return int(Decimal(self._text)) if self else 0

    def __reduce__(self) -> tuple[type[Self], tuple[str]]:
        return type(self), (self._text,)


def read_float(text: str) -> float:
    """Return a JSON number as a float, or as an ``ExactFloat`` if a float would print as another number. Raises
    ``ValueError`` beyond the range of a double."""
    number = float(text)
    if len(text) <= _SHORT and _NORMAL_MIN < abs(number) < math.inf:
        return number
    if math.isinf(number):
        raise ValueError(f"{abbreviated(text)} is beyond the range of a double (1.8e308)")
    shortest = repr(number)
    try:
        return number if shortest == text or Decimal(shortest) == Decimal(text) else ExactFloat(text)
    except InvalidOperation:  # An exponent of more than 18 digits.
        return ExactFloat(text)


def is_rounded_as_double(text: str) -> bool:
    """Return True if the double nearest to a number would print as another number."""
    return math.isinf(float(text)) or isinstance(read_float(text), ExactFloat)


def json_decoder(
    kind: Any = Any, *, number: Callable[[str], Any] = read_float, dec_hook: Callable[[Any, Any], Any] | None = None
) -> Callable[[bytes], Any]:
    """Return a function that decodes JSON as ``kind``. ``number`` converts the non-integers whose type ``kind`` leaves
    open. The function raises ``msgspec.DecodeError``, with the path of a number that is out of range."""
    decoder = msgspec.json.Decoder(kind, float_hook=number, dec_hook=dec_hook)

    def decode(data: bytes) -> Any:
        try:
            return decoder.decode(data)
        except msgspec.ValidationError as error:
            is_about_range = kind is Any or "range" in str(error)
            if not is_about_range or (fault := _number_fault(data, number)) is None:
                raise
            raise msgspec.ValidationError(fault) from None

    return decode


def exceeds_double(data: bytes) -> bool:
    """Return True if ``data`` is JSON with a non-integer that a float would round."""
    numbers: list[str] = []
    try:
        msgspec.json.Decoder(float_hook=numbers.append).decode(data)
    except msgspec.DecodeError:
        return False
    return any(map(is_rounded_as_double, numbers))


def write_exact_float(value: Any) -> msgspec.Raw:
    """The ``enc_hook`` of encoders for values of ``decode_json``. Raises ``TypeError`` for any other type."""
    if isinstance(value, ExactFloat):
        return msgspec.Raw(repr(value))
    raise TypeError(f"Encoding objects of type {type(value).__name__} is unsupported")


def with_bare_nan(value: Any) -> Any:
    """Return a value for an encoder that then writes ``NaN`` and ``Infinity`` as ``json.dumps`` does, not as null."""
    if isinstance(value, dict):
        return {name: with_bare_nan(item) for name, item in value.items()}
    if isinstance(value, list):
        return [with_bare_nan(item) for item in value]
    return msgspec.Raw(json.dumps(value)) if type(value) is float and not math.isfinite(value) else value


decode_json: Final = json_decoder()
"""Decodes non-integers as floats or ``ExactFloat``s."""
decode_decimals: Final = json_decoder(number=to_decimal)
"""Decodes non-integers as ``Decimal``s."""
encode_json: Final = msgspec.json.Encoder(enc_hook=write_exact_float, decimal_format=decimal_text).encode
"""Encodes a ``Decimal`` as a string, which no reader rounds."""
encode_decimals: Final = msgspec.json.Encoder(enc_hook=write_exact_float, decimal_format="number").encode
"""Encodes a ``Decimal`` as a number: the inverse of ``decode_decimals``."""


def _number_fault(data: bytes, number: Callable[[str], Any]) -> str | None:
    """Return the path of the first number that is out of range, and the limit; ``msgspec`` reports neither."""

    def checked(convert: Callable[[str], Any]) -> Callable[[str], Any]:
        def check(text: str) -> Any:
            try:
                return convert(text)
            except ValueError as error:
                return error

        return check

    try:
        document = json.loads(bytes(data), parse_float=checked(number), parse_int=checked(_check_integer))
        return next(_errors(document, ""), None)
    except ValueError, RecursionError:
        return None


def _check_integer(text: str) -> None:
    if len(text) > DIGITS_MAX:
        to_decimal(text)


def _errors(value: Any, path: str) -> Iterator[str]:
    if isinstance(value, ValueError):
        yield f"{path or '/'}: {value}"
    elif isinstance(value, dict | list):
        for name, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _errors(item, f"{path}/{name}")
