"""What sinks do with the tombstone of an erasure. Covers: connect/tasks/pipeline."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from harness.http_stub import Reply, Request, http_stub
from ottla.client import ConsumerRecord
from ottla.connect.api import BadRecordError
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.tasks.error_policy import ErrorPolicy
from ottla.connect.tasks.pipeline import Pipeline
from ottla.connect.testing import SinkTester

COMMON = {
    "name": "c",
    "topics": "t",
    "key.converter": "StringConverter",
    "value.converter": "JsonConverter",
    "value.converter.schemas.enable": "false",
}
ELASTIC = {"connector.class": "ElasticsearchSinkConnector", "connection.url": "http://127.0.0.1:1"}
HTTP = {"connector.class": "HttpSinkConnector", "http.api.url": "http://127.0.0.1:1/${key}"}
S3 = {
    "connector.class": "S3SinkConnector",
    "s3.bucket.name": "bucket",
    "format.class": "io.confluent.connect.s3.format.json.JsonFormat",
    "flush.size": "1",
}
ICEBERG = {"connector.class": "IcebergSinkConnector", "iceberg.tables": "db.t"}
UPSERT = {"iceberg.tables.upsert-mode-enabled": "true", "iceberg.tables.default-id-columns": "id"}
DELETE = {"behavior.on.null.values": "delete"}
BY_KEY = {"insert.mode": "upsert", "pk.mode": "record_key", "pk.fields": "id", "delete.enabled": "true"}
KEY_FROM_VALUE = {"transforms": "k", "transforms.k.type": "ValueToKey", "transforms.k.fields": "id"}
ONE_UNAPPLIED = {"erased keys": 1}


def event(key: bytes, offset: int) -> ConsumerRecord[bytes, bytes]:
    return ConsumerRecord("t", 0, offset, 7, key, b'{"id": "%s", "n": 1}' % key)


def erasure(key: bytes, offset: int) -> ConsumerRecord[bytes, bytes]:
    return ConsumerRecord("t", 0, offset, 7, key, None, (("ottla.erased", b"true"),))


@pytest.mark.parametrize(
    ("settings", "is_put", "dropped"),
    [
        ({"connector.class": "FileStreamSink", "file": "out"}, False, ONE_UNAPPLIED),
        (ELASTIC, False, ONE_UNAPPLIED),
        (ELASTIC | DELETE, True, {}),
        (ELASTIC | DELETE | {"key.ignore": "true"}, False, ONE_UNAPPLIED),
        (ELASTIC | DELETE | KEY_FROM_VALUE, False, ONE_UNAPPLIED),
        (HTTP, False, ONE_UNAPPLIED),
        (HTTP | DELETE, True, {}),
        (S3, False, ONE_UNAPPLIED),
        (S3 | {"behavior.on.null.values": "write", "store.kafka.keys": "true"}, True, ONE_UNAPPLIED),
        (ICEBERG, False, ONE_UNAPPLIED),
        (ICEBERG | UPSERT, True, {}),
    ],
)
def test_a_sink_deletes_the_key_or_counts_it(settings: dict[str, str], is_put: bool, dropped: dict[str, int]) -> None:
    config = ConnectorConfig(COMMON | settings)
    policy = ErrorPolicy(config, 0)
    pipeline = Pipeline(config, policy)
    pipeline.incoming_ahead([erasure(b"ann", 3)])
    converted, count = pipeline.incoming([erasure(b"ann", 3)])
    assert (len(converted), count, policy.dropped()) == (is_put, 1, dropped)


def jdbc_sink(path: Path, settings: dict[str, str]) -> SinkTester:
    with closing(sqlite3.connect(path)) as database:
        database.execute("CREATE TABLE t (id TEXT PRIMARY KEY, n INTEGER)")
    sink = {"connector.class": "JdbcSinkConnector", "connection.url": f"jdbc:sqlite:{path}"}
    return SinkTester(COMMON | sink | settings)


@pytest.mark.parametrize(
    ("settings", "keys", "dropped"),
    [
        ({}, ["ann", "bob"], ONE_UNAPPLIED),
        ({"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dlq"}, ["ann", "bob"], ONE_UNAPPLIED),
        (BY_KEY, ["bob"], {}),
    ],
)
def test_a_jdbc_sink_goes_on(
    tmp_path: Path, settings: dict[str, str], keys: list[str], dropped: dict[str, int]
) -> None:
    with jdbc_sink(tmp_path / "db", settings) as sink:
        sink.consume([event(b"ann", 0), erasure(b"ann", 1), event(b"bob", 3)])
        assert (sink._policy.dropped(), sink.dead_letters) == (dropped, [])
    with closing(sqlite3.connect(tmp_path / "db")) as database:
        assert [key for (key,) in database.execute("SELECT id FROM t ORDER BY id")] == keys


def test_a_plain_tombstone_is_still_a_bad_record(tmp_path: Path) -> None:
    with jdbc_sink(tmp_path / "db", {}) as sink, pytest.raises(BadRecordError, match="its value is null"):
        sink.consume([ConsumerRecord("t", 0, 0, 7, b"ann", None)])


def test_an_erasure_that_the_task_refuses_is_counted(tmp_path: Path) -> None:
    with jdbc_sink(
        tmp_path / "db", BY_KEY | {"key.converter": "JsonConverter", "key.converter.schemas.enable": "false"}
    ) as sink:
        sink.consume([erasure(b'{"other": 1}', 0)])
        assert sink._policy.dropped() == ONE_UNAPPLIED


def refuse(request: Request) -> Reply:
    """Refuse each record of the HTTP sink and of the Elasticsearch sink."""
    if request.target == "/_bulk":
        item = {"status": 400, "error": {"type": "illegal_argument_exception", "reason": "no"}}
        return Reply(200, {"items": [{"delete": item}] * len(request.body.splitlines())})
    return Reply(403) if request.target.startswith("/users/") else Reply(200, {"t": {"mappings": {}}})


@pytest.mark.parametrize("kind", ["http", "elasticsearch"])
def test_a_refused_erasure_is_not_counted_as_a_skipped_record(kind: str) -> None:
    with http_stub(refuse) as server:
        if kind == "http":
            settings = HTTP | {"http.api.url": server.url + "/users/${key}", "max.retries": "0"}
            settings["behavior.on.error"], reason = "ignore", "behavior.on.error"
        else:
            settings = ELASTIC | {"connection.url": server.url}
            settings["behavior.on.malformed.documents"], reason = "ignore", "rejected"
        with SinkTester(COMMON | DELETE | settings) as sink:
            sink.consume([erasure(b"ann", 0), ConsumerRecord("t", 0, 2, 7, b"bob", None)])
            assert sink._policy.dropped() == ONE_UNAPPLIED | {reason: 1}
