"""A statement is rejected before anything is created for it. The cluster here is a list of topics.
Covers: sql/execution/engine, sql/execution/provisioning, sql/execution/inserts."""

from __future__ import annotations

import asyncio
from decimal import Decimal
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from harness.sql_engine import OfflineEngine
from ottla.client import NewTopic
from ottla.formats.registry_client import RegistryClientError
from ottla.services.security.callers import Caller
from ottla.sql.errors import SqlError
from ottla.sql.execution import provisioning
from ottla.sql.execution.inserts import Record
from ottla.sql.execution.persistent_queries import PersistentQueries
from ottla.sql.execution.persistent_query import RunningQuery
from ottla.sql.formats.schemas import Schemas
from ottla.sql.metastore.resolution import Request
from ottla.sql.parser.statements import parse
from ottla.streams.runtime.topics import create_topics
from ottla.streams.worker import Worker

STREAM = "CREATE STREAM s (id INT KEY, user STRING, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"
ON_S = "WITH (KAFKA_TOPIC='s', FORMAT='JSON'"
SETUP = f"""{STREAM}
CREATE TABLE pairs (a INT PRIMARY KEY, b DATE PRIMARY KEY, d DECIMAL(4, 2), x DOUBLE, h BYTES HEADER('h'),
                    m MAP<INT, ARRAY<STRUCT<t TIME, y BYTES>>>) {ON_S});
CREATE STREAM timed (at STRING) {ON_S}, TIMESTAMP='at', TIMESTAMP_FORMAT='yyyy-MM-dd');
CREATE STREAM windowed (k INT KEY, v INT) {ON_S}, WINDOW_TYPE='SESSION');
CREATE SOURCE STREAM fixed (v INT) {ON_S});
CREATE TABLE single (id INT PRIMARY KEY, v INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
CREATE STREAM gone (v INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
"""


@pytest.fixture
def engine() -> OfflineEngine:
    engine = OfflineEngine()
    asyncio.run(engine.run(SETUP))
    del engine.admin.topics["GONE"]
    engine.admin.topics["OLD"] = NewTopic("OLD", 2, 2, {"retention.ms": "5"})
    return engine


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("CREATE STREAM old WITH (PARTITIONS=4) AS SELECT * FROM s;", "topic 'OLD' exists with 2 partitions, not 4"),
        ("CREATE STREAM old (id INT) WITH (PARTITIONS=4, VALUE_FORMAT='JSON');", "exists with 2 partitions, not 4"),
        ("CREATE STREAM old WITH (REPLICAS=3) AS SELECT id, n FROM s;", "topic 'OLD' exists with REPLICAS=2, not 3"),
        ("CREATE STREAM old (id INT) WITH (REPLICAS=3, VALUE_FORMAT='JSON');", "with REPLICAS=2, not 3"),
        ("CREATE STREAM old WITH (RETENTION_MS=9) AS SELECT * FROM s;", "with RETENTION_MS=5, not 9"),
        (
            "CREATE STREAM old (id INT) WITH (FORMAT='KAFKA', VALUE_FORMAT='JSON');",
            "FORMAT sets both KEY_FORMAT and VALUE_FORMAT: omit either FORMAT or VALUE_FORMAT",
        ),
        (
            "CREATE STREAM old (id INT) WITH (VALUE_FORMAT='JSON', VALUE_DELIMITER='|');",
            "VALUE_DELIMITER requires VALUE_FORMAT='DELIMITED', not 'JSON'",
        ),
        ("CREATE STREAM new (id INT) WITH (VALUE_FORMAT='JSON');", "topic 'NEW' does not exist; to create it, add"),
        ("CREATE STREAM new WITH (VALUE_FORMAT='AVRO') AS SELECT * FROM s;", "needs a schema registry"),
        ("CREATE STREAM new AS SELECT * FROM gone;", "topic 'GONE' of GONE no longer exists"),
        ("INSERT INTO s (id, n, id) VALUES (1, 2, 3);", "column 'ID' is given twice"),
        ("INSERT INTO s VALUES (1, 2);", "got 3 columns but 2 values"),
        ("INSERT INTO s (usr) VALUES ('a');", "S has no column 'USR'; did you mean USER"),
        ("INSERT INTO s (user) VALUES (ann);", "VALUES takes constants, not the column ANN"),
        ("INSERT INTO s (n) VALUES (2147483648);", "invalid value for column 'N'"),
        ("INSERT INTO s (n) VALUES (1 / 0);", "zero"),
        ("INSERT INTO s (ROWTIME) VALUES (-1);", "ROWTIME cannot be negative"),
        ("INSERT INTO pairs (a) VALUES (1);", "needs a value for its key B"),
        ("INSERT INTO pairs (h) VALUES (NULL);", "H is a header column"),
        ("INSERT INTO timed VALUES (NULL);", "its TIMESTAMP column AT needs a time"),
        ("INSERT INTO timed VALUES ('soon');", "cannot be written to TIMED"),
        ("INSERT INTO windowed VALUES (1, 1);", "WINDOWED is windowed"),
        ("INSERT INTO fixed VALUES (1);", "read-only"),
        ("INSERT INTO gone VALUES (1);", "topic 'GONE' of GONE no longer exists"),
    ],
)
async def test_what_would_be_ignored_or_lost_is_rejected(engine: OfflineEngine, text: str, message: str) -> None:
    before = engine.metastore.offset, dict(engine.admin.topics)
    with pytest.raises(SqlError, match=message):
        await engine.run(text)
    assert (engine.metastore.offset, engine.admin.topics, engine.written) == (*before, [])


