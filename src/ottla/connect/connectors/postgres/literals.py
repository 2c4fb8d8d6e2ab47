"""Parsers for PostgreSQL's output, under the session settings of ``connection``. They raise ``ValueError``."""

import re
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Final, NamedTuple

from ottla.connect.connectors.debezium.temporal_types import (
    DAY_MICROSECONDS,
    INFINITE_DAYS,
    days_since_epoch,
    iso_time,
    iso_timestamp,
)
from ottla.formats.types.debezium import INFINITE_MICROSECONDS

_EPOCH: Final = datetime(1970, 1, 1)  # noqa: DTZ001 - timestamps without a time zone are counted from it
_EPOCH_DAY: Final = _EPOCH.toordinal()
_MICROSECOND: Final = timedelta(microseconds=1)
_MONTH_SECONDS: Final = 2_629_800
"""A twelfth of 365.25 days."""

_DATE_TIME: Final = re.compile(r"(\d+)-(\d\d)-(\d\d)(?: ([\d:.]+))?(?:\+00)?( BC)?")
_ZONED_TIME: Final = re.compile(r"([\d:.]+)([+-])([\d:]+)")
_INTERVAL: Final = re.compile(
    r"P(?:(-?\d+)Y)?(?:(-?\d+)M)?(?:(-?\d+)D)?(?:T(?:(-?\d+)H)?(?:(-?\d+)M)?(?:(-?[\d.]+)S)?)?"
)
_QUOTED: Final = r'"([^"\\]*(?:\\.[^"\\]*)*)"'
_ELEMENT: Final = re.compile(rf"{_QUOTED}|([^,]+)", re.DOTALL)
_HSTORE_PAIR: Final = re.compile(rf"{_QUOTED}=>(?:{_QUOTED}|NULL)", re.DOTALL)
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)
_NOT_UTF8: Final = "\0"
"""Stands for a value, because no text of PostgreSQL has this character."""
_COPY_ESCAPES: Final = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "\\": "\\"}


class Interval(NamedTuple):
    years: int
    months: int
    days: int
    hours: int
    minutes: int
    seconds: Decimal

    def microseconds(self) -> int:
        whole = (12 * self.years + self.months) * _MONTH_SECONDS + self.days * 86_400 + self.hours * 3600
        micros = (whole + self.minutes * 60) * 1_000_000 + int(self.seconds * 1_000_000)
        if micros.bit_length() > 63:
            raise ValueError("the interval does not fit into 64 bits: set interval.handling.mode to string")
        return micros

    def iso(self) -> str:
        return "P{}Y{}M{}DT{}H{}M{:f}S".format(*self)


def copy_row(line: bytes) -> list[str | None]:
    """Split a row of COPY's text format."""
    try:
        text = line[:-1].decode()
    except UnicodeDecodeError:
        return [_copy_value(decode_text(value)) for value in line[:-1].split(b"\t")]
    if "\\" not in text:
        return text.split("\t")  # type: ignore[return-value]
    return [_copy_value(value) if "\\" in value else value for value in text.split("\t")]


