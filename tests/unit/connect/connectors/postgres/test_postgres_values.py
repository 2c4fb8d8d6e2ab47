"""Conversions that the comparison with Debezium cannot reach on a plain server."""

from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ottla.connect.connectors.debezium.temporal_types import days_since_epoch, iso_date
from ottla.connect.connectors.postgres import literals
from ottla.connect.connectors.postgres.spatial_types import SPATIAL_TYPES

POINT_WITH_SRID = "0101000020E6100000000000000000F03F0000000000000040"


@given(st.datetimes(), st.integers(-10, 700))
def test_the_calendar_extends_that_of_python(moment: datetime, cycles: int) -> None:
    micros = (moment.replace(tzinfo=UTC) - datetime(1970, 1, 1, tzinfo=UTC)) // timedelta(microseconds=1)
    year = moment.year + 400 * cycles
    rest = moment.isoformat(" ")[4:]
    text = f"{year:04}{rest}" if year > 0 else f"{1 - year:04}{rest} BC"
    assert literals.parse_timestamp(text) == micros + cycles * 146_097 * 86_400_000_000
    days = days_since_epoch(year, moment.month, moment.day)
    assert (int(iso_date(days)[:-6]), iso_date(days)[-6:]) == (year, date.isoformat(moment)[4:])


@given(st.lists(st.none() | st.text()))
def test_any_array_of_text_is_parsed(elements: list[str | None]) -> None:
    quoted = (
        "NULL" if text is None else '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"' for text in elements
    )
    assert literals.parse_array("{" + ",".join(quoted) + "}") == elements


def test_an_array_of_two_dimensions_is_an_error() -> None:
    with pytest.raises(ValueError, match="one dimension"):
        literals.parse_array("{{1},{2}}")


@pytest.mark.parametrize(("digits", "amount"), [(0, "-123456"), (2, "-1234.56"), (3, "-123.456")])
def test_money_has_the_decimal_places_of_the_servers_locale(digits: int, amount: str) -> None:
    assert literals.parse_money("-$1,234.56", digits) == Decimal(amount)


@pytest.mark.parametrize(
    ("name", "text", "value"),
    [
        ("geometry", POINT_WITH_SRID, {"wkb": bytes.fromhex(POINT_WITH_SRID), "srid": 4326, "extensions": None}),
        ("geography", "010700000000000000", {"wkb": b"\1\7" + bytes(7), "srid": None, "extensions": None}),
        ("vector", "[1,-2.5e-07]", [1.0, -2.5e-07]),
        ("sparsevec", "{1:0.5,3:2}/5", {"dimensions": 5, "vector": {1: 0.5, 3: 2.0}}),
    ],
)
def test_the_types_of_extensions(name: str, text: str, value: object) -> None:
    convert = SPATIAL_TYPES[name].convert
    assert convert is not None
    assert convert(text) == value


def test_an_interval_is_parsed_once_to_convert_it_and_to_find_lost_days(monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("psycopg")
    from ottla.connect.connectors.postgres import column_types

    parse = Mock(wraps=literals.parse_interval)
    monkeypatch.setattr(literals, "parse_interval", parse)
    duration = column_types._interval("numeric")
    assert duration.convert is not None
    assert duration.loss is not None
    found = [(duration.convert(text), duration.loss.affects(text)) for text in ("PT0S", "PT-24H", "P-1D", "P1DT1S")]
    day = 86_400_000_000
    assert found == [(0, False), (-day, False), (-day, True), (day + 1_000_000, True)]
    assert parse.call_count == len(found)
