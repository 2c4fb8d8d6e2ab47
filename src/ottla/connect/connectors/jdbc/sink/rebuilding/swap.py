"""Replaces a table by its rebuilt version in one step, and keeps what users have added to it.

Indexes, defaults, grants, views, storage parameters and comments are carried over. Anything that cannot be keeps the
old table in its place, and is named.
"""
# ruff: noqa: S608 - names are quoted, and values are the driver's literals

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.connectors.databases.model import Database, Table
from ottla.connect.connectors.jdbc.sink.alterations import apply_alteration, execute_ddl, sqlite_replacement
from ottla.connect.connectors.jdbc.sink.errors import about_table
from ottla.connect.connectors.jdbc.sink.evolution import is_own, source_family

_POSTGRES_ADDITIONS: Final = """
SELECT pg_describe_object(classid, objid, objsubid) FROM pg_depend
WHERE refclassid = 'pg_class'::regclass AND refobjid = {table} AND deptype = 'a'
  AND classid NOT IN ('pg_attrdef'::regclass, 'pg_constraint'::regclass)
  AND NOT (classid = 'pg_class'::regclass AND objid IN (SELECT indexrelid FROM pg_index WHERE indrelid = {table}))
UNION SELECT 'the privileges on column ' || attname FROM pg_attribute
  WHERE attrelid = {table} AND attacl IS NOT NULL AND NOT attisdropped
UNION SELECT 'row-level security' FROM pg_class WHERE oid = {table} AND relrowsecurity
UNION SELECT 'its place in ' || inhparent::regclass FROM pg_inherits WHERE inhrelid = {table}
ORDER BY 1
"""
"""What DROP TABLE would remove without an error, and ``_POSTGRES_RESTORE`` does not restore."""
_POSTGRES_VIEWS: Final = """
SELECT DISTINCT v.oid::regclass::text, format('CREATE OR REPLACE VIEW %s %s AS %s', v.oid::regclass,
  'WITH (' || array_to_string(v.reloptions, ', ') || ')', rtrim(pg_get_viewdef(v.oid), ';'))
FROM pg_depend d JOIN pg_rewrite r ON r.oid = d.objid JOIN pg_class v ON v.oid = r.ev_class AND v.relkind = 'v'
WHERE d.classid = 'pg_rewrite'::regclass AND d.refclassid = 'pg_class'::regclass AND d.refobjid = {table}
"""
_POSTGRES_RESTORE: Final = """
WITH grants AS (
  SELECT c.oid, privilege_type, is_grantable, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS role
  FROM pg_class c, aclexplode(relacl) WHERE c.oid IN ({table}, {new}) AND grantee <> relowner
), indexes AS (
  SELECT indexrelid::regclass AS index, relname, reloptions, indisclustered, indisreplident
  FROM pg_index JOIN pg_class ON oid = indexrelid WHERE indrelid = {table}
), parameters (kind, relation, prefix, options) AS (
  SELECT 'TABLE', {table}, '', reloptions FROM pg_class WHERE oid = {table}
  UNION SELECT 'TABLE', {table}, 'toast.', reloptions FROM pg_class
    WHERE oid = (SELECT reltoastrelid FROM pg_class WHERE oid = {table})
  UNION SELECT 'INDEX', index, '', reloptions FROM indexes
), columns AS (
  SELECT old.attname, old.attstattarget, old.attoptions, old.attstorage, new.attstorage AS new_storage,
    old.atttypid = new.atttypid AS has_same_type
  FROM pg_attribute old JOIN pg_attribute new ON (new.attrelid, new.attname) = ({new}, old.attname)
  WHERE old.attrelid = {table} AND old.attnum > 0
), statements (step, action) AS (
  SELECT 1, format('ALTER TABLE %s RENAME CONSTRAINT %I TO %I', {table}, new.conname, old.conname)
    FROM pg_constraint old, pg_constraint new
    WHERE (old.conrelid, old.contype, new.conrelid, new.contype) = ({table}, 'p', {new}, 'p')
  UNION SELECT 2, format('ALTER TABLE %s ADD CONSTRAINT %I %s', {table}, conname, pg_get_constraintdef(oid))
    FROM pg_constraint WHERE conrelid = {table} AND contype IN ('c', 'f', 'u', 'x')
  UNION SELECT 3, pg_get_indexdef(indexrelid) FROM pg_index WHERE indrelid = {table}
    AND indexrelid NOT IN (SELECT conindid FROM pg_constraint WHERE conrelid = {table} AND contype <> 'f')
  UNION SELECT 4, format('REVOKE ALL ON %s FROM %s', {table}, role) FROM grants WHERE oid = {new}
  UNION SELECT 5, format('ALTER TABLE %s OWNER TO %s', oid::regclass, relowner::regrole) FROM pg_class
    WHERE oid = {table}
  UNION SELECT 6, format('GRANT %s ON %s TO %s %s', privilege_type, {table}, role,
    CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END) FROM grants WHERE oid = {table}
  UNION SELECT 7, format('ALTER TABLE %s REPLICA IDENTITY FULL', {table}) FROM pg_class
    WHERE oid = {table} AND relreplident = 'f'
  UNION SELECT 8, format('COMMENT ON TABLE %s IS %L', {table}, obj_description({table}, 'pg_class'))
  UNION SELECT 9, format('ALTER TABLE %s ALTER %I SET DEFAULT %s', {table}, old.attname, pg_get_expr(adbin, adrelid))
    FROM pg_attrdef JOIN pg_attribute old ON (old.attrelid, old.attnum) = (adrelid, adnum)
    JOIN pg_attribute new ON (new.attrelid, new.attname) = ({new}, old.attname)
    WHERE adrelid = {table} AND col_description({table}, old.attnum) = col_description({new}, new.attnum)
  UNION SELECT 10, format('ALTER %s %s SET (%s%I = %L)', kind, relation, prefix, option_name, option_value)
    FROM parameters, pg_options_to_table(options)
  UNION SELECT 10, format('ALTER TABLE %s ALTER %I SET (%I = %L)', {table}, attname, option_name, option_value)
    FROM columns, pg_options_to_table(attoptions)
  UNION SELECT 10, format('ALTER TABLE %s ALTER %I SET STATISTICS %s', {table}, attname, attstattarget)
    FROM columns WHERE attstattarget >= 0
  UNION SELECT 10, format('ALTER TABLE %s ALTER %I SET STORAGE %s', {table}, attname,
    CASE attstorage WHEN 'p' THEN 'PLAIN' WHEN 'm' THEN 'MAIN' WHEN 'e' THEN 'EXTERNAL' ELSE 'EXTENDED' END)
    FROM columns WHERE has_same_type AND attstorage <> new_storage
  UNION SELECT 10, format('ALTER TABLE %s CLUSTER ON %I', {table}, relname) FROM indexes WHERE indisclustered
  UNION SELECT 10, format('ALTER TABLE %s REPLICA IDENTITY USING INDEX %I', {table}, relname) FROM indexes
    WHERE indisreplident
  UNION SELECT 10, format('COMMENT ON INDEX %s IS %L', index, obj_description(index, 'pg_class')) FROM indexes
  UNION SELECT 10, format('COMMENT ON CONSTRAINT %I ON %s IS %L', conname, {table},
    obj_description(oid, 'pg_constraint')) FROM pg_constraint WHERE conrelid = {table}
    AND contype IN ('c', 'f', 'p', 'u', 'x')
)
SELECT action FROM statements ORDER BY step, action
"""
"""The statements that give the new table what the old one has, once it has that one's name."""
_MYSQL_INDEXES: Final = ("KEY ", "UNIQUE KEY ", "FULLTEXT KEY ", "SPATIAL KEY ")
_MYSQL_INVALID_DEFAULT: Final = 1067
_MYSQL_COLUMN: Final = re.compile(r"(`(?:[^`]|``)+`)(.*?)( DEFAULT .*)?( COMMENT '[^']*'.*)")


