"""The plans of SQL statements, and the warnings about the sinks of their topics."""

import json
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from ottla.cli.manifest import sinks
from ottla.cli.manifest.changes import Findings
from ottla.cli.manifest.model import Manifest, Schema, Subject, Topic
from ottla.cli.manifest.queries import Queries
from ottla.cli.manifest.run import Run
from ottla.cli.manifest.sql.difference import SqlPlan, plan_sql
from ottla.cli.manifest.sql.export import exported_statements
from ottla.cli.manifest.sql.server import Server
from ottla.cli.manifest.sql.statements import Statement, parse_scripts
from ottla.sql.parser.data_types import parse_data_type
from ottla.sql.plan.relation import Column

SOURCE = "CREATE STREAM s (k STRING KEY, n BIGINT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"
INFERRED = "CREATE STREAM s (k STRING KEY) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='AVRO');"
TOTALS = "CREATE TABLE totals {} AS SELECT k, SUM({}) AS n FROM s GROUP BY k;"
BIG = "CREATE TABLE big {} AS SELECT k, n FROM totals WHERE n > 1;"


def running(text: str, topic: str, *values: str) -> Statement:
    [statement] = parse_scripts([("server", text)])
    key = Column("K", parse_data_type("STRING"), "key")
    columns = (key, *(Column(name, parse_data_type("BIGINT")) for name in values or "N"))
    query_id = f"Q_{statement.node.name}" if " AS " in text else None
    return replace(statement, topic=topic, columns=columns, query_id=query_id)


def chain(big_topic: str = "BIG") -> Server:
    totals, big = running(TOTALS.format("", "n"), "TOTALS"), running(BIG.format(""), big_topic)
    return Server(statements=(running(SOURCE, "s"), totals, big))


def declared_chain(total: str = "n", totals: str = "", big: str = "", *, sink: str) -> Manifest:
    totals, big = (topic and f"WITH (KAFKA_TOPIC='{topic}')" for topic in (totals, big))
    return manifest(SOURCE + TOTALS.format(totals, total) + BIG.format(big), {"topics": sink})


def manifest(text: str, sink: dict[str, str] | None = None, fields: str = "") -> Manifest:
    record = {"type": "record", "name": "R", "fields": [{"name": name, "type": "long"} for name in fields]}
    return Manifest(
        sql=parse_scripts([("file", text)]),
        connectors={} if sink is None else {"c": {"connector.class": "Sink", **sink}},
        schemas={"s-value": Subject(versions=(Schema(text=json.dumps(record), type="AVRO"),))} if fields else {},
    )


def planned(declared: Manifest, server: Server) -> tuple[SqlPlan, list[str]]:
    findings = Findings()
    plan = plan_sql(declared, server, {"s", *(str(each.topic) for each in server.statements)}, findings)
    assert findings.problems == []
    return plan, findings.warnings


def steps(plan: SqlPlan) -> list[str]:
    return list(map(str, [*plan.changes, *plan.cleanup]))


def test_a_changed_dependant_leaves_nothing_of_its_first_recomputation() -> None:
    plan, warnings = planned(declared_chain("2 * n", "totals.new", "big.new", sink="big.new"), chain())
    assert steps(plan) == [
        "recompute table TOTALS", "recompute table BIG", "delete query of topic BIG_v2", "delete topic BIG_v2",
    ]  # fmt: skip
    assert warnings == [
        "table BIG is computed twice, only to move it to big.new: with KAFKA_TOPIC='BIG_v2' it is computed once"
    ]
    assert "CREATE OR REPLACE" not in str([change.details for change in plan.changes])


