"""Infers the type of a column from all of its cells. A cell with two readings is an error, and never a guess."""

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import date, datetime, time
from typing import Any, Final

from ottla.formats.csv.cells import NULLS
from ottla.formats.csv.dates import DateReader, is_date
from ottla.formats.csv.numbers import NumberReader, is_number
from ottla.formats.csv.options import Caller, CsvFormat

_BOOLEANS: Final = {"true": True, "false": False}
_CODE: Final = re.compile(r"0\d|\+\d{7}")
"""Postal codes and phone numbers would lose their first character as numbers."""
_NANOSECONDS: Final = re.compile(r"[.,]\d{6}0*[1-9]")


class UnreadableCell(ValueError):
    """A cell has the form of its column's type, but is ambiguous or invalid. The text completes "the cell ..."."""

    def __init__(self, index: int, reason: str) -> None:
        super().__init__(reason)
        self.index = index


def is_missing(cell: str) -> bool:
    """Return True if a cell is null in a column that is not text."""
    text = cell.strip().lower()
    return not text or text in NULLS


def infer_values(cells: Sequence[str], options: CsvFormat, delimiter: str, caller: Caller) -> list[Any] | None:
    """Return the values of a column's cells, none of which is missing; None if the column is text.

    They are all of one class: ``bool``, ``Decimal``, ``date`` or ``datetime``. Raises ``UnreadableCell``.
    """
    texts = [cell.strip() for cell in cells]
    if all(text.lower() in _BOOLEANS for text in texts):
        return [_BOOLEANS[text.lower()] for text in texts]
    if all(map(is_number, texts)):
        if any(map(_CODE.match, texts)):
            return None
        numbers = NumberReader(options.decimal_mark, point_is_usual=delimiter != ";", option=caller.decimal_mark)
        return _parsed(numbers.number, texts)
    if all(map(is_date, texts)):
        dates = DateReader(options.date_order, option=caller.date_order)
        moments = _parsed(dates.timestamp, texts)
        return None if any(map(_NANOSECONDS.search, texts)) else _dates_or_timestamps(moments)
    return None


def stray_text(cells: Sequence[str]) -> str | None:
    """Return the first cell that is not a number or date, if most are.

    A total, a unit or a spreadsheet's error turns a column into text, which sorts 9 after 10.
    """
    others = [cell for cell in cells if not is_number(cell.strip()) and not is_date(cell.strip())]
    return others[0] if 0 < 2 * len(others) <= len(cells) else None


def _parsed(parse: Callable[[str], Any], texts: Sequence[str]) -> list[Any]:
    """Parse all texts. Those that fail get a second try, because a later one may have settled the notation."""
    values: list[Any] = [None] * len(texts)
    for index, text in enumerate(texts):
        with suppress(ValueError):
            values[index] = parse(text)
    for index, text in enumerate(texts):
        if values[index] is None:
            try:
                values[index] = parse(text)
            except ValueError as error:
                raise UnreadableCell(index, str(error)) from None
    return values


def _dates_or_timestamps(moments: list[datetime]) -> list[date] | list[datetime]:
    has_offset = [moment.tzinfo is not None for moment in moments]
    if all(has_offset):
        return moments
    if any(has_offset):
        raise UnreadableCell(has_offset.index(False), "has no UTC offset, unlike other cells of the column")
    if all(moment.time() == time() for moment in moments):
        return [moment.date() for moment in moments]
    return moments
