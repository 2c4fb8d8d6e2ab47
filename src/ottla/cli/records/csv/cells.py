"""Converts a cell of CSV by the type of its field, to the value that JSON input would have there."""

import re
from collections.abc import Callable, Mapping
from datetime import UTC
from typing import Any, Final

import msgspec

from ottla.cli.records.csv.dates import DateReader, read_time
from ottla.cli.records.csv.numbers import NumberReader
from ottla.cli.records.csv.options import CsvOptions
from ottla.formats.values.decimals import abbreviated, decimal_text
from ottla.formats.values.field_types import FieldType, Kind
from ottla.formats.values.json_numbers import decode_decimals

OMITTED: Final = msgspec.UNSET
_BOOLEANS: Final = dict.fromkeys(("true", "t", "yes", "y", "on", "1"), True) | dict.fromkeys(
    ("false", "f", "no", "n", "off", "0"), False
)
_NULLS: Final = frozenset(("null", "none", "na", "n/a", "#n/a", "\\n"))
"""How databases, R and spreadsheets export a missing value. In a field of text they are text."""
_NOT_FINITE: Final = ("NaN", "Infinity", "-Infinity")
_EPOCH: Final = re.compile(r"-?[0-9]{12,19}")
"""A shorter number is more likely seconds, or a spreadsheet's serial date, than milliseconds."""


class CellReader:
    """Converts the cells of one file."""

    def __init__(self, options: CsvOptions, delimiter: str) -> None:
        # Where the comma is the decimal mark, spreadsheets separate cells with semicolons.
        self._numbers = NumberReader(options.decimal_mark, point_is_usual=delimiter != ";")
        self._dates = DateReader(options.date_order)
        self._readers: Mapping[Kind, Callable[[str], Any]] = {
            "boolean": _boolean,
            "integer": self._numbers.integer,
            "number": lambda text: text if text in _NOT_FINITE else self._numbers.number(text),
            "number-as-string": lambda text: decimal_text(self._numbers.number(text)),
            "date": lambda text: self._dates.date(text).isoformat(),
            "time": _time,
            "timestamp": self._timestamp,
            "local-timestamp": self._local_timestamp,
            "epoch": _epoch,
            "array": _json,
            "object": _json,
        }

    def value(self, cell: str, field: FieldType) -> Any:
        """Return a cell's value, or ``OMITTED``. Raises ``ValueError`` that quotes the cell."""
        kinds = field.kinds
        if "string" in kinds or "any" in kinds:
            return None if not cell and "null" in kinds else cell
        text = cell.strip()
        if (symbol := _symbol(text, field.symbols)) is not None:
            return symbol
        if not text or text.lower() in _NULLS:
            if "null" in kinds:
                return None
            if field.optional and not text:
                return OMITTED
            raise ValueError(
                f"{'the cell is empty' if not text else f'{text!r} means null'}, but the field needs a value"
            )
        reasons = [f"is not one of {', '.join(field.symbols)}"] if field.symbols else []
        for kind in kinds:
            try:
                if kind in self._readers:
                    return self._readers[kind](text)
            except ValueError as error:
                reasons.append(str(error))
        raise ValueError(f"{abbreviated(text)!r} {reasons[0] if reasons else 'is not empty'}")

    def _timestamp(self, text: str) -> str:
        moment = self._dates.timestamp(text)
        return (moment if moment.tzinfo else moment.replace(tzinfo=UTC)).isoformat()

    def _local_timestamp(self, text: str) -> str:
        moment = self._dates.timestamp(text)
        if moment.tzinfo:
            raise ValueError("has a UTC offset, but the field is a local timestamp")
        return moment.isoformat()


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
