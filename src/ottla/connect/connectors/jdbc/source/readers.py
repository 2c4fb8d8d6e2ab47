"""Reading one relation: all its rows in ``bulk`` mode, or page by page those after the last position.

An offset only ever marks a position whose rows have all been returned. If one position has more rows than a page, they
are streamed, and a task that restarts in the middle reads them again.
"""
# ruff: noqa: S608 - names are quoted, and the rest is the configuration's own SQL

import re
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, Final, Protocol

import msgspec

from ottla.connect.api import SourceContext, SourceOffset, SourceRecord, Values, struct_of
from ottla.connect.connectors.databases.model import Database, Row
from ottla.connect.connectors.jdbc.source import settings
from ottla.connect.connectors.jdbc.source.fields import FieldMapping
from ottla.connect.connectors.jdbc.source.frontier import Frontier, open_writers
from ottla.connect.connectors.jdbc.source.ordering import Ordering, Position, now_seconds
from ottla.connect.connectors.jdbc.source.relations import Relation

_ROW_LIMIT: Final = re.compile(r"LIMIT\s+([1-9]\d*)|FETCH\s+(?:FIRST|NEXT)\s+([1-9]\d*)\s+ROWS?\s+ONLY", re.IGNORECASE)


class Reader(Protocol):
    """Reads a relation."""

    has_more: bool = False
    """The last read has left rows for the next."""
    stream: Iterator[Sequence[Row]] | None = None
    """A result that occupies the connection until it is read to its end."""

    def read(self) -> list[SourceRecord]:
        """Return the next records."""
        ...

    @property
    def waits(self) -> bool:
        """Return True if there are rows that have to wait for open transactions."""
        return False


class Projection:
    """The columns that a relation has at one moment, and the records of its rows."""

    def __init__(
        self, database: Database, relation: Relation, mapping: FieldMapping, config: Values, context: SourceContext
    ) -> None:
        self.columns = relation.columns(database)
        fields = [mapping.field(column) for column in self.columns]
        self.selected = [
            field.select.format(relation.column_sql(database, column))
            for column, field in zip(self.columns, fields, strict=True)
        ]
        self._names = [column.name for column in self.columns]
        self._conversions = [
            (name, field.convert) for name, field in zip(self._names, fields, strict=True) if field.convert
        ]
        name = None if relation.table is None else relation.table.short
        self._schema = struct_of(zip(self._names, (field.type for field in fields), strict=True), name=name)
        self._topic: str = config[settings.TOPIC_PREFIX] + (name or "")
        self._origin = {"query": self._topic} if name is None else {"table": name}
        self._context = context

    def record(self, row: Row, identity: object, **position: Any) -> SourceRecord | None:
        """Return a row's record, or None if the error policy tolerates that it cannot have one."""
        value = dict(zip(self._names, row, strict=False))
        for name, convert in self._conversions:
            try:
                if (cell := value[name]) is not None:
                    value[name] = convert(cell)
            except (ValueError, TypeError, ArithmeticError) as error:
                reason = ValueError(f"column {name} holds a value that its field cannot have: {error}")
                data = msgspec.json.encode(dict(zip(self._names, row, strict=False)))
                self._context.report(reason, data, self._origin | {"row": identity})
                return None
        return SourceRecord(topic=self._topic, value=value, value_schema=self._schema, **position)


class BulkReader(Reader):
    """Reads all rows, with one query each time."""

    def __init__(
        self, database: Database, relation: Relation, mapping: FieldMapping, config: Values, context: SourceContext
    ) -> None:
        self._database = database
        self._relation = relation
        self._config = config
        self._project = partial(Projection, database, relation, mapping, config, context)
        self._projection = self._project()
        self._count = 0

    def read(self) -> list[SourceRecord]:
        if self.stream is None:
            self._projection, self._count = self._project(), 0
            self.stream = self._database.stream(self._query(), self._config[settings.BATCH_MAX_ROWS])
        rows = next(self.stream, ())
        self.has_more = bool(rows)
        if not rows:
            self.stream = None
        records = [self._projection.record(row, number) for number, row in enumerate(rows, self._count + 1)]
        self._count += len(rows)
        return [record for record in records if record is not None]

    def _query(self) -> str:
        database, relation, suffix = self._database, self._relation, _suffix(self._config)
        if relation.table is None:
            relation, suffix = Relation(query=f"{relation.query}\n{suffix}"), ""
            if database.dialect == "mysql":
                return relation.query  # The server would drop the ORDER BY of a subquery.
        return f"SELECT {', '.join(self._projection.selected)} FROM {relation.sql(database)} {suffix}"


