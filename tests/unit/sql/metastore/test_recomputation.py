"""What RECOMPUTE resolves to, and what its commands do to the catalog."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from contextlib import nullcontext
from unittest.mock import Mock, patch

import pytest

from harness.sql_engine import OfflineEngine
from harness.sql_log import CommandLog
from harness.tables import each_row
from ottla.client import NewTopic
from ottla.model.machine import Decision
from ottla.security.acls.authorizer import Authorizer
from ottla.security.acls.model import AclBinding, Operation, Permission, Resource, ResourceType
from ottla.services.security.callers import Caller
from ottla.sql.errors import SqlError
from ottla.sql.execution import provisioning
from ottla.sql.execution.recomputation.acls import check_acls
from ottla.sql.metastore.machine import with_author
from ottla.sql.metastore.resolution import Request
from ottla.sql.parser.statements import parse
from ottla.sql.plan.commands import Recomputation

SOURCE = "CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"
GRAPH = """
CREATE STREAM a AS SELECT k, n FROM s WHERE n > 0;
INSERT INTO a WITH (QUERY_ID='extra') SELECT k, n FROM s WHERE n < 0;
CREATE TABLE b WITH (KAFKA_TOPIC='sums') AS SELECT k, SUM(n) AS total FROM a GROUP BY k;
CREATE STREAM c AS SELECT a.k, n, total FROM a JOIN b ON a.k = b.k;
"""
OLD = ["CSAS_A_1", "EXTRA", "CTAS_B_3", "CSAS_C_4"]
NEW = ["CSAS_A_5", "EXTRA_5_1", "CTAS_B_5", "CSAS_C_5"]


@pytest.fixture
def log() -> CommandLog:
    return CommandLog(SOURCE + GRAPH)


def switch(log: CommandLog) -> None:
    (recomputation_id,) = log.catalog.recomputations
    for record in log.metastore.switch(recomputation_id).records:
        log.append(record)


def topics(log: CommandLog) -> list[str]:
    return [log.catalog.find(name).topic for name in "ABC"]


def test_all_names_switch_in_one_command_on_each_server(log: CommandLog) -> None:
    message = log.run("RECOMPUTE STREAM a AS SELECT k, n * 2 AS n FROM s;").change.message
    assert "B moves to topic 'sums_v2'. Its old topic 'sums' keeps getting the old results until" in message
    assert list(log.catalog.queries) == OLD + NEW
    assert log.catalog.queries["CSAS_C_5"].topics == {"A_v2", "sums_v2", "C_v2"}
    assert topics(log) == ["A", "sums", "C"]
    rival = log.metastore.switch("CSAS_A_5").records
    switch(log)
    log.append(*rival)
    restarted = CommandLog()
    for record in log.records:
        restarted.append(record)
    assert topics(log) == ["A_v2", "sums_v2", "C_v2"]
    assert vars(restarted.catalog) == vars(log.catalog)
    assert log.catalog.definitions["A"].text == "CREATE STREAM a AS SELECT k, n * 2 AS n FROM s;"
    assert log.run("TERMINATE CSAS_A_1;").change.terminated == tuple(OLD)


def test_a_second_recomputation_leaves_the_replaced_queries_alone(log: CommandLog) -> None:
    for text in ("RECOMPUTE TABLE b;", "RECOMPUTE STREAM a;"):
        log.run(text)
        switch(log)
    assert topics(log) == ["A_v2", "sums_v3", "C_v3"]
    assert len({query.application for query in log.catalog.queries.values()}) == 10
    log.run("DROP STREAM c; DROP TABLE b; TERMINATE EXTRA_7_1; DROP STREAM a;")
    assert not log.catalog.queries


def test_a_cancelled_or_paused_recomputation_does_not_switch(log: CommandLog) -> None:
    log.run("RECOMPUTE STREAM a; PAUSE CTAS_B_5;")
    assert not log.metastore.switch("CSAS_A_5").records
    log.run("RESUME CTAS_B_5;")
    overtaken = log.metastore.switch("CSAS_A_5").records
    log.run("TERMINATE CTAS_B_5;")
    log.append(*overtaken)
    assert list(log.catalog.queries) == OLD
    assert topics(log) == ["A", "sums", "C"]


PLAIN = "CREATE STREAM p (k STRING KEY, n INT) WITH (KAFKA_TOPIC='p', VALUE_FORMAT='JSON');"
REFUSALS = [
    ("RECOMPUTE STREAM s;", "S is not the result of a query"),
    ("RECOMPUTE TABLE a;", "use RECOMPUTE STREAM"),
    ("RECOMPUTE TABLE b AS SELECT k, MAX(n) AS most FROM a GROUP BY k;", "CSAS_C_4, which writes C, .*TOTAL"),
    ("RECOMPUTE STREAM a AS SELECT k, n FROM c;", "depends on itself"),
    ("PAUSE CSAS_C_4; RECOMPUTE TABLE b;", "CSAS_C_4 is paused"),
    (f"{PLAIN} INSERT INTO p SELECT * FROM a; RECOMPUTE STREAM a;", "TERMINATE INSERTQUERY_6 first"),
    ("RECOMPUTE STREAM c; DROP STREAM c;", "TERMINATE"),
    ("RECOMPUTE STREAM c; RECOMPUTE STREAM c;", "C is being recomputed"),
    ("RECOMPUTE STREAM c; CREATE STREAM d AS SELECT * FROM c;", "C is being recomputed"),
    ("RECOMPUTE STREAM a; INSERT INTO a SELECT * FROM s;", "A is being recomputed"),
    (
        "CREATE STREAM d AS SELECT * FROM s; RECOMPUTE STREAM d AS SELECT * FROM c; RECOMPUTE STREAM c;",
        "another recomputation reads C",
    ),
    ("CREATE OR REPLACE STREAM a AS SELECT k, 'n' AS n FROM s;", "write RECOMPUTE in place of"),
]


@each_row(("text", "message"), REFUSALS)
def test_refusals(text: str, message: str) -> None:
    with pytest.raises(SqlError, match=message):
        CommandLog(SOURCE + GRAPH + text)


def test_a_dependant_keeps_its_properties_and_its_author() -> None:
    log = CommandLog(f"{SOURCE} CREATE STREAM a AS SELECT * FROM s;")
    (parsed,) = parse("CREATE TABLE b AS SELECT k, COLLECT_LIST(n) AS ns FROM a GROUP BY k;")
    properties = {"ksql.functions.collect_list.limit": "7", "commit.interval.ms": "5", "auto.offset.reset": "latest"}
    request = Request(parsed, properties, user="User:team", restricted=True)
    log.append(*with_author(log.metastore.decide(request), "User:team").records)
    (parsed,) = parse("RECOMPUTE STREAM a AS SELECT * FROM s WHERE n > 0;")
    log.append(*log.metastore.decide(Request(parsed, user="User:admin")).records)
    switch(log)
    catalog = log.catalog
    old, new = catalog.queries["CTAS_B_2"], catalog.queries["CTAS_B_3"]
    assert repr(new.plan).replace("A_v2", "A") == repr(old.plan)
    assert new.settings == {"commit.interval.ms": "5"}
    assert catalog.authors == {old.id: "User:team", new.id: "User:team"}
    assert catalog.restricted_queries == {old.id, new.id}
    assert catalog.creators == {"A": "User:admin", "B": "User:team"}


def test_late_rows_get_a_new_topic_too() -> None:
    table = (
        "TABLE w WITH (LATE_TOPIC='late') AS SELECT k, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY k;"
    )
    log = CommandLog(f"{SOURCE} CREATE {table} RECOMPUTE TABLE w;")
    switch(log)
    log.run(f"CREATE OR REPLACE {table}")
    assert log.catalog.queries["CTAS_W_2"].topics == {"s", "W_v2", "late_v2"}


def test_a_source_table_gets_new_stores() -> None:
    log = CommandLog("CREATE SOURCE TABLE t (k INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');")
    log.run("RECOMPUTE TABLE t; TERMINATE CST_T_1; RECOMPUTE TABLE t;")
    switch(log)
    assert list(log.catalog.queries) == ["CST_T_3"]
    assert log.catalog.definitions["T"].query_id == "CST_T_3"


def test_new_topics_are_like_the_old_ones_and_do_not_outlive_a_failure() -> None:
    engine = OfflineEngine()
    existing = engine.admin.topics
    existing["A_v2"] = NewTopic("A_v2", 1, 1)
    existing["A"] = NewTopic("A", 2, 2, {"retention.ms": "-1"})
    asyncio.run(engine.run(SOURCE + GRAPH))
    before = set(existing)
    second_fails = patch.object(provisioning, "register_schemas", side_effect=[None, SqlError("the registry is down")])
    with second_fails, pytest.raises(SqlError, match="the registry is down"):
        asyncio.run(engine.run("RECOMPUTE STREAM a;"))
    assert set(engine.admin.topics) == before
    asyncio.run(engine.run("RECOMPUTE STREAM a;"))
    assert engine.admin.topics["A_v3"].config["retention.ms"] == "-1"
    with pytest.raises(SqlError, match="A is being recomputed"):
        asyncio.run(engine.run("INSERT INTO a VALUES ('k', 1);"))
    asyncio.run(engine.run("TERMINATE CSAS_C_5;"))
    assert set(engine.admin.topics) == before


def run_as(log: CommandLog, user: str, text: str, *, restricted: bool, author: str | None) -> Recomputation | None:
    (parsed,) = parse(text)
    decision = log.metastore.decide(Request(parsed, user=user, restricted=restricted))
    log.append(*with_author(decision, author).records)
    assert decision.response is not None
    return decision.response.change.recomputation


def test_a_user_that_is_no_administrator_becomes_the_author_of_all_new_queries() -> None:
    log = CommandLog(SOURCE + GRAPH)
    text = "RECOMPUTE STREAM a WITH (KAFKA_TOPIC='own') AS SELECT k, n FROM s;"
    run_as(log, "User:team", text, restricted=True, author="User:team")
    switch(log)
    assert log.catalog.authors == log.catalog.query_creators == dict.fromkeys(NEW, "User:team")
    assert log.catalog.restricted_queries == set(NEW)


def acl(topic: str, permission: Permission = Permission.ALLOW, user: str = "team") -> AclBinding:
    return AclBinding(ResourceType.TOPIC, topic, f"User:{user}", Operation.ALL, permission)


DENIED = [acl("*"), acl("A", Permission.DENY, "guest")]
OWN = [acl("s"), acl("A"), acl("A_v2")]
ACL_CASES = [
    ([acl("*")], False, None),
    ([acl("s"), acl("A")], False, "User:team, the author of CTAS_A_1, needs Write on Topic:A_v2"),
    ([acl("s"), acl("A"), acl("A_v2")], False, None),
    (DENIED, False, "a DENY rule of topic 'A' does not cover 'A_v2'"),
    ([*DENIED, acl("A_v2", Permission.DENY, "other")], False, "a DENY rule of topic 'A'"),
    ([*DENIED, acl("A_v2", Permission.DENY, "guest")], False, None),
    ([acl("*"), acl("late", Permission.DENY, "guest")], False, "a DENY rule of topic 'late'"),
    ([acl("A")], True, "topic 'A' has ACLs and 'A_v2' has none"),
    ([], True, None),
    ([*OWN, acl("A_v2", user="guest")], False, "an ALLOW rule lets more users read 'A_v2' than 'A'"),
    ([*OWN, acl("A", user="guest"), acl("A_v2", user="*")], False, "an ALLOW rule lets more users"),
    ([*OWN, acl("late_v2", user="guest")], False, "an ALLOW rule lets more users read 'late_v2'"),
    ([*OWN, acl("A", user="*"), acl("A_v2", user="guest")], False, None),
    ([*OWN, acl("s", user="guest"), acl("A_v2", user="guest")], False, None),
]


@each_row(("acls", "allow_if_no_acl", "refusal"), ACL_CASES)
def test_the_acls_must_fit_the_new_topics(acls: list[AclBinding], allow_if_no_acl: bool, refusal: str | None) -> None:
    log = CommandLog(SOURCE)
    text = (
        "CREATE TABLE a WITH (LATE_TOPIC='late') AS SELECT k, COUNT(*) FROM s WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY k;"
    )
    run_as(log, "User:team", text, restricted=True, author="User:team")
    recomputation = run_as(log, "User:admin", "RECOMPUTE TABLE a;", restricted=False, author=None)
    assert recomputation is not None
    authorizer = Authorizer([*acls, acl("late_v2")], allow_if_no_acl=allow_if_no_acl)
    with nullcontext() if refusal is None else pytest.raises(SqlError, match=refusal):
        check_acls(recomputation, log.catalog, authorizer, restricted=False)


def test_only_an_administrator_may_recompute_while_the_acls_cannot_be_read() -> None:
    async def run(user: str, is_administrator: bool) -> None:
        async def allowed(operation: Operation, resources: Collection[Resource]) -> set[Resource]:
            return set(resources) if is_administrator or operation is not Operation.ALTER else set()

        caller = Caller(user, user, Mock(allowed=allowed), principal=f"User:{user}")
        await engine.execute(parse("RECOMPUTE STREAM a;")[0], {}, caller)

    engine = OfflineEngine()
    asyncio.run(engine.run(f"{SOURCE} CREATE STREAM a AS SELECT * FROM s;"))
    with patch("ottla.services.security.authors.read_acls", side_effect=OSError):
        with pytest.raises(SqlError, match="only an administrator can RECOMPUTE"):
            asyncio.run(run("team", False))
        assert "A_v2" not in engine.admin.topics
        asyncio.run(run("admin", True))
    assert "A_v2" in engine.admin.topics


def test_the_new_query_may_be_the_first_to_read_the_processing_log() -> None:
    engine = OfflineEngine()
    created = f"{SOURCE} CREATE STREAM a AS SELECT n FROM s PARTITION BY NULL;"
    asyncio.run(engine.run(f"{created} RECOMPUTE STREAM a AS SELECT level FROM ksql_processing_log;"))
    assert "KSQL_PROCESSING_LOG" in engine.catalog.definitions


def test_count_distinct_can_be_recomputed() -> None:
    table = "TABLE b AS SELECT k, COUNT(DISTINCT n) AS ns FROM a GROUP BY k;"
    for text in ("RECOMPUTE STREAM a;", f"RECOMPUTE {table}"):
        engine = OfflineEngine()
        asyncio.run(engine.run(f"{SOURCE} CREATE STREAM a AS SELECT * FROM s; CREATE {table} {text}"))
        assert "B_v2" in engine.admin.topics


def warnings_of(engine: OfflineEngine, text: str) -> str:
    return "\n".join(asyncio.run(engine.execute(parse(text)[0], {})).warnings)


def test_a_table_of_final_results_is_not_taken_for_a_compacted_stream() -> None:
    sums = "CREATE TABLE {} AS SELECT k, SUM(n) AS n FROM {} WINDOW TUMBLING (SIZE {} HOURS) GROUP BY k EMIT FINAL;"
    engine = OfflineEngine()
    asyncio.run(engine.run(SOURCE + sums.format("f", "s", 1) + sums.format("x", "f", 2)))
    assert "compact" in engine.admin.topics["F"].config["cleanup.policy"]
    assert not warnings_of(engine, "RECOMPUTE TABLE x;")


@each_row(("clause", "warns"), [("", True), ("FOR SYSTEM_TIME AS OF PROCTIME()", False)])
def test_only_a_join_as_of_event_time_misses_compacted_rows(clause: str, warns: bool) -> None:
    engine = OfflineEngine()
    engine.admin.topics["t"] = NewTopic("t", 2, 2, {"cleanup.policy": "compact"})
    table = "CREATE TABLE t (k STRING PRIMARY KEY, v INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');"
    asyncio.run(engine.run(f"{SOURCE} {table} CREATE STREAM j AS SELECT s.k, v FROM s JOIN t {clause} ON s.k = t.k;"))
    assert ("an old event finds no row" in warnings_of(engine, "RECOMPUTE STREAM j;")) == warns


def test_a_column_type_that_changes_with_the_dialect_is_reported() -> None:
    engine = OfflineEngine()
    log = CommandLog()
    for text in (SOURCE, "CREATE STREAM a AS SELECT * FROM s;", "CREATE STREAM z AS SELECT k, n * 1.5 AS m FROM a;"):
        log.append_text(text)
    engine.driver.rivals += log.records
    asyncio.run(engine.driver.submit(Decision))
    warnings = warnings_of(engine, "RECOMPUTE STREAM a;")
    assert "column M of Z changes from DOUBLE to DECIMAL(13, 1)" in warnings
    assert warnings.count("changes from") == 1
