"""Frees the unique values that other rows of a group take over, because a unique index is checked for each row.

All of this happens in the group's transaction, before its writes give each row its real values.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import date, timedelta
from functools import cache, partial
from itertools import count
from typing import Any, Final
from uuid import NAMESPACE_OID, uuid5

from msgspec.structs import replace

from ottla.connect.connectors.databases.model import Column, Database, Table
from ottla.connect.connectors.jdbc.sink.batches import Row, statement
from ottla.connect.connectors.jdbc.sink.waiting.identity import comparable
from ottla.connect.connectors.jdbc.sink.waiting.plan import Obstacle
from ottla.connect.connectors.jdbc.sink.waiting.store import Pending

_FIRST_DAY: Final = date(1971, 1, 1)
"""Within the range of every temporal type."""
_NUMBERS: Final = ("integer", "decimal", "float")
_FreeNumbers = Callable[[str, str], Iterator[int]]
"""Returns the one iterator for a table and a column."""


class TemporaryValues:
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
        free = cache(partial(self._free_numbers, writes.values()))
        for identity, columns in needed:
            if identity in writes and (row := self._freeing_row(writes[identity], columns, free)) is not None:
                yield row

    def _freeing_row(self, row: Row, unique: Sequence[Column], free: _FreeNumbers) -> Row | None:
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
            if (value := self._unused_value(table, column, free)) is not None:
                return update(column, value)
        return None

    def _free_numbers(self, writes: Iterable[Row], table: str, name: str) -> Iterator[int]:
        """Return the numbers that no row has in a column, and that none of these writes gives it."""
        taken = {
            comparable(replace(column, is_loose=False), value)
            for row in writes
            for column, value in zip(row.statement.columns, row.values, strict=True)
            if (row.statement.table.sql, column.name) == (table, name)
        }
        ((largest,),) = self._database.execute(f"SELECT max({self._database.quote(name)}) FROM {table}")  # noqa: S608
        return (number for number in count(int(largest or 0) + 1) if str(number) not in taken)

    def _unused_value(self, table: Table, column: Column, free: _FreeNumbers) -> Any:
        """Return a value that probably no row has. If one does, the next attempt has another."""
        number = next(self._numbers)
        token = uuid5(NAMESPACE_OID, str(number))
        if column.is_array:
            return None
        if column.family in _NUMBERS:
            return next(free(table.sql, column.name))
        if column.family == "text" or column.type in ("uuid", "citext"):
            return token.hex[: column.length]
        if column.family == "binary":
            return token.bytes[: column.length]
        if column.family in ("date", "timestamp", "instant"):
            return str(_FIRST_DAY + timedelta(days=number % 20_000))
        return None
