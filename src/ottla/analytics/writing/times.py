"""The times that Python's ``datetime`` and the formats' own types cannot hold, as text that has all their digits.

A time with nanoseconds is ISO 8601. A duration is in seconds, such as ``1.5s``: that is Protobuf's notation in JSON,
and unlike ISO 8601 it can be cast to DuckDB's ``INTERVAL``.
"""

from collections.abc import Callable
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc

from ottla.analytics.decoding.times import with_nanoseconds
from ottla.formats.values.json_numbers import encode_decimals

_NANOSECONDS: Final = {"s": 10**9, "ms": 10**6, "us": 1000, "ns": 1}
_DAY_NANOSECONDS: Final = 86_400 * 10**9


def has_nanoseconds(values: pa.Array) -> bool:
    """Return True if a time or a timestamp at any depth is not a whole number of microseconds."""
    found = []

    def check(times: pa.Array) -> pa.Array:
        counts = times.view(pa.int64())
        found.append(pc.any(pc.not_equal(pc.multiply(pc.divide(counts, 1000), 1000), counts)).as_py())
        return times

    _converted(values, _is_in_nanoseconds, check)
    return any(found)


def with_textual_nanoseconds(values: pa.Array) -> pa.Array:
    """Return an array with texts in place of the times and timestamps whose unit is the nanosecond."""
    return _converted(values, _is_in_nanoseconds, _time_texts)


def with_textual_durations(values: pa.Array) -> pa.Array:
    return _converted(values, _is_duration, _duration_texts)


def _is_in_nanoseconds(kind: pa.DataType) -> bool:
    return bool((pa.types.is_timestamp(kind) or pa.types.is_time(kind)) and kind.unit == "ns")


def _is_duration(kind: pa.DataType) -> bool:
    return bool(pa.types.is_duration(kind) or pa.types.is_interval(kind))


def _time_texts(times: pa.Array) -> pa.Array:
    is_time = pa.types.is_time(times.type)
    counts = times.view(pa.int64()).to_pylist()
    if not is_time and any(count is not None and abs(count) == 2**63 - 1 for count in counts):
        raise OverflowError  # DuckDB's infinity.
    rounded_type = pa.time64("us") if is_time else pa.timestamp("us", times.type.tz and "UTC")
    rounded = pa.array([None if count is None else count // 1000 for count in counts], pa.int64()).view(rounded_type)
    rounded.validate(full=True)  # 24:00 would become midnight.
    # A value without nanoseconds gets the text that it has in any other column, so that it stays the same key.
    texts = [
        None if value is None else encode_decimals(with_nanoseconds(value, count)).strip(b'"')
        for value, count in zip(rounded.to_pylist(), counts, strict=True)
    ]
    return pa.array(texts, pa.string())


def _duration_texts(durations: pa.Array) -> pa.Array:
    if pa.types.is_interval(durations.type):
        return pa.array([None if span is None else _interval_text(span) for span in durations.to_pylist()], pa.string())
    unit = _NANOSECONDS[durations.type.unit]
    counts = durations.view(pa.int64()).to_pylist()
    return pa.array([None if count is None else _seconds_text(count * unit) for count in counts], pa.string())


def _interval_text(span: Any) -> str:
    seconds = _seconds_text(span.days * _DAY_NANOSECONDS + span.nanoseconds)
    return f"{span.months} months {seconds}" if span.months else seconds


def _seconds_text(nanoseconds: int) -> str:
    seconds, fraction = divmod(abs(nanoseconds), 10**9)
    digits = f"{seconds}.{fraction:09}".rstrip("0").removesuffix(".")
    return f"{'-' if nanoseconds < 0 else ''}{digits}s"


def _converted(
    values: pa.Array, applies: Callable[[pa.DataType], bool], convert: Callable[[pa.Array], pa.Array]
) -> pa.Array:
    """Return an array in which the scalars of some types are converted, at any depth."""
    kind = values.type
    if not _contains(kind, applies):
        return values
    if applies(kind):
        return convert(values)
    if pa.types.is_dictionary(kind):
        return _converted(values.dictionary_decode(), applies, convert)
    nulls = values.is_null()
    if pa.types.is_struct(kind):
        fields = [_converted(field, applies, convert) for field in values.flatten()]
        return pa.StructArray.from_arrays(fields, names=kind.names, mask=nulls)
    lists = values.cast(pa.list_(kind.field(0)))
    items = _converted(lists.flatten(), applies, convert)
    sizes = pa.concat_arrays([pa.array([0], pa.int32()), lists.value_lengths().fill_null(0)])
    offsets = pc.cumulative_sum(sizes)
    if pa.types.is_map(kind):
        return pa.MapArray.from_arrays(offsets, *items.flatten(), mask=nulls)
    return pa.ListArray.from_arrays(offsets, items, mask=nulls)


def _contains(kind: pa.DataType, applies: Callable[[pa.DataType], bool]) -> bool:
    if pa.types.is_dictionary(kind):
        return _contains(kind.value_type, applies)
    if pa.types.is_union(kind):
        return False  # No format takes it.
    return applies(kind) or any(_contains(kind.field(index).type, applies) for index in range(kind.num_fields))
