"""The SQL that compares a sink's table with temporary tables of the same column types, in each dialect.

| table | alias | rows |
|---|---|---|
| the sink's table | `target` | |
| expected | `expected` | what the sink would have written for the records that have been replayed |
| suspects | `suspect` | the keys that have differed at each check so far |
| seen | `seen` | the target's rows for those keys, at the last check |
| touched | `touched` | the keys of the records that the sink may have been writing during that check |
"""
# ruff: noqa: S608 - names are quoted, and values are the driver's literals

from collections.abc import Iterator, Sequence
from typing import Any, Final

from ottla.connect.connectors.databases.model import Column, Database

RANGE_ROWS: Final = 10_000

Bound = Sequence[Any] | None
"""A key, or None for an open end."""


class Statements:
    """For one table. MySQL allows a temporary table only once in a statement."""

    def __init__(self, database: Database, target: str, keys: Sequence[Column], number: int) -> None:
        prefix = f"{'pg_temp.' if database.dialect == 'postgres' else ''}ottla_verify_{number}"
        self.expected = f"{prefix}_expected"
        self.suspects = f"{prefix}_suspects"
        self.seen = f"{prefix}_seen"
        self.touched = f"{prefix}_touched"
        self._database = database
        self._target = target
        self._keys = keys
        self._first = database.quote(keys[0].name)

    def create(self, columns: Sequence[Column]) -> Iterator[str]:
        """Yield the statements that create the temporary tables, without constraints other than the key."""
        key = f"PRIMARY KEY ({self._list(self._keys)})"
        for table in (self.expected, self.suspects, self.seen, self.touched):
            own = self._keys if table == self.suspects else columns
            match self._database.dialect:
                case "postgres":
                    yield f"CREATE TEMP TABLE {table} AS SELECT {self._list(own)} FROM {self._target} WITH NO DATA"
                    yield f"ALTER TABLE {table} ADD {key}"
                case "mysql":
                    # The outer join makes the columns nullable.
                    rows = f"(SELECT 1) AS one LEFT JOIN {self._target} AS target ON false"
                    names = self._list(own, "target")
                    yield f"CREATE TEMPORARY TABLE {table} ({key}) SELECT {names} FROM {rows} LIMIT 0"
                case "sqlite":
                    definitions = (f"{self._database.quote(column.name)} {column.declaration}" for column in own)
                    yield f"CREATE TEMP TABLE {table} ({', '.join(definitions)}, {key})"

    def range_end(self, after: Bound) -> str:
        """Return the query for the last key of the next range. It has no row if fewer keys remain."""
        return (
            f"SELECT {self._shown_keys('expected')} FROM {self.expected} AS expected "
            f"WHERE {self._within('expected', after, None)} "
            f"ORDER BY {self._list(self._keys, 'expected')} LIMIT 1 OFFSET {RANGE_ROWS - 1}"
        )

    def find_suspects(self, columns: Sequence[Column], after: Bound, until: Bound) -> Iterator[str]:
        yield (
            f"INSERT INTO {self.suspects} SELECT {self._list(self._keys, 'expected')} FROM {self.expected} AS expected "
            f"LEFT JOIN {self._target} AS target "
            f"ON {self._same_key('target', 'expected')} AND {self._within('target', after, until)} "
            f"WHERE {self._within('expected', after, until)} "
            f"AND (target.{self._first} IS NULL OR NOT ({self._equal(columns, 'target', 'expected')}))"
        )
        yield (
            f"INSERT INTO {self.suspects} SELECT {self._list(self._keys, 'target')} FROM {self._target} AS target "
            f"LEFT JOIN {self.expected} AS expected "
            f"ON {self._same_key('expected', 'target')} AND {self._within('expected', after, until)} "
            f"WHERE {self._within('target', after, until)} AND expected.{self._first} IS NULL"
        )

    def look_at_suspects(self, columns: Sequence[Column]) -> Iterator[str]:
        """Yield the statements that begin a check. ``columns`` include the key."""
        yield f"DELETE FROM {self.touched}"
        yield f"DELETE FROM {self.seen}"
        yield (
            f"INSERT INTO {self.seen} ({self._list(columns)}) SELECT {self._list(columns, 'target')} "
            f"FROM {self.suspects} AS suspect JOIN {self._target} AS target ON {self._same_key('target', 'suspect')}"
        )

    def clear_suspects(self, columns: Sequence[Column]) -> Iterator[str]:
        """Yield the statements that remove the suspects whose seen row is the expected one."""
        suspects = self.suspects
        yield (
            f"DELETE FROM {suspects} WHERE EXISTS (SELECT 1 FROM {self.seen} AS seen "
            f"JOIN {self.expected} AS expected ON {self._same_key('expected', 'seen')} "
            f"WHERE {self._same_key('seen', suspects)} AND {self._equal(columns, 'seen', 'expected')})"
        )
        yield (
            f"DELETE FROM {suspects} WHERE NOT {self._has(self.seen, 'seen', suspects)} "
            f"AND NOT {self._has(self.expected, 'expected', suspects)}"
        )

    def count_touched_suspects(self) -> str:
        return f"SELECT count(*) FROM {self.suspects} AS suspect WHERE {self._has(self.touched, 'touched', 'suspect')}"

    def differences(self, columns: Sequence[Column]) -> str:
        """Return the query for the suspects that no record has touched.

        It has the key, whether the target has the row, whether it should, and for each column 0 if the values are
        equal, 1 if they differ, and 2 if they differ and NULL is expected.
        """
        states = "".join(
            f", CASE WHEN {self._equal([column], 'seen', 'expected')} THEN 0 "
            f"WHEN {self._list([column], 'expected')} IS NULL THEN 2 ELSE 1 END AS state_{index}"
            for index, column in enumerate(columns)
        )
        return (
            f"SELECT {self._shown_keys('suspect')}, seen.{self._first} IS NOT NULL AS is_seen, "
            f"expected.{self._first} IS NOT NULL AS is_expected{states} FROM {self.suspects} AS suspect "
            f"LEFT JOIN {self.seen} AS seen ON {self._same_key('seen', 'suspect')} "
            f"LEFT JOIN {self.expected} AS expected ON {self._same_key('expected', 'suspect')} "
            f"WHERE NOT {self._has(self.touched, 'touched', 'suspect')} ORDER BY {self._list(self._keys, 'suspect')}"
        )

    # A repair changes a row only if it is still as it was seen, so it does not undo what the sink has written since.

    def delete_extra(self, columns: Sequence[Column]) -> str:
        target = self._target
        return (
            f"DELETE FROM {target} WHERE EXISTS (SELECT 1 FROM {self.seen} AS seen "
            f"WHERE {self._same_key('seen', target)} AND {self._equal(columns, 'seen', target)} "
            f"AND {self._is_confirmed('seen')} AND NOT {self._has(self.expected, 'expected', 'seen')})"
        )

    def update_different(self, columns: Sequence[Column], partial: Sequence[Column]) -> str:
        """Return the update. The ``partial`` columns keep their value where NULL is expected."""
        is_mysql = self._database.dialect == "mysql"
        assignments = []
        for column in columns:
            name = self._database.quote(column.name)
            value = f"COALESCE(expected.{name}, target.{name})" if column in partial else f"expected.{name}"
            assignments.append(f"{'target.' if is_mysql else ''}{name} = {value}")
        joined = f"{self.seen} AS seen JOIN {self.expected} AS expected ON {self._same_key('expected', 'seen')}"
        condition = (
            f"{self._same_key('target', 'seen')} AND {self._equal(columns, 'target', 'seen')} "
            f"AND {self._is_confirmed('seen')}"
        )
        if is_mysql:
            return f"UPDATE {self._target} AS target, {joined} SET {', '.join(assignments)} WHERE {condition}"
        return f"UPDATE {self._target} AS target SET {', '.join(assignments)} FROM {joined} WHERE {condition}"

    def insert_missing(self, columns: Sequence[Column]) -> str:
        """Return the insert. ``columns`` include the key."""
        overriding = " OVERRIDING SYSTEM VALUE" if self._database.dialect == "postgres" else ""
        return (
            f"INSERT INTO {self._target} ({self._list(columns)}){overriding} "
            f"SELECT {self._list(columns, 'expected')} FROM {self.expected} AS expected "
            f"WHERE {self._is_confirmed('expected')} AND NOT {self._has(self.seen, 'seen', 'expected')} "
            f"AND NOT {self._has(self._target, 'target', 'expected')}"
        )

    def _is_confirmed(self, row: str) -> str:
        return f"{self._has(self.suspects, 'suspect', row)} AND NOT {self._has(self.touched, 'touched', row)}"

    def _has(self, table: str, alias: str, row: str) -> str:
        return f"EXISTS (SELECT 1 FROM {table} AS {alias} WHERE {self._same_key(alias, row)})"

    def _list(self, columns: Sequence[Column], alias: str = "") -> str:
        prefix = f"{alias}." if alias else ""
        return ", ".join(prefix + self._database.quote(column.name) for column in columns)

    def _shown_keys(self, alias: str) -> str:
        """Select keys in a form that is also a literal. The driver cannot load all of PostgreSQL's values."""
        parts = []
        for index, column in enumerate(self._keys):
            cast = "::text" if self._database.dialect == "postgres" and column.family != "integer" else ""
            parts.append(f"{self._list([column], alias)}{cast} AS key_{index}")
        return ", ".join(parts)

    def _same_key(self, left: str, right: str) -> str:
        """Compare keys as the table's index does, with its collations."""
        return " AND ".join(f"{self._list([key], left)} = {self._list([key], right)}" for key in self._keys)

    def _equal(self, columns: Sequence[Column], left: str, right: str) -> str:
        """Compare values exactly. A collation may ignore case, and some types have no equality."""
        terms = []
        for column in columns:
            first = self._list([column], left)
            second = self._list([column], right)
            match self._database.dialect:
                case "postgres":
                    terms.append(f'{first}::text COLLATE "C" IS NOT DISTINCT FROM {second}::text')
                case "mysql" if column.family == "float":
                    terms.append(f"{first} <=> {second}")
                case "mysql":
                    terms.append(f"CAST({first} AS BINARY) <=> CAST({second} AS BINARY)")
                case "sqlite":
                    terms.append(f"{first} IS {second} COLLATE BINARY")
        return " AND ".join(terms) or "true"

    def _within(self, alias: str, after: Bound, until: Bound) -> str:
        terms = [self._compare(alias, operator, key) for operator, key in ((">", after), ("<=", until)) if key]
        return " AND ".join(terms) or "true"

    def _compare(self, alias: str, operator: str, key: Sequence[Any]) -> str:
        names = [self._list([column], alias) for column in self._keys]
        values = [self._database.literal(value) for value in key]
        if self._database.dialect != "mysql":
            return f"({', '.join(names)}) {operator} ({', '.join(values)})"
        # MySQL would not use the index for a comparison of rows.
        condition = f"{names[-1]} {operator} {values[-1]}"
        for name, value in zip(names[-2::-1], values[-2::-1], strict=True):
            condition = f"({name} {operator[0]} {value} OR {name} = {value} AND {condition})"
        return condition
