"""A connector goes on with a promoted replica if that has all that Kafka has, and otherwise reports the gap."""

from collections.abc import Iterator

import pytest

from harness.mysql_cdc.copies import TABLES, Copy, table, xa_sessions
from harness.mysql_cdc.database import CdcDatabase
from harness.mysql_cdc.servers import SERVER_NAMES, Replica, ServerName, binlog_server, execute, replica_of
from harness.preflight import findings_of
from ottla.connect.api import PermanentError

pytestmark = [pytest.mark.soak, pytest.mark.timeout(240)]  # Each test starts two servers.


class Pair:
    """A primary and its replica, whose binlog has other file names and positions."""

    def __init__(self, database: CdcDatabase, replica: Replica) -> None:
        self.database = database
        self.replica = replica
        execute(replica.server, "FLUSH LOCAL BINARY LOGS")
        database.sql(*TABLES)

    def fail_over(self, copy: Copy) -> None:
        self.database.move_to(self.replica.promote())
        copy.source.restart({"database.port": str(self.database.server.port)})


@pytest.fixture(params=SERVER_NAMES)
def pair(request: pytest.FixtureRequest) -> Iterator[Pair]:
    name: ServerName = request.param
    with binlog_server(name=name) as primary, replica_of(primary) as replica, CdcDatabase(primary) as database:
        yield Pair(database, replica)


def test_each_change_arrives_once_although_the_failover_is_amid_a_transaction(pair: Pair) -> None:
    database = pair.database
    copy = Copy(database)
    [finding] = findings_of(database.config({"database.server.id": pair.replica.server.settings["server-id"]}))
    assert finding.problem.startswith("a replica has database.server.id=")
    database.sql("UPDATE t SET v = 1", "ALTER TABLE t ADD w int FIRST", "UPDATE t SET v = 2 WHERE id = 0")
    copy.poll_until(lambda: ("u", {"id": 0, "v": 1}) in copy.events())
    assert any("partial" in offset for _, offset in copy.source.offsets)
    pair.replica.catch_up()
    pair.fail_over(copy)
    database.sql("DELETE FROM t WHERE id = 1")
    copy.settle()
    assert [(operation, row["id"], row["v"]) for operation, row in copy.events()] == [
        *(("r", number, 0) for number in range(20)),
        *(("u", number, 1) for number in range(20)),
        ("u", 0, 2),
        ("d", 1, 1),
    ]
    copy.signal("incremental")
    copy.settle()
    assert copy.rows() == table(database)


def test_a_backfill_goes_on_although_the_new_primary_is_idle(pair: Pair) -> None:
    copy = Copy(pair.database)
    copy.signal("incremental")
    assert copy.is_busy
    pair.replica.catch_up()
    pair.fail_over(copy)
    copy.poll_until(lambda: not copy.is_busy)
    assert copy.snapshotted() == [*range(20), *range(20)]


@pytest.mark.parametrize("is_whole", [True, False])
def test_a_replica_that_lacks_captured_rows_is_a_gap(pair: Pair, is_whole: bool) -> None:
    database = pair.database
    copy = Copy(database)
    pair.replica.catch_up()
    pair.replica.cut_off()
    database.sql("INSERT INTO t SELECT id + 100, 1 FROM t")
    copy.poll_until(lambda: ("c", {"id": 100, "v": 1}) in copy.events())
    if is_whole:
        copy.settle()
    pair.fail_over(copy)
    database.sql(*(f"UPDATE t SET v = 2 WHERE id = {number}" for number in range(5)))
    with pytest.raises(PermanentError, match=r"snapshot\.mode=when_needed"):
        copy.settle()
    copy.source.restart({"snapshot.mode": "when_needed"})
    copy.settle()
    assert copy.rows() == table(database)


def test_a_replica_that_lacks_rows_of_a_snapshot_without_locks_is_a_gap(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    from ottla.connect.connectors.mysql.connection import Connection

    database = pair.database
    pair.replica.catch_up()
    pair.replica.cut_off()
    query = Connection.query

    def write_just_before_the_snapshot(connection: Connection, sql: str) -> object:
        if sql.startswith("START TRANSACTION"):
            database.sql("UPDATE t SET v = 1")
        return query(connection, sql)

    source = database.source({"snapshot.locking.mode": "none", "max.batch.size": "3"})
    with monkeypatch.context() as patch:
        patch.setattr(Connection, "query", write_just_before_the_snapshot)
        assert source.read(1)[0].value["after"] == {"id": 0, "v": 1}
    source.restart({"database.port": str(pair.replica.promote().port)})
    with pytest.raises(PermanentError, match=r"snapshot\.mode=when_needed"):
        source.read(1)


def test_a_prepared_transaction_is_rolled_back_on_the_new_primary(pair: Pair) -> None:
    database = pair.database
    copy = Copy(database)
    with xa_sessions(database) as sessions:
        sessions.prepare("'x'", "UPDATE t SET v = 1", "INSERT INTO t VALUES (50, 1)")
        copy.catch_up()
        pair.replica.catch_up()
        pair.fail_over(copy)
    database.sql("XA ROLLBACK 'x'")
    copy.settle()
    assert copy.rows() == table(database)


def test_an_address_that_leads_to_several_servers_is_named(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    import pymysql

    pair.replica.catch_up()
    source = pair.database.source()
    connect = pymysql.connect
    monkeypatch.setattr(pymysql, "connect", lambda **given: connect(**given | {"port": pair.replica.server.port}))
    with pytest.raises(Exception, match="has led to two servers"):
        source.read(1)
