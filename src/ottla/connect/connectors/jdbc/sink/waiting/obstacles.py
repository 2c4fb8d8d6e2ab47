"""Asks the database what keeps each of some changes from being applied.

The database does all comparisons, so its collations apply. The answer may be incomplete, as for an index on an
expression, and then the write itself fails.
"""
# ruff: noqa: S608 - names are quoted, and values are the driver's literals

from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

from ottla.connect.connectors.databases.model import Column, Database, ForeignKey, Table, find_column
from ottla.connect.connectors.jdbc.sink.batches import Row, Statement
from ottla.connect.connectors.jdbc.sink.waiting.identity import describe, identity
from ottla.connect.connectors.jdbc.sink.waiting.plan import Kind, Obstacle
from ottla.connect.connectors.jdbc.sink.waiting.store import Pending, WaitingStore
from ottla.connect.connectors.jdbc.sink.writers import MissingRowError, same_key

Found = Iterator[tuple[str, Obstacle]]
"""Obstacles with the identity of the change that they block."""

_LOOKUPS_PER_QUERY: Final = 100
_QUERY_CHARACTERS: Final = 100_000
_CHILDREN_MAX: Final = 20_000
"""For all deletes of one table. More children than that cannot be changed together with their parents."""


class Obstacles:
    """Finds obstacles through one connection. ``table_of`` returns a table that a foreign key names."""

    def __init__(self, database: Database, store: WaitingStore, table_of: Callable[[tuple[str, ...]], Table]) -> None:
        self._database = database
        self._store = store
        self._table_of = table_of

    def find(self, changes: Sequence[Pending]) -> Found:
        groups: dict[Statement, list[Pending]] = {}
        for change in changes:
            groups.setdefault(change.row.statement, []).append(change)
        for statement, group in groups.items():
            constraints = self._table_of(statement.table.constraints.table).constraints
            if statement.action == "delete":
                for foreign_key in constraints.children:
                    yield from self._children(statement, group, foreign_key)
                continue
            if statement.needs_row:
                yield from self._missing_rows(statement, group)
            for foreign_key in constraints.parents:
                yield from self._parents(statement, group, foreign_key)
            for names in constraints.unique_keys:
                yield from self._holders(statement, group, names)

    def _missing_rows(self, statement: Statement, changes: list[Pending]) -> Found:
        table = statement.table.sql
        queries = [f"SELECT 1 FROM {table} AS own WHERE {self._has_key(change.row)}" for change in changes]
        obstacle = Obstacle(kind="row", identity=None, reason=str(MissingRowError(statement)))
        for change, rows in zip(changes, self._results(queries), strict=True):
            if not rows or change.delete is not None:
                yield change.identity, obstacle

    def _parents(self, statement: Statement, changes: list[Pending], foreign_key: ForeignKey) -> Found:
        parent = self._table_of(foreign_key.parent)
        referenced = _columns(parent.columns, foreign_key.referenced)
        groups = _by_values(statement, changes, foreign_key.columns) if referenced else {}
        queries = [f"SELECT 1 FROM {parent.sql} WHERE {self._equals(referenced, values)}" for values in groups]
        for (values, children), rows in zip(groups.items(), self._results(queries), strict=True):
            key = list(zip(referenced, values, strict=True))
            awaited = identity(parent, key)
            if not rows:
                reason = f"its parent {describe(key)} is not in {parent.name} (foreign key {foreign_key.name})"
                obstacle = Obstacle(kind="parent", identity=awaited, reason=reason)
                yield from ((child.identity, obstacle) for child in children)
            elif (change := self._store.get(awaited)) is not None and change.write is None:
                reason = f"a new row of {statement.table.name} refers to it (foreign key {foreign_key.name})"
                yield awaited, Obstacle(kind="staying child", identity=children[0].identity, reason=reason)

    def _holders(self, statement: Statement, changes: list[Pending], names: tuple[str, ...]) -> Found:
        """Find the other rows that have the values that the changes need in a unique index."""
        columns = _columns(statement.columns, names)
        if set(statement.keys) <= set(columns) and not statement.has_loose_key:
            return
        groups = _by_values(statement, changes, names)
        select = f"SELECT {self._names(statement.keys, 'own')} FROM {statement.table.sql} AS own"
        queries = [f"{select} WHERE {self._equals(columns, values)}" for values in groups]
        for (values, claimants), rows in zip(groups.items(), self._results(queries), strict=True):
            wanted = describe(zip(columns, values, strict=True))
            if rows:
                key = list(zip(statement.keys, rows[0], strict=True))
                holder, reason = identity(statement.table, key), f"the row {describe(key)} already has {wanted}"
            else:
                holder, reason = claimants[0].identity, f"another new row also has {wanted}"
            if set(columns) == set(statement.keys):
                reason += ", as the table compares keys: if the source has both rows, give the key an exact collation"
            obstacle = Obstacle(kind="holder", identity=holder, reason=reason, columns=tuple(columns), values=values)
            yield from ((claimant.identity, obstacle) for claimant in claimants if claimant.identity != holder)

    def _children(self, statement: Statement, changes: list[Pending], foreign_key: ForeignKey) -> Found:
        quote, child = self._database.quote, self._table_of(foreign_key.child)
        names = self._store.key_names(child) or next(iter(child.constraints.unique_keys), foreign_key.columns)
        key_columns = _columns(child.columns, names)
        if not key_columns:
            return
        pairs = zip(foreign_key.columns, foreign_key.referenced, strict=True)
        join = " AND ".join(f"child.{quote(column)} = own.{quote(referenced)}" for column, referenced in pairs)
        tables = f"{statement.table.sql} AS own JOIN {child.sql} AS child ON {join}"
        select = f"SELECT {self._names(key_columns, 'child')} FROM {tables}"
        queries = [f"{select} WHERE {self._has_key(change.row)}" for change in changes]
        room = _CHILDREN_MAX
        for change, query, first in zip(changes, queries, self._results(queries), strict=True):
            children = first
            is_complete = True
            # One child without a change of its own is enough to block the delete.
            if first and self._store.has(identity(child, zip(key_columns, first[0], strict=True))):
                children = list(self._database.execute(f"{query} LIMIT {room + 1}"))
                is_complete = len(children) <= room
                room = max(0, room - len(children))
            for values in children:
                key = list(zip(key_columns, values, strict=True))
                reason = f"the row {describe(key)} of {child.name} refers to it (foreign key {foreign_key.name})"
                awaited = identity(child, key)
                kind: Kind = "child" if is_complete else "staying child"
                yield (
                    change.identity,
                    Obstacle(kind=kind, identity=awaited, reason=reason, cascades=foreign_key.cascades),
                )

    def _results(self, queries: list[str]) -> Iterator[list[tuple[Any, ...]]]:
        """Yield the first row of each query's result, in a list that is empty if there is none."""
        start = 0
        while start < len(queries):
            parts: list[str] = []
            length = 0
            for number, query in enumerate(queries[start : start + _LOOKUPS_PER_QUERY]):
                if length < _QUERY_CHARACTERS:
                    parts.append(f"SELECT {number}, found.* FROM ({query} LIMIT 1) AS found")
                    length += len(query)
            found = {number: [tuple(row)] for number, *row in self._database.execute(" UNION ALL ".join(parts))}
            yield from (found.get(number, []) for number in range(len(parts)))
            start += len(parts)

    def _has_key(self, row: Row) -> str:
        return has_key(self._database, row, "own")

    def _equals(self, columns: Sequence[Column], values: Sequence[Any]) -> str:
        return " AND ".join(equations(self._database, columns, values))

    def _names(self, columns: Sequence[Column], table: str) -> str:
        return ", ".join(f"{table}.{self._database.quote(column.name)}" for column in columns)


