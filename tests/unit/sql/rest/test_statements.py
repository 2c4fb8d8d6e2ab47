"""SHOW, DESCRIBE, EXPLAIN and ASSERT, and their display by `ottla sql`.
Covers: sql/rest/statements, sql/rest/relations, sql/rest/functions, sql/rest/topics, sql/rest/query_descriptions,
sql/rest/assertions, sql/planner/explanation."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from harness.sql_api import ask, entities, rejection
from harness.sql_engine import OfflineEngine
from ottla.cli.sql.entities import show_entities
from ottla.client import NewTopic
from ottla.sql.columnar.backlog import missing_requirement
from ottla.sql.execution.query_jobs import QueryStatus
from ottla.sql.rest.query_descriptions import statuses_of

STREAM = """CREATE STREAM s (id INT KEY, user STRING, n INT, tags ARRAY<STRING>, car STRUCT<make STRING>)
  WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"""
TABLE = "CREATE TABLE t AS SELECT user, COUNT(*) AS n FROM s GROUP BY user;"


@pytest.fixture
def engine() -> OfflineEngine:
    engine = OfflineEngine()
    entities(STREAM + TABLE, engine)
    return engine


def explained(text: str, engine: OfflineEngine) -> Any:
    return entities(f"EXPLAIN {text}", engine)[0]["queryDescription"]


def test_variables_are_those_of_the_request_as_its_statements_have_changed_them() -> None:
    text = "DEFINE b = '${a}2'; DEFINE A = '3'; UNDEFINE C; SHOW VARIABLES;"
    (shown,) = entities(text, sessionVariables={"a": 1, "c": "x"})
    assert shown["variables"] == [{"name": "A", "value": "3"}, {"name": "b", "value": "12"}]


def test_properties_come_from_the_request_the_server_and_the_defaults_without_credentials() -> None:
    config = {
        "ksql.streams.commit.interval.ms": "5",
        "ksql.connect.url": "ann:secret@127.0.0.1:1",
        "ksql.schema.registry.url": "http://ann:secret@127.0.0.1:1,http://ben:secret@127.0.0.1:2",
        "ksql.schema.registry.basic.auth.credentials.source": "URL",
    }
    (shown,) = entities("SET 'auto.offset.reset' = 'earliest'; SHOW PROPERTIES;", OfflineEngine(config=config))
    values = {entry["name"]: entry["value"] for entry in shown["properties"]}
    assert values.items() >= {
        "auto.offset.reset": "earliest",
        "ksql.streams.commit.interval.ms": "5",
        "ksql.streams.processing.guarantee": "exactly_once_v2",
        "ksql.connect.url": "127.0.0.1:1",
        "ksql.schema.registry.url": "http://127.0.0.1:1,http://127.0.0.1:2",
    }.items()  # fmt: skip
    assert "ksql.streams.auto.offset.reset" not in values
    assert shown["overwrittenProperties"] == ["auto.offset.reset"]
    assert "ksql.streams.processing.guarantee" in shown["defaultProperties"]
    assert "ksql.streams.commit.interval.ms" not in shown["defaultProperties"]


def test_a_command_warns_about_a_property_without_effect() -> None:
    (created,) = entities(STREAM, streamsProperties={"num.stream.threads": 4})
    assert created["warnings"][0]["message"].startswith("num.stream.threads has no effect")


def test_the_topics_of_services_are_shown_only_with_all() -> None:
    engine = OfflineEngine()
    engine.admin.topics |= {name: NewTopic(name, 1, 1) for name in ("_schemas", "_confluent-x", "connect-configs")}
    usual, everything = entities("SHOW TOPICS; LIST ALL TOPICS;", engine)
    assert usual["topics"] == [{"name": "s", "replicaInfo": [2, 2]}]
    assert len(everything["topics"]) == 4


def test_functions_are_listed_once_and_described_with_all_overloads() -> None:
    shown, concat = entities("SHOW FUNCTIONS; DESCRIBE FUNCTION concat;")
    kinds = {function["name"]: function["type"] for function in shown["functions"]}
    assert len(kinds) == len(shown["functions"])
    assert [kinds[name] for name in ("ABS", "SUM", "EXPLODE")] == ["SCALAR", "AGGREGATE", "TABLE"]
    assert [overload["returnType"] for overload in concat["functions"]] == ["STRING", "BYTES"]
    assert concat["functions"][0]["arguments"][-1]["isVariadic"] is True
    assert rejection("DESCRIBE FUNCTION concot;") == (40001, "unknown function 'CONCOT'; did you mean CONCAT?")


def test_all_streams_or_tables_are_described_at_once(engine: OfflineEngine) -> None:
    text = "DESCRIBE STREAMS; DESCRIBE TABLES; SHOW STREAMS EXTENDED;"
    (stream,), (table,), (extended,) = (entity["sourceDescriptions"] for entity in entities(text, engine))
    assert (stream["name"], stream["sourceConstraints"], stream["extended"]) == ("S", ["T"], False)
    assert (table["name"], [query["id"] for query in table["writeQueries"]]) == ("T", ["CTAS_T_1"])
    assert extended == stream | {"extended": True}


def test_explain_says_that_a_flat_stream_is_read_in_columns(engine: OfflineEngine) -> None:
    entities("CREATE STREAM flat (id INT KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');", engine)
    path = explained("CREATE STREAM c AS SELECT * FROM flat WHERE n > 1;", engine)["executionPlan"].splitlines()[-1]
    missing = missing_requirement()
    assert path == ("Backlog: in columns" if missing is None else f"Backlog: row by row, because {missing}")


def test_explain_of_a_statement_changes_nothing(engine: OfflineEngine) -> None:
    text = "CREATE STREAM c AS SELECT id, n * 2 AS twice FROM s WHERE user = 'o''neil';"
    query = explained(text, engine)
    assert (query["statementText"], query["sources"], query["sinks"], query["state"]) == (text, ["S"], ["C"], None)
    assert [field["name"] for field in query["fields"]] == ["ID", "TWICE"]
    *lines, path = query["executionPlan"].splitlines()
    assert path == "Backlog: row by row, because its source has column TAGS of type ARRAY<STRING>"
    assert lines == [
        "Sink C (topic C)",
        "  Project (N * 2)",
        "    Filter (USER = 'o''neil')",
        "      Scan stream S (topic s): ID, USER, N",
    ]
    assert "Sink: C" in query["topology"]
    assert "C" not in engine.catalog.definitions.keys() | engine.admin.topics.keys()


def test_explain_of_an_id_describes_the_running_query(engine: OfflineEngine) -> None:
    query = explained("ctas_t_1;", engine)
    assert (query["id"], query["statementText"], query["state"]) == ("CTAS_T_1", TABLE, "RUNNING")
    assert entities("SHOW QUERIES EXTENDED;", engine)[0]["queryDescriptions"] == [query]
    assert rejection("EXPLAIN other;", engine) == (40001, "unknown query 'OTHER'; available: CTAS_T_1")


@pytest.mark.parametrize(
    ("select", "lines"),
    [
        (
            "SELECT car->make, tags[1], TRANSFORM(tags, t => UCASE(t)), n / 2e0 FROM s WHERE n IN (1, 2) EMIT CHANGES",
            ["Project CAR->MAKE, TAGS[1], TRANSFORM(TAGS, (x0) => UCASE(x0)), (", "Filter (N IN (1, 2))"],
        ),
        ("SELECT EXPLODE(tags) FROM s EMIT CHANGES", ["Project EXPLODE(TAGS)", "Explode EXPLODE(TAGS)"]),
        (
            """SELECT n, COUNT(*), WINDOWEND FROM s WINDOW HOPPING (SIZE 2 SECONDS, ADVANCE BY 1 SECOND) GROUP BY n
            HAVING MAX(id) > 1 EMIT CHANGES""",
            ["Project N, COUNT(*), WINDOWEND", "Filter (MAX(ID) > 1)", "by N (HOPPING window of 2000 ms every 1000 ms"],
        ),
        (
            "SELECT s.n, t.n FROM s LEFT JOIN t ON s.user = t.user EMIT CHANGES",
            ["Project S.N, T.N", "LEFT join on the key", "Rekey by S.USER", "Scan table T (topic T)"],
        ),
        (
            "SELECT MAX(n) FROM t UNION ALL SELECT LAG(id) OVER (PARTITION BY user) FROM s ORDER BY 1 DESC LIMIT 3",
            [
                "DESC, first 3 rows",
                "Union all",
                "by ()",
                "Final rows",
                "Compute ROW_NUMBER(), LAG(S.ID, 1) for each S.USER",
            ],
        ),
        (
            """WITH days AS
            (SELECT user, COUNT(*) AS c FROM s WINDOW TUMBLING (SIZE 1 DAY, TIME ZONE 'UTC') GROUP BY user)
            SELECT * FROM (SELECT user, ROW_NUMBER() OVER (ORDER BY c DESC) AS r FROM days) WHERE r < 4 EMIT CHANGES""",
            ["Top 3 by COUNT(*) DESC (rows repartitioned in Q1-Rank", "Changes of the table", "window of 1 day in UTC"],
        ),
    ],
    ids=["expressions", "explode", "aggregate", "join", "union", "top-N"],
)
def test_a_plan_names_the_columns_of_each_step(engine: OfflineEngine, select: str, lines: list[str]) -> None:
    plan = explained(f"{select};", engine)["executionPlan"]
    assert [line for line in lines if line not in plan] == [], plan


@pytest.mark.parametrize(
    ("statement", "line"),
    [
        ("STREAM o AS SELECT n FROM s UNION ALL SELECT id FROM s", "Drop the key"),
        (
            "STREAM o AS SELECT id, LAG(n) OVER (PARTITION BY user) FROM s",
            "LAG(N, 1) for each USER (rows repartitioned",
        ),
        (
            "TABLE o AS SELECT * FROM (SELECT id, ROW_NUMBER() OVER (ORDER BY n) AS r FROM s) WHERE r <= 2",
            "Top 2 by N",
        ),
        ("TABLE o WITH (TTL='1 SECOND') AS SELECT id, COUNT(*) FROM s GROUP BY id", "by ID (TTL 1000 ms"),
        ("TABLE o AS SELECT n, COUNT(*) FROM s GROUP BY n", "by N (partial aggregates repartitioned"),
        ("TABLE o AS SELECT * FROM cdc", "Materialize (TTL 2000 ms"),
        ("STREAM o AS SELECT id, UCASE(user) FROM s", "\nBacklog: row by row, because its source has column TAGS"),
        ("TABLE o AS SELECT * FROM cdc", "Scan table CDC (Debezium events in topic s)"),
    ],
    ids=["union", "LAG", "top-N", "TTL", "partial", "source TTL", "path", "Debezium"],
)
def test_a_stored_plan_is_explained_as_its_statement_was(engine: OfflineEngine, statement: str, line: str) -> None:
    options = "KAFKA_TOPIC='s', ENVELOPE='DEBEZIUM', TTL='2 SECONDS'"
    entities(f"CREATE TABLE cdc (id INT PRIMARY KEY, name STRING) WITH ({options});", engine)
    plan = explained(f"CREATE {statement};", engine)["executionPlan"]
    assert line in plan
    _, shown = entities(f"CREATE {statement}; SHOW QUERIES EXTENDED;", engine)
    assert plan in [query["executionPlan"] for query in shown["queryDescriptions"]]


def test_the_plan_of_a_pull_query_tells_a_lookup_from_a_scan(engine: OfflineEngine) -> None:
    engine.queries.runs, engine.queries.running = lambda _: True, {"CTAS_T_1": None}
    lookup, scan = (explained(f"SELECT n FROM t WHERE {test};", engine) for test in ("user = 'a'", "user > 'a'"))
    assert lookup["executionPlan"] == "Project N\n  Filter (USER = 'a')\n    Key lookup in T (1)"
    assert (scan["queryType"], scan["executionPlan"].splitlines()[-1].strip()) == ("PULL", "Table scan of T")


@pytest.mark.parametrize(
    ("text", "code", "message"),
    [
        ("TOPIC other", 41700, "topic 'other' does not exist"),
        ("NOT EXISTS TOPIC s", 41700, "topic 's' exists"),
        ("TOPIC s WITH (PARTITIONS=3, REPLICAS=1)", 41700, "topic 's' has 2 partitions, not 3, and 2 replicas, not 1"),
        ("TOPIC s WITH (FORMAT='JSON')", 40001, "FORMAT"),
        ("SCHEMA ID 1", 40001, "needs a schema registry"),
    ],
)
def test_a_failed_assertion_names_its_cause(text: str, code: int, message: str) -> None:
    found = rejection(f"ASSERT {text} TIMEOUT 0 SECONDS;")
    assert (found[0], message in found[1]) == (code, True), found


def test_an_assertion_waits_for_its_condition_within_a_limit() -> None:
    async def main() -> int:
        engine = OfflineEngine()
        asyncio.get_running_loop().call_later(0.05, engine.admin.topics.update, {"late": NewTopic("late", 1, 1)})
        return (await ask(engine, "POST", "/ksql", {"ksql": "ASSERT TOPIC late TIMEOUT 1 MINUTE;"}))[0]

    assert asyncio.run(main()) == 200
    assert rejection("ASSERT TOPIC s TIMEOUT 1 DAY;") == (40001, "TIMEOUT can be at most 10 MINUTES")


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("CREATE TYPE m AS MAP<INT, DECIMAL(4, 2)>; SHOW TYPES;", "M MAP<INTEGER, DECIMAL(4, 2)>"),
        ("DEFINE a = 'b'; SHOW VARIABLES;", "a b"),
        ("SHOW PROPERTIES;", "ksql.service.id default_"),
        ("SHOW FUNCTIONS;", "SUM AGGREGATE AGGREGATE"),
        ("DESCRIBE FUNCTION abs;", "ABS(number DOUBLE) -> DOUBLE"),
        ("DESCRIBE TABLES;", "written by CTAS_T_1"),
        ("DESCRIBE s EXTENDED;", "partitions 2"),
        ("EXPLAIN CTAS_T_1;", "Sink T (topic T)"),
        ("SHOW QUERIES EXTENDED;", "state RUNNING"),
        ("ASSERT TOPIC s WITH (PARTITIONS=2);", "Topic s exists"),
        ("ASSERT NOT EXISTS TOPIC x WITH (PARTITIONS=2);", "warning: PARTITIONS has no effect in ASSERT NOT EXISTS"),
    ],
)
def test_the_client_shows_the_servers_entities(
    engine: OfflineEngine, capfd: pytest.CaptureFixture[str], text: str, line: str
) -> None:
    show_entities(entities(text, engine), "table")
    assert line in [" ".join(shown.split()) for shown in capfd.readouterr().out.splitlines()]


def test_only_the_first_statement_of_a_join_warns_of_the_history_of_its_table(engine: OfflineEngine) -> None:
    join = "CREATE OR REPLACE STREAM j AS SELECT s.user, t.n FROM s JOIN t ON s.user = t.user WHERE t.n > {};"
    engine.admin.offsets = AsyncMock(return_value={0: (0, 1_000_000)})
    created, replaced = entities(join.format(1) + join.format(2), engine)
    assert [len(created["warnings"]), len(replaced["warnings"])] == [1, 0]


def test_a_join_names_the_first_table_that_lacks_versions_and_its_recomputation_ends_the_warning(
    engine: OfflineEngine,
) -> None:
    engine.admin.offsets = AsyncMock(return_value={0: (0, 0)})
    *_, joined, recomputed = entities(
        """CREATE TABLE cars (id INT PRIMARY KEY, user STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
        CREATE TABLE owned AS SELECT id, n FROM cars JOIN t ON cars.user = t.user;
        CREATE TABLE sizes AS SELECT n, COUNT(*) AS cars FROM owned GROUP BY n;
        CREATE STREAM j AS SELECT sizes.n, cars FROM s JOIN sizes ON CAST(s.n AS BIGINT) = sizes.n;
        RECOMPUTE TABLE owned;""",
        engine,
    )
    assert "RECOMPUTE TABLE OWNED now" in str(joined["warnings"])
    assert "lacks versions" not in str(recomputed["warnings"])


@pytest.mark.parametrize("may_list_groups", [True, False])
async def test_warnings_name_the_group_of_an_application_only_to_a_user_that_may_list_groups(
    may_list_groups: bool,
) -> None:
    engine = OfflineEngine()
    await engine.run(STREAM + TABLE)
    (query_id,) = engine.catalog.queries
    status = QueryStatus(
        upstream_warnings=("application payroll is before this one",),
        hold_warning="results wait for delayed records in task 0 of payroll",
        stalled_by=("payroll",),
    )
    engine.queries = Mock(running={query_id: AsyncMock(status=status)}, of_application=lambda _: None)
    engine.losses = Mock(counts=AsyncMock(return_value=None), has_split_keys=lambda _: False)
    caller = AsyncMock(**{"may.return_value": may_list_groups})
    warnings = (await statuses_of(engine, engine.catalog, caller))[query_id].losses.warnings
    assert ["payroll" in warning for warning in warnings] == [may_list_groups] * 3
    assert ["results can be wrong" in warning for warning in warnings] == [not may_list_groups, False, False]
