"""Foreign keys with CASCADE or SET NULL. InnoDB changes the child rows itself, so only the parent's are logged.

The binlog does not say whether a parent row had children. So each delete of one, and each update of its referenced
columns, makes the captured tables below it suspect.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Final

from ottla.connect.api import PermanentError
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.mysql.binlog.events import Event
from ottla.connect.connectors.mysql.binlog.rows import OPERATIONS, MismatchError, RowReader, TableMap
from ottla.connect.connectors.mysql.capture import Capture
from ottla.connect.connectors.mysql.connection import RefusedError
from ottla.connect.connectors.mysql.ddl.model import ForeignKey, TableDefinition
from ottla.connect.connectors.mysql.unlogged.suspects import Suspects

_WITHOUT_FOREIGN_KEY_CHECKS: Final = 2
"""A flag of a rows event. Without the checks nothing cascades."""
_WITH_LOGGED_CASCADES: Final = 16
"""A flag of a rows event from MySQL 9.6. The server's version does not tell: a replica logs as its primary did."""


class Cascades:
    """The foreign keys as of the stream's position."""

    def __init__(self, capture: Capture) -> None:
        self._capture = capture
        self._is_needed = capture.options.backfills_cascades
        self._children: dict[TableId, list[tuple[TableId, ForeignKey]]] | None = None
        self._definitions: dict[TableId, TableDefinition] = {}
        self._readers: dict[TableId, tuple[bytes, RowReader]] = {}

    def reset(self) -> None:
        """Call it when a definition has changed."""
        self._children = None
        self._readers.clear()

    def is_parent(self, table: TableId) -> bool:
        if self._children is None:
            self._children = self._find_children() if self._is_needed else {}
        return table in self._children

    def rows(self, parent: TableId, table_map: bytes, event: Event, suspects: Suspects) -> None:
        """Process a rows event of a parent."""
        operation = OPERATIONS[event.kind]
        if operation == "c" or event.body[6] & (_WITHOUT_FOREIGN_KEY_CHECKS | _WITH_LOGGED_CASCADES):
            return
        if operation == "d" or self._deletes_by_update(parent, table_map, event):
            self._suspect(parent, self._after_delete(parent, set()), suspects)
        if operation == "u" and any(
            self._is_fresh(table, suspects) for table in self._after_update(parent, None, set())
        ):
            columns = self._changed_columns(parent, table_map, event)
            self._suspect(parent, self._after_update(parent, columns, set()), suspects)

    def statement(self, table: TableId, suspects: Suspects) -> None:
        """Process a change to a table that was logged as a statement."""
        self._suspect(table, self._after_delete(table, set()), suspects)
        self._suspect(table, self._after_update(table, None, set()), suspects)

    def _suspect(self, parent: TableId, tables: Iterator[TableId], suspects: Suspects) -> None:
        for table in tables:
            if self._is_fresh(table, suspects):
                suspects.add(table, f"a change to {parent} may have cascaded to it, which is not logged")

    def _is_fresh(self, table: TableId, suspects: Suspects) -> bool:
        return table not in suspects and self._capture.is_captured(table)

    def _after_delete(self, parent: TableId, seen: set[object]) -> Iterator[TableId]:
        """Yield the tables that a delete may change. ``seen`` ends cycles."""
        for child, key in self._keys_to(parent):
            if key.on_delete and (step := (id(key), "delete")) not in seen:
                seen.add(step)
                yield child
                if key.on_delete == "CASCADE":
                    yield from self._after_delete(child, seen)
                else:
                    yield from self._after_update(child, _lower(key.columns), seen)

    def _after_update(self, parent: TableId, columns: set[str] | None, seen: set[object]) -> Iterator[TableId]:
        """Yield the tables that an update of some columns may change. None stands for any columns."""
        for child, key in self._keys_to(parent):
            is_referenced = columns is None or not columns.isdisjoint(self._referenced(key) or columns)
            if key.on_update and is_referenced and (step := (id(key), "update")) not in seen:
                seen.add(step)
                yield child
                yield from self._after_update(child, _lower(key.columns), seen)

    def _keys_to(self, parent: TableId) -> list[tuple[TableId, ForeignKey]]:
        return self._children[parent] if self.is_parent(parent) and self._children else []

    def _referenced(self, key: ForeignKey) -> set[str]:
        parent = self._definitions.get(key.parent)
        return _lower(key.parent_columns or (parent.key if parent else ()))

    def _changed_columns(self, parent: TableId, table_map: bytes, event: Event) -> set[str] | None:
        """Return the columns that an update has changed in any row, or None if its rows cannot be read."""
        if (definition := self._definitions.get(parent)) is None:
            return None
        referenced = {name for _, key in self._keys_to(parent) for name in self._referenced(key)}
        names = (column.name.lower() for column in definition.columns)
        watched = [(index, name) for index, name in enumerate(names) if name in referenced]
        try:
            rows = self._reader(parent, table_map).rows(event)
            images = zip(rows, rows, strict=True)
            return {name for before, after in images for index, name in watched if before[index] != after[index]}
        except MismatchError, PermanentError:
            return None

    def _deletes_by_update(self, parent: TableId, table_map: bytes, event: Event) -> bool:
        """Return True if an update may end a row of a system-versioned table, which is how its deletes are logged."""
        definition = self._definitions.get(parent)
        if definition is None or not definition.is_versioned:
            return False
        try:
            reader = self._reader(parent, table_map)
            rows = reader.rows(event)
            changes = (reader.current_change("u", old, new) for old, new in zip(rows, rows, strict=True))
            return any(operation == "d" for operation, _, _ in filter(None, changes))
        except MismatchError, PermanentError:
            return True

    def _reader(self, parent: TableId, table_map: bytes) -> RowReader:
        if parent not in self._readers or self._readers[parent][0] != table_map:
            reader = RowReader(TableMap(table_map), self._definitions[parent], self._capture.charsets)
            self._readers[parent] = table_map, reader
        return self._readers[parent][1]

    def _find_children(self) -> dict[TableId, list[tuple[TableId, ForeignKey]]]:
        """Walk up from the captured tables. Parents that the history lacks are taken as the server has them now."""
        capture = self._capture
        self._definitions = dict(capture.history.tables)
        children: dict[TableId, list[tuple[TableId, ForeignKey]]] = {}
        unvisited = list(filter(capture.is_captured, capture.history.tables))
        found = set(unvisited)
        while unvisited:
            table = unvisited.pop()
            if table not in self._definitions:
                with suppress(RefusedError, ValueError):
                    _, self._definitions[table] = capture.server.describe(table)
            for key in cascading_keys(self._definitions.get(table)):
                children.setdefault(key.parent, []).append((table, key))
                if key.parent not in found:
                    found.add(key.parent)
                    unvisited.append(key.parent)
        return children


def cascading_keys(definition: TableDefinition | None) -> list[ForeignKey]:
    if definition is None:
        return []
    return [key for key in definition.foreign_keys or () if key.on_delete or key.on_update]


def _lower(names: Collection[str]) -> set[str]:
    return {name.lower() for name in names}