def has_key(database: Database, row: Row, table: str = "") -> str:
    """Return the condition that a row of a table has exactly the key of this one."""
    values = [_literal(database, value) for value in row.values[: row.statement.key_size]]
    return same_key(database, row.statement.keys, values, table)


def equations(database: Database, columns: Sequence[Column], values: Sequence[Any]) -> list[str]:
    """Return ``COLUMN = VALUE`` for each column."""
    pairs = zip(columns, values, strict=True)
    return [f"{database.quote(column.name)} = {_literal(database, value)}" for column, value in pairs]


def _literal(database: Database, value: Any) -> str:
    # PostgreSQL gives a string the type of the column that it is compared with.
    is_text = database.dialect == "postgres" and not isinstance(value, bytes)
    return database.literal(str(value) if is_text else value)


def _columns(columns: Sequence[Column], names: Sequence[str]) -> list[Column]:
    """Return the columns of these names; none unless all exist."""
    found = [column for name in names if (column := find_column(columns, name)) is not None]
    return found if len(found) == len(names) else []


def _by_values(
    statement: Statement, changes: list[Pending], names: Sequence[str]
) -> dict[tuple[Any, ...], list[Pending]]:
    """Group changes by their values in some columns. Constraints do not apply to those with a null."""
    positions = [statement.columns.index(column) for column in _columns(statement.columns, names)]
    groups: dict[tuple[Any, ...], list[Pending]] = {}
    for change in changes if positions else ():
        values = tuple(change.row.values[position] for position in positions)
        if None not in values:
            groups.setdefault(values, []).append(change)
    return groups
