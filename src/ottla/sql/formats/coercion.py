"""Makes the values of columns of what a format has decoded, as leniently as ksqlDB does.

Field names match in their own case first, then in any. Numbers may be strings, and anything may be read as a string.
A number that is out of its column's range is an error, where Java would wrap it. In an integer column it loses its
fraction, as in Java, and ``on_fraction`` is told; without one that is an error too. A decimal is never rounded.
It is also told if a key loses digits in a time or a double, because different keys then become one.
"""

import re
from base64 import b64decode
from collections.abc import Callable, Mapping, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from functools import partial
from math import isinf
from typing import Any, Final

from msgspec import Struct

from ottla.formats.java.numbers import double_text
from ottla.formats.types.conversion import Convert, each_item, expect, from_entries, nullable
from ottla.formats.types.debezium import INFINITE_TIMESTAMP
from ottla.formats.types.model import INTEGER_BITS, DataType, Kind
from ottla.formats.types.temporal import day_milliseconds, epoch_days, epoch_milliseconds
from ottla.formats.values.decimals import abbreviated, decimal_text, from_unscaled, to_decimal, to_unscaled
from ottla.formats.values.iso_time import parse_iso_time
from ottla.formats.values.json_numbers import encode_decimals
from ottla.sql.formats.layout import OnFraction
from ottla.sql.plan.relation import Column
from ottla.sql.types import BIGINT, INTEGER, UNIT_MS

FAILURES: Final = (ValueError, TypeError, ArithmeticError, RecursionError)
"""What a conversion raises for a value that does not fit."""
TAG: Final = "TYPE"
"""The column that takes a ``Branch.tag``, in upper case."""
_INTEGER: Final = re.compile(r"\s*[-+]?[0-9]+\s*")
_NUMBER: Final = re.compile(r"\s*[-+]?[0-9]+(?:\.[0-9]*)?\s*")
_SECONDS_FRACTION: Final = re.compile(r"[.,]([0-9]+)")
_DOUBLE: Final = re.compile(
    r"\s*([-+]?(?:NaN|Infinity|(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][-+]?[0-9]+)?))[dDfF]?\s*"
)


class Branch(Struct, frozen=True):
    """The value of a union. A struct column takes it in the field with one of ``names``, any other column as it is."""

    names: tuple[str, ...]
    value: Any
    tag: str | None = None
    """What a ``STRING`` column with the name ``TAG`` takes, beside the columns that take the value or its fields."""


class Microseconds(Struct, frozen=True):
    """A time or a timestamp, which a ``BIGINT`` column takes unchanged."""

    count: int


def coercer(data_type: DataType, on_fraction: OnFraction | None, *, is_key: bool = False) -> Convert:
    """Return the function that makes a type's value of a decoded one, or of None. It raises one of ``FAILURES``."""
    if data_type.kind == "struct":
        return nullable(_struct(data_type, on_fraction, is_key=is_key))
    convert = _converter(data_type, on_fraction)
    if is_key and on_fraction is not None and data_type.kind in ("time", "timestamp", "float64"):
        convert = _reporting_rounded_keys(convert, data_type, on_fraction)
    return lambda value: None if value is None else convert(value.value if type(value) is Branch else value)


def row_coercer(
    columns: Sequence[Column], on_fraction: OnFraction | None, decode: Convert | None = None
) -> Callable[[Any], list[Any]]:
    """Return the function that makes a row of a record's fields, after ``decode`` of those that are columns."""
    fields = [(column.name, column.type) for column in columns]
    return _fields(fields, "column", decode, on_fraction, is_key=all(column.role == "key" for column in columns))


def column_coercer(column: Column, on_fraction: OnFraction | None) -> Convert:
    """Return ``coercer`` of a column's type, with errors that name the column."""
    on_fraction = _within(f"column {column.name}", on_fraction)
    return naming(column, coercer(column.type, on_fraction, is_key=column.role == "key"))


def naming(column: Column, convert: Convert) -> Convert:
    """Return a conversion whose errors name the column."""

    def convert_column(value: Any) -> Any:
        try:
            return convert(value)
        except FAILURES as error:
            raise ValueError(f"column {column.name}: {error}") from None

    return convert_column


