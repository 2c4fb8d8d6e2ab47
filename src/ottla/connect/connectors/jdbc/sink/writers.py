"""The statements that write a batch, in each database's fastest form.

An upsert without a required column can only be meant for an existing row, but a database checks NOT NULL before it
looks for a conflict. Such rows are updated, and inserted only if they do not exist.

Keys are compared exactly. Where a table takes 'a' and 'A' for the same key, a delete of one leaves the other alone, and
an upsert of one violates the primary key while the other exists.
"""
# ruff: noqa: S608 - names are quoted, and values are parameters or the driver's literals

from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from hashlib import sha256
from typing import TYPE_CHECKING, Any, Final, Protocol, cast

from ottla.connect.connectors.changes.errors import STALE_ROW_REMEDY
from ottla.connect.connectors.databases.model import Column, Database
from ottla.connect.connectors.jdbc.sink.batches import Batch, Statement

if TYPE_CHECKING:
    from ottla.connect.connectors.databases.mysql import Mysql
    from ottla.connect.connectors.databases.postgres import Postgres
    from ottla.connect.connectors.databases.sqlite import Sqlite

Rows = Sequence[Sequence[Any]]

_STAGES_MAX: Final = 64
_STATEMENT_CHARACTERS: Final = 200_000
_SUBQUERY_HAS_SEVERAL_ROWS: Final = 1242


class MissingRowError(ValueError):
    """An update lacks unchanged values, and the table has no row to take them from."""

    def __init__(self, statement: Statement) -> None:
        super().__init__(
            f"its event lacks the unchanged value of {', '.join(statement.unchanged)}, and the table has no such row: "
            f"{STALE_ROW_REMEDY}"
        )


class Writer(Protocol):
    """Writes batches in a transaction that it begins."""

    def begin(self) -> None: ...

    def write(self, statement: Statement, rows: Rows) -> None:
        """Raises the driver's errors, or ``ValueError`` for a value that cannot be sent."""
        ...

    def without_foreign_keys(self) -> AbstractContextManager[None]:
        """Return the context, around a transaction, in which ``write_together`` works."""
        return nullcontext()

    def write_together(self, deletes: Sequence[Batch], writes: Sequence[Batch]) -> None:
        """Apply changes of different keys that satisfy the foreign keys as a whole, but in no order one by one."""
        for statement, rows in (*deletes, *writes):
            self.write(statement, rows)

    def check_constraints(self) -> None:
        """Check deferred constraints now, while a savepoint can still undo a violation."""
        return


def exact(database: Database, operand: str) -> str:
    """Return the SQL for a value of a loose column that equals only the same value."""
    match database.dialect:
        case "postgres":
            return f'{operand}::text COLLATE "C"'
        case "mysql":
            return f"CAST(CONVERT({operand} USING utf8mb4) AS BINARY)"
        case "sqlite":
            return f"{operand} COLLATE BINARY"


def same_key(database: Database, columns: Sequence[Column], values: Sequence[str], table: str = "") -> str:
    """Return the condition that columns have exactly these values, which are SQL. It can use the key's index."""
    terms = []
    for column, value in zip(columns, values, strict=True):
        name = f"{table}.{database.quote(column.name)}" if table else database.quote(column.name)
        terms.append(f"{name} = {value}")
        if column.is_loose:
            terms.append(f"{exact(database, name)} = {exact(database, value)}")
    return " AND ".join(terms)


def writer_for(database: Database) -> Writer:
    match database.dialect:
        case "postgres":
            return PostgresWriter(cast("Postgres", database))
        case "mysql":
            return MysqlWriter(cast("Mysql", database))
        case "sqlite":
            return SqliteWriter(cast("Sqlite", database))


