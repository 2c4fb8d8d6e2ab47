"""The order in which rows are written: as few statements as give the same result as one statement for each row."""

from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from functools import lru_cache
from itertools import groupby
from operator import attrgetter
from typing import Any, Final

from msgspec import Struct

from ottla.connect.api import SinkRecord
from ottla.connect.connectors.changes.merging import NetChanges
from ottla.connect.connectors.changes.rows import LAYOUTS_MAX, Action
from ottla.connect.connectors.databases.model import Column, Table

RUN_MIN: Final = 16
"""From this number on, neighbouring records of one form are cheaper to handle together."""


class Statement(Struct, frozen=True, cache_hash=True):
    """An action on some columns of a table, those of the key first."""

    action: Action
    table: Table
    columns: tuple[Column, ...]
    key_size: int
    is_captured: bool = False
    """Its rows are change events."""
    unchanged: tuple[str, ...] = ()
    """The columns for which the events have only the placeholder. Such a row cannot be inserted."""

    @property
    def has_loose_key(self) -> bool:
        """Return True if the table takes some different keys for the same, so that keys have to be compared exactly."""
        return any(column.is_loose for column in self.keys)

    @property
    def needs_row(self) -> bool:
        """Return True if it is an upsert that is right only for a row that exists."""
        return self.action == "upsert" and self.is_captured and bool(self.unchanged)

    @property
    def keys(self) -> tuple[Column, ...]:
        return self.columns[: self.key_size]

    @property
    def updated(self) -> list[Column]:
        """The columns that an update sets."""
        return [column for column in self.columns[self.key_size :] if not column.identity_always]

    @property
    def missing(self) -> list[Column]:
        """The columns without which no new row can be inserted."""
        names = {column.name for column in self.columns}
        return [column for column in self.table.columns if column.is_required and column.name not in names]


class Row(Struct, frozen=True, gc=False):
    """A record's encoded values for the columns of its statement."""

    record: SinkRecord
    statement: Statement
    values: Sequence[Any]

    @property
    def key(self) -> tuple[Any, ...]:
        size = self.statement.key_size
        if size == 1 and type(self.values[0]) is not Decimal:
            return (self.values[0],)
        key = tuple(self.values[:size])
        # 1.0 and 1.00 are equal in Python, but they are different keys in Kafka.
        return tuple(map(repr, key)) if Decimal in map(type, key) else key

    @property
    def by_name(self) -> dict[str, Any]:
        return {column.name: value for column, value in zip(self.statement.columns, self.values, strict=True)}

    def without(self, positions: Sequence[int]) -> "Row":
        """Return the row without the columns whose values are unchanged."""
        columns = self.statement.columns
        kept = [position for position in range(len(columns)) if position not in positions]
        unchanged = tuple(columns[position].name for position in positions)
        return self._with({columns[position]: self.values[position] for position in kept}, unchanged)

    def after(self, earlier: "Row") -> "Row":
        """Return the row with the effect of writing an earlier row of the same key and then this one."""
        if earlier.statement is self.statement:
            return self
        values = dict(zip(self.statement.columns, self.values, strict=True))
        names = {column.name for column in values}
        for column, value in zip(earlier.statement.columns, earlier.values, strict=True):
            if column.name not in names:
                values[column] = value
                names.add(column.name)
        return self._with(values, tuple(name for name in self.statement.unchanged if name not in names))

    def _with(self, values: dict[Column, Any], unchanged: tuple[str, ...]) -> "Row":
        old = self.statement
        new = statement(old.action, old.table, tuple(values), old.key_size, old.is_captured, unchanged)
        return Row(self.record, new, list(values.values()))


Batch = tuple[Statement, list[Sequence[Any]]]
"""No two of its rows have the same key, unless they are inserted."""

statement = lru_cache(LAYOUTS_MAX)(Statement)
"""Equal statements are usually the same object, which makes comparing them cheap."""


def in_order(rows: Iterable[Row]) -> Iterator[Batch]:
    """Yield a batch for each run of rows with the same statement."""
    batch: Batch | None = None
    keys: set[tuple[Any, ...]] = set()
    for row in rows:
        key = () if row.statement.action == "insert" else row.key
        if batch is None or row.statement != batch[0] or key in keys:
            if batch is not None:
                yield batch
            batch, keys = (row.statement, []), set()
        batch[1].append(row.values)
        if key:
            keys.add(key)
    if batch is not None:
        yield batch


def merged(rows: Iterable[Row]) -> Iterator[Batch]:
    """Yield the net effect of upserts or updates: truncates, then deletes, then the last state of each key.

    A row that is deleted and written again is still deleted first, which resets its other columns.
    """
    tables: dict[str, NetChanges[tuple[Any, ...], Row]] = {}
    truncates: dict[str, Row] = {}
    deletes: dict[tuple[str, tuple[Any, ...]], Row] = {}
    for row in rows:
        table, action = row.statement.table.sql, row.statement.action
        if table not in tables:
            tables[table] = NetChanges(lambda earlier, later: later.after(earlier))
        if action == "delete":
            tables[table].delete(row.key)
            deletes[table, row.key] = row
        elif action == "truncate":
            tables[table].truncate()
            truncates[table] = row
        else:
            tables[table].write(row.key, row)
    yield from by_statement(truncates.values())
    yield from by_statement(deletes[table, key] for table, net in tables.items() for key in net.deletes)
    yield from by_statement(row for net in tables.values() for row in net.writes.values())


def by_statement(rows: Iterable[Row]) -> list[Batch]:
    """Return a batch for each statement of rows whose order does not matter."""
    batches: dict[Statement, list[Sequence[Any]]] = {}
    for target, run in groupby(rows, attrgetter("statement")):
        batches.setdefault(target, []).extend([row.values for row in run])
    return list(batches.items())
