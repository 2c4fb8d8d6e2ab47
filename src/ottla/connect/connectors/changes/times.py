"""Debezium's times that are outside a day: PostgreSQL has 24:00, and MySQL's `TIME` is a duration. Pure."""

from collections.abc import Collection, Iterator
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.api import DataType
from ottla.formats.types.debezium import TIME

_NANOSECONDS: Final[dict[str | None, int]] = {f"{TIME}Time": 10**6, f"{TIME}MicroTime": 1000, f"{TIME}NanoTime": 1}
_DAY_MICROSECONDS: Final = range(86_400_000_000)


def time_text(microseconds: int) -> str:
    """Return a time of day or a duration in hours, minutes and seconds."""
    seconds, fraction = divmod(abs(microseconds), 1_000_000)
    minutes, second = divmod(seconds, 60)
    text = f"{'-' * (microseconds < 0)}{minutes // 60:02}:{minutes % 60:02}:{second:02}"
    return f"{text}.{fraction:06}" if fraction else text


def is_time(data_type: DataType) -> bool:
    return data_type.name in _NANOSECONDS


def microseconds_of(data_type: DataType, value: int) -> int:
    return value * _NANOSECONDS[data_type.name] // 1000


def fields_outside_a_day(data_type: DataType, value: Any, name: str = "") -> Iterator[str]:
    """Yield the names of the fields, at any depth, whose times are outside a day."""
    if isinstance(value, dict):
        for field in data_type.fields:
            yield from fields_outside_a_day(field.type, value.get(field.name), field.name)
    elif isinstance(value, list) and data_type.kind == "array":
        for item in value:
            yield from fields_outside_a_day(data_type.item, item, name)
    elif isinstance(value, int) and is_time(data_type) and microseconds_of(data_type, value) not in _DAY_MICROSECONDS:
        yield name


def with_times_as_text(data_type: DataType, names: Collection[str], name: str = "") -> DataType:
    """Return a type in which the times of the fields with these names are strings."""
    if data_type.fields:
        fields = (replace(field, type=with_times_as_text(field.type, names, field.name)) for field in data_type.fields)
        return replace(data_type, fields=tuple(fields))
    if data_type.kind == "array":
        return replace(data_type, items=with_times_as_text(data_type.item, names, name))
    if name in names and is_time(data_type):
        return DataType("string", optional=data_type.optional, doc=data_type.doc)
    return data_type
