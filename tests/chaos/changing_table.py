"""A PostgreSQL table that one writer keeps changing. A trigger logs each change in the same transaction."""

from __future__ import annotations

import random
import threading
from typing import Any, Final

import psycopg

from harness.postgres import Postgres

Change = tuple[str, int, int | None]
"""An operation as Debezium names it, the row's key, and its version, which a delete lacks."""

TOAST_VALUE: Final = "repeat(md5(random()::text), 100)"
SCHEMA: Final = """
CREATE SEQUENCE numbers START {first};
CREATE TABLE items (id bigint PRIMARY KEY, version bigint NOT NULL DEFAULT 0, price numeric(12, 2), note text);
ALTER TABLE items ALTER note SET STORAGE EXTERNAL;
INSERT INTO items SELECT n, 0, n / 100.0, CASE WHEN n % 50 = 0 THEN {toast} END FROM generate_series(1, {rows}) n;

CREATE TABLE changes (number serial, op text, id bigint, version bigint);
CREATE FUNCTION log_change() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    IF OLD.id IS DISTINCT FROM NEW.id AND TG_OP <> 'INSERT' THEN
        INSERT INTO changes (op, id) VALUES ('d', OLD.id);
    END IF;
    IF TG_OP <> 'DELETE' THEN
        INSERT INTO changes (op, id, version)
        VALUES (CASE WHEN OLD.id = NEW.id THEN 'u' ELSE 'c' END, NEW.id, NEW.version);
    END IF;
    RETURN NULL;
END $$;
CREATE TRIGGER log_change AFTER INSERT OR UPDATE OR DELETE ON items FOR EACH ROW EXECUTE FUNCTION log_change();

CREATE ROLE cdc LOGIN REPLICATION;
GRANT SELECT ON items TO cdc;
CREATE PUBLICATION dbz_publication FOR TABLE items;
"""
NEXT: Final = "nextval('numbers')"
PAUSE_SECONDS: Final = 0.02
ROW_BYTES: Final = 90
"""On average, with the TOAST values."""


class ChangingTable:
    """The table `items` in the database `postgres`, which the role `cdc` may capture."""

    def __init__(self, server: Postgres, rows: int, seed: int) -> None:
        self._server, self._rows, self._rng = server, rows, random.Random(seed)
        self._stopping = threading.Event()
        self._turn = threading.Lock()
        """Transactions do not overlap, so the log is in commit order."""
        self.execute(SCHEMA.format(rows=rows, first=rows + 1, toast=TOAST_VALUE))

    def execute(self, statements: str) -> list[tuple[Any, ...]]:
        """Run statements as one transaction, and return the rows of the first."""
        with self._turn, self._server.connect() as connection:
            cursor = connection.execute(statements.encode())
            return cursor.fetchall() if cursor.description else []

    def changes(self) -> list[Change]:
        return self.execute("SELECT op, id, version FROM changes ORDER BY number")

    def latest_version(self) -> int:
        return int(self.execute("SELECT coalesce(max(version), 0) FROM changes")[0][0])

    def update_all(self) -> int:
        """Update every row in one transaction, and return its ID."""
        return int(self.execute(f"SELECT txid_current(); UPDATE items SET version = {NEXT}")[0][0])

    def add_column(self) -> None:
        self.execute(f"ALTER TABLE items ADD seen date; UPDATE items SET seen = now(), version = {NEXT} WHERE id < 99")

    @property
    def snapshot_bytes(self) -> int:
        """About what the server sends for a snapshot."""
        return self._rows * ROW_BYTES

    def write(self) -> None:
        """Commit small transactions until ``stop``, also across restarts of the server."""
        while not self._stopping.wait(PAUSE_SECONDS):
            try:
                with self._server.connect() as connection:
                    while not self._stopping.wait(PAUSE_SECONDS):
                        with self._turn:
                            connection.execute(";".join(self._statement() for _ in range(3)).encode())
            except psycopg.OperationalError:
                continue

    def stop(self) -> None:
        self._stopping.set()

    def _statement(self) -> str:
        # Half of the changes go to a few rows with TOAST values, so that changes of one row follow each other closely.
        first = self._rng.choice((self._rng.randrange(self._rows), self._rng.randrange(0, self._rows, self._rows // 4)))
        chosen = f"id IN (SELECT id FROM items WHERE id >= {first} ORDER BY id LIMIT 2)"
        return self._rng.choice(
            (
                f"INSERT INTO items VALUES ({NEXT}, {NEXT}, random() * 100)",
                f"INSERT INTO items VALUES ({first}, {NEXT}, NULL, {TOAST_VALUE}) ON CONFLICT DO NOTHING",
                f"UPDATE items SET version = {NEXT}, price = random() * 100 WHERE {chosen}",
                f"UPDATE items SET version = {NEXT}, price = NULL WHERE {chosen}",
                f"UPDATE items SET version = {NEXT}, note = {TOAST_VALUE} WHERE {chosen}",
                f"UPDATE items SET version = {NEXT}, id = {NEXT} WHERE id = {first}",
                f"DELETE FROM items WHERE id = {first}",
            )
        )