def decode_text(data: bytes) -> str:
    """Decode a value. In an SQL_ASCII database it may not be UTF-8: ``require_utf8`` then refuses the result."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return _NOT_UTF8 + data.decode(errors="replace")


def require_utf8(text: str) -> str:
    if text.startswith(_NOT_UTF8):
        raise ValueError("the text is not valid UTF-8, and the database's encoding is SQL_ASCII")
    return text


def parse_date(text: str) -> int:
    """Return days since 1970."""
    try:
        return date.fromisoformat(text).toordinal() - _EPOCH_DAY
    except ValueError:
        return INFINITE_DAYS.get(text) or _any_timestamp(text) // DAY_MICROSECONDS


def parse_time(text: str) -> int:
    """Return microseconds since midnight. Minutes and seconds are optional, as in a time zone."""
    clock, _, fraction = text.partition(".")
    hours, minutes, seconds, *_ = *map(int, clock.split(":")), 0, 0
    return (hours * 3600 + minutes * 60 + seconds) * 1_000_000 + int(fraction.ljust(6, "0"))


def parse_timestamp(text: str) -> int:
    """Return microseconds since 1970."""
    try:
        return (datetime.fromisoformat(text) - _EPOCH) // _MICROSECOND
    except ValueError:
        return INFINITE_MICROSECONDS.get(text) or _any_timestamp(text)


def zoned_timestamp(text: str, digits: int) -> str:
    """Return a `timestamptz` in ISO 8601, with ``digits`` fractional digits."""
    if text[4:5] == "-" and text.endswith("+00"):
        return (
            f"{text[:10]}T{text[11:19]}.{text[20:-3].ljust(digits, '0')}Z" if digits else f"{text[:10]}T{text[11:19]}Z"
        )
    return text if text in INFINITE_MICROSECONDS else iso_timestamp(_any_timestamp(text), digits)


def zoned_time(text: str) -> str:
    """Return a `timetz` in UTC."""
    clock, sign, zone = _parts(_ZONED_TIME, text)
    if not (offset := parse_time(zone)):
        return f"{clock}Z"  # It may be 24:00.
    return iso_time((parse_time(clock) + (offset if sign == "-" else -offset)) % DAY_MICROSECONDS) + "Z"


def offset_time(text: str) -> str:
    """Return a `timetz` in ISO 8601, with its own offset."""
    clock, sign, zone = _parts(_ZONED_TIME, text)
    if not parse_time(zone):
        return f"{clock}Z"
    return f"{clock}{sign}{zone}" if ":" in zone else f"{clock}{sign}{zone}:00"


def parse_interval(text: str) -> Interval:
    years, months, days, hours, minutes, seconds = (part or "0" for part in _parts(_INTERVAL, text))
    return Interval(int(years), int(months), int(days), int(hours), int(minutes), Decimal(seconds))


def parse_money(text: str, digits: int) -> Decimal:
    """Return an amount in the C locale's notation, given the ``digits`` that the server's locale has."""
    return Decimal(re.sub(r"[$,.]", "", text)).scaleb(-digits)


def parse_bytea(text: str) -> bytes:
    return bytes.fromhex(text[2:])


def parse_bits(text: str) -> bytes:
    """Return a bit string as a number, in little-endian order."""
    number = int(text or "0", 2)
    return number.to_bytes((number.bit_length() + 7) // 8, "little")


def parse_array(text: str) -> list[str | None]:
    """Return the elements of a one-dimensional array, without its bounds."""
    body = text[text.index("{") + 1 : -1]
    if body.startswith("{"):
        raise ValueError("an array field has only one dimension")
    return [None if bare == "NULL" else bare or _ESCAPE.sub(r"\1", quoted) for quoted, bare in _ELEMENT.findall(body)]


def parse_hstore(text: str) -> dict[str, str | None]:
    pairs = (pair.groups() for pair in _HSTORE_PAIR.finditer(text))
    return {_ESCAPE.sub(r"\1", key): value and _ESCAPE.sub(r"\1", value) for key, value in pairs}


def _copy_value(value: str) -> str | None:
    if value == "\\N":
        return None
    return _ESCAPE.sub(lambda escape: _COPY_ESCAPES[escape[1]], value)


def _any_timestamp(text: str) -> int:
    """Parse a date or a timestamp that Python's types cannot hold."""
    year, month, day, clock, before_christ = _parts(_DATE_TIME, text)
    days = days_since_epoch(1 - int(year) if before_christ else int(year), int(month), int(day))
    return days * DAY_MICROSECONDS + parse_time(clock or "0")


def _parts(pattern: re.Pattern[str], text: str) -> tuple[str, ...]:
    if (match := pattern.fullmatch(text)) is None:
        raise ValueError(f"{text!r} cannot be represented")
    return match.groups()