def by_upper_case(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return values by their names in upper case. Of names that differ only in case, the first one counts."""
    return {name.upper(): fields[name] for name in reversed(list(fields))}


def _within(place: str, on_fraction: OnFraction | None) -> OnFraction | None:
    """Return a callback whose messages begin with a column or a field."""
    return None if on_fraction is None else lambda message: on_fraction(f"{place}: {message}")


def _fields(
    fields: Sequence[tuple[str, DataType]],
    noun: str,
    decode: Convert | None,
    on_fraction: OnFraction | None,
    *,
    is_key: bool,
) -> Callable[[Any], list[Any]]:
    steps = [
        (name, name.upper(), coercer(data_type, _within(f"{noun} {name}", on_fraction), is_key=is_key))
        for name, data_type in fields
    ]
    upper_names = {upper for _, upper, _ in steps}
    tag_names = [name for name, data_type in fields if name.upper() == TAG and data_type.kind == "string"]

    def convert_fields(record: Any) -> list[Any]:
        if type(record) is not dict:
            record = _record(record, upper_names, tag_names)
        folded = None
        values = []
        for name, upper, convert in steps:
            if name in record:
                value = record[name]
            else:
                folded = folded or by_upper_case(record)
                value = folded.get(upper)
            try:
                values.append(convert(value if decode is None or value is None else decode(value)))
            except FAILURES as error:
                raise ValueError(f"{noun} {name}: {error}") from None
        return values

    return convert_fields


def _record(value: Any, upper_names: set[str], tag_names: Sequence[str]) -> dict[str, Any]:
    tag = None
    if type(value) is Branch:
        tag = value.tag
        is_declared = any(name.upper() in upper_names for name in value.names)
        value = dict.fromkeys(value.names, value.value) if is_declared else value.value
    if not isinstance(value, dict):
        raise _mismatch(value, "a record with fields")
    return value if tag is None else value | dict.fromkeys(tag_names, tag)


def _struct(struct: DataType, on_fraction: OnFraction | None, *, is_key: bool) -> Convert:
    names = [field.name for field in struct.fields]
    convert = _fields([(field.name, field.type) for field in struct.fields], "field", None, on_fraction, is_key=is_key)
    return lambda record: dict(zip(names, convert(record), strict=True))


def _converter(data_type: DataType, on_fraction: OnFraction | None) -> Convert:
    match data_type.kind:
        case "array":
            return each_item(coercer(data_type.item, on_fraction))
        case "map":
            return from_entries(data_type, partial(coercer, on_fraction=on_fraction))
        case "int32" | "int64":
            return _integer(data_type, on_fraction)
        case "decimal":
            precision, scale = data_type.precision, data_type.scale or 0
            return lambda value: from_unscaled(to_unscaled(value, scale, precision), scale)
    return _SCALARS[data_type.kind]


def _reporting_rounded_keys(convert: Convert, data_type: DataType, on_fraction: OnFraction) -> Convert:
    is_double = data_type.kind == "float64"
    exact = "DECIMAL" if is_double else "STRING"
    message = f"keys lose digits in a {data_type}, so different keys can count as one: declare a {exact}"

    def convert_key(value: Any) -> Any:
        result = convert(value)
        if is_double:
            is_rounded = isinstance(value, Decimal | int) and Decimal(repr(result)) != value
        else:
            is_rounded = _microseconds_of(value) % 1000 != 0
        if is_rounded:
            on_fraction(message)
        return result

    return convert_key


def _microseconds_of(value: Any) -> int:
    """Return a number whose last three digits are those that a time or a timestamp has after its milliseconds."""
    if isinstance(value, datetime | time):
        return value.microsecond
    if _is_iso_text(value) and (fraction := _SECONDS_FRACTION.search(value)):
        return int(fraction[1][:6].ljust(6, "0"))
    return value.count if type(value) is Microseconds and abs(value.count) < INFINITE_TIMESTAMP else 0


def _mismatch(value: Any, expected: str) -> ValueError:
    shown = abbreviated(repr(value) if isinstance(value, str | bytes) else value)
    return ValueError(f"{shown} is not {expected}")


def _boolean(value: Any) -> bool:
    if type(value) is bool:
        return value
    if isinstance(value, str) and (text := value.strip().lower()) in ("true", "false"):
        return text == "true"
    raise _mismatch(value, "a boolean")


def _integer(data_type: DataType, on_fraction: OnFraction | None) -> Callable[[Any], int]:
    bits = INTEGER_BITS[data_type.kind]
    end = 1 << (bits - 1)
    expected = "an INTEGER" if bits == 32 else "a BIGINT"

    def convert(value: Any) -> int:
        if type(value) is int and -end <= value < end:
            return value
        if isinstance(value, str):
            if not _INTEGER.fullmatch(value) or not -end <= int(value) < end:
                raise _mismatch(value, f"an integer of {bits} bits")
            return int(value)
        whole = value if type(value) is int else _whole(value)
        if not -end <= whole < end:
            raise _mismatch(value, f"{expected}: it is out of range")
        if isinstance(value, float | Decimal) and whole != value:
            if on_fraction is None:
                raise _mismatch(value, expected)
            on_fraction(f"numbers lose their fractions in {expected}: declare a DOUBLE or a DECIMAL")
        return whole

    return convert


def _whole(value: Any) -> int:
    match value:
        case Decimal() | float():
            return int(to_decimal(value))
        case Microseconds():
            return value.count
        case datetime():
            return epoch_milliseconds(value)
        case date():
            return epoch_days(value)
        case time():
            return day_milliseconds(value)
    raise _mismatch(value, "an integer")


# A DATE has no part of a day, and a time none of a millisecond, however these are written.
_int32: Final = _integer(INTEGER, lambda _: None)
_int64: Final = _integer(BIGINT, lambda _: None)


def _double(value: Any) -> float:
    if isinstance(value, float):
        return value
    if isinstance(value, Decimal) or type(value) is int:
        number = float(value)
    elif isinstance(value, str) and (match := _DOUBLE.fullmatch(value)):
        number = float(match[1])
    else:
        raise _mismatch(value, "a number")
    if isinf(number) and "Infinity" not in str(value):
        raise _mismatch(value, "a DOUBLE: it is out of range")
    return number


def _string(value: Any) -> str:
    match value:
        case str():
            return value
        case None | bool():
            return encode_decimals(value).decode()
        case list():
            return f"[{', '.join(map(_string, value))}]"
        case dict():
            return encode_decimals(_plain(value)).decode()
        case Branch() | Microseconds():
            return _string(_plain(value))
        case bytes():
            return value.decode()
        case Decimal() if int(value.as_tuple().exponent) <= 0:
            return decimal_text(value)
    return double_text(value) if type(value) is float else str(value)


def _plain(value: Any) -> Any:
    match value:
        case dict():
            return {name: _plain(item) for name, item in value.items()}
        case list():
            return list(map(_plain, value))
        case Branch():
            return _plain(value.value)
    return value.count if isinstance(value, Microseconds) else value


def _bytes(value: Any) -> bytes:
    if isinstance(value, bytes):
        return value
    try:
        return b64decode(expect(value, str), validate=True)
    except ValueError:
        raise _mismatch(value, "valid base64") from None


def _is_iso_text(value: Any) -> bool:
    # ``fromisoformat`` would take some numbers for a date and a time without separators.
    return isinstance(value, str) and not _NUMBER.fullmatch(value)


def _date(value: Any) -> int:
    return _int32(date.fromisoformat(value) if _is_iso_text(value) else value)


def _time(value: Any) -> int:
    milliseconds = _milliseconds(parse_iso_time(value) if _is_iso_text(value) else value)
    if not 0 <= milliseconds < UNIT_MS["DAY"]:
        raise _mismatch(milliseconds, "a number of milliseconds within a day")
    return milliseconds


def _timestamp(value: Any) -> int:
    return _milliseconds(datetime.fromisoformat(value) if _is_iso_text(value) else value)


def _milliseconds(value: Any) -> int:
    return value.count // 1000 if type(value) is Microseconds else _int64(value)


_SCALARS: Final[Mapping[Kind, Convert]] = {
    "boolean": _boolean,
    "float64": _double,
    "string": _string,
    "bytes": _bytes,
    "date": _date,
    "time": _time,
    "timestamp": _timestamp,
}
