"""Runs of records that are handled together give the table and the dead letters of single records."""

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from random import Random
from typing import Any

import pytest

from harness.jdbc_databases import DEBEZIUM_SINK, TOLERANT, Db, dead_letters, records
from ottla.connect.api import DataType, SinkRecord, struct_of
from ottla.connect.connectors.jdbc.sink import session, task

FIELDS = {
    "id": DataType("int64", optional=True),
    "name": DataType("string", optional=True),
    "price": DataType("decimal", optional=True, scale=3),
    "seen": DataType("timestamp", optional=True),
}
ODDITIES: list[dict[str, Any]] = [
    {"id": None},
    {"name": None},
    {"name": "too long for its column"},
    {"name": "__debezium_unavailable_value"},
    {"price": Decimal("1.234")},
    {"price": None, "seen": None},
    {"unknown": 1},
    {"__deleted": "true"},
    {"__op": "d"},
    {"op": "d", "source": {}, "before": {"id": 1}},
]


def generated(rng: Random) -> list[SinkRecord]:
    """Return runs with and without a schema, each with one odd record."""
    found: list[SinkRecord] = []
    for run, oddity in enumerate([*ODDITIES, {}, "tombstone", "other key"]):
        for schema in (struct_of(FIELDS.items()), None):
            pairs: list[Any] = []
            for _ in range(5):
                key = len(found) + rng.randrange(3)
                seen = datetime(2024, 1, 1, tzinfo=UTC) + timedelta(milliseconds=rng.randrange(10**9))
                row = {"id": key, "name": f"n{run}", "price": Decimal(rng.randrange(999)) / 4, "seen": seen}
                pairs.append(({"id": key}, row))
            key, row = rng.choice(pairs)
            if isinstance(oddity, dict):
                pairs.append((key, row | oddity))
            else:
                pairs.append((key, None) if oddity == "tombstone" else ({"code": 1}, row))
            found += records(pairs, schema, start=len(found))
    return found


@pytest.mark.parametrize("key_mode", ["record_key", "record_value"])
def test_runs_are_written_like_single_records(db: Db, key_mode: str, monkeypatch: pytest.MonkeyPatch) -> None:
    settings = {"insert.mode": "upsert", "primary.key.mode": key_mode, "primary.key.fields": "id", **TOLERANT}
    settings["delete.enabled"] = str(key_mode == "record_key").lower()
    db.run("CREATE TABLE t (id BIGINT PRIMARY KEY, name VARCHAR(9), price DECIMAL(9, 2), seen TIMESTAMP(3) NULL)")
    given = generated(Random(1))
    outcomes = []
    for run_min in (1, len(given)):
        monkeypatch.setattr(task, "RUN_MIN", run_min)
        monkeypatch.setattr(session, "RUN_MIN", run_min)
        db.run("DELETE FROM t")
        with db.sink(settings, DEBEZIUM_SINK) as tester:
            tester.put(given)
        outcomes.append((db.rows(), dead_letters(tester)))
    assert outcomes[0] == outcomes[1]
    assert all(outcomes[0])
