"""The SQL that gives a column another type or makes it nullable, and leaves the rest of its definition as it is."""
# ruff: noqa: S608 - names are quoted, and values are the driver's literals

import re
from typing import TYPE_CHECKING, Final, cast

from ottla.connect.connectors.jdbc.databases.model import Column, Database
from ottla.connect.connectors.jdbc.sink.batches import Table

if TYPE_CHECKING:
    from ottla.connect.connectors.jdbc.databases.sqlite import Sqlite

_SQLITE_TOKEN: Final = re.compile(
    r"""--[^\n]*|/\*.*?\*/|"(?:[^"]|"")*"|'(?:[^']|'')*'|`(?:[^`]|``)*`|\[[^\]]*\]|[\w$]+|\S""", re.DOTALL
)
_SQLITE_REBUILT: Final = "ottla_rebuilt"


def alteration(database: Database, table: Table, column: Column, new_type: str | None) -> list[str]:
    """Return the statements that change a column's type, or without ``new_type`` remove its NOT NULL."""
    name = database.quote(column.name)
    match database.dialect:
        case "postgres":
            change = "DROP NOT NULL" if new_type is None else _postgres_type(database, table, column, new_type)
            return [f"ALTER TABLE {table.sql} ALTER COLUMN {name} {change}"]
        case "mysql":
            return [f"ALTER TABLE {table.sql} MODIFY {name} {_mysql_definition(database, table, column, new_type)}"]
        case "sqlite":
            return _sqlite_rebuild(database, table, column, new_type)


def apply_alteration(database: Database, statements: list[str]) -> None:
    """Run all of the statements of ``alteration``, or none. Raises the driver's errors."""
    if database.dialect != "sqlite":
        (statement,) = statements
        database.execute(statement)
        return
    # Dropping the old table must not cascade to its children.
    with cast("Sqlite", database).without_foreign_keys():
        database.execute("BEGIN IMMEDIATE")
        try:
            for statement in statements:
                database.execute(statement)
            database.execute("COMMIT")
        except Exception:
            database.execute("ROLLBACK")
            raise


def _postgres_type(database: Database, table: Table, column: Column, new_type: str) -> str:
    """Return the clause that changes a column's type. Without COLLATE, the column would get the type's collation."""
    if column.family == "float" and new_type.startswith("NUMERIC"):
        # The direct cast keeps only 15 digits of a double, and 6 of a real.
        return f"TYPE {new_type} USING {database.quote(column.name)}::text::{new_type}"
    collations = database.execute(
        "SELECT n.nspname, c.collname FROM pg_attribute a JOIN pg_collation c ON c.oid = a.attcollation "
        "JOIN pg_namespace n ON n.oid = c.collnamespace WHERE c.collname <> 'default' "
        f"AND a.attrelid = to_regclass({database.literal(table.sql)}) AND a.attname = {database.literal(column.name)}"
    )
    if collations:
        return f"TYPE {new_type} COLLATE {database.quote(*collations[0])}"
    return f"TYPE {new_type}"


def _mysql_definition(database: Database, table: Table, column: Column, new_type: str | None) -> str:
    """Return a column's whole definition with the change, because MODIFY removes whatever it does not repeat."""
    definition = database.execute(f"SHOW CREATE TABLE {table.sql}")[0][1]
    start = f"\n  {database.quote(column.name)} {column.declaration}"
    attributes: str = definition.partition(start)[2].partition("\n")[0].removesuffix(",")
    if new_type is None:
        return column.declaration + attributes.replace(" NOT NULL", " NULL", 1)
    # The precision of an automatic timestamp has to be that of its column.
    if column.family in ("timestamp", "instant"):
        attributes = re.sub(r"(?i)(DEFAULT|UPDATE) current_timestamp(\(\d?\))?", r"\1 CURRENT_TIMESTAMP(6)", attributes)
    if new_type.startswith("LONG"):
        attributes = re.sub(r" DEFAULT ('(?:[^'\\]|''|\\.)*')", r" DEFAULT (\1)", attributes, count=1)
    return new_type + attributes


def _sqlite_rebuild(database: Database, table: Table, column: Column, new_type: str | None) -> list[str]:
    """Return the statements that replace a table by a changed copy, which is SQLite's way to alter a column."""
    objects = database.execute(
        f"SELECT sql FROM sqlite_master WHERE tbl_name = {database.literal(table.name)} COLLATE NOCASE "
        "AND sql IS NOT NULL ORDER BY type <> 'table'"
    )
    definition, *indexes_and_triggers = (sql for (sql,) in objects)
    values = {each.name: database.quote(each.name) for each in table.columns if not each.generated}
    names = ", ".join(values.values())
    if new_type == "TEXT":
        values[column.name] = _sqlite_exact_text(database.quote(column.name))
    return [
        f"CREATE TABLE {_SQLITE_REBUILT} {_sqlite_body(definition, column, new_type)}",
        f"INSERT INTO {_SQLITE_REBUILT} ({names}) SELECT {', '.join(values.values())} FROM {table.sql}",
        f"DROP TABLE {table.sql}",
        # Otherwise the rename fails on views of the table, which has just been dropped.
        "PRAGMA legacy_alter_table = ON",
        f"ALTER TABLE {_SQLITE_REBUILT} RENAME TO {table.sql}",
        "PRAGMA legacy_alter_table = OFF",
        *indexes_and_triggers,
    ]


def _sqlite_exact_text(name: str) -> str:
    """Return the SQL for a column's value with all digits of a double. SQLite's own conversion keeps only 15."""
    texts = [f"printf('%!.{digits}g', {name})" for digits in (15, 16, 17)]
    shorter = " ".join(f"WHEN CAST({text} AS REAL) = {name} THEN {text}" for text in texts[:-1])
    return f"CASE WHEN typeof({name}) <> 'real' THEN {name} {shorter} ELSE {texts[-1]} END"


def _sqlite_body(definition: str, column: Column, new_type: str | None) -> str:
    """Return a CREATE TABLE statement from its first parenthesis on, with the change to the column."""
    tokens = [token for token in _SQLITE_TOKEN.finditer(definition) if not token[0].startswith(("--", "/*"))]
    start = next(token.start() for token in tokens if token[0] == "(")
    words = _sqlite_column(tokens, column.name)
    if new_type is not None and words:
        type_start = words[1].start()
        return definition[start:type_start] + new_type + definition[type_start + len(column.declaration) :]
    texts = [word[0].upper() for word in words]
    for index in range(len(words)):
        if texts[index : index + 2] == ["NOT", "NULL"]:
            last = index + 4 if texts[index + 2 : index + 4] == ["ON", "CONFLICT"] else index + 1
            return definition[start : words[index].start()] + definition[words[last].end() :]
    return definition[start:]


def _sqlite_column(tokens: list[re.Match[str]], name: str) -> list[re.Match[str]]:
    """Return the tokens of a column's definition that are outside of parentheses."""
    definitions: list[list[re.Match[str]]] = [[]]
    depth = 0
    for token in tokens:
        if token[0] == "(":
            depth += 1
        elif token[0] == ")":
            depth -= 1
        elif depth == 1 and token[0] == ",":
            definitions.append([])
        elif depth == 1:
            definitions[-1].append(token)
    spellings = {name, f"[{name}]", *(quote + name.replace(quote, 2 * quote) + quote for quote in "\"'`")}
    return next((words for words in definitions if words and words[0][0] in spellings), [])
