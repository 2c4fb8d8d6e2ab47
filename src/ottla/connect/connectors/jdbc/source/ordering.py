"""The order of rows in the incremental modes: its SQL, and its positions as offsets.

A position is the values of the ordering expressions, as the database returns them: a timestamp's text, a number, or
both. Offsets have the fields of Confluent's connector, so that either can resume where the other stopped.
"""

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta, tzinfo
from typing import TYPE_CHECKING, Any, Final, cast

from ottla.connect.api import ConfigError, SourceOffset, Values
from ottla.connect.connectors.databases.model import Column, Database, find_column
from ottla.connect.connectors.jdbc.source import settings
from ottla.connect.connectors.jdbc.source.fields import FieldMapping
from ottla.connect.connectors.jdbc.source.relations import Relation
from ottla.connect.connectors.jdbc.source.selection import mapped_columns
from ottla.formats.types.temporal import EPOCH, epoch_milliseconds

if TYPE_CHECKING:
    from ottla.connect.connectors.databases.sqlite import Sqlite

Position = tuple[Any, ...]

_INCREMENTING: Final = "incrementing.column.name"
_TIMESTAMP: Final = "timestamp.column.name"
_NOW: Final = {
    "postgres": "SELECT floor(extract(epoch FROM clock_timestamp()))",
    "mysql": "SELECT UNIX_TIMESTAMP()",
    "sqlite": "SELECT strftime('%s', 'now')",
}
_AS_TEXT: Final = {"postgres": "({})::timestamp::text", "mysql": "CAST({} AS DATETIME(6))", "sqlite": "{}"}


def now_seconds(database: Database) -> int:
    """Return the database's time, rounded down: a column of whole seconds can still get rows of the current one."""
    return int(database.execute(_NOW[database.dialect])[0][0])


def register_functions(database: Database, mapping: FieldMapping) -> None:
    """Let SQLite compare timestamps, which it stores as numbers and as text in many formats."""

    def sortable(value: Any) -> str | None:
        try:
            return _text(mapping.instant(value), UTC)
        except ValueError, TypeError, ArithmeticError:
            return None

    if database.dialect == "sqlite":
        cast("Sqlite", database).connection.create_function("utc_text", 1, sortable, deterministic=True)