async def test_a_statement_and_a_json_row_give_the_same_record(engine: OfflineEngine) -> None:
    await engine.run(
        "INSERT INTO pairs (ROWTIME, b, a, d, x, m) VALUES "
        "(7, '1970-01-03', 1, 1.5, 0.1, MAP(2 := ARRAY[STRUCT(t := '00:00:01', y := TO_BYTES('hi', 'utf8'))]));"
    )
    nested = {"2": [{"t": "00:00:01", "Y": "aGk="}]}
    row = {"ROWTIME": 7, "A": 1, "B": "1970-01-03", "D": Decimal("1.5"), "X": Decimal("0.1"), "M": nested}
    value = b'{"D":1.50,"X":0.1,"M":{"2":[{"T":1000,"Y":"aGk="}]}}'
    assert [(await engine.inserter("PAIRS")).of_json(row)] == engine.written == [Record(b'{"A":1,"B":2}', value, 7)]


@pytest.mark.parametrize(
    "row", [{"A": 2**31}, {"A": 10**30}, {"A": Decimal("1.5")}, {"A": [1]}, {"D": 100}, {"M": {"1": [{"z": 1}]}}]
)
async def test_a_json_value_that_its_column_cannot_hold_is_rejected(engine: OfflineEngine, row: dict[str, Any]) -> None:
    with pytest.raises(SqlError, match=f"is not a valid .* for column '{next(iter(row))}'"):
        (await engine.inserter("PAIRS")).of_json(row)


async def test_a_statement_that_another_server_has_overtaken_is_decided_again(engine: OfflineEngine) -> None:
    def overtake(text: str) -> None:
        engine.driver.rivals += engine.metastore.decide(Request(parse(text)[0])).records

    overtake("ALTER STREAM s ADD COLUMN more INT;")
    await engine.run("CREATE STREAM copy AS SELECT * FROM s;")
    assert engine.catalog.find("COPY").columns[-1].name == "MORE"
    overtake("DROP STREAM timed;")
    with pytest.raises(SqlError, match="unknown stream or table 'TIMED'"):
        await engine.run("CREATE STREAM other AS SELECT * FROM timed;")


@pytest.mark.parametrize("clause", ["", "WHERE id = 1", "ORDER BY id", "EMIT CHANGES"])
async def test_a_query_of_an_unknown_source_is_rejected_with_its_position(engine: OfflineEngine, clause: str) -> None:
    select: Any = parse(f"SELECT * FROM nothing {clause};")[0].statement
    with pytest.raises(SqlError, match="line 1:15: unknown stream or table 'NOTHING'"):
        await engine.query(select, "query", {})


