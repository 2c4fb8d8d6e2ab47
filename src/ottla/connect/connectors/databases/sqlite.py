"""SQLite. A column's declared type only says what its values are meant to be: any column can hold any value."""

import re
import sqlite3
from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.connectors.databases.model import (
    Column,
    Constraints,
    Dialect,
    Family,
    Fault,
    ForeignKey,
    Row,
    TableName,
    double_quoted,
)

_TABLES: Final = r"""
SELECT name, upper(type) FROM sqlite_master WHERE type IN ('table', 'view') AND name NOT LIKE 'sqlite\_%' ESCAPE '\'
"""
_INDEXED_COLUMNS: Final = """
SELECT i.name, c.name, c.coll FROM pragma_index_list(?) AS i, pragma_index_xinfo(i.name) AS c
WHERE i."unique" AND NOT i.partial AND c.key ORDER BY c.seqno
"""
_FOREIGN_KEYS: Final = """
SELECT t.name, k.id, k."table", k.on_delete, k."from", k."to"
FROM sqlite_master AS t, pragma_foreign_key_list(t.name) AS k
WHERE t.type = 'table' AND ? COLLATE NOCASE IN (t.name, k."table") AND (SELECT * FROM pragma_foreign_keys)
ORDER BY k.seq
"""
_DECIMAL: Final = re.compile(r"(?:NUMERIC|DECIMAL)\s*\(\s*(\d+)\s*(?:,\s*(\d+)\s*)?\)")
_COMMENTED: Final = re.compile(r'[(,] ?"((?:[^"]|"")*)" /\* (.*?) \*/')
_FAMILIES: Final[Mapping[str, Family]] = {
    "BOOL": "boolean",
    "TIMESTAMP|DATETIME": "timestamp",
    "DATE": "date",
    "INT": "integer",
    "CHAR|CLOB|TEXT": "text",
    "BLOB": "binary",
    "REAL|FLOA|DOUB|NUMERIC|DECIMAL": "float",
    "^TIME": "time",
}
"""By a pattern in the declared type, first match first: SQL's types, then SQLite's rules of affinity."""
_DECLARATIONS: Final[Mapping[type, str]] = {int: "INTEGER", float: "REAL", bytes: "BLOB"}
_SAMPLE_ROWS: Final = 1000
_OUTAGES: Final = ("SQLITE_BUSY", "SQLITE_LOCKED", "SQLITE_FULL", "SQLITE_IOERR")


