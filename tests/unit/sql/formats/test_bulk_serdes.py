"""A column is converted like each of its items, or not at all. Covers: sql/formats/serdes, json_rows."""

from collections.abc import Callable
from decimal import Decimal
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from harness.sql_columns import columns_of
from ottla.sql.formats.serdes import value_serde
from ottla.sql.plan.relation import Format
from ottla.streams.batch import BulkSerde, convert_present

DOUBLES = st.sampled_from((0.5, -0.0, 1e22, float("nan"), float("-inf")))
VALUES: dict[str, st.SearchStrategy[Any]] = {
    "BOOLEAN": st.booleans(),
    "INT": st.integers(-(2**31), 2**31),
    "BIGINT": st.integers(-(2**63), 2**63),
    "TIMESTAMP": st.integers(-1, 2**45),
    "DOUBLE": DOUBLES,
    "STRING": st.sampled_from(("", "null", 'ä"\n', "\ud800")),
    "BYTES": st.binary(max_size=3),
    "DECIMAL(3, 2)": st.just(Decimal("1.50")),
    "ARRAY<DOUBLE>": st.lists(st.none() | DOUBLES, max_size=2),
    "MAP<STRING, INT>": st.dictionaries(st.sampled_from((None, "a")), st.just(1)),
    "MAP<DOUBLE, INT>": st.dictionaries(DOUBLES, st.just(1)),
}
KAFKA_TYPES = ("BOOLEAN", "INT", "BIGINT", "TIMESTAMP", "DOUBLE", "STRING", "BYTES")
LAYOUTS = [("KAFKA", [name]) for name in KAFKA_TYPES] + [("JSON", ["BOOLEAN", name]) for name in VALUES]


def agreed(convert: Callable[[Any], Any], convert_all: Callable[[Any], Any], column: list[Any]) -> list[Any]:
    """Return the converted column after comparing both ways, or nothing if the bulk function declines."""
    try:
        results = convert_present(convert_all, column)
    except Exception:
        return []
    expected = [None if item is None else convert(item) for item in column]
    assert repr(results) == repr([tuple(item) if isinstance(item, list) else item for item in expected])
    return results


@pytest.mark.parametrize(("name", "types"), LAYOUTS, ids=str)
def test_a_column_is_converted_like_its_items(name: str, types: list[str]) -> None:
    columns = columns_of(", ".join(f"c{index} {kind}" for index, kind in enumerate(types)))
    serde = value_serde(columns, Format(name), "s", None)
    assert isinstance(serde, BulkSerde)
    read = []

    @settings(max_examples=30)
    @given(st.lists(st.tuples(*(VALUES[kind] | st.none() for kind in types)), min_size=1, max_size=3))
    def check(rows: list[Any]) -> None:
        written = agreed(serde.serialize, serde.serialize_all, [rows[0], None, *rows])
        read.extend(agreed(serde.deserialize, serde.deserialize_all, written))
        for data in filter(None, written):
            agreed(serde.deserialize, serde.deserialize_all, [data[:-1], data[-1:] + data])

    check()
    assert any(read)
