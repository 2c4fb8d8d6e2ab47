"""The end of a day is not read as its beginning."""

from collections.abc import Callable
from datetime import time

import pytest

from ottla.formats.csv.dates import read_time
from ottla.formats.values.iso_time import parse_iso_time
from ottla.sql.functions.operators.parsing import parse_time


@pytest.mark.parametrize("text", ["24:00", "24:00:00.000", "T24:00:00", "240000", "24:00:00+02:00"])
@pytest.mark.parametrize("read", [parse_iso_time, parse_time, read_time])
def test_the_end_of_a_day_is_refused(read: Callable[[str], object], text: str) -> None:
    with pytest.raises(ValueError, match="time"):
        read(text)


def test_the_times_of_a_day_are_read() -> None:
    assert parse_iso_time("00:24:24") == time(0, 24, 24)
    assert parse_iso_time("23:59:59.999999") == time.max
