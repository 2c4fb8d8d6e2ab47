"""Parses values in the server's text form: those of query results, and defaults."""

import re
from collections.abc import Callable
from typing import Any, Final

from ottla.connect.connectors.debezium.temporal_types import DAY_MICROSECONDS, days_since_epoch
from ottla.connect.connectors.debezium.value_types import with_scale
from ottla.connect.connectors.mysql.ddl.model import BINARIES, GEOMETRIES, INTEGER_BYTES, ColumnDefinition

ZERO_DATE: Final = "zero date"
"""Stands for a date that is not in the calendar, such as 0000-00-00 or 2020-02-00."""
_DATE: Final = re.compile(rb"(\d{4})\D?(\d\d?)\D?(\d\d?)(?:[ T](.+))?")


def valid_days(year: int, month: int, day: int) -> int | str:
    """Return the days since 1970, or ``ZERO_DATE``."""
    try:
        return days_since_epoch(year, month, day)
    except ValueError:
        return ZERO_DATE


def valid_micros(year: int, month: int, day: int, micros: int) -> int | str:
    days = valid_days(year, month, day)
    return days if isinstance(days, str) else days * DAY_MICROSECONDS + micros


def text_parser(column: ColumnDefinition) -> Callable[[bytes], Any]:
    """Return the parser for a column in a result. It gives the forms that ``column_types`` describes."""
    if column.type == "decimal" and "ZEROFILL" in column.declared_type:
        return lambda text: with_scale(text.decode(), column.scale or 0)
    return _PARSERS.get(column.type, bytes.decode)


def default_value(column: ColumnDefinition) -> Any:
    """Return the default that a column has; None for a zero date and the current time. Raises ``ValueError``."""
    assert column.default is not None
    if column.default_kind == "now":
        return None
    text, number = column.default.encode(), {"true": "1", "false": "0"}.get(column.default, column.default)
    if digit_bits := {"hex": 4, "bits": 1}.get(column.default_kind):
        value = int(column.default or "0", 1 << digit_bits)
        text, number = value.to_bytes((len(text) * digit_bits + 7) // 8), str(value)
    if column.type in (*INTEGER_BYTES, "bit", "decimal"):
        rounded = with_scale(number, column.scale or 0)
        return rounded if column.type == "decimal" else int(rounded)
    parsed = text_parser(column)(text.ljust(column.length or 0, b"\0") if column.type == "binary" else text)
    return None if parsed is ZERO_DATE else parsed


def _time(text: bytes) -> int:
    clock, _, fraction = text.lstrip(b"-").partition(b".")
    hours, minutes, seconds, *_ = *map(int, clock.split(b":")), 0, 0
    micros = (hours * 3600 + minutes * 60 + seconds) * 10**6 + int(fraction[:6].ljust(6, b"0"))
    return -micros if text.startswith(b"-") else micros


def _datetime(text: bytes) -> int | str:
    if text == b"0":
        return ZERO_DATE
    if (match := _DATE.fullmatch(text)) is None:
        raise ValueError(f"{text.decode()!r} is not a date")
    return valid_micros(int(match[1]), int(match[2]), int(match[3]), _time(match[4]) if match[4] else 0)


def _date(text: bytes) -> int | str:
    micros = _datetime(text)
    return micros if isinstance(micros, str) else micros // DAY_MICROSECONDS


_PARSERS: Final[dict[str, Callable[[bytes], Any]]] = {
    **dict.fromkeys((*INTEGER_BYTES, "year"), int),
    **dict.fromkeys(("float", "double"), float),
    **dict.fromkeys((*BINARIES, *GEOMETRIES, "vector"), bytes),
    **dict.fromkeys(("datetime", "timestamp"), _datetime),
    "bit": int.from_bytes,
    "date": _date,
    "time": _time,
}