async def test_the_limit_on_persistent_queries_allows_replacements() -> None:
    engine = OfflineEngine(config={"ksql.query.persistent.active.limit": "2"})
    await engine.run(f"{STREAM} CREATE STREAM a AS SELECT * FROM s; CREATE STREAM b AS SELECT * FROM s;")
    with pytest.raises(SqlError, match=r"ksql\.query\.persistent\.active\.limit allows no more than 2"):
        await engine.run("CREATE STREAM c AS SELECT * FROM s;")
    assert "C" not in engine.admin.topics
    await engine.run("CREATE OR REPLACE STREAM b AS SELECT * FROM s WHERE n > 0;")
    await engine.run("DROP STREAM a; CREATE STREAM c AS SELECT * FROM s;")


async def test_a_query_that_is_slow_to_stop_delays_no_other(
    engine: OfflineEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine._executing, "_turn_seconds", 0)
    pool: Any = Mock(**{"choose.side_effect": OSError("no worker")})
    cleanup: Any = Mock(run=AsyncMock(), delete=AsyncMock())
    engine.queries = PersistentQueries("", engine.cluster, pool, {}, cleanup, quotas=engine.quotas)
    await engine.run("CREATE STREAM slow AS SELECT * FROM s;")
    (slow,) = engine.queries.running.values()
    committed = asyncio.Event()
    monkeypatch.setattr(slow._job, "stop", lambda _: committed.wait())
    try:
        dropping = asyncio.create_task(engine.execute(parse("DROP STREAM slow;")[0], {}, Caller("ann", "ann", None)))
        await asyncio.sleep(0)
        async with asyncio.timeout(20):
            await engine.run("CREATE STREAM other AS SELECT * FROM s; DROP STREAM other;")
        assert not dropping.done()
        assert list(engine.queries.running.values()) == [slow]
        committed.set()
        await dropping
        assert not engine.queries.running
    finally:
        committed.set()
        await engine.queries.stop()


