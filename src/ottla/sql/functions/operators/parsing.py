"""Values from the strings of statements and of CAST. Each function raises ``ValueError`` for other text."""

import math
import re
from base64 import b64decode
from collections.abc import Callable, Mapping
from datetime import datetime
from decimal import Decimal
from functools import partial
from typing import Any, Final

from ottla.formats.types.model import Kind
from ottla.formats.types.temporal import epoch_milliseconds
from ottla.formats.values.iso_time import parse_iso_time
from ottla.sql.functions.operators.arithmetic import narrow
from ottla.sql.types import UNIT_MS

_INTEGER: Final = re.compile(r"([-+]?)0*([1-9]\d{0,18}|0)")
_ANY_INTEGER: Final = re.compile(r"[-+]?\d+")
_NUMBER: Final = re.compile(r"[-+]?(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:[eE][-+]?[0-9]{1,9})?")
_PARTIAL_DATE: Final = re.compile(r"([0-9]{4})(-[0-9]{2})?(-[0-9]{2})?(?:T(.*))?")
_END_OF_DAY: Final = re.compile(r"(?P<date>[-0-9]{10})[T ]24(?::00(?::00(?:\.0+)?)?)?(?P<offset>Z|[-+][0-9:]+|)")
"""Hour 24 is midnight of the next day."""
_COMPACT_DATE_LENGTH: Final = len("20260131")


class OutOfRange(ValueError, OverflowError):
    """A text is a number, but its type cannot hold it. A pull query with aggregates fails on an ``OverflowError``."""


def parse_boolean(text: str) -> bool:
    """Read ``true``, ``yes``, ``false`` or ``no``, or the start of one, in any case."""
    if word := text.strip().lower():
        if is_true(word):
            return True
        if "false".startswith(word) or "no".startswith(word):
            return False
    raise _invalid(text, "BOOLEAN", "true")


def is_true(text: str) -> bool:
    """Return True for the start of ``true`` or ``yes``. To CAST, any other text is false."""
    word = text.strip().lower()
    return bool(word) and ("true".startswith(word) or "yes".startswith(word))


def parse_integer(bits: int, text: str) -> int:
    match = _INTEGER.fullmatch(text.strip())
    if match is not None and narrow(value := int(match[1] + match[2]), bits) == value:
        return value
    if _ANY_INTEGER.fullmatch(text.strip()):
        raise OutOfRange(f"{text[:100]!r} is out of range for {'INTEGER' if bits == 32 else 'BIGINT'}")
    raise _invalid(text, f"{bits}-bit integer", "42")


def parse_decimal(text: str) -> Decimal:
    if not _NUMBER.fullmatch(number := text.strip()):
        raise _invalid(text, "number", "1.5")
    return Decimal(number)


def parse_double(text: str) -> float:
    """Read a finite number, which may end in one of Java's suffixes."""
    number = text.strip()
    number = number[:-1] if number.endswith(("d", "D", "f", "F")) else number
    if not _NUMBER.fullmatch(number):
        raise _invalid(text, "DOUBLE", "1.5")
    if math.isinf(value := float(number)):
        raise OutOfRange(f"{text[:100]!r} is out of range for DOUBLE")
    return value


def parse_timestamp(text: str) -> int:
    """Read ISO 8601, of which any end may be missing (``2026``, ``2026-01-31T12``), or epoch milliseconds."""
    complete = text.strip()
    try:
        if match := _PARTIAL_DATE.fullmatch(complete):
            complete = f"{match[1]}{match[2] or '-01'}{match[3] or '-01'}T{match[4] or '00'}"
        elif _INTEGER.fullmatch(complete) and not (len(complete) == _COMPACT_DATE_LENGTH and complete.isdigit()):
            return parse_integer(64, complete)
        if match := _END_OF_DAY.fullmatch(complete):
            start_of_day = datetime.fromisoformat(f"{match['date']}T00:00{match['offset']}")
            return epoch_milliseconds(start_of_day) + UNIT_MS["DAY"]
        return epoch_milliseconds(datetime.fromisoformat(complete))
    except ValueError, OverflowError:
        raise _invalid(text, "timestamp", "2026-01-31T12:00:00") from None


def parse_date(text: str) -> int:
    """Read a date, whose day or whose month and day may be missing."""
    match = _PARTIAL_DATE.fullmatch(text.strip())
    try:
        if match and match[4] is None:
            return parse_timestamp(text) // UNIT_MS["DAY"]
    except ValueError:
        pass
    raise _invalid(text, "date", "2026-01-31")


def parse_time(text: str) -> int:
    try:
        clock = parse_iso_time(text.strip())
    except ValueError:
        clock = None
    if clock is None or clock.tzinfo is not None or ":" not in text:
        raise _invalid(text, "time", "12:00:00")
    return ((clock.hour * 60 + clock.minute) * 60 + clock.second) * 1000 + clock.microsecond // 1000


def parse_bytes(text: str) -> bytes:
    try:
        return b64decode(text, validate=True)
    except ValueError:
        raise _invalid(text, "base64 string", "aGk=") from None


def _invalid(text: str, wanted: str, example: str) -> ValueError:
    return ValueError(f"{text[:100]!r} is not a valid {wanted}; expected a value such as {example}")


PARSERS: Final[Mapping[Kind, Callable[[str], Any]]] = {
    "boolean": is_true,
    "int32": partial(parse_integer, 32),
    "int64": partial(parse_integer, 64),
    "float64": parse_double,
    "bytes": parse_bytes,
    "date": parse_date,
    "time": parse_time,
    "timestamp": parse_timestamp,
}
"""CAST from STRING, by the kind of its result."""
