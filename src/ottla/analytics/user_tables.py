"""The tables that a user has created from topics, and what their columns were there.

A table holds exact decimals and the names of SQL. To treat it like its topics, the connection remembers which of its
decimals were inferred, and the own names of its fields. A comment on the table finds that again after a renaming, and
goes away with the table.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import Final, NamedTuple

import duckdb
from msgspec import Struct

from ottla.analytics.database import Column, execute_uninterrupted, identifier, literal
from ottla.analytics.decoding.notations import UnsortedText
from ottla.analytics.errors import AnalyticsError
from ottla.analytics.field_names import FieldNames
from ottla.analytics.rewriting.tokens import tokens_of

_TABLES: Final = """
    SELECT table_oid, database_name, schema_name, table_name, comment FROM duckdb_tables()
    WHERE database_name IN ('memory', 'temp')
"""
_WIDE_DECIMAL: Final = re.compile(r"DECIMAL\([23]\d,[1-9]\d*\)")
_BEFORE_TABLE: Final = frozenset(("or", "replace", "local", "temp", "temporary"))


class _Fraction(NamedTuple):
    """The types of a column that has inferred decimals."""

    exact: str
    with_doubles: str

    def converted(self, value: str, target: str) -> str:
        """Return SQL that casts a value to one of the types by way of its digits, or to NULL."""
        return f"TRY_CAST({value}::{_WIDE_DECIMAL.sub('VARCHAR', self.exact)} AS {target})"


class _Origin(NamedTuple):
    fractions: Mapping[str, _Fraction]
    field_names: FieldNames
    unsorted_texts: Sequence[UnsortedText]


class UserTable(Struct, frozen=True, kw_only=True):
    """A table as it is now. ``fractions`` are by the names of columns."""

    schema: str
    """The SQL for its database and schema."""
    name: str
    fractions: Mapping[str, _Fraction]
    field_names: FieldNames
    unsorted_texts: Sequence[UnsortedText]

    @property
    def qualified(self) -> str:
        return f"{self.schema}.{identifier(self.name)}"


class UserTables:
    """Those of one connection."""

    def __init__(self, database: duckdb.DuckDBPyConnection) -> None:
        self._database = database
        self._origins: dict[str, _Origin] = {}
        """By the comment of the table."""
        self._converted: list[tuple[UserTable, str]] = []
        """The columns that have doubles for the current write."""

    def named(self, words: Collection[str]) -> list[UserTable]:
        """Return the tables with these names, in lower case."""
        tables = []
        for _, database, schema, name, comment in self._list() if self._origins else ():
            if comment in self._origins and name.lower() in words:
                origin = self._origins[comment]
                place = f"{identifier(database)}.{identifier(schema)}"
                types = self._types(f"{place}.{identifier(name)}")
                fractions = {key: old for key, old in origin.fractions.items() if types.get(key) == old.exact}
                texts = [text for text in origin.unsorted_texts if "VARCHAR" in types.get(text.name, "")]
                table = UserTable(
                    schema=place, name=name, fractions=fractions, field_names=origin.field_names, unsorted_texts=texts
                )
                tables.append(table)
        return tables

    def ids(self) -> set[int]:
        return {row[0] for row in self._list()}

    def remember(
        self,
        earlier: Collection[int],
        with_doubles: Sequence[Column] | None,
        names: FieldNames,
        texts: Sequence[UnsortedText],
    ) -> None:
        """Record the table that is not among the ``earlier`` ids.

        ``with_doubles`` are the columns of its query with doubles. If None, all wide decimals count as inferred.
        """
        for oid, database, schema, name, comment in self._list():
            if oid in earlier or comment:
                continue
            table = ".".join(map(identifier, (database, schema, name)))
            types = self._types(table)
            if with_doubles is None:
                others = [_WIDE_DECIMAL.sub("DOUBLE", exact) for exact in types.values()]
            else:
                others = [str(column.type) for column in with_doubles]
            fractions = {
                column: _Fraction(exact, other)
                for (column, exact), other in zip(types.items(), others, strict=False)
                if "DECIMAL(" in exact and exact != other
            }
            label = f"from topics ({len(self._origins) + 1})"
            self._origins[label] = _Origin(fractions, names, texts)
            self._database.execute(f"COMMENT ON TABLE {table} IS {literal(label)}")

    @contextmanager
    def with_doubles(self, tables: Sequence[UserTable]) -> Iterator[None]:
        """Put a view with doubles in the place of each table. That copies no rows."""
        with ExitStack() as views:
            for table in tables:
                if table.fractions:
                    # A table with an index cannot be renamed, and one may have been dropped since the statement began.
                    with suppress(duckdb.DependencyException, duckdb.CatalogException):
                        self._replace_by_view(table, views)
            yield

    def convert(self, table: UserTable, targets: Collection[str], only: Collection[str] | None) -> None:
        """Change the columns that have any of the decimal types ``targets`` to doubles, for a write."""
        for column, fraction in table.fractions.items():
            if any(target in fraction.exact for target in targets) and (only is None or column.lower() in only):
                try:
                    is_changed = self._change_type(table, column, fraction.exact, fraction.with_doubles)
                except duckdb.DependencyException:
                    raise _cannot_convert(table, column, "the table has an index: drop that") from None
                if not is_changed:
                    raise _cannot_convert(table, column, "it has more digits than a DOUBLE: alter its type")
                self._converted.append((table, column))

    def restore(self) -> None:
        """After a write, also a failed one, give the converted columns their decimals if those hold all values."""
        while self._converted:
            table, column = self._converted[-1]
            fraction = table.fractions[column]
            try:
                self._change_type(table, column, fraction.with_doubles, fraction.exact)
            except duckdb.InterruptException:
                return  # The next call continues.
            except duckdb.CatalogException, duckdb.OutOfMemoryException:
                pass  # The table is gone, or keeps the doubles, which have the same values.
            self._converted.pop()

    def _change_type(self, table: UserTable, column: str, old: str, new: str) -> bool:
        """Change a column to the other one of its types. Return False, and keep it, if that would change a value."""
        fraction = table.fractions[column]
        name = identifier(column)
        converted = fraction.converted(name, new)
        changed = f"FROM {table.qualified} WHERE {fraction.converted(converted, old)} IS DISTINCT FROM {name} LIMIT 1"
        if self._database.execute(changed).fetchall():
            return False
        self._database.execute(f"ALTER TABLE {table.qualified} ALTER {name} TYPE {new} USING {converted}")
        return True

    def _replace_by_view(self, table: UserTable, views: ExitStack) -> None:
        hidden = identifier(f"__ottla_{table.name}")
        columns = [
            f"{identifier(column)}::{fraction.with_doubles} AS {identifier(column)}"
            for column, fraction in table.fractions.items()
        ]
        kind = "TEMPORARY VIEW" if table.schema.startswith('"temp".') else "VIEW"
        self._database.execute(f"ALTER TABLE {table.qualified} RENAME TO {hidden}")
        restore = f"ALTER TABLE IF EXISTS {table.schema}.{hidden} RENAME TO {identifier(table.name)}"
        views.callback(execute_uninterrupted, self._database, restore)
        views.callback(execute_uninterrupted, self._database, f"DROP VIEW IF EXISTS {table.qualified}")
        query = f"SELECT * REPLACE ({', '.join(columns)}) FROM {table.schema}.{hidden}"  # noqa: S608 - quoted names
        self._database.execute(f"CREATE {kind} {table.qualified} AS {query}")

    def _list(self) -> list[tuple[int, str, str, str, str | None]]:
        return self._database.execute(_TABLES).fetchall()

    def _types(self, table: str) -> dict[str, str]:
        relation = self._database.sql(f"FROM {table}")
        return dict(zip(relation.columns, map(str, relation.types), strict=True))


def _cannot_convert(table: UserTable, column: str, obstacle: str) -> AnalyticsError:
    return AnalyticsError(
        f"the column {column} of {table.name} is a {table.fractions[column].exact}, which may round these values, and "
        f"cannot become a DOUBLE while {obstacle}, or round the values; "
        "those of a PIVOT or a file in a table of their own"
    )


def created_query(text: str) -> str | None:
    """Return the query of ``CREATE TABLE ... AS``, or None for another statement."""
    tokens = tokens_of(text)
    words = [token.word for token in tokens]
    if words[:1] != ["create"] or "table" not in words or not _BEFORE_TABLE.issuperset(words[1 : words.index("table")]):
        return None
    depth = 0
    for token in tokens:
        if token.word == "(":
            depth += 1
        elif token.word == ")":
            depth -= 1
        elif token.word == "as" and not depth:
            return text.encode()[token.end :].decode()
    return None


def is_copy_from(text: str) -> bool:
    """Return True for ``COPY table FROM file``."""
    words = [token.word for token in tokens_of(text)] if "copy" in text.lower() else []
    directions = [word for word in words if word in ("from", "to")]
    return words[:1] == ["copy"] and words[1:2] not in (["("], ["from"]) and directions[:1] == ["from"]


def inserted_columns(text: str) -> frozenset[str] | None:
    """Return the list of columns in ``INSERT INTO table (a, b)``, in lower case, if it writes no others."""
    tokens = tokens_of(text)
    words = [token.word for token in tokens]
    if words[:2] != ["insert", "into"] or words[3:4] != ["("] or ")" not in words or "conflict" in words:
        return None
    listed = tokens[4 : words.index(")")]
    is_list = len(listed) % 2 == 1 and all(token.word == "," for token in listed[1::2])
    return frozenset(token.name.lower() for token in listed[::2]) if is_list else None


def changed_table(text: str) -> str | None:
    """Return the name of the table that a statement writes to or replaces, in lower case."""
    tokens = tokens_of(text)
    words = [token.word for token in tokens]
    names = [token.name.lower() for token in tokens] + [""] * 6
    for index, word in enumerate(words):
        is_created = word == "table" and words[0] == "create"
        is_loaded = index == 0 and is_copy_from(text)
        if is_created or is_loaded or word in ("into", "update") or words[index - 1 : index + 1] == ["delete", "from"]:
            start = index + (4 if words[index + 1 : index + 4] == ["if", "not", "exists"] else 1)
            while names[start + 1] == ".":
                start += 2
            return names[start]
    return None
