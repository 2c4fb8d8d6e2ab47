"""Durations and timestamps. Covers: streams/durations."""

from __future__ import annotations

import math
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any

import pytest

from ottla.streams import TopologyError
from ottla.streams.durations import as_datetime, duration_ms, timestamp_ms


@pytest.mark.parametrize(
    ("duration", "expected"),
    [("250ms", 250), ("5m", 300_000), (" 1h 30 m", 5_400_000), ("0s", 0), (timedelta(days=1), 86_400_000), (7, 7)],
)
def test_a_duration_is_milliseconds(duration: Any, expected: int) -> None:
    assert duration_ms(duration, "size") == expected


@pytest.mark.parametrize("duration", ["", "5", "5M", "1.5h", "-1s", -1, 1.5, True, timedelta(microseconds=1), 2**63])
def test_an_invalid_duration_names_its_argument(duration: Any) -> None:
    with pytest.raises(TopologyError, match=r"^grace="):
        duration_ms(duration, "grace")


@pytest.mark.parametrize("time", [1_700_000_000_123.9, Decimal("1700000000123.5"), 1_700_000_000_123])
def test_any_number_is_a_timestamp_in_milliseconds(time: Any) -> None:
    assert repr(timestamp_ms(time)) == "1700000000123"


def test_the_numbers_and_times_of_numpy_are_timestamps() -> None:
    numpy = pytest.importorskip("numpy")
    times = numpy.int64(1500), numpy.float32(1500.5), numpy.datetime64("1970-01-01T00:00:01.500999999")
    assert [repr(timestamp_ms(time)) for time in times] == ["1500"] * 3
    with pytest.raises(ValueError, match="is negative"):
        timestamp_ms(numpy.datetime64("NaT", "s"))


@pytest.mark.parametrize(
    ("time", "message"),
    [(1_700_000_000.5, "is in seconds"), (math.nan, "not a finite"), (-0.5, "is negative"), (True, "must be a number")],
)
def test_a_number_that_is_no_timestamp_is_refused(time: Any, message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=message):
        timestamp_ms(time)


def test_a_datetime_is_exact_and_needs_a_time_zone() -> None:
    time = datetime(2026, 3, 29, 1, 2, 3, 4_000, tzinfo=UTC)
    assert as_datetime(timestamp_ms(time)) == time
    with pytest.raises(ValueError, match="has no time zone"):
        timestamp_ms(time.replace(tzinfo=None))
