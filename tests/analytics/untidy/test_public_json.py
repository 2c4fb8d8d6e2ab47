"""Public data sets, saved by `json.dumps`, give DuckDB's answers and pandas' statistics (`harness/public_data.py`)."""

from __future__ import annotations

import io
import json
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

import pytest

from analytics.untidy.answers import differences, send_lines
from harness import public_data, seeds
from ottla.analytics import connect

pandas = pytest.importorskip("pandas", reason="pandas is not installed (extra `interop`)")

VEGA = ("anscombe", "barley", "burtin", "cars", "crimea", "driving", "iris", "ohlc", "wheat")
NYCFLIGHTS13 = ("airlines", "airports", "planes")
LARGE = ("weather", "flights")
STATEMENTS = 20


def records_of(name: str) -> list[dict[str, Any]]:
    """Return the rows of a data set. Those that pandas reads have NaN for a missing number or text."""
    if name in VEGA:
        rows = json.loads((public_data.directory_of("vega_datasets") / "_data" / f"{name}.json").read_bytes())
    else:
        rows = pandas.read_csv(io.BytesIO(public_data.nycflights13_csv(name))).to_dict("records")
    return [{"id": number, **row} for number, row in enumerate(rows)]


@pytest.mark.parametrize(
    "name",
    [
        *VEGA,
        *NYCFLIGHTS13,
        *(pytest.param(name, marks=[pytest.mark.soak, pytest.mark.timeout(1800)]) for name in LARGE),
    ],
)
def test_a_data_set_gives_the_answers_of_duckdb_and_pandas(
    name: str, ottla_bootstrap: str, make_ottla_topic: Callable[..., str], tmp_path: Path
) -> None:
    records = records_of(name)
    lines = [json.dumps(record).encode() for record in records]
    file = tmp_path / "records.jsonl"
    file.write_bytes(b"\n".join(lines))
    topic = make_ottla_topic()
    send_lines(ottla_bootstrap, topic, lines)

    found = differences(ottla_bootstrap, topic, file, Random(seeds.seed()), STATEMENTS)
    assert not found, "\n".join(found)

    expected = pandas.DataFrame(records).describe()
    with connect(ottla_bootstrap) as connection:
        statistics = connection.sql(f"FROM {topic}").df().describe(include="number")
    pandas.testing.assert_frame_equal(statistics[expected.columns], expected, check_dtype=False, rtol=1e-9)
