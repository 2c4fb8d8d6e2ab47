"""The query for the snapshot of one table, and the decoding of its rows."""

from collections.abc import Iterable, Sequence
from decimal import Decimal, InvalidOperation
from typing import Any, Final

from ottla.connect.connectors.debezium.snapshot_queue import Request
from ottla.connect.connectors.debezium.tables import ConversionError, Row
from ottla.connect.connectors.mysql.capture import Capture
from ottla.connect.connectors.mysql.connection import identifier, literal
from ottla.connect.connectors.mysql.ddl.model import BINARIES, INTEGER_BYTES, ColumnDefinition, TableDefinition
from ottla.connect.connectors.mysql.text_values import text_parser

_ORDERED_AS_NUMBERS: Final = (*INTEGER_BYTES, "decimal", "float", "double", "year", "bit", "enum", "set")


class Scan:
    """Each row of its result ends with the key. The constructor raises ``RefusedError``."""

    def __init__(self, capture: Capture, definition: TableDefinition, request: Request, query: str | None) -> None:
        self._connection = capture.connection
        self._events = capture.events
        self._columns = definition.columns
        self._from = identifier(*request.table)
        self.schema = capture.snapshot_schema(request.table, definition)
        self._selected = set(self.schema.used)
        names = [column.name for column in self._columns]
        self._order = [self._columns[names.index(name)] for name in definition.key]
        if query is not None:  # It keeps its own order.
            capture.connection.query(f"USE {identifier(request.table.namespace)}")
            self._from = f"({query.strip().rstrip(';')}\n) AS selected"
            self._order = []
            present = {name.lower() for name in capture.connection.column_names(self._from)}
            self._selected = {index for index in self._selected if names[index].lower() in present}
        self.request = request.in_order(self._key_order()) if self._order else request
        self._parsers = [text_parser(column) for column in self._columns]
        event_key = {names[index] for index in self.schema.key_indexes}
        self.has_unique_event_key = bool(self._order) and event_key.issuperset(definition.key)

    def select(
        self, end_key: Sequence[str] | None = None, *, after: Sequence[str] | None = None, ordered: bool = True
    ) -> str:
        """Return the query for the remaining rows, or for those ``after`` a key. It reads no needless column."""
        values = (_value(column) if index in self._selected else "NULL" for index, column in enumerate(self._columns))
        conditions = [f"({self.request.condition}\n)" if self.request.condition else "true"]
        for operator, bound in ((">", after or self.request.last_key), ("<=", end_key)):
            if bound and len(bound) == len(self._order):
                conditions.append(self._compare(operator, bound))
        order = f" ORDER BY {self._sort_keys()}" if self._order and ordered else ""
        selected = ", ".join((*values, *map(_key_part, self._order)))
        return f"SELECT {selected} FROM {self._from} WHERE {' AND '.join(conditions)}{order}"  # noqa: S608

    def has_key_ranges(self) -> bool:
        """Return True if an index finds the rows after a key. Otherwise each chunk would read the table anew."""
        if not self._order or any(column.labels for column in self._order):
            return False
        key = {column.name for column in self._order}
        prefixes = self._connection.query(f"SHOW INDEX FROM {self._from} WHERE NOT non_unique AND sub_part IS NOT NULL")
        has_prefix = any(column_name in key for _, _, _, _, column_name, *_ in prefixes)
        return not has_prefix and not any(column.type.endswith(("text", "blob")) for column in self._order)

    def select_highest_key(self) -> str:
        key = ", ".join(map(_key_part, self._order))
        return f"SELECT {key} FROM {self._from} ORDER BY {self._sort_keys(' DESC')} LIMIT 1"  # noqa: S608

    def key_of(self, row: Sequence[bytes]) -> list[str] | None:
        return [part.decode() for part in row[len(row) - len(self._order) :]] or None

    def decode(self, rows: Iterable[Sequence[Any]]) -> list[tuple[Row | None, Row]]:
        decoded = []
        for row in rows:
            values = [None if text is None else parse(text) for parse, text in zip(self._parsers, row, strict=False)]
            try:
                decoded.append(self.schema.decode(values, partial=True))
            except ConversionError as error:
                position = {"table": str(self.schema.id), "key": ", ".join(self.key_of(row) or ())}
                self._events.reject(error, error.row, position)
        return decoded

    def _key_order(self) -> list[object]:
        """A definition has no collations, and the stream may not have reached the table's last change."""
        columns = self._connection.query(f"SHOW FULL COLUMNS FROM {self._from}")
        types = {name: (type_name, collation) for name, type_name, collation, *_ in columns}
        return [(column.name, types.get(column.name)) for column in self._order]

    def _sort_keys(self, direction: str = "") -> str:
        return ", ".join(f"{self._from}.{identifier(column.name)}{direction}" for column in self._order)

    def _compare(self, operator: str, key: Sequence[str]) -> str:
        """Spell out a comparison of rows, for which the server would not use the index."""
        *leading, (name, value) = (
            (identifier(column.name), _key_literal(column, part)) for column, part in zip(self._order, key, strict=True)
        )
        condition = f"{name} {operator} {value}"
        for name, value in reversed(leading):
            condition = f"({name} {operator[0]} {value} OR {name} = {value} AND {condition})"
        return condition


def _value(column: ColumnDefinition) -> str:
    """The server would round a FLOAT to six digits, and a DOUBLE to its scale."""
    name = identifier(column.name)
    is_rounded = column.type == "float" or (column.type == "double" and column.scale is not None)
    return f"{name} * 1e0" if is_rounded else name


def _key_part(column: ColumnDefinition) -> str:
    if column.type in BINARIES:
        return f"hex({identifier(column.name)})"
    if column.type in ("bit", "enum", "set"):
        return f"{identifier(column.name)} + 0"
    return _value(column)


def _key_literal(column: ColumnDefinition, text: str) -> str:
    if column.type in BINARIES:
        return f"X'{bytes.fromhex(text).hex()}'"
    if column.type not in _ORDERED_AS_NUMBERS:
        return literal(text)
    try:
        return str(Decimal(text))
    except InvalidOperation:  # An earlier release has stored it, without its order.
        raise ValueError(f"the last key that was read does not fit the column {column.name}") from None
