"""Converts a cell of CSV by the type of its field, to the value that JSON input would have there."""

import re
from collections.abc import Iterator
from datetime import UTC, tzinfo
from functools import partial
from typing import Any, Final

import msgspec

from ottla.formats.csv.dates import DateReader, read_time
from ottla.formats.csv.numbers import NumberReader
from ottla.formats.csv.options import Caller, CsvFormat
from ottla.formats.types.conversion import Convert
from ottla.formats.types.model import INTEGER_BITS, DataType, Field
from ottla.formats.values.decimals import abbreviated, decimal_text
from ottla.formats.values.json_numbers import decode_decimals

OMITTED: Final = msgspec.UNSET
_BOOLEANS: Final = dict.fromkeys(("true", "t", "yes", "y", "on", "1"), True) | dict.fromkeys(
    ("false", "f", "no", "n", "off", "0"), False
)
NULLS: Final = frozenset(("null", "none", "na", "n/a", "#n/a", "\\n"))
"""How databases, R and spreadsheets export a missing value. In a field of text they are text."""
_NOT_FINITE: Final = ("NaN", "Infinity", "-Infinity")
_EPOCH: Final = re.compile(r"-?[0-9]{12,19}")
"""A shorter number is more likely seconds, or a spreadsheet's serial date, than milliseconds."""


class CellReader:
    """Converts the cells of one file."""

    def __init__(self, options: CsvFormat, delimiter: str, caller: Caller, zone: tzinfo = UTC) -> None:
        """``zone`` is that of timestamps without an offset."""
        self._zone = zone
        # Where the comma is the decimal mark, spreadsheets separate cells with semicolons.
        self._numbers = NumberReader(options.decimal_mark, point_is_usual=delimiter != ";", option=caller.decimal_mark)
        self._dates = DateReader(options.date_order, option=caller.date_order)

    def converter(self, field: Field) -> Convert:
        """Return the function that makes a field's value of a cell, or ``OMITTED``. That function raises ``ValueError``
        that quotes the cell."""
        branches = field.type.branches or [field.type]
        if any(branch.kind in ("string", "bytes", "any") for branch in branches):
            return (lambda cell: cell or None) if field.type.optional else str
        symbols = tuple(symbol for branch in branches for symbol in branch.symbols)
        return partial(_value, field, symbols, [parse for branch in branches for parse in self._parsers(branch)])

    def _parsers(self, data_type: DataType) -> Iterator[Convert]:
        match data_type.kind:
            case "boolean":
                yield _boolean
            case kind if kind in INTEGER_BITS:
                yield self._numbers.integer
            case "decimal" if data_type.textual:
                yield lambda text: decimal_text(self._numbers.number(text))
            case "decimal" | "float32" | "float64":
                yield lambda text: text if text in _NOT_FINITE else self._numbers.number(text)
            case "date":
                yield lambda text: self._dates.date(text).isoformat()
            case "time":
                yield _time
            case "timestamp":
                yield self._local_timestamp if data_type.local else self._timestamp
                if data_type.unit != "ns":  # Only Avro's timestamps are integers.
                    yield _epoch
            case "array" | "map" | "struct":
                yield _json

    def _timestamp(self, text: str) -> str:
        moment = self._dates.timestamp(text)
        return (moment if moment.tzinfo else moment.replace(tzinfo=self._zone)).isoformat()

    def _local_timestamp(self, text: str) -> str:
        moment = self._dates.timestamp(text)
        if moment.tzinfo:
            raise ValueError("has a UTC offset, but the field is a local timestamp")
        return moment.isoformat()


def _value(field: Field, symbols: tuple[str, ...], parsers: list[Convert], cell: str) -> Any:
    text = cell.strip()
    if (symbol := _symbol(text, symbols)) is not None:
        return symbol
    if not text or text.lower() in NULLS:
        if field.type.optional:
            return None
        if field.omissible and not text:
            return OMITTED
        raise ValueError(f"{'the cell is empty' if not text else f'{text!r} means null'}, but the field needs a value")
    reasons = [f"is not one of {', '.join(symbols)}"] if symbols else []
    for parse in parsers:
        try:
            return parse(text)
        except ValueError as error:
            reasons.append(str(error))
    raise ValueError(f"{abbreviated(text)!r} {reasons[0] if reasons else 'is not empty'}")


def _symbol(text: str, symbols: tuple[str, ...]) -> str | None:
    if text in symbols:
        return text
    matches = [symbol for symbol in symbols if symbol.casefold() == text.casefold()]
    return matches[0] if len(matches) == 1 else None


def _boolean(text: str) -> bool:
    if text.lower() not in _BOOLEANS:
        raise ValueError("is not a valid boolean: true or false, yes or no, 1 or 0")
    return _BOOLEANS[text.lower()]


def _time(text: str) -> str:
    moment = read_time(text)
    if moment.tzinfo:
        raise ValueError("has a UTC offset, but the field is a time of day")
    return moment.isoformat()


def _epoch(text: str) -> int:
    if not _EPOCH.fullmatch(text):
        raise ValueError("is not a valid timestamp")
    return int(text)


def _json(text: str) -> Any:
    try:
        return decode_decimals(text.encode())
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(f"is not valid JSON, which a nested field needs: {error}") from None