class Ordering:
    """The ordering expressions for a relation's current columns."""

    def __init__(
        self, database: Database, relation: Relation, columns: Sequence[Column], config: Values, zone: tzinfo
    ) -> None:
        """Raises ``ConfigError`` if the mode's columns are missing or unsuitable."""
        self._database = database
        self._config = config
        self._zone = zone
        self.timestamp: str | None = None
        self.number: str | None = None
        if "timestamp" in config[settings.MODE]:
            found = _timestamp_columns(relation, columns, config, is_typed=database.dialect != "sqlite")
            names = [relation.column_sql(database, column) for column in found]
            self.timestamp = names[0] if len(names) == 1 else f"COALESCE({', '.join(names)})"
            if database.dialect == "sqlite":
                self.timestamp = f"utc_text({self.timestamp})"
            if database.dialect == "sqlite" or any(column.family == "instant" for column in found):
                self._zone = UTC
        if "incrementing" in config[settings.MODE]:
            self.number = relation.column_sql(database, _incrementing_column(relation, columns, config))
        self.expressions = [expression for expression in (self.timestamp, self.number) if expression]

    @property
    def selected(self) -> list[str]:
        """The expressions that select a row's position."""
        timestamp = self.timestamp and _AS_TEXT[self._database.dialect].format(self.timestamp)
        return [
            f"{expression} AS ottla_{index}" for index, expression in enumerate((timestamp, self.number)) if expression
        ]

    def after(self, position: Position) -> str:
        """Return the condition for the rows after a position."""
        (first, value), *rest = zip(self.expressions, self._literals(position), strict=True)
        if not rest:
            return f"{first} > {value}"
        # The first comparison on its own lets the database use an index.
        return f"{first} >= {value} AND ({first} > {value} OR {rest[0][0]} > {rest[0][1]})"

    def at(self, position: Position) -> str:
        """Return the condition for the rows at a position."""
        return " AND ".join(map("{} = {}".format, self.expressions, self._literals(position)))

    def before(self, seconds: int) -> str:
        """Return the condition for the rows with a timestamp before a time."""
        return f"{self.timestamp} < {self._timestamp_literal(_text(EPOCH + timedelta(seconds=seconds), self._zone))}"

    def offset(self, position: Position) -> SourceOffset:
        offset = {} if self.number is None else {"incrementing": int(position[-1])}
        if self.timestamp is not None:
            moment = datetime.fromisoformat(position[0]).replace(tzinfo=self._zone)
            offset |= {"timestamp": epoch_milliseconds(moment), "timestamp_nanos": moment.microsecond * 1000}
        return offset

    def position(self, offset: SourceOffset) -> Position:
        """Return an offset's position. The configured initial values stand in for the fields that it lacks."""
        position: list[Any] = []
        if self.timestamp is not None:
            moment = EPOCH + timedelta(
                milliseconds=int(offset.get("timestamp", self._config[settings.TIMESTAMP_INITIAL]))
            )
            moment += timedelta(microseconds=int(offset.get("timestamp_nanos", 0)) // 1000 % 1000)
            position.append(_text(moment, self._zone))
        if self.number is not None:
            position.append(int(offset.get("incrementing", self._config[settings.INCREMENTING_INITIAL])))
        return tuple(position)

    def _literals(self, position: Position) -> list[str]:
        first = [] if self.timestamp is None else [self._timestamp_literal(position[0])]
        return first + ([] if self.number is None else [str(position[-1])])

    def _timestamp_literal(self, text: str) -> str:
        return f"'{text}'" if self._database.dialect == "sqlite" else f"TIMESTAMP '{text}'"


def _text(moment: datetime, zone: tzinfo) -> str:
    return moment.astimezone(zone).replace(tzinfo=None).isoformat(" ", "microseconds")


def _incrementing_column(relation: Relation, columns: Sequence[Column], config: Values) -> Column:
    mapped = mapped_columns(config[settings.INCREMENTING_COLUMN_MAPPING], relation.table)
    automatic = (column.name for column in columns if column.auto_increment)
    name = mapped[0] if mapped else config[settings.INCREMENTING_COLUMN_NAME].strip() or next(automatic, None)
    if name is None:
        raise ConfigError(_INCREMENTING, f"{relation.label} has no auto-increment column, so one must be named")
    column = _named(relation, columns, name, _INCREMENTING)
    if column.family not in ("integer", "decimal") or column.is_array:
        raise ConfigError(_INCREMENTING, f"the column of {relation.label} is not of an integer type")
    _check_not_null(relation, [column], config, _INCREMENTING)
    return column


def _timestamp_columns(
    relation: Relation, columns: Sequence[Column], config: Values, *, is_typed: bool
) -> list[Column]:
    names: Sequence[str] = (
        mapped_columns(config[settings.TIMESTAMP_COLUMNS_MAPPING], relation.table)
        or config[settings.TIMESTAMP_COLUMN_NAME]
    )
    if not names:
        raise ConfigError("timestamp.columns.mapping", f"no entry matches {relation.label}")
    found = [_named(relation, columns, name, _TIMESTAMP) for name in names]
    families = ("timestamp", "instant", "date", *(() if is_typed else ("text", "integer")))
    for column in found:
        if column.family not in families or column.is_array:
            raise ConfigError(_TIMESTAMP, f"the column {column.name} of {relation.label} is not of a timestamp type")
    _check_not_null(relation, found, config, _TIMESTAMP)
    return found


def _named(relation: Relation, columns: Sequence[Column], name: str, setting: str) -> Column:
    # Configurations qualify a column of a join, because Confluent's connector appends its condition to the query.
    column = find_column(columns, name) or find_column(columns, name.rpartition(".")[2])
    if column is None:
        raise ConfigError(setting, f"{relation.label} has no column {name!r}")
    return column


def _check_not_null(relation: Relation, columns: Sequence[Column], config: Values, setting: str) -> None:
    # Databases report all columns of views and queries as nullable.
    is_table = relation.table is not None and "VIEW" not in relation.table.kind
    if is_table and config[settings.VALIDATE_NON_NULL] and all(column.nullable for column in columns):
        raise ConfigError(
            setting,
            f"the column of {relation.label} is nullable, and rows with NULL are never read: declare it NOT NULL, or "
            "set validate.non.null=false",
        )
