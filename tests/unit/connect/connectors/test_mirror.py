"""The rules of mirroring that need no cluster: names, offset translation and mm2.properties."""

import random
from itertools import pairwise

import pytest

from ottla.client import TopicPartition
from ottla.connect.api import ConfigError
from ottla.connect.config.connector_config import problems
from ottla.connect.connectors.mirror.dedicated import deployments
from ottla.connect.connectors.mirror.flow import Flow
from ottla.connect.connectors.mirror.records import offset_sync, read_offset_sync
from ottla.connect.connectors.mirror.settings import IDENTITY_POLICY, SETTINGS
from ottla.connect.connectors.mirror.translation import OffsetTranslation
from ottla.model.delays import retry_topic

PARTITION = TopicPartition("orders", 3)
FILE = {"clusters": "A, B", "A.bootstrap.servers": "a:1", "B.bootstrap.servers": "b:1", "A->B.enabled": "true"}


def copies(names: str, **settings: str) -> list[str]:
    config = {"source.cluster.alias": "A", "target.cluster.alias": "B"}
    flow = Flow(SETTINGS.parse(config | {name.replace("_", "."): value for name, value in settings.items()}), {})
    return [flow.remote_topic(topic) for topic in names.split() if flow.mirrors(topic)]


def test_internal_topics_and_those_that_came_from_the_target_are_not_mirrored() -> None:
    internal = "__consumer_offsets mm2-offsets.B.internal C.checkpoints.internal"
    assert copies(f"orders C.orders B.orders C.B.orders {internal}") == ["A.orders", "A.C.orders"]
    assert copies("orders users heartbeats B.heartbeats", topics="ord.*") == ["A.orders", "A.heartbeats"]
    assert copies("orders heartbeats", replication_policy_class=IDENTITY_POLICY) == ["orders", "A.heartbeats"]
    assert copies("orders B_orders", replication_policy_separator="_") == ["A_orders"]


def test_the_topics_of_health_checks_are_not_mirrored() -> None:
    status = "_ottla_losses _ottla_backups orders-ottla-status"
    assert copies(f"orders {status}", replication_policy_class=IDENTITY_POLICY) == ["orders"]


def test_delay_and_retry_topics_are_not_mirrored() -> None:
    retries = retry_topic("workers", "jobs")
    names = f"jobs _ottla_delayed_jobs {retries} {retries}_delayed"
    assert copies(names, replication_policy_class=IDENTITY_POLICY) == ["jobs"]


@pytest.mark.parametrize("seed", range(5))
def test_a_translated_offset_never_skips_a_record_and_is_exact_without_lag(seed: int) -> None:
    rng, translation, pairs = random.Random(seed), OffsetTranslation(), [(0, 0)]
    for _ in range(3000):
        pairs.append((pairs[-1][0] + rng.choice([1, 1, 1, 4]), pairs[-1][1] + rng.choice([1, 1, 1, 2])))
    for pair in pairs:
        if pair in (pairs[0], pairs[-1]) or rng.random() < 0.3:
            translation.add(*read_offset_sync(*offset_sync(PARTITION, *pair)))
    for (before, _), (upstream, downstream) in pairwise(pairs):
        for committed in (before + 1, upstream):
            assert 0 <= translation.translate(PARTITION, committed) <= downstream
    assert translation.translate(PARTITION, pairs[-1][0] + 1) == pairs[-1][1] + 1


def test_syncs_of_a_deleted_topic_are_forgotten() -> None:
    translation = OffsetTranslation()
    translation.add(PARTITION, 5, 5)
    translation.add(PARTITION, 90, 90)
    translation.add(PARTITION, 95, 0)
    assert (translation.translate(PARTITION, 91), translation.translate(PARTITION, 96)) == (None, 1)


def test_mirror_makers_file_becomes_workers_and_valid_connectors() -> None:
    settings = {"security.protocol": "SSL", "A.consumer.isolation.level": "read_uncommitted", "A->B.topics": "t"}
    forward, back = deployments(FILE | settings | {"B.config.storage.replication.factor": "1"})
    assert forward.worker["bootstrap.servers"] == "b:1"
    assert (forward.worker["offset.storage.topic"], forward.worker["group.id"]) == ("mm2-offsets.A.internal", "A-mm2")
    source = forward.connectors["MirrorSourceConnector"]
    assert (source["source.cluster.security.protocol"], source["topics"]) == ("SSL", "t")
    assert source["source.consumer.isolation.level"] == "read_uncommitted"
    assert list(back.connectors) == ["MirrorHeartbeatConnector"]
    assert [problems(config) for config in (*forward.connectors.values(), *back.connectors.values())] == [[]] * 4


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"A->B.enabled": "false"}, "no flow is enabled"),
        ({"A->C.enabled": "true"}, "names a cluster that is not in clusters"),
        ({"clusters": "A,B,C"}, r"C\.bootstrap\.servers: this setting is missing"),
    ],
)
def test_mistakes_in_that_file_are_named(changes: dict[str, str], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        deployments(FILE | changes)