class Names(NamedTuple):
    """The parts of the names of a table, of its new version, and of its old version during the swap."""

    table: Sequence[str]
    new: Sequence[str]
    old: Sequence[str]


def additions(database: Database, table: Table) -> list[str]:
    """Return what a user would lose if an existing table were replaced."""
    if not is_own(table):
        return ["the table, which the sink has not created"]
    found = [f"the column {column.name}" for column in table.columns if source_family(column) is None]
    if database.dialect == "postgres":
        query = _POSTGRES_ADDITIONS.format(table=_regclass(database, table.sql))
        found += [name for (name,) in database.execute(query)]
    elif database.dialect == "mysql":
        schema, name = map(database.literal, table.constraints.table)
        triggers = database.execute(
            "SELECT trigger_name FROM information_schema.triggers "
            f"WHERE event_object_schema = {schema} AND event_object_table = {name}"
        )
        found += [f"the trigger {trigger}" for (trigger,) in triggers]
        found += [f"the foreign key {key.name}" for key in table.constraints.children]
        found += [line for line in _mysql_lines(database, table.sql) if line.startswith(("CONSTRAINT ", "PARTITION "))]
    return found


def lost_defaults(old: Table, new: Table) -> list[str]:
    """Return the columns whose defaults a swap cannot carry over, because the source has dropped or retyped them."""
    families = {column.name: source_family(column) for column in new.columns}
    with_defaults = (column for column in old.columns if column.has_default)
    return [column.name for column in with_defaults if families.get(column.name) != source_family(column)]


