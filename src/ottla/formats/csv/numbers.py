"""Numbers as people and spreadsheets write them: 1234.5, 1,234.5, 1.234,5, 1 234,5, 1'234.5."""

import re
from decimal import Decimal
from typing import Final

from ottla.formats.values.decimals import to_decimal

_NUMBER: Final = {
    mark: re.compile(
        rf"(?P<sign>[+-]?)"
        rf"(?P<integer>\d*|[1-9]\d{{0,2}}(?P<group>[{other} '’\xa0\u202f])(?:\d{{2,3}}(?P=group))*\d{{3}})"
        rf"(?:[{mark}](?P<fraction>\d*))?(?P<exponent>[eE][+-]?\d+)?",
        re.ASCII,
    )
    for mark, other in (".,", ",.")
}


class NumberReader:
    """Reads the numbers of one file, which has one decimal mark: the given one, or that of its first number that can
    be read in only one way."""

    def __init__(self, mark: str | None, *, point_is_usual: bool, option: str) -> None:
        """With ``point_is_usual``, 1.234 alone is not taken for 1234, except where an integer is expected. Errors
        recommend ``option``."""
        self._option = option
        self._mark = mark
        self._point_is_usual = point_is_usual

    def number(self, text: str, *, is_integer: bool = False) -> Decimal:
        """Return a number. Raises ``ValueError``."""
        text = text.replace("\N{MINUS SIGN}", "-")
        readings = {mark: number for mark in _NUMBER if (number := _read(text, mark)) is not None}
        if not readings:
            raise ValueError("is not a valid number")
        if self._mark is None:
            if len(set(readings.values())) < len(readings):
                return readings["."]
            if len(readings) > 1 and (is_integer or "," in text or not self._point_is_usual):
                raise ValueError(f"is ambiguous: pass {self._option} . or {self._option} ,")
            self._mark = next(iter(readings))
        if self._mark not in readings:
            raise ValueError(f"is not a valid number with the decimal mark {self._mark!r} (see {self._option})")
        return readings[self._mark]

    def integer(self, text: str) -> int:
        """Return an integer. Raises ``ValueError``."""
        number = self.number(text, is_integer=True)
        if number != int(number):
            raise ValueError("is not an integer")
        if int(number.as_tuple().exponent) > 0:
            raise ValueError("may have lost digits, as when a spreadsheet abbreviates an id: write it in full")
        return int(number)


def is_number(text: str) -> bool:
    """Return True if a text is a number with either decimal mark."""
    try:
        return any(_read(text.replace("\N{MINUS SIGN}", "-"), mark) is not None for mark in _NUMBER)
    except ValueError:
        return False


def _read(text: str, mark: str) -> Decimal | None:
    match = _NUMBER[mark].fullmatch(text)
    if match is None or not (match["integer"] or match["fraction"]):
        return None
    integer = match["integer"].replace(match["group"] or " ", "")
    try:
        return to_decimal(f"{match['sign']}{integer}.{match['fraction'] or ''}{match['exponent'] or ''}")
    except ValueError as error:
        raise ValueError(f"is out of range: {error}") from None
