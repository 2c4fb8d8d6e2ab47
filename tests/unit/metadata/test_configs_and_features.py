"""Altering configurations and feature levels."""

from typing import Any

import pytest
from msgspec.structs import replace

from ottla.metadata.controller.configs import ConfigChange, ConfigOperation
from ottla.metadata.controller.features import FeatureUpdate, UpgradeType
from ottla.metadata.controller.partitions import MorePartitions
from ottla.metadata.controller.topics import CreateTopics, NewTopic
from ottla.metadata.features import SUPPORTED, FeatureRange
from ottla.metadata.image import CLUSTER_DEFAULT, ConfigResource, ControllerRegistration, ResourceType
from ottla.metadata.record import decode_record, encode_record
from ottla.metadata.snapshot import register_broker_record
from ottla.model import Decision, Uuid
from ottla.wire.errors import ErrorCode, KafkaError

TOPIC = ConfigResource(ResourceType.TOPIC, "t")


@pytest.fixture
def cluster(one: Any) -> Any:
    one.take(
        one.controller.create_topics(
            CreateTopics(topics=(NewTopic(name="t", configs=(("cleanup.policy", "compact"), ("retention.ms", "7"))),))
        )
    )
    return one


def alter(cluster: Any, resource: ConfigResource, *changes: tuple[Any, ...], **options: Any) -> Any:
    wanted = [ConfigChange(name=name, operation=operation, value=value) for name, operation, value in changes]
    ((_, problem),) = cluster.take(cluster.controller.incremental_alter_configs([(resource, wanted)], **options))
    return problem


def test_one_key_at_a_time(cluster: Any) -> None:
    operation = ConfigOperation
    assert alter(cluster, TOPIC, ("cleanup.policy", operation.APPEND, "delete,compact")) is None
    assert cluster.image.topic_config("t") == {"cleanup.policy": "compact,delete", "retention.ms": "7"}
    assert (
        alter(
            cluster, TOPIC, ("cleanup.policy", operation.SUBTRACT, "compact"), ("retention.ms", operation.DELETE, None)
        )
        is None
    )
    assert cluster.image.topic_config("t") == {"cleanup.policy": "delete"}
    start = len(cluster.log)
    assert alter(cluster, TOPIC, ("cleanup.policy", operation.SET, "delete")) is None
    assert cluster.log[start:] == [], "what does not change is not written"
    assert alter(cluster, TOPIC, ("retention.ms", operation.SET, "9"), validate_only=True) is None
    assert cluster.log[start:] == []


def test_a_list_starts_from_its_default(one: Any) -> None:
    one.take(one.controller.create_topics(CreateTopics(topics=(NewTopic(name="t"),))))
    assert alter(one, TOPIC, ("cleanup.policy", ConfigOperation.APPEND, "compact")) is None
    assert one.image.topic_config("t") == {"cleanup.policy": "delete,compact"}


def test_the_whole_configuration_at_once(cluster: Any) -> None:
    ((_, problem),) = cluster.take(cluster.controller.legacy_alter_configs([(TOPIC, {"retention.ms": "8"})]))
    assert problem is None
    assert cluster.image.topic_config("t") == {"retention.ms": "8"}


@pytest.mark.parametrize(
    ("resource", "change", "code", "words"),
    [
        (TOPIC, ("retention.ms", ConfigOperation.APPEND, "1"), ErrorCode.INVALID_CONFIG, "type is not LIST"),
        (TOPIC, ("retention.ms", ConfigOperation.SET, "-7"), ErrorCode.INVALID_CONFIG, "retention.ms"),
        (TOPIC, ("nope", ConfigOperation.SET, "1"), ErrorCode.INVALID_CONFIG, "nope"),
        (TOPIC, ("retention.ms", ConfigOperation.SET, "9" * 40000), ErrorCode.INVALID_CONFIG, "32767"),
        (
            ConfigResource(ResourceType.TOPIC, "gone"),
            ("retention.ms", ConfigOperation.SET, "1"),
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            "gone",
        ),
        (
            ConfigResource(ResourceType.TOPIC, ""),
            ("retention.ms", ConfigOperation.SET, "1"),
            ErrorCode.INVALID_REQUEST,
            "Default topic resources are not allowed.",
        ),
        (
            ConfigResource(ResourceType.BROKER, "x"),
            ("log.retention.ms", ConfigOperation.SET, "1"),
            ErrorCode.INVALID_REQUEST,
            "base 10",
        ),
        (
            ConfigResource(ResourceType.BROKER, "7"),
            ("log.retention.ms", ConfigOperation.SET, "1"),
            ErrorCode.BROKER_ID_NOT_REGISTERED,
            "7",
        ),
        (
            ConfigResource(ResourceType.GROUP, "g"),
            ("consumer.session.timeout.ms", ConfigOperation.SET, "5"),
            ErrorCode.INVALID_CONFIG,
            "must be in the range 45000 to 60000 inclusive",
        ),
        (
            CLUSTER_DEFAULT,
            ("min.insync.replicas", ConfigOperation.DELETE, None),
            ErrorCode.INVALID_CONFIG,
            "cannot be removed while ELR is enabled",
        ),
        (
            ConfigResource(ResourceType.BROKER, "1"),
            ("min.insync.replicas", ConfigOperation.SET, "2"),
            ErrorCode.INVALID_CONFIG,
            "cannot be altered while ELR is enabled",
        ),
        (ConfigResource(1, "x"), ("a", ConfigOperation.SET, "b"), ErrorCode.INVALID_REQUEST, "Unknown resource type"),
        (
            ConfigResource(ResourceType.CLIENT_METRICS, "m"),
            ("interval.ms", ConfigOperation.SET, "5"),
            ErrorCode.INVALID_REQUEST,
            "interval must be between 100 and 3600000",
        ),
    ],
)
def test_refusals(cluster: Any, resource: ConfigResource, change: Any, code: ErrorCode, words: str) -> None:
    start = len(cluster.log)
    problem = alter(cluster, resource, change)
    assert problem.code is code
    assert words in problem.message
    assert cluster.log[start:] == []