def swap(database: Database, names: Names) -> list[str]:
    """Give the new table the table's name, and drop the old one. Return the columns that refuse their old default.

    Raises ``TableError``, ``TableBusyError`` and the driver's errors.
    """
    table, new, old = (database.quote(*parts) for parts in names)
    exists = bool(database.columns(*names.table))
    refusing = []
    match database.dialect:
        case "postgres":
            _swap_postgres(database, names, exists=exists)
        case "mysql" if exists:
            # Views and privileges refer to the name. MySQL has no DDL in transactions, but RENAME TABLE is atomic.
            present = _mysql_lines(database, new)
            for line in _mysql_lines(database, table):
                if line.startswith(_MYSQL_INDEXES) and line not in present:
                    execute_ddl(database, f"ALTER TABLE {new} ADD {line}")
            refusing = _copy_mysql_defaults(database, table, new)
            execute_ddl(database, f"RENAME TABLE {table} TO {old}, {new} TO {table}")
            database.execute(f"DROP TABLE {old}")
        case "mysql":
            execute_ddl(database, f"RENAME TABLE {new} TO {table}")
        case "sqlite":
            apply_alteration(database, sqlite_replacement(database, names.table[-1], new))
    return refusing


def _copy_mysql_defaults(database: Database, table: str, new: str) -> list[str]:
    """Return the columns that refuse their old default, as ``SMALLINT`` does that of a ``DECIMAL``."""
    refusing = []
    for name, definition in _with_old_defaults(_mysql_lines(database, table), _mysql_lines(database, new)):
        try:
            execute_ddl(database, f"ALTER TABLE {new} MODIFY {name}{definition}")
        except Exception as error:
            if error.args[:1] != (_MYSQL_INVALID_DEFAULT,):
                raise
            refusing.append(name[1:-1].replace("``", "`"))
    return refusing


def _swap_postgres(database: Database, names: Names, *, exists: bool) -> None:
    table, new, old = (database.quote(*parts) for parts in names)
    rename = f"ALTER TABLE {new} RENAME TO {database.quote(names.table[-1])}"
    if not exists:
        execute_ddl(database, rename)
        return
    relations = {"table": _regclass(database, table), "new": _regclass(database, new)}
    database.execute("BEGIN")
    try:
        execute_ddl(database, f"LOCK TABLE {table}")
        # A view refers to the table itself. Its definition has the name, and so binds it to the new table.
        views = database.execute(_POSTGRES_VIEWS.format(**relations))
        restored = [statement for (statement,) in database.execute(_POSTGRES_RESTORE.format(**relations))]
        retire = f"ALTER TABLE {table} RENAME TO {database.quote(names.old[-1])}"
        execute_ddl(database, f"{retire}; {rename}")
        for view, statement in views:
            try:
                with about_table(database, table):
                    execute_ddl(database, statement)
            except TableError as error:
                if error.is_busy:
                    raise
                raise TableError(table, f"the view {view} does not fit the new table ({error.reason})") from error
        execute_ddl(database, "; ".join([f"DROP TABLE {old}", *restored]))
    except Exception as error:
        if database.fault(error) != "outage":
            database.execute("ROLLBACK")
        raise
    database.execute("COMMIT")


def _with_old_defaults(old_lines: Sequence[str], new_lines: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield the quoted name and the definition of each new column that lacks the default of the old one.

    That is the column with the same name and comment.
    """
    defaults = {}
    for match in filter(None, map(_MYSQL_COLUMN.fullmatch, old_lines)):
        name, _, default, comment = match.groups()
        defaults[name, comment] = default
    for match in filter(None, map(_MYSQL_COLUMN.fullmatch, new_lines)):
        name, declaration, default, comment = match.groups()
        if (wanted := defaults.get((name, comment))) not in (None, " DEFAULT NULL", default):
            yield name, f"{declaration}{wanted}{comment}"


def _regclass(database: Database, table: str) -> str:
    return f"{database.literal(table)}::regclass"


def _mysql_lines(database: Database, table: str) -> list[str]:
    """Return the lines of a table's definition: one for each column, index and constraint."""
    definition: str = database.execute(f"SHOW CREATE TABLE {table}")[0][1]
    return [line.strip().removeprefix("/*!50100 ").removesuffix(",") for line in definition.splitlines()]
