"""The SQL of the preflight check gives an account what the connector needs."""

import pytest

from harness.mysql_cdc.database import CdcDatabase, changes, read_until, started
from harness.preflight import findings_of


def test_the_connector_works_after_the_sql_of_the_findings(database: CdcDatabase) -> None:
    user = f"reader_{database.name}"
    database.sql("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
    database.sql(f"CREATE USER {user}@'127.0.0.1' IDENTIFIED BY 'a password'")
    settings = {"database.user": user, "database.password": "a password", "table.include.list": f"{database.name}.t"}
    settings["database.ssl.mode"] = "preferred"  # MySQL's first login needs TLS or an extra library.
    settings["snapshot.locking.mode"] = "extended"
    database.sql("SET GLOBAL binlog_row_image = 'MINIMAL'")
    try:
        findings = findings_of(database.config(settings))
        database.sql(*(finding.sql for finding in findings if finding.sql))
        assert database.sql("SELECT @@global.binlog_row_image") == [("FULL",)]
    finally:
        database.sql("SET GLOBAL binlog_row_image = 'FULL'")
    problems = " ".join(finding.problem for finding in findings)
    for cause in ("SLAVE and REPLICATION CLIENT", "RELOAD", "binlog_row_image=MINIMAL", f"read {database.name}.t"):
        assert cause in problems
    assert findings_of(database.config(settings)) == []

    source = database.source(settings)
    records = read_until(source, lambda record: changes([record]) == [("r", {"id": 1})])
    database.sql("INSERT INTO t VALUES (2)")
    records += read_until(source, lambda record: changes([record]) == [("c", {"id": 2})])
    assert changes(records) == [("r", {"id": 1}), ("c", {"id": 2})]


def test_a_server_id_that_is_in_use_is_a_warning_except_for_the_connector_that_has_it(database: CdcDatabase) -> None:
    database.sql("CREATE TABLE t (id int PRIMARY KEY)")
    settings = {"database.server.id": "78", "database.ssl.mode": "disabled"}
    config = database.config(settings)
    assert findings_of(config) == []
    source = started(database.source(settings))
    database.sql("INSERT INTO t VALUES (1)")
    source.read(1)
    assert findings_of(config, source.offsets) == []
    for findings in (findings_of(config), findings_of(config | {"name": "other"}, source.offsets)):
        assert [(finding.severity, finding.problem.split(":")[0]) for finding in findings] == [
            ("warning", "another connector has database.server.id=78")
        ]
    [finding] = findings_of(config | {"database.server.id": "1"})
    assert finding.problem.startswith("the server itself has database.server.id=1")


@pytest.mark.parametrize("privilege", ["SELECT (id)", "INSERT"])
def test_a_table_that_is_listed_but_cannot_be_read(database: CdcDatabase, privilege: str) -> None:
    user = f"partial_{database.name}"
    account = f"{user}@'127.0.0.1'"
    database.sql("CREATE TABLE t (id int PRIMARY KEY, v int)", f"CREATE USER {account} IDENTIFIED BY 'a password'")
    database.sql(f"GRANT RELOAD, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {account}")
    database.sql(f"GRANT {privilege} ON t TO {account}")
    settings = {"database.user": user, "database.password": "a password", "table.include.list": f"{database.name}.t"}
    [finding] = findings_of(database.config(settings))
    assert (finding.severity, finding.problem) == ("error", f"the account cannot read {database.name}.t")
    database.sql(finding.sql or "")
    assert findings_of(database.config(settings)) == []