class IncrementalReader(Reader):
    """Reads the rows after the last position."""

    def __init__(
        self, database: Database, relation: Relation, mapping: FieldMapping, config: Values, context: SourceContext
    ) -> None:
        self._database = database
        self._relation = relation
        self._mapping = mapping
        self._config = config
        self._context = context
        self._frontier = Frontier()
        # A limit in the suffix could end a page in the middle of a position's rows, so it becomes the page size.
        limit = _ROW_LIMIT.search(_suffix(config))
        self._size = (
            min(config[settings.BATCH_MAX_ROWS], int(limit[1] or limit[2]))
            if limit
            else config[settings.BATCH_MAX_ROWS]
        )
        self._suffix = _ROW_LIMIT.sub("", _suffix(config))
        self._projection, self._ordering = self._describe()
        stored = [(partition, found) for partition in relation.partitions if (found := context.offset(partition))]
        self._partition, offset = stored[0] if stored else (relation.partitions[0], {})
        self._position = self._streamed = self._ordering.position(offset)
        if self._ordering.timestamp and "timestamp" not in offset and config[settings.TIMESTAMP_INITIAL] == -1:
            # Committed at once, because a restart must not move the start.
            self._reach(self._ordering.position({**offset, "timestamp": now_seconds(database) * 1000 - 1}))

    @property
    def waits(self) -> bool:
        return bool(self._frontier.writers)

    def read(self) -> list[SourceRecord]:
        if self.stream is not None:
            return self._read_stream(self.stream)
        rows = self._current_page()
        self.has_more = len(rows) > self._size
        if self.has_more:
            incomplete = self._position_of(rows[-1])
            rows = [row for row in rows if self._position_of(row) != incomplete]
            if not rows:
                self._streamed = incomplete
                self.stream = self._database.stream(self._select(self._ordering.at(incomplete)), self._size)
                return self._read_stream(self.stream)
        records = self._records(rows, with_offsets=True)
        if rows:
            self._reach(self._position_of(rows[-1]))
        return records

    def _read_stream(self, stream: Iterator[Sequence[Row]]) -> list[SourceRecord]:
        rows = next(stream, ())
        if not rows:
            self.stream = None
            self._reach(self._streamed)
        return self._records(rows, with_offsets=False)

    def _describe(self) -> tuple[Projection, Ordering]:
        projection = Projection(self._database, self._relation, self._mapping, self._config, self._context)
        return projection, Ordering(
            self._database, self._relation, projection.columns, self._config, self._mapping.zone
        )

    def _current_page(self) -> Sequence[Row]:
        """Return the next rows and one more, with the columns that the relation had when they were read."""
        while True:
            try:
                rows = self._page()
            except Exception as error:
                if self._database.fault(error) != "table" or not self._columns_changed():
                    raise
            else:
                if not rows or not self._columns_changed():
                    if len(rows) <= self._size:
                        self._frontier.exhausted()
                    return rows
            self._projection, self._ordering = self._describe()

    def _columns_changed(self) -> bool:
        return self._relation.columns(self._database) != self._projection.columns

    def _page(self) -> Sequence[Row]:
        bound = self._bound()
        if bound is None:
            return []
        query = self._select(f"{self._ordering.after(self._position)} AND {bound}")
        order = ", ".join(self._ordering.expressions)
        return self._database.execute(f"{query} ORDER BY {order} LIMIT {self._size + 1} {self._suffix}")

    def _bound(self) -> str | None:
        """Return the condition for the rows that are safe to read, or None if there are none."""
        database, ordering, source = self._database, self._ordering, self._relation.sql(self._database)

        def latest() -> int:
            return (now_seconds(database) * 1000 - int(self._config[settings.TIMESTAMP_DELAY_INTERVAL_MS])) // 1000

        def highest() -> int | None:
            ((found,),) = database.execute(
                f"SELECT max({ordering.number}) FROM {source} WHERE {ordering.after(self._position)}"
            )
            return None if found is None else int(found)

        if database.dialect != "postgres":
            return ordering.before(latest()) if ordering.timestamp else "1 = 1"
        after = 0 if ordering.timestamp else self._position[0]
        safe = self._frontier.advance(
            after, latest if ordering.timestamp else highest, lambda: open_writers(database, source)
        )
        if safe <= after:
            return None
        return ordering.before(safe) if ordering.timestamp else f"{ordering.number} <= {safe}"

    def _select(self, condition: str) -> str:
        selected = ", ".join(self._projection.selected + self._ordering.selected)
        return f"SELECT {selected} FROM {self._relation.sql(self._database)} WHERE {condition}"

    def _position_of(self, row: Row) -> Position:
        return row[len(self._projection.columns) :]

    def _records(self, rows: Sequence[Row], *, with_offsets: bool) -> list[SourceRecord]:
        records = []
        for row in rows:
            offset: SourceOffset | None = self._ordering.offset(self._position_of(row)) if with_offsets else None
            record = self._projection.record(row, row[-1], source_partition=self._partition, source_offset=offset)
            if record is not None:
                records.append(record)
        return records

    def _reach(self, position: Position) -> None:
        self._position = position
        self._context.advance(self._partition, self._ordering.offset(position))


def _suffix(config: Values) -> str:
    return str(config[settings.QUERY_SUFFIX]).strip().rstrip(";")
