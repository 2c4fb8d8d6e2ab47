"""The check of a server and a role before a connector is created. It changes nothing."""

from collections.abc import Iterator
from contextlib import closing
from typing import Final

from ottla.connect.api import Finding, SourceContext, Values
from ottla.connect.connectors.debezium.filters import TableFilter, TableId
from ottla.connect.connectors.debezium.settings import snapshot_mode
from ottla.connect.connectors.postgres.catalog import Catalog
from ottla.connect.connectors.postgres.connection import Connection, identifier, literal
from ottla.connect.connectors.postgres.replication.setup import plan_setup
from ottla.connect.connectors.postgres.replication.synchronous import synchronous_findings
from ottla.connect.connectors.postgres.settings import SCHEMA_LISTS, SLOT_NAME, VERSION_MIN

_MAY_REPLICATE: Final = """
SELECT rolsuper OR rolreplication OR EXISTS (
    SELECT FROM pg_roles hosted WHERE hosted.rolname = 'rds_replication' AND pg_has_role(hosted.oid, 'member'))
FROM pg_roles WHERE rolname = current_user
"""
_ACCESS: Final = """
SELECT n.nspname::text, c.relname::text, has_schema_privilege(n.oid, 'USAGE'),
    has_any_column_privilege(c.oid, 'SELECT'), has_table_privilege(c.oid, 'SELECT'), row_security_active(c.oid)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't' AND n.nspname NOT IN ('pg_catalog', 'information_schema')
ORDER BY 1, 2
"""
_SPARE: Final = 4
"""How many slots or WAL senders a fix adds."""


def preflight(config: Values, context: SourceContext) -> Iterator[Finding]:
    """Yield what would keep a connector from copying its tables, or would harm the application."""
    with closing(Connection(config, context)) as connection:
        if connection.version < VERSION_MIN:
            yield Finding(problem=f"the connector needs PostgreSQL {VERSION_MIN} or later, not {connection.version}")
            return
        role = identifier(connection.value("SELECT current_user::text"))
        streams = snapshot_mode(config) != "initial_only"
        if streams:
            yield from _replication_findings(connection, role, config[SLOT_NAME])
            yield from synchronous_findings(connection)
        yield from dict.fromkeys(_access_findings(connection, role, config))
        if streams:
            yield from plan_setup(config, context, connection).findings


def captured_tables(config: Values, context: SourceContext) -> list[TableId]:
    """Return the tables that the filters select."""
    captured = TableFilter.parse(config, SCHEMA_LISTS)
    with closing(Connection(config, context)) as connection:
        return [table for table in Catalog(connection).tables() if table in captured]


def _replication_findings(connection: Connection, role: str, slot: str) -> Iterator[Finding]:
    if (level := connection.value("SHOW wal_level")) != "logical":
        yield Finding(
            problem=f"the server has wal_level={level}: set it to logical, and restart the server",
            sql="ALTER SYSTEM SET wal_level = logical",
        )
    if not connection.value(_MAY_REPLICATE):
        yield Finding(problem=f"the role {role} may not replicate", sql=f"ALTER ROLE {role} REPLICATION")
    own = f"slot_name = {literal(slot)}"
    in_use = {
        "max_replication_slots": f"SELECT count(*) FROM pg_replication_slots WHERE NOT {own}",
        "max_wal_senders": "SELECT count(*) FROM pg_stat_replication WHERE NOT EXISTS "
        f"(SELECT FROM pg_replication_slots WHERE {own} AND active_pid = pid)",
    }
    for setting, count in in_use.items():
        limit = int(connection.value(f"SHOW {setting}"))
        if connection.value(count) >= limit:
            yield Finding(
                problem=f"the server has {setting}={limit}, and none is free: raise it, and restart the server",
                sql=f"ALTER SYSTEM SET {setting} = {limit + _SPARE}",
            )


def _access_findings(connection: Connection, role: str, config: Values) -> Iterator[Finding]:
    captured = TableFilter.parse(config, SCHEMA_LISTS)
    rows = connection.query(_ACCESS)
    for schema, name, may_use_schema, may_read_some, may_read_all, has_row_security in rows:
        table = TableId(schema, name)
        if table not in captured:
            continue
        if not may_use_schema:
            sql = f"GRANT USAGE ON SCHEMA {identifier(schema)} TO {role}"
            yield Finding(problem=f"the role {role} may not use the schema {schema}", sql=sql)
        grant = f"GRANT SELECT ON {identifier(*table)} TO {role}"
        if not may_read_some:
            yield Finding(problem=f"the role {role} may not read {table}", sql=grant)
        elif not may_read_all:
            problem = f"the role {role} may read only some columns of {table}: exclude the others, or grant them"
            yield Finding(problem=problem, sql=grant, severity="warning")
        if has_row_security:
            yield Finding(
                problem=f"row-level security hides rows of {table} from a snapshot by the role {role}",
                sql=f"ALTER ROLE {role} BYPASSRLS",
            )
