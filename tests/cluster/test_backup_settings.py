"""Every setting of the configuration tables survives a backup with its effective value, or the restore names it.

Each gets a value that is not its default, at each level where it can be set. A new key needs no change here if it is a
number, a flag or one of some words. Any other fails until it has a row in ``VALUES`` or in ``NOT_RESTORED``.

Covers: backup/create/settings, backup/restore/settings, backup/restore/broker_settings.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from harness.built_backups import BuiltBackup
from harness.clusters import ApacheNode, OttlaNode
from harness.command import Ottla
from harness.processes import wait_until
from ottla.client import ConfigResource, TopicPartition
from ottla.client.sync import Admin
from ottla.config.definitions import TOPIC_SYNONYMS, broker_keys, group_keys, topic_keys
from ottla.config.key import ConfigError, ConfigKey, ConfigType, Effect, UpdateMode

NOT_RESTORED = {
    "the restored node has its own identity, addresses, directories and resources": """
        node.id broker.id broker.rack process.roles ottla.cluster.id controller.quorum.* controller.listener.names
        *listeners listener.security.protocol.map inter.broker.listener.name socket.*.buffer.bytes
        socket.listen.backlog.size log.dir log.dirs metadata.log.dir cordoned.log.dirs config.providers
        confluent.schema.registry.url ottla.metrics.* ottla.services.host ottla.services.worker.processes
        ottla.connect.allowed.directories ottla.disk.reserve.bytes ottla.balancer.incoming.replicas""",
    "security needs keys and passwords that no backup has, and a part of it would lock out or let in everybody": """
        ssl.* sasl.* security.* delegation.token.* authorizer.class.name super.users allow.everyone.if.no.acl.found
        ottla.bootstrap.scram.credentials ottla.sasl.* ottla.services.allowed.* ottla.services.authentication
        ottla.services.sasl.* ottla.services.tls.* ottla.services.trusted.proxies ottla.console.oidc.*""",
    "the restored cluster has one broker, and has to grow": """
        *.replication.factor *.min.isr min.insync.replicas ottla.growing.*""",
    "the coordinators' topics are written anew": "*.topic.num.partitions transaction.state.log.num.partitions",
    "a copy must not touch the source's bucket": """
        ottla.remote.storage.url ottla.remote.storage.endpoint ottla.remote.storage.read.only
        ottla.remote.storage.take.over remote.log.storage.*""",
}
"""Patterns of the broker keys with an effect that a restore leaves behind, by the reason."""
TOPIC_KEYS_NOT_RESTORED = {
    "a restored topic is not tiered": "remote.* local.retention.*",
    "they name the source's brokers": "*.throttled.replicas",
}
VALUES = {
    "cleanup.policy": "compact,delete",
    "log.cleanup.policy": "compact,delete",
    "confluent.balancer.exclude.topic.names": "own",
    "confluent.balancer.exclude.topic.prefixes": "debug-",
    "ottla.disk.reserve.exempt.topics": "own",
    "leader.replication.throttled.replicas": "0:1",
    "follower.replication.throttled.replicas": "0:1",
    "errors.deadletterqueue.topic.name": "dlq.jobs",
    "errors.deadletterqueue.topic.name.prefix": "dlq",
    "share.auto.offset.reset": "by_duration:PT1H",
    "streams.assignor.name": "sticky",
    "streams.rack.aware.assignment.tags": "zone",
    "group.streams.rack.aware.assignment.tags": "region",
    "group.consumer.assignors": "range,uniform",
    "group.coordinator.rebalance.protocols": "classic,consumer",
    "max.connections.per.ip.overrides": "127.0.0.2:7",
    "log.cleaner.io.max.bytes.per.second": "1.0E9",
    "log.cleaner.io.buffer.load.factor": "0.8",
    # Their files are preallocated.
    "log.segment.bytes": "2000000",
    "segment.bytes": "3000000",
    "internal.segment.bytes": "3000000",
    "offsets.topic.segment.bytes": "1100000",
    "share.coordinator.state.topic.segment.bytes": "1100000",
    # These are bounded by other keys.
    "streams.num.standby.replicas": "2",
    "log.local.retention.ms": "1000000",
    "log.local.retention.bytes": "1000000",
    "log.remote.copy.lag.bytes": "1000",
    "local.retention.ms": "2000000",
    "local.retention.bytes": "2000000",
    "remote.copy.lag.bytes": "2000",
    "group.coordinator.append.linger.ms": "1",
    "share.coordinator.append.linger.ms": "1",
    "num.replica.alter.log.dirs.threads": "2",
}
"""The values of the keys for which ``other_value`` finds none, or none that works."""
LARGE = 900_000_000
PROTOCOLS = {"readers": ("consumer.", "streams."), "workers": ("share.",)}
"""The groups that inherit all settings, with the prefixes of the keys that apply to them."""
BROKER = ConfigResource("broker", "1")
ALL_BROKERS = ConfigResource("broker", "")


def other_value(key: ConfigKey, step: int = 1) -> str:
    """Return a valid value that is not the default. Different steps give different numbers."""
    if key.name in VALUES:
        return VALUES[key.name]
    default = key.parse(key.default)
    candidates: Iterable[object] = key.rule.split()[1:]
    if key.type is ConfigType.BOOLEAN:
        candidates = [str(not default).lower()]
    elif isinstance(default, float):
        candidates = [default + step / 8]
    elif isinstance(default, int) and default >= 0:
        candidates = [default + step, default - step]
    elif key.type in (ConfigType.INT, ConfigType.SHORT, ConfigType.LONG):
        candidates = [LARGE + step, step]
    for text in map(str, candidates):
        try:
            if key.parse(text) != default:
                return text
        except ConfigError:
            continue
    raise AssertionError(f"{key.name} needs a row in VALUES, or in NOT_RESTORED if it describes the source's machines")


def is_listed(name: str, table: Mapping[str, str]) -> bool:
    return any(fnmatchcase(name, pattern) for patterns in table.values() for pattern in patterns.split())


def is_restored(key: ConfigKey) -> bool:
    return key.effect is Effect.ACTIVE and not is_listed(key.name, NOT_RESTORED)


def is_named(name: str, sentences: Iterable[str]) -> bool:
    return any(re.search(rf"(?<![\w.]){re.escape(name)}(?![\w]|\.\w)", sentence) for sentence in sentences)


class Levels(NamedTuple):
    static: dict[str, str]
    all_brokers: dict[str, str]
    one_broker: dict[str, str]


def levels() -> dict[str, Levels]:
    """Return the settings of a source for each level, and for each synonym that one with precedence would hide."""
    keys = [key for key in broker_keys() if is_restored(key)]
    static = {key.name: other_value(key) for key in keys}
    dynamic = [key for key in keys if key.update_mode is not UpdateMode.READ_ONLY]
    shared = {key.name: other_value(key) for key in dynamic if key.update_mode is UpdateMode.CLUSTER_WIDE}
    numbers = {name: text for name, text in shared.items() if text.isdigit()}
    own = {key.name: other_value(key, 1 if key.name == "log.cleaner.threads" else 2) for key in dynamic}
    found = {
        "static": Levels(static, {}, {}),
        "all brokers": Levels({}, shared, {}),
        "one broker": Levels({}, numbers, own),
    }
    for rank in range(1, max(map(len, TOPIC_SYNONYMS.values()))):
        names = [synonyms[rank][0] for synonyms in TOPIC_SYNONYMS.values() if rank < len(synonyms)]
        found[f"synonym {rank}"] = Levels({name: static[name] for name in names}, {}, {})
    return found


@contextmanager
def running(node: OttlaNode | ApacheNode) -> Iterator[Admin]:
    node.start()
    try:
        with Admin(node.bootstrap) as admin:
            yield admin
    finally:
        node.stop()


def described(admin: Admin, kind: Any, name: str) -> dict[str, str | None]:
    resource = ConfigResource(kind, name)
    values = admin.describe_configs([resource])[resource]
    assert isinstance(values, list), values
    return {value.name: value.value for value in values}


def alter(admin: Admin, resource: ConfigResource, settings: Mapping[str, str]) -> None:
    if settings:
        assert admin.alter_configs({resource: settings}) == {resource: None}


def effective_values(admin: Admin, *, with_options: bool) -> dict[tuple[str, str], str | None]:
    """Return the values that a restored cluster has in common with its source, by resource and key."""
    found = {}
    for topic in ("own", "inheriting", "later"):
        for name, value in described(admin, "topic", topic).items():
            if not is_listed(name, TOPIC_KEYS_NOT_RESTORED):
                found[topic, name] = value
    for group in ("configured", *PROTOCOLS, *(["later"] if with_options else [])):
        for name, value in described(admin, "group", group).items():
            is_active = any(key.name == name and key.effect is Effect.ACTIVE for key in group_keys())
            if group == "configured" or (is_active and name.startswith(PROTOCOLS.get(group, ""))):
                found[f"group {group}", name] = value
    # The topics show the values of these.
    synonyms = {name for synonyms in TOPIC_SYNONYMS.values() if len(synonyms) > 1 for name, _ in synonyms}
    broker = described(admin, "broker", "1")
    for key in broker_keys():
        applies = with_options or key.update_mode is UpdateMode.CLUSTER_WIDE
        if applies and is_restored(key) and key.name not in synonyms:
            found["broker", key.name] = broker.get(key.name)
    return found


def test_every_row_names_a_key() -> None:
    names = [key.name for key in (*broker_keys(), *topic_keys(), *group_keys())]
    patterns = " ".join((*NOT_RESTORED.values(), *TOPIC_KEYS_NOT_RESTORED.values(), *VALUES)).split()
    assert [pattern for pattern in patterns if not any(fnmatchcase(name, pattern) for name in names)] == []


@pytest.mark.parametrize("level", ["static", "all brokers", "one broker", "synonym 1", "synonym 2"])
def test_settings_keep_their_effective_values(level: str, tmp_path: Path) -> None:
    settings = levels()[level]
    of_topic = {key.name: other_value(key, 3) for key in topic_keys() if key.name != "remote.storage.enable"}
    needed = {"confluent.schema.registry.url": "http://127.0.0.1:1"}
    source = OttlaNode(tmp_path / "source", config=settings.static | needed)
    with running(source) as admin:
        alter(admin, ALL_BROKERS, settings.all_brokers)
        alter(admin, BROKER, settings.one_broker)
        admin.create_topic("own", partitions=1, config=of_topic)
        admin.create_topic("inheriting", partitions=1)
        alter(admin, ConfigResource("group", "configured"), {key.name: other_value(key, 3) for key in group_keys()})
        start = {TopicPartition("inheriting", 0): 0}
        assert not any(admin.alter_group_offsets("readers", start).values())
        assert not any(admin.alter_share_group_offsets("workers", start).values())
        ottla = Ottla(source.bootstrap, tmp_path)
        ottla("backup", "create", str(tmp_path / "backup"), "--no-metric")
        admin.create_topic("later", partitions=1)
        expected = {flag: effective_values(admin, with_options=flag) for flag in (False, True)}
    assert {name for topic, name in expected[False] if topic == "own"} >= {
        key.name for key in topic_keys() if not is_listed(key.name, TOPIC_KEYS_NOT_RESTORED)
    }

    report = ottla.json("backup", "restore", str(tmp_path / "backup"), "--data", str(tmp_path / "data"))
    left_behind = [name for name in of_topic if is_listed(name, TOPIC_KEYS_NOT_RESTORED)]
    assert [name for name in (*left_behind, *needed) if not is_named(name, report["omissions"])] == []
    node = OttlaNode(tmp_path / "data")
    options = report["start_options"]
    with running(node) as admin:
        admin.create_topic("later", partitions=1)
        assert effective_values(admin, with_options=not options) == expected[not options]
    if options:
        node.options = options
        with running(node) as admin:
            assert effective_values(admin, with_options=True) == expected[True]


def test_all_levels_are_tested() -> None:
    (mark,) = test_settings_keep_their_effective_values.pytestmark  # type: ignore[attr-defined]  # set by the decorator
    assert mark.args[1] == list(levels())


async def test_the_restore_names_each_broker_setting_that_it_leaves_behind(tmp_path: Path) -> None:
    """No broker starts with all of these changed, so the test writes the restore point."""
    left_behind: dict[str, str | None] = {}
    for key in broker_keys():
        if not is_restored(key):
            try:
                left_behind[key.name] = None if key.sensitive else other_value(key)
            except AssertionError:
                left_behind[key.name] = "other"
    backup = BuiltBackup(tmp_path / "backup")
    await backup.write(broker_configs={1: left_behind})
    report = await backup.restore(tmp_path / "data")
    assert [name for name in left_behind if not is_named(name, report.omissions)] == []
    assert (report.start_options, report.notices) == ((), ())


@pytest.mark.usefixtures("apache_kafka")
def test_the_values_that_apache_kafka_calls_defaults_survive(tmp_path: Path) -> None:
    static = {
        "log.retention.hours": "2160",
        "log.roll.hours": "5",
        "log.roll.jitter.hours": "1",
        "num.partitions": "4",
        "group.consumer.session.timeout.ms": "50000",
    }
    source = ApacheNode(tmp_path / "source", config=static)
    with running(source) as admin:
        admin.create_topic("orders", partitions=1)
        wait_until(lambda: admin.find_topics(["orders"]), seconds=60, what="the topic")
        assert not any(admin.alter_group_offsets("readers", {TopicPartition("orders", 0): 0}).values())
        expected = described(admin, "topic", "orders")
        ottla = Ottla(source.bootstrap, tmp_path)
        ottla("backup", "create", str(tmp_path / "backup"))
    assert expected["retention.ms"] == str(2160 * 3_600_000)

    report = ottla.json("backup", "restore", str(tmp_path / "backup"), "--data", str(tmp_path / "data"))
    assert "num.partitions=4" in report["start_options"]
    with running(OttlaNode(tmp_path / "data")) as admin:
        admin.create_topic("later", partitions=1)
        for topic in ("orders", "later"):
            assert described(admin, "topic", topic).items() >= expected.items()
        assert described(admin, "group", "readers")["consumer.session.timeout.ms"] == "50000"
