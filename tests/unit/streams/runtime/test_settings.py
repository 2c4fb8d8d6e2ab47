"""Each setting of a program is obeyed, rejected, or overridden with a warning. Covers: streams/runtime/settings."""

from __future__ import annotations

from typing import Any

import pytest

from ottla.client import ConfigError
from ottla.streams import App
from ottla.streams.runtime.placement import Replication
from ottla.streams.runtime.settings import Settings, settings_of


def settings(config: dict[str, Any], **options: Any) -> Settings:
    return settings_of(App("shop", "127.0.0.1:1", config=config, **options))


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({"commit.interval.ms": 5}, "pass the argument commit_interval_ms to App"),
        ({"topic.cleanup.policy": "delete"}, "changelog topics must be compacted"),
        ({"transaction.timeout.ms": 100}, "transaction.timeout.ms=100 must exceed commit_interval_ms=100"),
        ({"replication.factor": 0}, "replication.factor: use at least 1"),
        ({"replication.factor": "three"}, "replication.factor: 'three' is not valid: expected a number"),
        ({"max.task.idle.ms": -2}, "max.task.idle.ms: -2 is not valid: the minimum is -1"),
        ({"num.standby.replicas": -1}, "num.standby.replicas: -1 is not valid: the minimum is 0"),
        ({"max.warmup.replicas": 0}, "max.warmup.replicas: 0 is not valid: the minimum is 1"),
        ({"statestore.mapped.max.bytes": 128}, "the minimum is 1048576"),
        ({"application.server": "host"}, "use host:port"),
        ({"lingr.ms": 5}, "lingr.ms: unknown setting"),
        ({"ottla.services.ssl.keystore.location": "a"}, "pass http= to App"),
        ({"producer.lingr.ms": 5}, "unknown setting lingr.ms"),
        ({"sesion.timeout.ms": 5}, "did you mean session.timeout.ms"),
    ],
)
def test_a_setting_that_cannot_be_obeyed_is_rejected(config: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        settings(config, exactly_once=True)


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("isolation.level", "read_uncommitted", "exactly_once needs read_committed"),
        ("group.id", "other", "the group is named after the program"),
        ("group.protocol", "consumer", "own assignor"),
        ("enable.auto.commit", "true", "offsets are committed together"),
        ("partition.assignment.strategy", "range", "own assignor"),
        ("transactional.id", "mine", "derives its own"),
        ("value.serializer", "org.apache.kafka.common.serialization.ByteArraySerializer", "pass types or a Serde"),
    ],
)
def test_a_setting_that_the_program_must_choose_is_overridden_with_a_warning(
    name: str, value: str, reason: str, caplog: pytest.LogCaptureFixture
) -> None:
    assert settings({name: value}, exactly_once=True) == settings({}, exactly_once=True)
    (warning,) = caplog.messages
    assert f"setting={name}" in warning
    assert reason in warning


def test_the_programs_own_values_may_be_repeated(caplog: pytest.LogCaptureFixture) -> None:
    config = {"group.id": "shop", "enable.auto.commit": "false", "isolation.level": "read_committed"}
    repeated, plain = settings(config, exactly_once=True), settings({}, exactly_once=True)
    assert repeated.consumer == plain.consumer
    assert "group" not in repeated.restore_consumer
    assert caplog.messages == []


def test_the_transaction_timeout_is_obeyed_and_by_default_exceeds_the_commit_interval() -> None:
    def timeout_ms(config: dict[str, Any], interval_ms: int) -> Any:
        return settings(config, exactly_once=True, commit_interval_ms=interval_ms).producer["transaction_timeout_ms"]

    assert timeout_ms({"transaction.timeout.ms": "45000"}, 100) == 45_000
    assert timeout_ms({}, 100) == 10_000
    assert timeout_ms({}, 30_000) == 60_000


def test_the_settings_of_replicas_and_global_tables_are_obeyed() -> None:
    config = {"num.standby.replicas": "1", "max.warmup.replicas": 3, "acceptable.recovery.lag": 0}
    found = settings({**config, "global.consumer.fetch.min.bytes": 7})
    assert found.replication == Replication(standbys=1, warmups_max=3, acceptable_lag=0)
    assert found.global_consumer == {**found.restore_consumer, "fetch_min_bytes": 7}


def test_changelogs_are_read_committed_and_outside_the_group() -> None:
    found = settings({"group.instance.id": "one", "isolation.level": "read_uncommitted", "fetch.min.bytes": 7})
    assert (found.consumer["group_instance_id"], found.consumer["isolation_level"]) == ("one", "read_uncommitted")
    assert "group_instance_id" not in found.restore_consumer
    assert found.restore_consumer["isolation_level"] == "read_committed"
    assert found.restore_consumer["fetch_min_bytes"] == 7


def test_internal_topics_have_the_clusters_replication_factor_unless_configured() -> None:
    assert settings({}).replication_factor == -1
    found = settings(
        {"replication.factor": "3", "topic.preallocate": True, "topic.metadata.refresh.interval.ms": 1_000}
    )
    assert (found.replication_factor, found.topic_config) == (3, {"preallocate": "true"})
    assert found.consumer["metadata_max_age_ms"] == 1_000


def test_a_prefix_selects_the_client_of_a_setting() -> None:
    found = settings(
        {
            "client.id": "all",
            "producer.client.id": "writer",
            "consumer.fetch.min.bytes": 2,
            "restore.consumer.fetch.min.bytes": 3,
        }
    )
    assert (found.admin["client_id"], found.producer["client_id"]) == ("all", "writer")
    assert (found.consumer["fetch_min_bytes"], found.restore_consumer["fetch_min_bytes"]) == (2, 3)
    with pytest.raises(ConfigError, match=r"producer\.transactional\.id is not supported"):
        settings({"producer.transactional.id": "mine"})


def test_a_commit_interval_must_be_a_number() -> None:
    with pytest.raises(TypeError, match="commit_interval_ms must be a number of milliseconds, not '1s'"):
        settings({}, commit_interval_ms="1s")
