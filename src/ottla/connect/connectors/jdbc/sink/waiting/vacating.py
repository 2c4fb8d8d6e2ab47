"""Frees the unique values that other rows of a group take over, because a unique index is checked for each row.

All of this happens in the group's transaction, before its writes give each row its real values.
"""

from collections.abc import Iterator, Mapping, Sequence
from datetime import date, timedelta
from itertools import count
from typing import Any, Final
from uuid import NAMESPACE_OID, uuid5

from ottla.connect.connectors.jdbc.databases.model import Column, Database
from ottla.connect.connectors.jdbc.sink.batches import Row, Table, statement
from ottla.connect.connectors.jdbc.sink.waiting.plan import Obstacle
from ottla.connect.connectors.jdbc.sink.waiting.store import Pending

_FIRST_DAY: Final = date(1971, 1, 1)
"""Within the range of every temporal type."""
_NUMBERS: Final = ("integer", "decimal", "float")


class Vacating:
    """Creates the rows that free unique values."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._numbers = count()

    def rows(self, group: Sequence[Pending], obstacles: Mapping[str, list[Obstacle]]) -> Iterator[Row]:
        """Yield an update or a delete for each written row of a group whose present value another row needs."""
        writes = {change.identity: change.write for change in group if change.write is not None}
        needed = dict.fromkeys(
            (obstacle.identity, obstacle.columns)
            for change in group
            for obstacle in obstacles[change.identity]
            if obstacle.kind == "holder"
        )
        largest: dict[tuple[str, str], int] = {}
        for identity, columns in needed:
            if identity in writes and (row := self._vacate(writes[identity], columns, largest)) is not None:
                yield row

    def _vacate(self, row: Row, unique: Sequence[Column], largest: dict[tuple[str, str], int]) -> Row | None:
        table, keys = row.statement.table, row.statement.keys
        key = row.values[: len(keys)]
        referenced = {name for foreign_key in table.constraints.children for name in foreign_key.referenced}
        columns = [column for column in unique if column in row.statement.updated and column.name not in referenced]

        def update(column: Column, value: Any) -> Row:
            return Row(row.record, statement("update", table, (*keys, column), len(keys)), [*key, value])

        for column in columns:
            if column.takes_null:
                return update(column, None)
        # A row that is written whole can be inserted again, which no CHECK or foreign key of its own prevents.
        if not referenced and all(column in row.statement.columns or column.generated for column in table.columns):
            return Row(row.record, statement("delete", table, keys, len(keys)), key)
        referring = {name for foreign_key in table.constraints.parents for name in foreign_key.columns}
        for column in sorted(columns, key=lambda column: column.name in referring):
            if (value := self._unused_value(table, column, largest)) is not None:
                return update(column, value)
        return None

    def _unused_value(self, table: Table, column: Column, largest: dict[tuple[str, str], int]) -> Any:
        """Return a value that probably no row has. If one does, the next attempt has another."""
        number = next(self._numbers)
        token = uuid5(NAMESPACE_OID, str(number))
        if column.is_array:
            return None
        if column.family in _NUMBERS:
            place = (table.sql, column.name)
            if place not in largest:
                query = f"SELECT max({self._database.quote(column.name)}) FROM {table.sql}"  # noqa: S608
                largest[place] = int(self._database.execute(query)[0][0] or 0)
            largest[place] += 1
            return largest[place]
        if column.family == "text" or column.type in ("uuid", "citext"):
            return token.hex[: column.length]
        if column.family == "binary":
            return token.bytes[: column.length]
        if column.family in ("date", "timestamp", "instant"):
            return str(_FIRST_DAY + timedelta(days=number % 20_000))
        return None