class PostgresWriter(Writer):
    """Copies a batch into a temporary table, and applies it with one statement."""

    def __init__(self, database: "Postgres") -> None:
        self._database = database
        self._stages: set[str] = set()

    def begin(self) -> None:
        if len(self._stages) > _STAGES_MAX:
            self._database.execute(f"DROP TABLE IF EXISTS {', '.join(self._stages)}")
            self._stages.clear()
        self._database.execute("BEGIN")

    def write(self, statement: Statement, rows: Rows) -> None:
        if statement.action == "truncate":
            self._database.execute(f"TRUNCATE {statement.table.sql}")
            return
        commands = self._commands(statement, self._stage(statement, rows))
        result = self._database.connection.execute("; ".join(commands).encode())
        if statement.needs_row and result.rowcount < len(rows):
            raise MissingRowError(statement)

    def write_together(self, deletes: Sequence[Batch], writes: Sequence[Batch]) -> None:
        """Use one statement, because foreign keys are checked at its end even if they are not deferrable."""
        parts: list[str] = []
        for statement, rows in deletes:
            (command,) = self._commands(statement, self._stage(statement, rows, len(parts)))
            parts.append(f"part{len(parts)} AS ({command} RETURNING 1)")
        # Unique indexes are checked at once. Counting the deleted rows makes the deletes run first.
        after_deletes = " AND ".join(f"(SELECT count(*) FROM part{number}) >= 0" for number in range(len(parts)))
        for statement, rows in writes:
            source = f"(SELECT * FROM {self._stage(statement, rows, len(parts))} WHERE {after_deletes or 'true'})"
            for command in self._commands(statement, source):
                parts.append(f"part{len(parts)} AS ({command})")
        self._database.execute(f"WITH {', '.join(parts)} SELECT")

    def check_constraints(self) -> None:
        self._database.execute("SET CONSTRAINTS ALL IMMEDIATE")

    def _stage(self, statement: Statement, rows: Rows, number: int = 0) -> str:
        database = self._database
        # The name depends on the column types, so that a change to one of them takes effect here too.
        types = repr([(column.name, column.declaration) for column in statement.columns])
        stage = f"pg_temp.ottla_{sha256(types.encode()).hexdigest()[:24]}_{number}"
        self._stages.add(stage)
        database.execute(
            f"CREATE TEMP TABLE IF NOT EXISTS {stage} ON COMMIT DELETE ROWS AS "
            f"SELECT {_list(database, statement.columns)} FROM {statement.table.sql} WITH NO DATA; DELETE FROM {stage}"
        )
        try:
            with database.connection.cursor() as cursor, cursor.copy(f"COPY {stage} FROM STDIN".encode()) as copy:
                for row in rows:
                    copy.write_row(row)
        except Exception as error:
            # The input functions of some types, such as tsvector, report malformed values as syntax errors.
            if database.fault(error) == "table":
                raise ValueError(str(error)) from error
            raise
        return stage

    def _commands(self, statement: Statement, source: str) -> list[str]:
        """Return the SQL that applies the rows of a relation."""
        database, table = self._database, statement.table.sql
        names = _list(database, statement.columns)
        new_key = [f"excluded.{database.quote(column.name)}" for column in statement.keys]
        matches = same_key(database, statement.keys, new_key, "target")
        assignments = _list(database, statement.updated, "{0} = excluded.{0}")
        insert = f"INSERT INTO {table} ({names}) OVERRIDING SYSTEM VALUE SELECT {names} FROM {source} AS excluded"
        update = [f"UPDATE {table} AS target SET {assignments} FROM {source} AS excluded WHERE {matches}"]
        if not assignments:
            update = [f"SELECT FROM {table} AS target, {source} AS excluded WHERE {matches}"]
        match statement.action:
            case "delete":
                return [f"DELETE FROM {table} AS target USING {source} AS excluded WHERE {matches}"]
            case "insert":
                return [insert]
            case "upsert" if statement.needs_row:
                return update
            case "upsert" if statement.missing or statement.has_loose_key:
                return [*update, f"{insert} WHERE NOT EXISTS (SELECT FROM {table} AS target WHERE {matches})"]
            case "upsert":
                return [f"{insert} {_on_conflict(database, statement)}"]
            case _:
                return update