class Sqlite:
    """Implements ``Database``."""

    dialect: Dialect = "sqlite"
    name = ""

    def __init__(self, path: str, busy_timeout_ms: str = "30000", **pragmas: str) -> None:
        """Open or create a file."""
        self.connection = sqlite3.connect(path, timeout=int(busy_timeout_ms) / 1000, isolation_level=None)
        # Text that is not valid UTF-8 then fails when its row is converted, and not the whole query.
        self.connection.text_factory = _text_or_bytes
        try:
            for pragma, value in pragmas.items():
                self.execute(f"PRAGMA {pragma} = {value}")
        except BaseException:
            self.close()
            raise

    def execute(self, statement: str) -> Sequence[Row]:
        return self.connection.execute(statement).fetchall()

    def stream(self, query: str, size: int) -> Generator[Sequence[Row]]:
        # An open cursor would lock out the application's writes for as long as Kafka takes.
        self.execute("DROP TABLE IF EXISTS temp.ottla_result")
        self.execute(f"CREATE TEMP TABLE ottla_result AS {query}")
        position = 0
        while rows := self.execute(f"SELECT * FROM temp.ottla_result WHERE _rowid_ > {position} LIMIT {size}"):  # noqa: S608
            position += size
            yield rows

    def quote(self, *parts: str) -> str:
        return double_quoted(*parts)

    def literal(self, value: Any) -> str:
        (text,) = self.connection.execute("SELECT quote(?)", (value,)).fetchone()
        return str(text)

    def tables(self) -> list[TableName]:
        return [TableName((name,), kind) for name, kind in self.execute(_TABLES)]

    def columns(self, *parts: str) -> tuple[Column, ...]:
        rows = self.execute(f"PRAGMA table_xinfo({self.quote(parts[-1])})")
        key_size = sum(bool(row[5]) for row in rows)
        indexed = self.connection.execute(_INDEXED_COLUMNS, parts[-1:])
        loose = {name for _, name, collation in indexed if collation.upper() != "BINARY"}
        comments = self._comments(parts[-1])
        return tuple(
            _column(
                name,
                declaration.upper(),
                nullable=not (not_null or in_key),
                has_default=default is not None,
                generated=bool(hidden),
                auto_increment=bool(in_key) and key_size == 1 and declaration.upper() == "INTEGER",
                is_loose=name in loose,
                comment=comments.get(name, ""),
            )
            for _, name, declaration, not_null, default, in_key, hidden in rows
            if hidden != 1  # A hidden column of a virtual table.
        )

    def constraints(self, *parts: str) -> Constraints:
        indexes: dict[str, list[str]] = {}
        for index, column, _ in self.connection.execute(_INDEXED_COLUMNS, parts[-1:]):
            indexes.setdefault(index, []).append(column)
        keys = [self._primary_key(parts[-1]), *map(tuple, indexes.values())]
        pairs: dict[Row, list[Row]] = {}
        for row in self.connection.execute(_FOREIGN_KEYS, parts[-1:]):
            pairs.setdefault(row[:-2], []).append(row[-2:])
        foreign_keys = [
            ForeignKey(
                name=f"{child}({', '.join(column for column, _ in columns)})",
                child=_folded(child),
                columns=tuple(column for column, _ in columns),
                parent=_folded(parent),
                referenced=tuple(referenced for _, referenced in columns if referenced) or self._primary_key(parent),
                cascades=rule not in ("RESTRICT", "NO ACTION"),
            )
            for (child, _, parent, rule), columns in pairs.items()
        ]
        return Constraints(
            table=_folded(parts[-1]),
            # An expression has no column name.
            unique_keys=tuple(dict.fromkeys(key for key in keys if key and all(key))),
            foreign_keys=tuple(foreign_keys),
        )

    def result_columns(self, query: str) -> tuple[Column, ...]:
        """Return the columns of a query's result. An expression has no declared type; its first values decide."""
        self.execute("DROP VIEW IF EXISTS temp.ottla_query")
        self.execute(f"CREATE TEMP VIEW ottla_query AS {query}")
        columns = list(self.columns("ottla_query"))
        if not all(column.declaration for column in columns):
            with closing(self.connection.execute("SELECT * FROM temp.ottla_query")) as cursor:
                sample = cursor.fetchmany(_SAMPLE_ROWS)
            for index, column in enumerate(columns):
                types = {type(row[index]) for row in sample if row[index] is not None}
                found = float if types == {int, float} else types.pop() if len(types) == 1 else str
                columns[index] = _column(column.name, column.declaration or _DECLARATIONS.get(found, "TEXT"))
        return tuple(replace(column, nullable=True) for column in columns)

    def fault(self, error: Exception) -> Fault | None:
        if not isinstance(error, sqlite3.Error):
            return None
        if isinstance(error, sqlite3.IntegrityError | sqlite3.DataError):
            return "row"
        return "outage" if getattr(error, "sqlite_errorname", "").startswith(_OUTAGES) else "table"

    def is_conflict(self, error: Exception) -> bool:
        return isinstance(error, sqlite3.IntegrityError) and str(error).startswith(("UNIQUE", "FOREIGN KEY"))

    def rejected_column(self, error: Exception, columns: Sequence[Column]) -> Column | None:
        del error, columns
        return None

    @contextmanager
    def without_foreign_keys(self) -> Iterator[None]:
        """Neither check foreign keys nor run their actions. This has no effect within a transaction."""
        ((enforced,),) = self.execute("PRAGMA foreign_keys")
        self.execute("PRAGMA foreign_keys = OFF")
        try:
            yield
        finally:
            self.execute(f"PRAGMA foreign_keys = {int(enforced)}")

    def close(self) -> None:
        self.connection.close()

    def _comments(self, table: str) -> dict[str, str]:
        """Return the comments that follow quoted names in a table's definition, which SQLite keeps as it was given."""
        found = self.connection.execute("SELECT sql FROM sqlite_master WHERE name = ? COLLATE NOCASE", (table,))
        return {name.replace('""', '"'): text for (sql,) in found for name, text in _COMMENTED.findall(sql or "")}

    def _primary_key(self, table: str) -> tuple[str, ...]:
        rows = self.connection.execute("SELECT name FROM pragma_table_info(?) WHERE pk ORDER BY pk", (table,))
        return tuple(name for (name,) in rows)


def _folded(table: str) -> tuple[str]:
    """Return the one spelling of a table's name. SQLite ignores the case of ASCII letters only."""
    return (table.encode().lower().decode(),)


def _text_or_bytes(data: bytes) -> str | bytes:
    try:
        return data.decode()
    except UnicodeDecodeError:
        return data


def _column(name: str, declaration: str, **constraints: Any) -> Column:
    decimal = _DECIMAL.search(declaration)
    families = (family for pattern, family in _FAMILIES.items() if re.search(pattern, declaration))
    return Column(
        name=name,
        type=declaration.partition("(")[0].strip().lower(),
        family="decimal" if decimal else next(families, "other"),
        declaration=declaration,
        precision=int(decimal[1]) if decimal else None,
        scale=int(decimal[2] or 0) if decimal else None,
        **constraints,
    )