def test_without_a_registry_the_subject_of_a_first_recomputation_gets_a_warning(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    avro = "WITH (VALUE_FORMAT='AVRO'{})"
    source, totals, _ = chain().statements
    server = Server(statements=(source, totals, running(BIG.format(avro.format("")), "BIG")))
    monkeypatch.setattr(Queries, "_read", lambda _: server)
    new_totals = TOTALS.format("WITH (KAFKA_TOPIC='totals.new')", "2 * n")
    declared = manifest(SOURCE + new_totals + BIG.format(avro.format(", KAFKA_TOPIC='big.new'")))
    portal = Mock(run=Mock(side_effect=lambda _: []))
    brokers = Mock(topic_names=["s", "TOTALS", "BIG"])
    plan = Run(Mock(config={}), {"sql": "http://127.0.0.1"}, declared, portal, brokers).plan()
    assert "without --registry, subject BIG_v2-value stays, although its topic is deleted" in plan.warnings
    assert "subject" not in {change.kind for change in plan.changes}


def test_a_plan_names_the_topic_to_which_a_dependant_moves() -> None:
    _, warnings = planned(declared_chain("2 * n", "totals.new", sink="BIG"), chain())
    assert warnings[0].endswith("give it KAFKA_TOPIC='BIG_v2'")
    assert warnings[1:] == ["connector c reads BIG, but a recomputation moves BIG to BIG_v2"]
    plan, warnings = planned(declared_chain("2 * n", "totals.new", "BIG_v2", sink="BIG_v2"), chain())
    assert (steps(plan), warnings) == (["recompute table TOTALS"], [])


@pytest.mark.parametrize(("named", "is_warned"), [("", True), ("BIG_v2", True), ("BIG_v3", False)])
def test_a_moved_query_is_unchanged_but_should_name_its_topic(named: str, is_warned: bool) -> None:
    plan, warnings = planned(declared_chain(big=named, sink="BIG_v3"), chain("BIG_v3"))
    assert steps(plan) == []
    assert ["KAFKA_TOPIC='BIG_v3'" in warning for warning in warnings] == [True] * is_warned


def test_a_filter_changes_without_a_loss_after_its_source_has_gained_a_column() -> None:
    good = "CREATE STREAM good AS SELECT * FROM s WHERE n > %d;"
    server = Server(statements=(running(INFERRED, "s", "N", "M"), running(good % 0, "GOOD", "N")))
    [change] = planned(manifest(INFERRED + good % 1, fields="nm"), server)[0].changes
    assert (change.action, change.losses, change.request.fallback) == ("update", (), None)


def test_a_field_in_the_middle_of_a_schema_gets_a_warning_whose_remedies_work() -> None:
    server = Server(statements=(running(INFERRED, "s", "A", "C"),))
    plan, [warning] = planned(manifest(INFERRED, fields="abc"), server)
    assert steps(plan) == []
    assert "does not get B from its schema" in warning
    listed = INFERRED.replace("KEY)", "KEY, a BIGINT, c BIGINT, b BIGINT)")
    for remedy in (manifest(INFERRED, fields="acb"), manifest(listed, fields="abc")):
        plan, warnings = planned(remedy, server)
        assert (steps(plan), warnings) == (["update stream S"], [])


def test_a_dependant_does_not_move_to_a_topic_that_the_file_creates_first() -> None:
    declared = declared_chain("2 * n", "totals.new", "BIG_v2", sink="BIG_v2")
    compacted = Topic(config={"cleanup.policy": "compact"})
    _, warnings = planned(replace(declared, topics={"totals.new": compacted, "BIG_v2": compacted}), chain())
    assert warnings[1:] == ["connector c reads BIG_v2, but a recomputation moves BIG to BIG_v3"]


def test_a_failed_and_a_terminated_query_are_failures() -> None:
    source, totals, big = chain().statements
    server = Server(statements=(source, replace(totals, query_id=None), big), failed=frozenset({"Q_BIG"}))
    plan_sql(declared_chain(sink="BIG"), server, {"s"}, findings := Findings())
    assert findings.failures == [
        "the query of TOTALS was terminated: to start it again, run RECOMPUTE TABLE TOTALS",
        "the query of BIG has failed: run EXPLAIN Q_BIG to see why",
    ]


def test_a_property_that_a_plan_cannot_compare_gets_a_warning() -> None:
    _, [warning] = planned(manifest("SET 'ottla.join.grace.ms'='5';" + SOURCE), chain())
    assert "does not show ottla.join.grace.ms" in warning


def test_an_export_names_what_would_differ_on_another_cluster() -> None:
    source = running(SOURCE.replace("n BIGINT", "n BIGINT, m BIGINT"), "s", "N", "M")
    everything = running("CREATE STREAM a AS SELECT * FROM s;", "A")
    joined = "CREATE STREAM j AS SELECT s.k AS k, s.n AS n, s.m AS m FROM s JOIN a WITHIN 1 HOUR ON s.k = a.k;"
    server = Server(statements=(source, everything, running(joined, "J", "N", "M")))
    exported_statements(server, Manifest(), findings := Findings())
    assert [warning.partition(", add it")[0] for warning in findings.warnings] == [
        "on another cluster, A would also select the newer columns M",
        "the server does not show ksql.persistence.wrap.single.values: if that was SET for A",
        "the server does not show ottla.join.grace.ms or ottla.join.repartition: if that was SET for J",
    ]


@pytest.mark.parametrize(
    ("source", "is_missing"),
    [({"topic": "other"}, True), ({"topic.prefix": "db"}, True), ({"topic.prefix": "BIG"}, False), ({}, False)],
)
def test_a_sink_of_a_topic_that_nothing_creates(source: dict[str, str], is_missing: bool) -> None:
    declared = declared_chain(sink="BIG, BIG_v2, ${env:TOPIC}")
    topics = planned(declared, Server())[0].topics
    declared = replace(declared, connectors={**declared.connectors, "d": {"connector.class": "Source", **source}})
    assert ["topic BIG_v2," in warning for warning in sinks.missing_topics(declared, topics)] == [True] * is_missing


@pytest.mark.parametrize(
    ("written", "settings", "changed", "fits"),
    [
        ("AVRO", {"": "io.confluent.connect.avro.AvroConverter"}, True, True),
        ("AVRO", {"": "JsonConverter"}, False, False),
        ("AVRO", {"": "com.example.Converter"}, True, True),
        ("AVRO", {}, True, False),
        ("AVRO", {}, False, True),
        ("JSON", {"": "JsonConverter"}, True, False),
        ("JSON", {"": "JsonConverter", ".schemas.enable": "false"}, True, True),
    ],
)
def test_a_converter_has_to_fit_the_format(written: str, settings: dict[str, str], changed: bool, fits: bool) -> None:
    sink = {f"value.converter{key}": value for key, value in settings.items()}
    sink |= {"topics": "TOTALS", "key.converter": "StringConverter"}
    declared = manifest(SOURCE + TOTALS.format(f"WITH (VALUE_FORMAT='{written}')", "n"), sink)
    warnings = list(sinks.unreadable_results(declared, planned(declared, Server())[0].results, ["c"] * changed))
    assert [f"the values of TOTALS, which have the format {written}" in each for each in warnings] == [True] * (
        not fits
    )


def test_an_interim_query_that_has_ended_with_its_source_is_not_waited_for() -> None:
    client = Mock(run=Mock(return_value=[{"queries": [{"id": "Q", "sinkKafkaTopics": ["BIG_v3"]}]}]))
    Queries(client, Manifest()).terminate_writer("BIG_v2", 0, print)
    client.run.assert_called_once()