def test_settings_in_force(cluster: Any) -> None:
    state = cluster.controller.state
    assert state.min_isr("t") == 1
    assert alter(cluster, CLUSTER_DEFAULT, ("min.insync.replicas", ConfigOperation.SET, "2")) is None
    assert state.min_isr("t") == 2
    assert alter(cluster, TOPIC, ("min.insync.replicas", ConfigOperation.SET, "3")) is None
    assert state.min_isr("t") == 3


def update(cluster: Any, name: str, level: int, upgrade_type: int = UpgradeType.UPGRADE) -> Any:
    updates = [FeatureUpdate(name=name, level=level, upgrade_type=upgrade_type)]
    return cluster.take(cluster.controller.update_features(updates))


def register_controller(cluster: Any, controller_id: int, highest: int) -> None:
    features = (FeatureRange("metadata.version", 7, highest),)
    registration = ControllerRegistration(controller_id=controller_id, incarnation_id=Uuid.ONE, features=features)
    cluster.take(cluster.controller.register_controller(registration))


def test_a_voter_of_an_older_release_prevents_an_upgrade(cluster: Any) -> None:
    register_controller(cluster, 7, highest=30)
    updates = [FeatureUpdate(name="metadata.version", level=33, upgrade_type=UpgradeType.UPGRADE)]
    refused = cluster.take(cluster.controller.update_features(updates, voters=(7,)))
    assert "Controller 7 only supports versions 7-30" in refused.message
    assert cluster.take(cluster.controller.update_features(updates, voters=(8,))) is None
    assert cluster.image.features["metadata.version"] == 33


def test_a_controller_is_unregistered_from_metadata_version_33(cluster: Any) -> None:
    register_controller(cluster, 7, highest=33)
    with pytest.raises(KafkaError, match="UNSUPPORTED_VERSION"):
        cluster.controller.unregister_controller(7)
    assert update(cluster, "metadata.version", 33) is None
    cluster.take(cluster.controller.unregister_controller(7))
    assert 7 not in cluster.image.controllers
    assert decode_record(encode_record(cluster.log[-1])) == cluster.log[-1]
    with pytest.raises(KafkaError, match="CONTROLLER_ID_NOT_REGISTERED"):
        cluster.controller.unregister_controller(7)


def test_features_go_down_and_up(cluster: Any) -> None:
    refused = update(cluster, "group.version", 0)
    assert refused.code is ErrorCode.INVALID_UPDATE_VERSION
    assert "without setting the upgrade type" in refused.message
    assert update(cluster, "group.version", 0, UpgradeType.SAFE_DOWNGRADE) is None
    assert "group.version" not in cluster.image.features
    assert update(cluster, "group.version", 1) is None
    assert cluster.image.features["group.version"] == 1


@pytest.mark.parametrize(("name", "level"), [("group.version", 9), ("metadata.version", 99), ("nope", 1)])
def test_levels_nobody_can_run_are_refused(cluster: Any, name: str, level: int) -> None:
    assert update(cluster, name, level).code is ErrorCode.INVALID_UPDATE_VERSION


INDEX_ON = ("ottla.key.index", ConfigOperation.SET, "true")


def test_an_indexed_topic_is_not_tiered_not_internal_and_gets_no_partitions(cluster: Any) -> None:
    assert alter(cluster, TOPIC, INDEX_ON) is None
    tiered = alter(cluster, TOPIC, ("remote.storage.enable", ConfigOperation.SET, "true"))
    assert "ottla.key.index=true cannot be combined with remote.storage.enable" in tiered.message
    internal = alter(cluster, ConfigResource(ResourceType.TOPIC, "__consumer_offsets"), INDEX_ON)
    assert "internal topic" in internal.message
    [(_, grown)] = cluster.take(cluster.controller.create_partitions([MorePartitions(name="t", count=9)]))
    assert "ottla.key.index" in grown.message


def test_the_key_index_is_switched_on_only_if_all_brokers_have_it(cluster: Any) -> None:
    assert alter(cluster, TOPIC, INDEX_ON) is None
    apache = replace(cluster.image.brokers[1], broker_id=2, features=tuple(SUPPORTED.values()))
    cluster.take(Decision(records=(register_broker_record(apache, cluster.image.versions.register_broker),)))
    assert alter(cluster, TOPIC, ("retention.ms", ConfigOperation.SET, "-1")) is None
    assert alter(cluster, TOPIC, ("ottla.key.index", ConfigOperation.DELETE, None)) is None
    assert "brokers [2]" in alter(cluster, TOPIC, INDEX_ON).message
    validated = alter(cluster, TOPIC, ("confluent.key.schema.validation", ConfigOperation.SET, "true"))
    assert "validation=true is not supported by the brokers [2]" in validated.message
