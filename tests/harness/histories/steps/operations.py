"""The steps of administrators and of fate: publications, privileges, other connectors, kills and failover."""

from harness.histories.steps import dml, table_ddl
from harness.histories.steps.schema import Table
from harness.histories.steps.script import NotApplicableError, Script


def kill_task(script: Script) -> None:
    script.act("kill the task")


def kill_database(script: Script) -> None:
    _require_first(script)
    script.act("kill the database")


def stop_connector(script: Script) -> None:
    if script.is_in_effect(script.kind):
        raise NotApplicableError
    script.act("stop the connector")
    script.later(lambda: script.act("start the connector"))


def open_transaction(script: Script) -> None:
    """Write to a table, and commit or roll back only some steps later. Often the table is new, or is being read."""
    if script.is_in_effect(script.kind):
        raise NotApplicableError
    if script.chance(0.3) or sum(table.shape != "none" for table in script.tables) < 2:
        table_ddl.create_table(script)
        table = script.tables[-1]
    else:
        parents = [table.reference.parent for table in script.tables if table.reference is not None]
        table = script.table(lambda table: table.reference is None and table not in parents)
    if script.chance(0.4):
        table.keys.clear()
        script.sql(f"TRUNCATE TABLE {table.name}")
        script.sql(*dml.insert(script, table))
    keys_before = list(table.keys)
    script.sql_in_second_session("BEGIN", *dml.change(script, table), *dml.change(script, table))
    # The transaction may be rolled back, also by a kill. Until it ends, other steps would wait for its locks.
    table.keys = list(dict.fromkeys([*keys_before, *table.keys]))
    script.tables.remove(table)

    def end() -> None:
        script.tables.append(table)
        last_write = f"UPDATE {table.name} SET n = n + 1 WHERE n % 3 = 0"
        script.sql_in_second_session(last_write, script.pick(["COMMIT", "COMMIT", "ROLLBACK"]))

    script.later(end)


def start_second_connector(script: Script) -> None:
    _require_first(script)
    script.act("start a second connector")


def promote_standby(script: Script) -> None:
    """Fail over to an asynchronous standby, which may lack commits that the connector has captured."""
    _require_first(script)
    if script.is_in_effect("open_transaction"):
        raise NotApplicableError  # It would keep the standby from synchronizing the slot.
    table = script.table()
    script.act("create a standby")
    script.sql(*dml.change(script, table))
    script.act("disconnect the standby")
    if script.chance(0.6):
        # The model keeps the keys of these rows, which is harmless.
        script.sql(*dml.insert(script, table), f"UPDATE {table.name} SET n = n + 100")
        script.act("catch up")
    script.act("promote the standby")
    for _ in range(3):
        script.sql(*dml.change(script, table))


def change_publication(script: Script) -> None:
    table = script.table(lambda _: script.is_postgres)
    choice = script.rng.random()
    if choice < 0.5:
        script.sql(f"CALL alter_publications('DROP TABLE {table.name}')")
        _repair_table(script, table, "CALL alter_publications('ADD TABLE {}')")
    elif choice < 0.9:
        script.sql("CALL alter_publications('SET (publish = ''insert'')')")
        script.later(lambda: script.sql("CALL alter_publications('SET (publish = ''insert,update,delete,truncate'')')"))
    else:
        script.sql("CALL drop_publications()")
    script.sql(*dml.change(script, table), *dml.change(script, table))


def revoke_privilege(script: Script) -> None:
    table = script.table(lambda _: script.setup.role != "superuser")
    if script.is_postgres:
        if script.setup.role == "owner" and any(other.reference for other in script.tables):
            raise NotApplicableError  # PostgreSQL checks a foreign key with the privileges of the tables' owner.
        script.sql(f"REVOKE SELECT ON {table.name} FROM cdc")
        _repair_table(script, table, "GRANT SELECT ON {} TO cdc")
    elif not script.is_in_effect(script.kind):
        script.sql("REVOKE SELECT ON * FROM cdc")
        script.later(lambda: script.sql("GRANT SELECT ON * TO cdc"))


def enable_row_security(script: Script) -> None:
    table = script.table(lambda _: script.is_postgres and script.setup.role != "superuser")
    script.sql(
        f"ALTER TABLE {table.name} ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY",
        f"CREATE POLICY {script.name('policy')} ON {table.name} USING (n % 2 = 0)",
    )
    _repair_table(script, table, "ALTER TABLE {} DISABLE ROW LEVEL SECURITY")


def _repair_table(script: Script, table: Table, template: str) -> None:
    """End a fault later, under the name that the table has then."""

    def repair() -> None:
        if table in script.tables:
            script.sql(template.format(table.name))

    script.later(repair)


def _require_first(script: Script) -> None:
    """Allow a kind of step only once in a history, because it takes long."""
    if any(step.kind == script.kind for step in script.steps):
        raise NotApplicableError
