"""The routes about the server and its cluster. Covers: sql/rest/status, sql/rest/termination."""

from __future__ import annotations

import asyncio

import pytest

from harness.sql_api import call, entities
from harness.sql_engine import OfflineEngine
from ottla.runtime.supervisor import Supervisor

SETUP = """CREATE TYPE name AS STRING;
CREATE STREAM s (id INT KEY, user name) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE STREAM `a``b` WITH (KAFKA_TOPIC='out-1') AS SELECT * FROM s;
CREATE TABLE t WITH (KAFKA_TOPIC='kept') AS SELECT user, COUNT(*) AS n FROM `a``b` GROUP BY user;"""


def test_the_metadata_has_the_ids_of_both_clusters() -> None:
    engine = OfflineEngine()
    _, cluster_id = call(engine, "GET", "/v1/metadata/id")
    assert cluster_id["scope"]["clusters"] == {"kafka-cluster": "c1", "ksql-cluster": "default_"}
    assert call(engine, "GET", "/v1/metadata")[1]["clusterId"] == cluster_id


def test_a_server_that_is_not_ready_is_still_alive() -> None:
    engine = OfflineEngine()
    assert call(engine, "GET", "/chc/ready") == (200, {})
    engine.driver.not_ready = lambda: "it is reading the command topic"
    assert call(engine, "GET", "/chc/ready")[1]["error_code"] == 50302
    assert call(engine, "GET", "/chc/live") == (200, {})


def test_a_server_whose_background_task_has_failed_is_not_ready() -> None:
    async def fail(engine: OfflineEngine) -> None:
        engine._supervisor = Supervisor(log_failure=False)
        engine._supervisor.fail(KeyError("CTAS_T_1"))

    engine = OfflineEngine()
    asyncio.run(fail(engine))
    _, body = call(engine, "GET", "/chc/ready")
    assert body["error_code"] == 50302
    assert "CTAS_T_1" in body["message"]


def test_a_property_is_valid_if_set_accepts_it() -> None:
    assert call(OfflineEngine(), "GET", "/is_valid_property/ksql.streams.auto.offset.reset") == (200, True)
    status, body = call(OfflineEngine(), "GET", "/is_valid_property/auto.ofset.reset")
    assert (status, body["message"].endswith("did you mean auto.offset.reset?")) == (400, True)


def test_a_server_without_queries_is_its_own_cluster() -> None:
    _, body = call(OfflineEngine(config={"ksql.advertised.listener": "http://127.0.0.1:2"}), "GET", "/clusterStatus")
    assert {host: status["hostAlive"] for host, status in body["clusterStatus"].items()} == {"127.0.0.1:2": True}


@pytest.mark.parametrize(
    ("patterns", "left"), [(None, {"s", "out-1", "kept"}), (["s", "out-.*", "kep"], {"s", "kept"})]
)
def test_termination_empties_the_catalog_and_deletes_only_matching_results(
    patterns: list[str] | None, left: set[str]
) -> None:
    engine = OfflineEngine()
    entities(SETUP, engine)
    status, (entity,) = call(engine, "POST", "/ksql/terminate", {"deleteTopicList": patterns})
    assert (status, entity["commandId"]) == (200, "terminate/CLUSTER/execute")
    assert (engine.catalog.definitions, engine.catalog.queries, engine.catalog.types) == ({}, {}, {})
    assert engine.admin.topics.keys() == left


def test_an_invalid_pattern_terminates_nothing() -> None:
    engine = OfflineEngine()
    entities(SETUP, engine)
    status, body = call(engine, "POST", "/ksql/terminate", {"deleteTopicList": [".*", "("]})
    assert (status, body["message"].startswith("invalid pattern '(' in deleteTopicList")) == (400, True)
    assert (len(engine.catalog.queries), len(engine.admin.topics)) == (2, 3)
