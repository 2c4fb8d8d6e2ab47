"""Recognizes text that DuckDB reads from a file as dates, times or UUIDs, and that sorts differently as text.

Such a field stays text. Its type only records the conversion, for a warning. See docs/design/sql.md#dates-as-text.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from typing import Final, NamedTuple

from msgspec.structs import replace

from ottla.analytics.decoding.columns import STRING
from ottla.analytics.field_names import RESERVED, sql_names
from ottla.formats.types.model import DataType

_CONVERSION: Final = "conversion"
_CHECKED_TEXTS: Final = 1000
_DAYS: Final = ("%Y-%m-%d", "%d-%m-%Y", "%m-%d-%Y", "%y-%m-%d", "%d-%m-%y", "%m-%d-%y")
_TIMES: Final = ("%H:%M:%S", "%H:%M:%S.%f", "%H:%M")
_FORMATS: Final = (*_TIMES, *_DAYS, *(f"{day} {time}" for day in _DAYS for time in (*_TIMES[:2], "%I:%M:%S %p")))
"""In the order in which DuckDB prefers them."""
_TEMPORAL: Final = re.compile(r"\d{1,4}[-:]\d[-:.\d APM]*")
_SINGLE_DIGIT: Final = re.compile(r"(?<![\d.])\d(?!\d)")
_UUID: Final = re.compile(r"[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}", re.IGNORECASE)


class UnsortedText(NamedTuple):
    """A column or a nested field, by its name in SQL, and the expression that converts it, with ``{}`` for it."""

    name: str
    conversion: str


def text_type(texts: Sequence[str]) -> DataType:
    """Return the type of a field of text, with its conversion if the first texts need one to be sorted."""
    conversion = _conversion(texts[:_CHECKED_TEXTS])
    return STRING if conversion is None else replace(STRING, parameters=((_CONVERSION, conversion),))


def unsorted_texts(value_type: DataType) -> list[UnsortedText]:
    """Return the fields of a topic's values that have a conversion."""
    found: list[UnsortedText] = []

    def record(text: UnsortedText, column: DataType) -> DataType:
        found.append(text)
        return column

    _rewrite(value_type, record)
    return found


def with_type_for(value_type: DataType, wanted: UnsortedText, other: DataType) -> DataType:
    """Return the type of values with another type for one of ``unsorted_texts``."""
    return _rewrite(value_type, lambda text, column: other if text == wanted else column)


def _rewrite(
    column: DataType, change: Callable[[UnsortedText, DataType], DataType], name: str | None = None
) -> DataType:
    if conversion := dict(column.parameters).get(_CONVERSION):
        return change(UnsortedText(name or "_value", conversion), column)
    if not column.is_container:
        return column
    names = sql_names([field.name for field in column.fields], RESERVED if name is None else ())
    fields = tuple(
        replace(field, type=_rewrite(field.type, change, own)) for field, own in zip(column.fields, names, strict=True)
    )
    return replace(column, fields=fields, items=column.items and _rewrite(column.items, change, name))


def _conversion(texts: Sequence[str]) -> str | None:
    if all(map(_UUID.fullmatch, texts)):
        joined = "".join(texts)
        return None if joined in (joined.lower(), joined.upper()) else "{}::UUID"
    if not all(map(_TEMPORAL.fullmatch, texts)):
        return None
    notation = next(_formats_of(texts), None)
    if notation is None:
        return None
    begins_with_largest_unit = notation.startswith(("%Y", "%y", "%H")) and "%p" not in notation
    if begins_with_largest_unit and not any(map(_SINGLE_DIGIT.search, texts)):
        return None
    return "{}::TIME" if notation in _TIMES else f"strptime({{}}, '{notation}')"


def _formats_of(texts: Sequence[str]) -> Iterator[str]:
    distinct = set(texts)
    for notation in _FORMATS:
        try:
            for text in distinct:
                datetime.strptime(text, notation)  # noqa: DTZ007 - only the notation matters
        except ValueError:
            continue
        yield notation
