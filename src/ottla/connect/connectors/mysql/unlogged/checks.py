"""Finds the settings and missing privileges that keep changes or tables from the connector."""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final

from ottla.connect.api import Finding
from ottla.connect.connectors.debezium.filters import Patterns, TableId
from ottla.connect.connectors.mysql.capture import Capture
from ottla.connect.connectors.mysql.connection import ACCESS_DENIED, RefusedError, identifier
from ottla.connect.connectors.mysql.unlogged.cascades import cascading_keys

_REQUIRED: Final = {"binlog_format": "ROW", "binlog_row_image": "FULL", "binlog_row_value_options": ""}
_PLAIN_NAME: Final = re.compile(r"[\w$-]+(\.[\w$-]+)?")
_ABSENT_TABLE: Final = "ottla: no such table"


def server_findings(capture: Capture) -> Iterator[Finding]:
    """Yield the results of all checks. They change nothing."""
    if capture.options.snapshot_mode != "initial_only":
        yield from wrong_settings(capture)
        yield from dict.fromkeys(unlogged_tables(capture, capture.captured()).values())
        yield from _filtered_ddl(capture)
        yield from _cascades(capture)
    yield from hidden_tables(capture)


def wrong_settings(capture: Capture) -> Iterator[Finding]:
    """Yield the global settings with which the binlog has no complete rows."""
    connection = capture.connection
    variables = connection.variables("log_bin", *_REQUIRED)
    if variables["log_bin"] != "ON":
        yield Finding(problem="the server has log_bin=OFF: set log_bin in its configuration, and restart it")
    can_persist = not connection.is_mariadb and connection.version >= (8, 0)
    for name, required in _REQUIRED.items():
        actual = variables.get(name, required)
        if actual.upper() != required:
            yield Finding(
                problem=f"the server has {name}={actual}: set {name}={required or repr('')} in it",
                sql=f"SET {'PERSIST' if can_persist else 'GLOBAL'} {name} = '{required}';",
            )


def unlogged_tables(capture: Capture, tables: Iterable[TableId]) -> dict[TableId, Finding]:
    """Return those of some tables whose changes the server does not write to its binlog, each with the cause."""
    server = capture.server
    if setting := server.unlogged_replication():
        problem = (
            f"the server is a replica with {setting}=OFF, so its binlog lacks the changes from its primary: "
            f"set {setting}=ON in its configuration and restart it, or connect to the primary"
        )
        return dict.fromkeys(tables, Finding(problem=problem))
    logged, ignored = server.binlog_filters()
    findings = {}
    for table in tables:
        database = table.namespace
        if logged and database not in logged:
            fix = f"add binlog-do-db={database} to"
        elif not logged and database in ignored:
            fix = f"remove binlog-ignore-db={database} from"
        else:
            continue
        findings[table] = Finding(
            problem=f"the binlog has no changes to the database {database}: "
            f"{fix} the server's configuration and restart it, or do not capture that database"
        )
    return findings


def hidden_tables(capture: Capture) -> Iterator[Finding]:
    """Yield what the include lists name and the account cannot read. The catalog does not list it to the account."""
    tables = [TableId(*name.split(".")) for name in _plain_names(capture.included_tables) if "." in name]
    for table in filter(capture.is_captured, tables):
        if _is_denied(capture, f"SHOW COLUMNS FROM {identifier(*table)}"):
            yield missing_select(capture, table)
    databases = _plain_names(capture.included_databases)
    if capture.included_tables:
        # An account may have grants for just the tables that patterns match, but then it sees some.
        visible = {table.namespace for table in (*tables, *capture.server.tables())}
        databases = [database for database in databases if database not in visible]
    for database in databases:
        # SELECT says that a table does not exist only to an account that may read the whole database.
        if _is_denied(capture, f"SELECT 1 FROM {identifier(database, _ABSENT_TABLE)}"):  # noqa: S608 - it is quoted
            yield Finding(
                problem=f"the account may not read all of the database {database}, so tables may be hidden: "
                "grant that, or name the tables in table.include.list",
                sql=f"GRANT SELECT ON {identifier(database)}.* TO {capture.server.account()};",
                severity="warning",
            )


def missing_select(capture: Capture, table: TableId) -> Finding:
    return Finding(
        problem=f"the account cannot read {table}",
        sql=f"GRANT SELECT ON {identifier(*table)} TO {capture.server.account()};",
    )


def with_fix(finding: Finding) -> str:
    """Return a finding as one line, for an error or the task's status."""
    return f"{finding.problem} ({finding.sql.removesuffix(';')})" if finding.sql else finding.problem


def _filtered_ddl(capture: Capture) -> Iterator[Finding]:
    if any(capture.server.binlog_filters()):
        yield Finding(
            problem="the server has binlog-do-db or binlog-ignore-db, which filter DDL by the session's default "
            "database: run DDL for captured tables only after USE of their database",
            severity="warning",
        )


def _cascades(capture: Capture) -> Iterator[Finding]:
    if capture.server.logs_cascades or not capture.options.backfills_cascades:
        return
    for table in capture.captured():
        keys = []
        with suppress(RefusedError, ValueError):
            _, definition = capture.server.describe(table)
            keys = cascading_keys(definition)
        if keys:
            parents = ", ".join(sorted({str(key.parent) for key in keys}))
            yield Finding(
                problem=f"the binlog lacks the changes that cascade to {table}, so all of it is read again after "
                f"deletes or key updates in {parents} (foreign.key.cascade.handling.mode)",
                severity="warning",
            )


def _plain_names(patterns: Patterns) -> list[str]:
    """Return the patterns of a list that are just names."""
    names = (part.strip().replace("\\.", ".").replace("[.]", ".") for part in patterns.text.split(","))
    return [name for name in names if _PLAIN_NAME.fullmatch(name)]


def _is_denied(capture: Capture, statement: str) -> bool:
    try:
        capture.connection.query(statement)
    except RefusedError as error:
        return error.code in ACCESS_DENIED
    return False
