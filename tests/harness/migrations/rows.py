"""Invents rows for whatever tables a database has, from their types, foreign keys and CHECK constraints."""

import pickle
import random
import re
import uuid
import warnings
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, timedelta
from typing import Any

import sqlalchemy as sa

VERSION_TABLE = "alembic_version"
WRITTEN_SHARE = 0.1
"""Of the migrations that leave no table empty. The others show whether a migration alone reaches the copy."""
ATTEMPTS = 30

Row = dict[str, Any]


class Rows:
    def __init__(self, url: str, values: Mapping[str, Callable[[int], object]], generator: random.Random) -> None:
        self._engine = sa.create_engine(url, isolation_level="AUTOCOMMIT", json_serializer=str)
        self._values = values
        self._random = generator
        self._number = 1000
        """Above the keys that migrations take from sequences."""
        self._inserted: dict[sa.Table, Row | None] = {}

    def close(self) -> None:
        self._engine.dispose()

    def write(self) -> None:
        """Insert a row into every table, if one is empty or by chance. Raises if a table stays empty.

        These rows have the same number, so they satisfy the foreign keys that later migrations add.
        """
        self._number += 1
        self._inserted.clear()
        with self._engine.connect() as connection, warnings.catch_warnings(action="ignore", category=sa.exc.SAWarning):
            names = sorted(set(sa.inspect(connection).get_table_names()) - {VERSION_TABLE})
            quoted = map(connection.dialect.identifier_preparer.quote_identifier, names)
            tests = ", ".join(f"EXISTS (SELECT 1 FROM {name})" for name in quoted)
            has_rows = dict(zip(names, connection.exec_driver_sql(f"SELECT {tests}").one(), strict=True))
            if all(has_rows.values()) and self._random.random() > WRITTEN_SHARE:
                return
            metadata = sa.MetaData()
            metadata.reflect(connection)
            for name in names:
                try:
                    self._insert(connection, metadata.tables[name])
                except sa.exc.DBAPIError:
                    if not has_rows[name]:  # Some tables take only one row.
                        raise

    def empty(self, table: str) -> None:
        """Delete the rows of a table, and those that refer to them (PostgreSQL)."""
        with self._engine.connect() as connection:
            connection.exec_driver_sql(f"TRUNCATE {table} CASCADE")

    def _insert(self, connection: sa.Connection, table: sa.Table) -> Row | None:
        """Return the table's row of this round, after inserting it and its parents; None in a cycle of references."""
        if table in self._inserted:
            return self._inserted[table]
        self._inserted[table] = None
        references: Row = {}
        for key in sorted(table.foreign_keys, key=lambda key: (key.parent.name, key.target_fullname)):
            parent = self._insert(connection, key.column.table)
            references[key.parent.name] = parent and parent[key.column.name]
        for attempt in range(ATTEMPTS):
            columns = (column for column in table.columns if column.computed is None)
            row = {column.name: self._value(column) for column in columns} | references
            # A CHECK may allow only some combinations of nulls.
            nullable = [name for name in row if table.columns[name].nullable]
            row |= {name: None for name in nullable if attempt and self._random.random() < 0.5}
            try:
                connection.execute(table.insert().values({name: _bound(value) for name, value in row.items()}))
            except sa.exc.DBAPIError:
                if attempt == ATTEMPTS - 1:
                    del self._inserted[table]
                    raise
            else:
                break
        self._inserted[table] = row
        return row

    def _value(self, column: sa.Column[Any]) -> object:
        number = self._number
        if (value := self._values.get(f"{column.table.name}.{column.name} {type(column.type).__name__}")) is not None:
            return value(number)
        match column.type:
            case sa.Enum(enums=labels):
                return self._random.choice(labels)
            case sa.Boolean():
                return number % 2 == 0
            case sa.Integer() if type(column.type).__name__ == "TINYINT":
                return number % 2
            case sa.Integer():
                return number
            case sa.Float() | sa.Numeric():
                return number / 7
            case sa.Uuid():
                return uuid.UUID(int=number)
            case sa.DateTime(timezone=has_zone):
                start = datetime(2024, 1, 1, tzinfo=UTC if has_zone else None)
                return start + timedelta(hours=number, microseconds=number)
            case sa.JSON():
                return document(number)
            case sa.String(length=length):
                return self._random.choice(_allowed(column) or [_text(number, length)])
        others = {
            bytes: pickle.dumps({"number": number}),
            date: date(2024, 1, 1) + timedelta(days=number),
            timedelta: timedelta(seconds=number),
        }
        return others[column.type.python_type]


def document(number: int) -> str:
    """Return JSON whose white space and order of keys `jsonb` would not keep."""
    return f'{{"number":{number},  "a": "\\u00e9"}}'


def _text(number: int, length: int | None) -> str:
    """Return a text that a cast to a number would change. A column as long as a UUID may become one."""
    return str(uuid.UUID(int=number)) if length == len(str(uuid.UUID(int=0))) else f"0{number}"[-(length or 0) :]


def _allowed(column: sa.Column[Any]) -> list[str]:
    """Return the strings in the CHECK constraints that name a column."""
    checks = sorted(str(each.sqltext) for each in column.table.constraints if isinstance(each, sa.CheckConstraint))
    named = (check for check in checks if re.search(rf"\b{column.name}\b[`):\w ]*(= ANY|in \()", check))
    return [text for check in named for text in re.findall(r"'(\w+)\\?'", check)]


def _bound(value: object) -> object:
    """SQLAlchemy would write None as JSON's null."""
    return sa.null() if value is None else value
