"""Tables that the owner of a JDBC target has created before the sink: with foreign keys, or keys that ignore case.

They have only constraints that the source's final rows satisfy, so the copy has to converge in any order of events.
The sink adds all other columns.
"""

from collections.abc import Sequence
from random import Random

from harness.histories.databases import DRIVER_ERRORS, Database, PostgresDatabase, SourceTable
from harness.mysql_cdc.servers import Mysql


def create_constrained_tables(target: Database, tables: Sequence[SourceTable], rng: Random) -> None:
    names = {table.name for table in tables}
    references = [(table, reference) for table in tables for reference in table.references if reference.parent in names]
    related = {name for table, reference in references for name in (table.name, reference.parent)}
    for table in tables:
        if "code" in table.key and rng.random() < 0.5 and _create_ignoring_case(target, table):
            continue
        if table.name in related:
            _create(target, table, _exact_text(target))
    for table, reference in references:
        target.sql(
            f"ALTER TABLE {table.name} ADD COLUMN {reference.column} bigint",
            f"ALTER TABLE {table.name} ADD FOREIGN KEY ({reference.column}) REFERENCES {reference.parent} (id) "
            f"ON DELETE {reference.on_delete}",
        )


def _create(target: Database, table: SourceTable, text_type: str) -> None:
    columns = [f"{name} {text_type if name == 'code' else 'bigint'}" for name in table.key]
    target.sql(f"CREATE TABLE {table.name} ({', '.join(columns)}, PRIMARY KEY ({', '.join(table.key)}))")


def _create_ignoring_case(target: Database, table: SourceTable) -> bool:
    """Create a table whose key ignores case, unless it would take two of the final keys for the same."""
    if isinstance(target, PostgresDatabase):
        target.sql("CREATE EXTENSION IF NOT EXISTS citext")
        _create(target, table, "citext")
    else:
        _create(target, table, "varchar(20) COLLATE utf8mb4_general_ci")
    try:
        for row in table.rows:
            texts = (str(row[name]).replace("'", "''") for name in table.key)
            target.sql(f"""INSERT INTO {table.name} VALUES ('{"', '".join(texts)}')""")
    except DRIVER_ERRORS:
        target.sql(f"DROP TABLE {table.name}")
        return False
    target.sql(f"DELETE FROM {table.name}")
    return True


def _exact_text(target: Database) -> str:
    if isinstance(target, PostgresDatabase):
        return "varchar(20)"
    return f"varchar(20) COLLATE {'utf8mb4_0900_bin' if isinstance(target.server, Mysql) else 'utf8mb4_nopad_bin'}"
