"""`producer.*`, `consumer.*` and `admin.*` of a worker, and topic creation without the Create ACL."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

import pytest

from ottla.client import Admin, ErrorCode, KafkaError, NewTopic
from ottla.client._config.security import security_options
from ottla.connect.api import ConfigError
from ottla.connect.config.client_settings import ConnectorClients
from ottla.connect.config.connector_config import ConnectorConfig, Restrictions
from ottla.connect.config.worker_settings import worker_settings
from ottla.connect.tasks.source import producer_settings
from ottla.connect.tasks.topic_creation import TopicCreation
from ottla.testing import KafkaBroker


def login(user: str) -> str:
    return f'org.apache.kafka.common.security.plain.PlainLoginModule required username="{user}" password="pw";'


SOURCE = {"connector.class": "FileStreamSource", "file": "in.txt", "topic": "t"}
WORKER = {
    "bootstrap.servers": "kafka:9092",
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.jaas.config": login("worker"),
}


def test_each_kind_of_client_inherits_the_workers_settings_and_overrides_its_own() -> None:
    settings = worker_settings(
        WORKER
        | {"producer.sasl.jaas.config": login("source"), "producer.acks": "all"}
        | {"consumer.sasl.jaas.config": login("sink"), "consumer.max.poll.records": "10"}
    )
    clients = settings.connector_clients
    assert settings.clients == clients.admin == WORKER
    assert clients.producer == WORKER | {"sasl.jaas.config": login("source"), "acks": "all"}
    assert clients.consumer == WORKER | {"sasl.jaas.config": login("sink"), "max.poll.records": "10"}
    assert clients.consumer_admin == WORKER | {"sasl.jaas.config": login("sink")}


def test_a_jaas_entry_replaces_the_workers_user_under_librdkafkas_names() -> None:
    own = {key: value for key, value in WORKER.items() if "jaas" not in key}
    own |= {"sasl.username": "worker", "sasl.password": "secret", "consumer.sasl.jaas.config": login("sinks")}
    connector = ConnectorConfig({**SOURCE, "producer.override.sasl.jaas.config": login("source")})
    clients = worker_settings(own).connector_clients.overridden(connector.values)
    users = [security_options(of)["sasl"].username for of in (clients.admin, clients.consumer, clients.producer)]
    assert users == ["worker", "sinks", "source"]


def test_only_a_prefixed_setting_changes_which_records_a_sink_reads() -> None:
    unprefixed = {"auto.offset.reset": "latest", "isolation.level": "read_uncommitted"}
    assert worker_settings(WORKER | unprefixed).connector_clients.consumer == WORKER


@pytest.mark.parametrize(
    ("key", "value", "message"),
    [
        ("producer.acks", "1", "producer.acks: '1' is not supported"),
        ("producer.transactional.id", "mine", "each source has its own"),
        ("consumer.enable.auto.commit", "true", "a sink commits"),
        ("consumer.value.deserializer", "org.apache.kafka.common.serialization.StringDeserializer", "converters"),
        ("producer.lingr.ms", "5", "unknown setting lingr.ms; did you mean linger.ms"),
        ("admin.request.timeout.ms", "soon", r"admin.\*: request.timeout.ms='soon'"),
    ],
)
def test_a_setting_that_cannot_be_obeyed_stops_the_worker(key: str, value: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        worker_settings(WORKER | {key: value})


def test_a_connectors_override_wins_and_timeouts_that_are_set_stay() -> None:
    worker = {"max.request.size": "1", "request.timeout.ms": "90000", "transaction.timeout.ms": "120000"}
    config = ConnectorConfig(SOURCE | {"producer.override.max.request.size": "2"})
    assert producer_settings(ConnectorClients(producer=worker).overridden(config.values).producer) == worker | {
        "max.request.size": "2",
        "delivery.timeout.ms": 90_000,
    }


def test_a_topic_that_exists_needs_no_permission_to_create_it(
    kafka: KafkaBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def deny(_: Admin, topics: Iterable[NewTopic]) -> dict[str, KafkaError]:
        return {topic.name: KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, topic.name) for topic in topics}

    existing = kafka.topic("existing")
    monkeypatch.setattr(Admin, "create_topics", deny)
    creation = TopicCreation(
        ConnectorConfig(SOURCE | {"topic.creation.default.partitions": "1"}),
        {"bootstrap.servers": kafka.bootstrap_servers},
    )
    asyncio.run(creation.ensure([existing]))
    with pytest.raises(KafkaError, match="not-there"):
        asyncio.run(creation.ensure([existing, "not-there"]))


@pytest.mark.parametrize(
    ("policy", "key", "value", "reason"),
    [
        ("All", "producer.override.linger.ms", "5", None),
        ("All", "consumer.override.group.id", "mine", None),
        ("All", "consumer.override.max.poll.records", "10", None),
        ("All", "producer.override.linger.ms", "soon", "linger.ms"),
        ("All", "consumer.override.enable.auto.commit", "true", "a sink commits"),
        ("Principal", "producer.override.sasl.mechanism", "PLAIN", None),
        ("Principal", "producer.override.linger.ms", "5", "policy is Principal"),
        ("None", "producer.override.sasl.mechanism", "PLAIN", "policy is None"),
    ],
)
def test_overrides_are_validated_against_the_policy(policy: str, key: str, value: str, reason: str | None) -> None:
    errors = ConnectorConfig(SOURCE | {key: value}, Restrictions(override_policy=policy)).errors
    assert [(error.key, str(reason) in error.reason) for error in errors] == ([(key, True)] if reason else [])


def test_an_override_that_would_weaken_delivery_only_gets_a_warning() -> None:
    config = ConnectorConfig(SOURCE | {"producer.override.acks": "1"})
    assert config.warnings == ["producer.override.acks has no effect: sources write in transactions"]
    assert ConnectorClients().overridden(config.values).producer == {}


def test_a_topic_gets_the_settings_of_the_first_group_that_matches() -> None:
    creation = {
        "default.partitions": "2",
        "default.retention.ms": "1",
        "groups": "keys",
        "keys.include": r"users\..*",
        "keys.exclude": r".*\.log",
        "keys.cleanup.policy": "compact",
    }
    keys, default = ConnectorConfig(SOURCE | {f"topic.creation.{key}": creation[key] for key in creation}).topic_groups
    assert [keys.matches(topic) for topic in ("users.a", "users.log", "orders")] == [True, False, False]
    assert (keys.partitions, keys.config) == (2, {"retention.ms": "1", "cleanup.policy": "compact"})
    assert default.matches("orders")
    assert ConnectorConfig(SOURCE).topic_groups == []
