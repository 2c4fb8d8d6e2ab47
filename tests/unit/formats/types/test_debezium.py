"""Debezium's semantic types. The physical values are the examples of its documentation, and the limits."""

from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Any

import pytest

from ottla.formats.types.debezium import VARIABLE_SCALE_DECIMAL, logical_type, with_logical_types
from ottla.formats.types.model import DataType, Default, Kind, array_of, map_of, struct_of

MOMENT = datetime(2018, 6, 20, 15, 13, 16, 945104, tzinfo=UTC)
LOCAL = MOMENT.replace(tzinfo=None)


def semantic(kind: Kind, name: str, **attributes: Any) -> DataType:
    return DataType(kind, name=f"io.debezium.time.{name}", **attributes)


@pytest.mark.parametrize(
    ("kind", "name", "value", "expected_type", "expected"),
    [
        ("int32", "Date", -719162, DataType("date"), date.min),
        ("int32", "Time", 86_399_999, DataType("time"), time(23, 59, 59, 999000)),
        ("int64", "MicroTime", 1, DataType("time", unit="us"), time(0, 0, 0, 1)),
        ("int64", "NanoTime", 1999, DataType("time", unit="ns"), time(0, 0, 0, 1)),
        ("int64", "Timestamp", 1529507596945, DataType("timestamp", local=True), LOCAL.replace(microsecond=945000)),
        ("int64", "MicroTimestamp", 1529507596945104, DataType("timestamp", unit="us", local=True), LOCAL),
        ("int64", "NanoTimestamp", 1529507596945104999, DataType("timestamp", unit="ns", local=True), LOCAL),
        ("string", "ZonedTimestamp", "2018-06-20T17:13:16.945104+02:00", DataType("timestamp", unit="us"), MOMENT),
        ("string", "ZonedTime", "01:15:00+02:00", DataType("time", unit="us"), time(23, 15)),
        ("string", "IsoDate", "2018-06-20Z", DataType("date"), MOMENT.date()),
        ("string", "IsoTime", "15:13:16.945104Z", DataType("time", unit="us"), MOMENT.time()),
        ("string", "IsoTimestamp", "2018-06-20T15:13:16.945104Z", DataType("timestamp", unit="us", local=True), LOCAL),
        ("int32", "Year", 2155, DataType("int32"), 2155),
    ],
)
def test_temporal_types(kind: Kind, name: str, value: Any, expected_type: DataType, expected: Any) -> None:
    found = logical_type(semantic(kind, name))
    assert found is not None
    assert (found[0], found[1](value)) == (expected_type, expected)


@pytest.mark.parametrize(
    ("kind", "name", "value"),
    [
        ("int64", "MicroTimestamp", 9223372036825200000),
        ("int64", "MicroTime", 86_400_000_000),
        ("int64", "MicroTime", -1),
        ("string", "ZonedTime", "24:00:00Z"),
        ("string", "IsoTime", "24:00:00Z"),
        ("string", "ZonedTimestamp", "infinity"),
        ("string", "ZonedTimestamp", "0001-01-01T00:00:00+01:00"),
    ],
)
def test_values_beyond_the_range_of_python_are_errors(kind: Kind, name: str, value: Any) -> None:
    found = logical_type(semantic(kind, name))
    assert found is not None
    with pytest.raises(ValueError, match=str(value)[:8]):
        found[1](value)


def test_a_decimal_keeps_all_its_digits() -> None:
    found = logical_type(
        struct_of([("scale", DataType("int32")), ("value", DataType("bytes"))], name=VARIABLE_SCALE_DECIMAL)
    )
    assert found is not None
    assert found[1]({"scale": 40, "value": (-(10**41) - 1).to_bytes(20, signed=True)}) == Decimal(f"-10.{'0' * 39}1")


def test_nested_types_are_converted_with_their_nulls_and_defaults() -> None:
    def row(day: DataType) -> DataType:
        text = DataType("string", name="io.debezium.data.Json")
        return struct_of([("day", day), ("days", array_of(day)), ("by_name", map_of(text, day)), ("text", text)])

    found = with_logical_types(row(semantic("int32", "Date", optional=True, default=Default(0))))
    assert found is not None
    first = date(1970, 1, 1)
    assert found[0] == row(DataType("date", optional=True, default=Default(first)))
    converted = found[1]({"day": None, "days": [0, None], "by_name": {"a": 0}, "text": "{}"})
    assert converted == {"day": None, "days": [first, None], "by_name": {"a": first}, "text": "{}"}
    assert with_logical_types(row(semantic("string", "Date"))) is None
