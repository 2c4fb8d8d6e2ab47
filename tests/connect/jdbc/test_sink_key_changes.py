"""A copy equals a table whose key changes several times, with Ottla's backfills and, as from Debezium, without."""

from itertools import count
from random import Random

import pytest

from harness import seeds
from harness.change_pipeline import Pipeline
from harness.jdbc_databases import DEBEZIUM_SINK, Db
from ottla.connect.connectors.changes.rebuilding import plan
from ottla.connect.connectors.jdbc.sink import task

SETTINGS = {
    "connector.class": DEBEZIUM_SINK,
    "topics": "shop.t",
    "collection.name.format": "t",
    "insert.mode": "upsert",
    "primary.key.mode": "record_key",
    "delete.enabled": "true",
    "schema.evolution": "basic",
    "flush.retry.delay.ms": "0",
}
COLUMNS = ("a", "b", "c")
KEYS = ("a", "b", "c", "a b", "b c")


class SourceTable:
    """Writes its changes to a pipeline. Each column is unique."""

    def __init__(self, copy: Pipeline, rng: Random) -> None:
        self.rows: list[dict[str, int]] = []
        self._key = ""
        self._copy = copy
        self._rng = rng
        self._values = count()

    def insert(self) -> None:
        self.rows.append({column: next(self._values) for column in COLUMNS})
        self._copy.write(self._key, "t", **self.rows[-1])

    def update(self) -> None:
        row, column = self._rng.choice(self.rows), self._rng.choice(COLUMNS)
        if column in self._key.split():
            self._write_tombstone(row)
        row[column] = next(self._values)
        self._copy.write(self._key, "t", **row)

    def delete(self) -> None:
        self._write_tombstone(self.rows.pop(self._rng.randrange(len(self.rows))))

    def change_key(self, key: str, *, backfills: bool) -> None:
        for row in self.rows if backfills and key != self._key else ():
            self._copy.write(key, "t", **row)
            self._write_tombstone(row)
        self._key = key

    def _write_tombstone(self, row: dict[str, int]) -> None:
        self._copy.delete("t", **{column: row[column] for column in self._key.split()})


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(plan, "SNAPSHOT_SECONDS", 0.0)
    monkeypatch.setattr(task, "_BUSY_TURN_SECONDS", 3600.0)
    monkeypatch.setattr(task, "_IDLE_TURN_SECONDS", 3600.0)


def test_a_backfill_that_returns_to_a_key_deletes_no_row(sqlite: Db) -> None:
    with Pipeline(SETTINGS | {"connection.url": sqlite.url}) as copy:
        copy.write("a", a=1, b=2)
        copy.settle()
        copy.write("b", a=1, b=2)
        copy.delete(b=2)
        copy.settle()
    assert sqlite.rows(columns="a, b") == [(1, 2)]


@pytest.mark.parametrize("backfills", [True, False])
@pytest.mark.parametrize("seed", seeds.several(8))
def test_the_copy_equals_the_table(sqlite: Db, seed: int, backfills: bool) -> None:
    rng = Random(seed)
    with Pipeline(SETTINGS | {"connection.url": sqlite.url}, partitions=rng.choice([1, 3])) as copy:
        table = SourceTable(copy, rng)
        for key in rng.choices(KEYS, k=4) if backfills else rng.sample(KEYS, rng.randint(2, 4)):
            table.change_key(key, backfills=backfills)
            # Only a written row shows a sink that the key is another.
            changes = [table.update, *rng.choices([table.insert, table.update, table.delete], k=rng.randrange(6))]
            rng.shuffle(changes)
            for change in changes:
                while len(table.rows) < 3:
                    table.insert()
                change()
                if rng.random() < 0.2:
                    copy.run()
        table.insert()  # A copy has the key of the newest row that exists.
        copy.settle()
    assert sorted(sqlite.rows(columns="a, b, c")) == sorted(tuple(row.values()) for row in table.rows)
