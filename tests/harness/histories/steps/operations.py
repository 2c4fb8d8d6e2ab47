"""The steps of administrators and of fate: publications, privileges, other connectors, kills and failover."""

from harness.histories.steps import dml
from harness.histories.steps.schema import Table
from harness.histories.steps.script import NotApplicableError, Script


def kill_task(script: Script) -> None:
    script.act("kill the task")


def kill_database(script: Script) -> None:
    _require_first(script)
    script.act("kill the database")


def stop_connector(script: Script) -> None:
    if any(kind == script.kind for kind, _ in script.repairs):
        raise NotApplicableError
    script.act("stop the connector")
    script.later(lambda: script.act("start the connector"))


def start_second_connector(script: Script) -> None:
    _require_first(script)
    script.act("start a second connector")


def promote_standby(script: Script) -> None:
    """Fail over to an asynchronous standby, which may lack commits that the connector has captured."""
    _require_first(script)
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
        script.sql(f"REVOKE SELECT ON {table.name} FROM cdc")
        _repair_table(script, table, "GRANT SELECT ON {} TO cdc")
    elif not any(kind == script.kind for kind, _ in script.repairs):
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