class MysqlWriter(Writer):
    """Writes many rows with each INSERT and DELETE."""

    def __init__(self, database: "Mysql") -> None:
        self._database = database
        # Without strict mode the server would cut off or replace values that do not fit.
        database.execute("SET sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO,NO_ENGINE_SUBSTITUTION'")
        ((self._packet_bytes,),) = database.execute("SELECT @@max_allowed_packet")

    def begin(self) -> None:
        self._database.execute("BEGIN")

    def write(self, statement: Statement, rows: Rows) -> None:
        database, table = self._database, statement.table.sql
        literals = [[database.literal(value) for value in row] for row in rows]
        if statement.action == "truncate":
            self._run(f"DELETE FROM {table}")  # TRUNCATE would commit the transaction.
        elif statement.action == "delete":
            for keys in _tuples(literals, _STATEMENT_CHARACTERS // 2):
                self._run(f"DELETE FROM {table} WHERE {self._has_key_in(statement, keys)}")
        elif statement.action == "insert":
            self._insert(statement, literals)
        elif statement.action == "update":
            for row in literals:
                self._update(statement, row)
        elif statement.needs_row or statement.missing or not self._upsert(statement, literals):
            for row in literals:
                if self._update(statement, row):
                    continue
                if statement.needs_row:
                    raise MissingRowError(statement)
                self._insert(statement, [row])

    @contextmanager
    def without_foreign_keys(self) -> Iterator[None]:
        ((checks,),) = self._database.execute("SELECT @@foreign_key_checks")
        self._database.execute("SET foreign_key_checks = 0")
        try:
            yield
        finally:
            if self._database.connection.open:
                self._database.execute(f"SET foreign_key_checks = {int(checks)}")

    def _has_key_in(self, statement: Statement, keys: str) -> str:
        database = self._database
        condition = f"({_list(database, statement.keys)}) IN ({keys})"
        if not statement.has_loose_key:
            return condition
        names = {database.quote(column.name): column.is_loose for column in statement.keys}
        operands = [exact(database, name) if is_loose else name for name, is_loose in names.items()]
        return f"{condition} AND ({', '.join(operands)}) IN ({keys})"

    def _insert(self, statement: Statement, rows: Rows, suffix: str = "") -> None:
        names = _list(self._database, statement.columns)
        for values in _tuples(rows):
            self._run(f"INSERT INTO {statement.table.sql} ({names}) VALUES {values}{suffix}")

    def _upsert(self, statement: Statement, rows: Rows) -> bool:
        """Return False if a row conflicts with another key's row in a further unique index.

        ON DUPLICATE KEY would overwrite that other row, so the statement is made to fail instead.
        """
        database, first = self._database, self._database.quote(statement.keys[0].name)
        new_key = [f"VALUES({database.quote(column.name)})" for column in statement.keys]
        matches = same_key(database, statement.keys, new_key)
        guard = f"{first} = IF({matches}, {first}, (SELECT {first} FROM (SELECT 1 UNION SELECT 2) AS two_rows))"
        assignments = ", ".join(filter(None, (guard, _list(database, statement.updated, "{0} = VALUES({0})"))))
        try:
            self._insert(statement, rows, f" ON DUPLICATE KEY UPDATE {assignments}")
        except Exception as error:
            if error.args[:1] != (_SUBQUERY_HAS_SEVERAL_ROWS,):
                raise
            return False
        return True

    def _update(self, statement: Statement, row: Sequence[str]) -> int:
        terms = [
            f"{self._database.quote(column.name)} = {value}"
            for column, value in zip(statement.columns, row, strict=True)
        ]
        key, others = terms[: statement.key_size], terms[statement.key_size :]
        matches = same_key(self._database, statement.keys, row[: statement.key_size])
        return self._run(f"UPDATE {statement.table.sql} SET {', '.join(others or key)} WHERE {matches}")

    def _run(self, text: str) -> int:
        """Return the number of matching rows."""
        data = text.encode()
        # The server would close the connection, which looks like an outage.
        if len(data) >= self._packet_bytes - 1:
            raise ValueError(f"its statement has {len(data)} bytes, and max_allowed_packet is {self._packet_bytes}")
        return int(self._database.connection.query(data))


class SqliteWriter(Writer):
    """Runs one prepared statement for all rows."""

    def __init__(self, database: "Sqlite") -> None:
        self._database = database

    def begin(self) -> None:
        self._database.execute("BEGIN IMMEDIATE")

    def write(self, statement: Statement, rows: Rows) -> None:
        database, table, connection = self._database, statement.table.sql, self._database.connection
        terms = [f"{database.quote(column.name)} = ?{number}" for number, column in enumerate(statement.columns, 1)]
        key, others = terms[: statement.key_size], terms[statement.key_size :]
        insert = f"INSERT INTO {table} ({_list(database, statement.columns)}) VALUES ({', '.join('?' * len(terms))})"
        matches = same_key(database, statement.keys, [f"?{index + 1}" for index in range(statement.key_size)])
        is_plain = not (statement.missing or statement.needs_row or statement.has_loose_key)
        if statement.action in ("delete", "truncate"):
            connection.executemany(f"DELETE FROM {table} WHERE {matches or 1}", rows)
        elif statement.action == "insert":
            connection.executemany(insert, rows)
        elif statement.action == "upsert" and is_plain:
            connection.executemany(f"{insert} {_on_conflict(database, statement)}", rows)
        else:
            update = f"UPDATE {table} SET {', '.join(others or key)} WHERE {matches}"
            for row in rows:
                if connection.execute(update, row).rowcount or statement.action == "update":
                    continue
                if statement.needs_row:
                    raise MissingRowError(statement)
                connection.execute(insert, row)

    def without_foreign_keys(self) -> AbstractContextManager[None]:
        return self._database.without_foreign_keys()


def _list(database: Database, columns: Iterable[Column], template: str = "{0}", separator: str = ", ") -> str:
    return separator.join(template.format(database.quote(column.name)) for column in columns)


def _on_conflict(database: Database, statement: Statement) -> str:
    assignments = _list(database, statement.updated, "{0} = excluded.{0}")
    action = f"UPDATE SET {assignments}" if assignments else "NOTHING"
    return f"ON CONFLICT ({_list(database, statement.keys)}) DO {action}"


def _tuples(rows: Rows, characters_max: int = _STATEMENT_CHARACTERS) -> Iterator[str]:
    """Yield rows of literals as lists of tuples, each short enough for one statement."""
    tuples: list[str] = []
    length = 0
    for row in rows:
        text = f"({', '.join(row)})"
        if tuples and length + len(text) > characters_max:
            yield ", ".join(tuples)
            tuples, length = [], 0
        tuples.append(text)
        length += len(text)
    yield ", ".join(tuples)
