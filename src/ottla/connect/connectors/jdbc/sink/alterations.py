"""The SQL that gives a column another type or makes it nullable, and leaves the rest of its definition as it is.

While DDL waits for its lock, all other users of the table wait behind it. So it gives up soon, and is tried again.
"""
# ruff: noqa: S608 - names are quoted, and values are the driver's literals

import re
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from ottla.connect.connectors.databases.model import Column, Database, Table
from ottla.connect.connectors.jdbc.sink.errors import TableBusyError

if TYPE_CHECKING:
    from ottla.connect.connectors.databases.mysql import Mysql
    from ottla.connect.connectors.databases.sqlite import Sqlite

_SQLITE_TOKEN: Final = re.compile(
    r"""--[^\n]*|/\*.*?\*/|"(?:[^"]|"")*"|'(?:[^']|'')*'|`(?:[^`]|``)*`|\[[^\]]*\]|[\w$]+|\S""", re.DOTALL
)
_SQLITE_REBUILT: Final = "ottla_rebuilt"
LOCK_WAIT_SECONDS: Final = 1
_POSTGRES_LOCK_NOT_AVAILABLE: Final = "55P03"
_MYSQL_LOCK_WAIT_TIMEOUT: Final = 1205
_POSTGRES_DOMAINS: Final = """
WITH RECURSIVE domains (type, depth, has_own_default) AS (
  SELECT atttypid, 0, atthasdef FROM pg_attribute WHERE attrelid = to_regclass({table}) AND attname = {column}
  UNION ALL SELECT typbasetype, depth + 1, has_own_default FROM domains JOIN pg_type ON oid = type AND typtype = 'd'
)
SELECT format_type(typbasetype, typtypmod), CASE WHEN NOT has_own_default THEN pg_get_expr(typdefaultbin, 0) END,
  ARRAY(SELECT pg_get_constraintdef(c.oid) FROM pg_constraint c WHERE contypid = type AND contype = 'c' ORDER BY c.oid)
FROM domains JOIN pg_type t ON t.oid = type AND typtype = 'd' ORDER BY depth
"""
"""A column's domain, and the domains on which that is based."""
_POSTGRES_QUOTED: Final = "'[^']*'|\"[^\"]*\""


class _Domain(NamedTuple):
    base_type: str
    default: str | None
    """None if it has none, or if the column has its own."""
    checks: list[str]


def alteration(database: Database, table: Table, column: Column, new_type: str | None, comment: str = "") -> list[str]:
    """Return the statements that change a column's type, or without ``new_type`` remove its NOT NULL.

    A ``comment`` replaces the one that the column has.
    """
    name = database.quote(column.name)
    match database.dialect:
        case "postgres":
            alter = f"ALTER TABLE {table.sql} {', '.join(_postgres_actions(database, table, column, new_type))}"
            return [alter, postgres_comment(database, table.sql, column.name, comment)] if comment else [alter]
        case "mysql":
            definition = _mysql_definition(database, table, column, new_type)
            if comment:
                definition = definition.replace(f"COMMENT '{column.comment}'", f"COMMENT '{comment}'")
            return [f"ALTER TABLE {table.sql} MODIFY {name} {definition}"]
        case "sqlite":
            create, *others = _sqlite_rebuild(database, table, column, new_type)
            if comment:
                create = create.replace(f"{name} /* {column.comment} */", f"{name} /* {comment} */")
            return [create, *others]


def postgres_comment(database: Database, table: str, column: str, comment: str) -> str:
    return f"COMMENT ON COLUMN {table}.{database.quote(column)} IS {database.literal(comment)}"


def apply_alteration(database: Database, statements: list[str]) -> None:
    """Run all of the statements of ``alteration``, or none. Raises ``TableBusyError`` and the driver's errors."""
    if database.dialect != "sqlite":
        execute_ddl(database, "; ".join(statements))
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


def execute_ddl(database: Database, statement: str) -> None:
    """Run a statement unless it has to wait long for a lock. Raises ``TableBusyError`` and the driver's errors."""
    try:
        match database.dialect:
            case "postgres":
                database.execute(f"SET LOCAL lock_timeout = '{LOCK_WAIT_SECONDS}s'; {statement}")
            case "mysql":
                _execute_mysql_ddl(database, statement)
            case "sqlite":
                database.execute(statement)
    except Exception as error:
        is_postgres_timeout = getattr(error, "sqlstate", None) == _POSTGRES_LOCK_NOT_AVAILABLE
        if is_postgres_timeout or error.args[:1] == (_MYSQL_LOCK_WAIT_TIMEOUT,):
            raise TableBusyError(f"{statement} waits until other transactions have released the table") from error
        raise


