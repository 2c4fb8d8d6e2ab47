"""Tells what a logged statement does to which tables."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, Literal

from msgspec import Struct

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.mysql.ddl.columns import accept_charset
from ottla.connect.connectors.mysql.ddl.tables import TableEditor
from ottla.connect.connectors.mysql.ddl.tokens import STRICT, Tokens

_WRITES: Final = ("INSERT", "REPLACE", "UPDATE", "DELETE")
_CALLS: Final = ("SELECT", "DO")
"""They are only logged if a stored function has changed rows."""
_ROW_OPERATIONS: Final = (
    *("TRUNCATE PARTITION", "DROP PARTITION", "EXCHANGE PARTITION", "CONVERT PARTITION", "CONVERT TABLE"),
    *("DISCARD TABLESPACE", "DISCARD PARTITION", "IMPORT TABLESPACE", "IMPORT PARTITION"),
    *("ENGINE = BLACKHOLE", "ENGINE BLACKHOLE"),
)
"""The clauses of ALTER TABLE that add or remove rows, and keep the columns."""
_AFTER_TARGETS: Final = ("SET", "WHERE", "VALUES", "VALUE", "SELECT")
_DATABASE_OPTIONS: Final = ("DEFAULT", "CHARACTER", "CHAR", "CHARSET", "COLLATE", "ENCRYPTION", "READ", "COMMENT")


class TableChange(Struct, frozen=True):
    """`WRITE` is a change of rows that was logged as a statement. `ROWS` is one by DDL for another table."""

    kind: Literal["CREATE", "ALTER", "INDEX", "DROP", "TRUNCATE", "WRITE", "ROWS"]
    table: TableId
    origin: TableId | None = None
    """The table whose definition it starts from. Unless the kind is `CREATE`, that one ceases to exist."""
    edit: Callable[[TableEditor], None] | None = None
    """Can be called once. Raises ``ValueError``."""
    if_absent: bool = False
    effect: str | None = None
    """How it adds or removes rows, if it does."""
    is_strict: bool = False
    """It fails rather than change a value that does not fit."""


class DatabaseChange(Struct, frozen=True):
    kind: Literal["CREATE", "ALTER", "DROP"]
    database: str
    charset: str | None
    if_absent: bool


class FunctionCall(Struct, frozen=True):
    """A change of rows in unknown tables that was logged as a statement."""


Change = TableChange | DatabaseChange | FunctionCall


class StatementParser:
    """``database`` is the session's default. ``fold`` applies ``lower_case_table_names``."""

    def __init__(self, tokens: Tokens, database: str, fold: Callable[[str], str] = str) -> None:
        self._tokens = tokens
        self._database = fold(database)
        self._fold = fold

    def changes(self) -> list[Change]:
        """Return the changes in their order; none for views, routines, accounts and so on. Raises ``DdlError``."""
        tokens = self._tokens
        if tokens.accept("SET STATEMENT"):
            while tokens and tokens.take().keyword != "FOR":
                pass
        verb = tokens.take().keyword
        if verb == "WITH":
            while tokens and verb not in _WRITES:
                verb = tokens.take().keyword
        if verb in _CALLS:
            return [FunctionCall()]
        if verb in _WRITES:
            return list(self._writes())
        if verb == "TRUNCATE":
            tokens.accept("TABLE")
            return [TableChange("TRUNCATE", self._table(tokens))]
        return self._definitions(verb)

    def _definitions(self, verb: str) -> list[Change]:
        tokens = self._tokens
        modifiers = list(iter(partial(tokens.accept, "OR REPLACE", "ONLINE", "OFFLINE", "IGNORE"), ""))
        subject = tokens.accept("TABLE", "TABLES", "DATABASE", "SCHEMA", "UNIQUE INDEX", "INDEX")
        if_absent = tokens.accept("IF NOT EXISTS", "IF EXISTS") == "IF NOT EXISTS"
        changes: list[Change] = []
        match verb, subject:
            case "CREATE", "TABLE":
                changes = [self._create(if_absent=if_absent)]
            case "ALTER", "TABLE":
                changes = [*self._alter(ignores_errors="IGNORE" in modifiers)]
            case "DROP", "TABLE" | "TABLES":
                changes = [TableChange("DROP", self._table(part)) for part in tokens.split()]
            case "RENAME", "TABLE" | "TABLES":
                changes = [self._rename(part) for part in tokens.split()]
            case "CREATE" | "DROP", "INDEX" | "UNIQUE INDEX":
                changes = [self._index(verb, is_unique=subject == "UNIQUE INDEX")]
            case "CREATE" | "ALTER" | "DROP" as kind, "DATABASE" | "SCHEMA":
                is_named = kind != "ALTER" or tokens.peek().keyword not in _DATABASE_OPTIONS
                name = self._fold(tokens.name()) if is_named else self._database
                changes = [DatabaseChange(kind, name, self._charset(), if_absent)]
        return changes

    def _table(self, tokens: Tokens) -> TableId:
        return parse_table(tokens, self._database, self._fold)

    def _create(self, *, if_absent: bool) -> TableChange:
        tokens = self._tokens
        table = self._table(tokens)
        elements = tokens.group()
        first = elements[0] if elements else tokens
        if first.accept("LIKE"):
            return TableChange("CREATE", table, self._table(first), if_absent=if_absent)

        def edit(editor: TableEditor) -> None:
            for element in elements:
                editor.add(element)
            editor.options(tokens)

        return TableChange("CREATE", table, edit=edit, if_absent=if_absent)

    def _alter(self, *, ignores_errors: bool) -> Iterator[TableChange]:
        origin = table = self._table(self._tokens)
        self._skip_wait(self._tokens)
        effect = "ALTER IGNORE TABLE may have removed rows" if ignores_errors else None
        clauses = []
        for clause in self._tokens.split():
            if clause.peek(1).keyword not in ("COLUMN", "INDEX", "KEY") and clause.accept("RENAME"):
                clause.accept("TO", "AS", "=")
                table = self._table(clause)
            elif operation := clause.accept(*_ROW_OPERATIONS):
                effect = f"{operation} has changed its rows"
                yield from self._other_table(operation, clause, origin)
            elif clause.has("INTO"):  # The end of REORGANIZE PARTITION.
                if _has_value_lists(clause):
                    effect = "REORGANIZE PARTITION removes the rows that are in no list"
            else:
                clauses.append(clause)

        def edit(editor: TableEditor) -> None:
            for clause in clauses:
                editor.alter(clause)

        is_strict = bool(self._tokens.sql_mode & STRICT) and not ignores_errors
        yield TableChange("ALTER", table, origin, edit, effect=effect, is_strict=is_strict)

    def _other_table(self, operation: str, tokens: Tokens, partitioned: TableId) -> Iterator[TableChange]:
        """Yield what happens to the table that rows are moved to or from."""
        if operation == "CONVERT TABLE":
            yield TableChange("DROP", self._table(tokens))
        elif operation in ("EXCHANGE PARTITION", "CONVERT PARTITION"):
            tokens.name()
            tokens.accept("WITH TABLE", "TO TABLE")
            table = self._table(tokens)
            effect = f"{operation} has given it the rows of {partitioned}"
            if operation == "CONVERT PARTITION":
                yield TableChange("CREATE", table, partitioned, effect=effect)
            else:
                yield TableChange("ROWS", table, effect=effect)

    def _rename(self, tokens: Tokens) -> TableChange:
        origin = self._table(tokens)
        self._skip_wait(tokens)
        tokens.accept("TO")
        return TableChange("ALTER", self._table(tokens), origin)

    def _index(self, verb: str, *, is_unique: bool) -> TableChange:
        tokens = self._tokens
        name = tokens.name()
        while tokens and tokens.take().keyword != "ON":
            pass
        table = self._table(tokens)
        edit = None
        if verb == "DROP":
            edit = partial(TableEditor.drop_key, name=name)
        elif is_unique:
            edit = partial(TableEditor.add_key, name=name, tokens=tokens)
        return TableChange("INDEX", table, table, edit, is_strict=True)

    def _charset(self) -> str | None:
        while self._tokens:
            if charset := accept_charset(self._tokens):
                return charset
            self._tokens.take()
        return None

    def _writes(self) -> Iterator[TableChange]:
        """Yield every name that could be a table that is written."""
        tokens = self._tokens
        while tokens and tokens.peek().keyword not in _AFTER_TARGETS:
            if tokens.accept("INTO", "FROM", "IGNORE", "LOW_PRIORITY", "JOIN", "AS"):
                continue
            if tokens.peek().kind in ("word", "name") and tokens.peek(2).keyword != "*":
                yield TableChange("WRITE", self._table(tokens))
            else:
                tokens.take()

    @staticmethod
    def _skip_wait(tokens: Tokens) -> None:
        if tokens.accept("NOWAIT", "WAIT") == "WAIT":
            tokens.take()


def parse_table(tokens: Tokens, database: str, fold: Callable[[str], str]) -> TableId:
    """Consume the name of a table, which is in ``database`` unless it names another."""
    tokens.accept(".")
    name = fold(tokens.name())
    if tokens.accept("."):
        return TableId(name, fold(tokens.name()))
    return TableId(database, name)


def _has_value_lists(tokens: Tokens) -> bool:
    """Return True if the partitions after INTO are defined by VALUES IN."""
    while tokens and tokens.take().keyword != "INTO":
        pass
    return any(partition.has("IN") for partition in tokens.group())
