"""The end of a day is not read as its beginning."""

from collections.abc import Callable
from datetime import time

import pytest

from ottla.connect.api import DataType, SourceRecord
from ottla.connect.transforms.debezium.time_zones import TimezoneConverter
from ottla.formats.csv.dates import read_time
from ottla.formats.types.model import struct_of
from ottla.formats.values.iso_time import parse_iso_time
from ottla.sql.functions.operators.parsing import parse_time


@pytest.mark.parametrize("text", ["24:00", "24:00:00.000", "T24:00:00", "240000", "24:00:00+02:00"])
@pytest.mark.parametrize("read", [parse_iso_time, parse_time, read_time])
def test_the_end_of_a_day_is_refused(read: Callable[[str], object], text: str) -> None:
    with pytest.raises(ValueError, match="time"):
        read(text)


def test_the_end_of_a_day_is_not_moved_to_another_zone() -> None:
    row = struct_of([("closes", DataType("string", name="io.debezium.time.ZonedTime"))])
    envelope = struct_of([("after", row)], name="shop.public.stores.Envelope")
    convert = TimezoneConverter(TimezoneConverter.settings.parse({"converted.timezone": "UTC"}))
    with pytest.raises(ValueError, match="before 24:00"):
        convert(SourceRecord(topic="stores", value={"after": {"closes": "24:00:00Z"}}, value_schema=envelope))


def test_the_times_of_a_day_are_read() -> None:
    assert parse_iso_time("00:24:24") == time(0, 24, 24)
    assert parse_iso_time("23:59:59.999999") == time.max