def _execute_mysql_ddl(database: Database, statement: str) -> None:
    ((usual_seconds,),) = database.execute("SELECT @@lock_wait_timeout")
    database.execute(f"SET lock_wait_timeout = {LOCK_WAIT_SECONDS}")
    try:
        database.execute(statement)
    finally:
        if cast("Mysql", database).connection.open:
            database.execute(f"SET lock_wait_timeout = {int(usual_seconds)}")


def _postgres_actions(database: Database, table: Table, column: Column, new_type: str | None) -> list[str]:
    """Return the actions of an ALTER TABLE. Other columns may have the same domain, so the column leaves it instead."""
    name = database.quote(column.name)
    alter = f"ALTER COLUMN {name}"
    if new_type is None and not column.has_required_domain:
        return [f"{alter} DROP NOT NULL"]
    query = _POSTGRES_DOMAINS.format(table=database.literal(table.sql), column=database.literal(column.name))
    domains = [_Domain(*row) for row in database.execute(query)]
    actions = [f"{alter} {_postgres_type(database, table, column, new_type or domains[-1].base_type)}"]
    if new_type is None:
        actions.append(f"{alter} DROP NOT NULL")
    elif column.has_required_domain:
        actions.append(f"{alter} SET NOT NULL")
    if domains and domains[0].default is not None:
        actions.append(f"{alter} SET DEFAULT {domains[0].default}")
    checks = [_about_column(check, name, domains[-1].base_type) for domain in domains for check in domain.checks]
    return actions + [f"ADD {check}" for check in checks]


def _about_column(check: str, name: str, base_type: str) -> str:
    """Return a domain's CHECK with the quoted name of a column in place of VALUE."""
    # A domain that is based on another casts VALUE to the base type, which is too narrow now.
    value = rf"\(VALUE\)::{re.escape(base_type)}|\bVALUE\b"
    return re.sub(f"{_POSTGRES_QUOTED}|({value})", lambda token: name if token[1] else token[0], check)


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
        # MariaDB's JSON is a text with this constraint.
        attributes = re.sub(r" CHECK \(json_valid\(.*\)\)$", "", attributes)
        attributes = re.sub(r" DEFAULT ('(?:[^'\\]|''|\\.)*')", r" DEFAULT (\1)", attributes, count=1)
    return new_type + attributes


def _sqlite_rebuild(database: Database, table: Table, column: Column, new_type: str | None) -> list[str]:
    """Return the statements that replace a table by a changed copy, which is SQLite's way to alter a column."""
    definition = _sqlite_objects(database, table.name)[0]
    values = {each.name: database.quote(each.name) for each in table.columns if not each.generated}
    names = ", ".join(values.values())
    if new_type == "TEXT":
        values[column.name] = _sqlite_exact_text(database.quote(column.name))
    return [
        f"CREATE TABLE {_SQLITE_REBUILT} {_sqlite_body(definition, column, new_type)}",
        f"INSERT INTO {_SQLITE_REBUILT} ({names}) SELECT {', '.join(values.values())} FROM {table.sql}",
        *sqlite_replacement(database, table.name, _SQLITE_REBUILT),
    ]


def sqlite_replacement(database: Database, name: str, new: str) -> list[str]:
    """Return the statements that put the table ``new`` in the place of another, with its indexes and triggers."""
    return [
        f"DROP TABLE IF EXISTS {database.quote(name)}",
        # Otherwise the rename fails on views of the table, which has just been dropped.
        "PRAGMA legacy_alter_table = ON",
        f"ALTER TABLE {new} RENAME TO {database.quote(name)}",
        "PRAGMA legacy_alter_table = OFF",
        *_sqlite_objects(database, name)[1:],
    ]


def _sqlite_objects(database: Database, name: str) -> list[str]:
    """Return the definitions of a table, and then of its indexes and triggers."""
    objects = database.execute(
        f"SELECT sql FROM sqlite_master WHERE tbl_name = {database.literal(name)} COLLATE NOCASE "
        "AND sql IS NOT NULL ORDER BY type <> 'table'"
    )
    return [sql for (sql,) in objects]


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