async def test_a_topic_that_is_being_deleted_gets_no_new_stream(
    engine: OfflineEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def declare_meanwhile(_: object) -> None:
        monkeypatch.setattr(engine.queries, "clean_up", AsyncMock())
        with pytest.raises(SqlError, match="'SINGLE' is being deleted"):
            await engine.run("CREATE STREAM single AS SELECT * FROM s;")

    monkeypatch.setattr(engine._executing, "_turn_seconds", 0)
    monkeypatch.setattr(engine.queries, "clean_up", declare_meanwhile)
    await engine.execute(parse("DROP TABLE single DELETE TOPIC;")[0], {}, Caller("ann", "ann", None))
    await engine.run("CREATE STREAM single AS SELECT * FROM s;")
    assert "SINGLE" in engine.admin.topics


async def test_a_topic_is_kept_if_another_server_has_declared_it_since_the_drop(
    engine: OfflineEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def declare_elsewhere(_: object) -> None:
        (parsed,) = parse("CREATE STREAM again (v INT) WITH (KAFKA_TOPIC='SINGLE', VALUE_FORMAT='JSON');")
        await engine.driver.submit(lambda: engine.metastore.decide(Request(parsed)))

    monkeypatch.setattr(engine.queries, "clean_up", declare_elsewhere)
    with pytest.raises(SqlError, match="SINGLE was dropped, but its topic 'SINGLE' is kept"):
        await engine.run("DROP TABLE single DELETE TOPIC;")
    assert "SINGLE" in engine.admin.topics


async def test_a_query_does_not_skip_the_history_of_one_that_is_created_at_the_same_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    engine, skipped = OfflineEngine(), []
    await engine.run(f"{STREAM} CREATE STREAM t (id INT KEY, user STRING, n INT) WITH (FORMAT='JSON', PARTITIONS=2);")
    (insert,) = parse("INSERT INTO t SELECT * FROM s;")

    async def skip_slowly(_query: object, group: str, _cluster: object) -> None:
        skipped.append(group)
        for _ in range(100):
            await asyncio.sleep(0)

    monkeypatch.setattr(engine._executing, "_turn_seconds", 0)
    monkeypatch.setattr(provisioning, "skip_history", skip_slowly)
    latest, _ = await asyncio.gather(
        engine.execute(insert, {"auto.offset.reset": "latest"}, Caller("ann", "ann", None)),
        engine.execute(insert, {"auto.offset.reset": "earliest"}, Caller("bob", "bob", None)),
    )
    assert len(engine.catalog.queries) == 2
    assert latest.change.query is not None
    assert skipped == [latest.change.query.application]


async def test_a_pull_query_waits_for_the_replacement_of_its_query(engine: OfflineEngine) -> None:
    pool: Any = Mock(**{"choose.side_effect": OSError("no worker")})
    engine.queries = PersistentQueries("", engine.cluster, pool, {}, Mock(run=AsyncMock()), quotas=engine.quotas)
    table = "TABLE t AS SELECT id, COUNT(*) AS n{} FROM s GROUP BY id;"
    await engine.run(f"CREATE {table.format('')}")
    replacement = parse(f"CREATE OR REPLACE {table.format(', COUNT(*) + 1 AS more')}")[0]
    await engine.driver.submit(lambda: engine.metastore.decide(Request(replacement)))  # As another server does.
    select: Any = parse("SELECT more FROM t;")[0].statement
    await engine.query(select, "q", {})
    (job,) = engine.queries.running.values()
    await engine.queries.stop()
    assert job.specification.query.text == replacement.text


@pytest.mark.parametrize(
    ("statement", "retention_ms"),
    [
        ("STREAM t AS SELECT * FROM kept", "-1"),
        ("STREAM t WITH (RETENTION_MS=9) AS SELECT * FROM kept", "9"),
        ("STREAM t AS SELECT * FROM s", None),
        ("TABLE t AS SELECT v, COUNT(*) FROM kept GROUP BY v", None),
        ("TABLE t AS SELECT v, COUNT(*) FROM kept WINDOW TUMBLING (SIZE 1 DAY, RETENTION 10 DAYS) GROUP BY v", "-1"),
    ],
)
async def test_a_result_has_the_retention_of_its_source(
    engine: OfflineEngine, statement: str, retention_ms: str | None
) -> None:
    await engine.run("CREATE STREAM kept (v INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1, RETENTION_MS=-1);")
    await engine.run(f"CREATE {statement};")
    assert engine.admin.topics["T"].config.get("retention.ms") == retention_ms


@pytest.mark.parametrize(("limit", "inherited"), [("8000000", "8000000"), ("1000", None)])
async def test_a_result_accepts_records_as_large_as_any_of_its_sources(
    engine: OfflineEngine, limit: str, inherited: str | None
) -> None:
    engine.admin.topics["photos"] = NewTopic("photos", 1, 1, {"max.message.bytes": limit})
    await engine.run("""
        CREATE TABLE photos (id INT PRIMARY KEY, photo BYTES) WITH (KAFKA_TOPIC='photos', VALUE_FORMAT='JSON');
        CREATE STREAM t AS SELECT s.id, photo FROM s JOIN photos ON s.id = photos.id;""")
    assert engine.admin.topics["T"].config.get("max.message.bytes") == inherited


async def test_a_source_is_declared_although_the_registry_refuses_its_schema(engine: OfflineEngine) -> None:
    registry = Mock(**{"latest.side_effect": RegistryClientError("no subject", 404, 40401)})
    registry.register_again.side_effect = RegistryClientError("the registry is read-only", 422, 42205)
    engine.cluster = replace(engine.cluster, schemas=Schemas(registry))
    await engine.run("CREATE STREAM typed (v INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='AVRO');")
    with pytest.raises(SqlError, match="the registry is read-only"):
        await engine.run("INSERT INTO typed VALUES (1);")


async def test_the_topic_of_a_windowed_table_keeps_its_windows(engine: OfflineEngine) -> None:
    window = "WINDOW TUMBLING (SIZE 1 DAY, RETENTION 10 DAYS)"
    await engine.run(f"CREATE TABLE t AS SELECT id, COUNT(*) FROM s {window} GROUP BY id;")
    assert engine.admin.topics["T"].config == {"cleanup.policy": "compact,delete", "retention.ms": "864000000"}


@pytest.mark.parametrize(
    ("source", "options", "result", "internal"),
    [(3, "", 3, 3), (1, "", 1, -1), (3, "WITH (REPLICAS=1)", 1, 1), (1, "WITH (REPLICAS=2)", 2, 2)],
)
async def test_a_result_inherits_the_replicas_of_its_source_and_internal_topics_follow_it(
    source: int, options: str, result: int, internal: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    engine = OfflineEngine(source)
    await engine.run(f"{STREAM} CREATE TABLE t {options} AS SELECT user, SUM(n) AS n FROM s GROUP BY user;")

    async def only_create_topics(worker: Worker) -> None:
        await create_topics(worker._app.topology, engine.admin, worker._settings)

    monkeypatch.setattr(Worker, "run", only_create_topics)
    (query,) = engine.catalog.queries.values()
    await RunningQuery(query, "q", engine.cluster)._run_once()
    replicas = {name.rpartition("-")[2]: topic.replication_factor for name, topic in engine.admin.topics.items()}
    assert replicas == {"s": source, "T": result, "changelog": internal, "repartition": internal}


@pytest.mark.parametrize(("own", "backlog_ms"), [({}, 1000), ({"commit.interval.ms": "100"}, 0)])
async def test_only_the_default_commit_interval_grows_with_a_backlog(own: dict[str, str], backlog_ms: int) -> None:
    engine = OfflineEngine(1)
    await engine.run(f"{STREAM} CREATE STREAM copy AS SELECT * FROM s;")
    (query,) = engine.catalog.queries.values()
    query = replace(query, settings=own)
    assert RunningQuery(query, "q", engine.cluster)._pacing().backlog_commit_interval_ms == backlog_ms


async def test_a_query_that_retries_reports_the_cause() -> None:
    engine = OfflineEngine(1)
    await engine.run(f"{STREAM} CREATE STREAM copy AS SELECT * FROM s;")
    (query,) = engine.catalog.queries.values()
    running = RunningQuery(query, "q", engine.cluster)
    running._worker = Worker(await running._application())
    assert running.failure is None
    running._worker.inspector.health.record(ConnectionError("no broker"))
    running._worker.inspector.health.is_retrying = True
    assert running.failure == "retrying from the last commit after ConnectionError: no broker"


DAILY = "SELECT id, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 1 DAY, GRACE PERIOD 7 DAYS) GROUP BY id EMIT FINAL"


async def test_the_result_of_nested_windows_has_the_retention_of_the_outer_one(engine: OfflineEngine) -> None:
    await engine.run(f"""
        CREATE STREAM days AS SELECT * FROM ({DAILY});
        CREATE TABLE months AS SELECT id, SUM(n) AS n FROM ({DAILY})
            WINDOW TUMBLING (SIZE 30 DAYS, RETENTION 365 DAYS, GRACE PERIOD 0 SECONDS) GROUP BY id;""")
    retentions = [engine.admin.topics[name].config["retention.ms"] for name in ("DAYS", "MONTHS")]
    assert retentions == [str(days * 86_400_000) for days in (8, 365)]


async def test_a_restricted_user_can_select_a_window_over_final_results(
    engine: OfflineEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    await engine.run(f"CREATE TABLE days AS {DAILY};")
    started = Mock()
    monkeypatch.setattr("ottla.sql.execution.engine.RemotePushQuery", started)
    caller: Any = AsyncMock(is_restricted=True, principal="User:ann", **{"is_administrator.return_value": False})
    text = "SELECT id, SUM(n) FROM days WINDOW TUMBLING (SIZE 30 DAYS) GROUP BY id EMIT CHANGES;"
    select: Any = parse(text)[0].statement
    await engine.query(select, "query", {}, caller=caller)
    assert [source.name for source in started.call_args.args[1].plan.sources] == ["DAYS"]


@pytest.mark.parametrize(
    ("retention_ms", "inherited"), [("-1", "-1"), ("31536000000", "31536000000"), ("3600000", None)]
)
async def test_a_late_topic_keeps_old_rows_as_long_as_their_source(retention_ms: str, inherited: str | None) -> None:
    engine = OfflineEngine()
    engine.admin.topics["old"] = NewTopic("old", 1, 1, {"retention.ms": retention_ms})
    await engine.run(
        "CREATE STREAM old (k STRING KEY, n INT) WITH (KAFKA_TOPIC='old', VALUE_FORMAT='JSON');"
        "CREATE TABLE hourly WITH (LATE_TOPIC='late', RETENTION_MS=86400000) AS "
        "SELECT k, COUNT(*) FROM old WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY k;"
    )
    assert engine.admin.topics["late"].config.get("retention.ms") == inherited
    assert engine.admin.topics["late"].config["max.message.bytes"] == str(96 * 1024 * 1024)
