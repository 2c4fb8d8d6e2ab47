"""Settings for other brokers, and those that Ottla has no use for."""

import pytest

from ottla.config.without_effect import explain_unknown, find_without_effect


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("num.partitions", None),
        ("listener.name.plaintext.max.connections", None),
        ("rsm.config.whatever", None),
        # A misspelt key of Ottla's own stays an error.
        ("ottla.flsh", None),
        ("otla.flush", "did you mean ottla.flush?"),
        ("num.partition", "did you mean num.partitions?"),
        ("min.insync.replica", "did you mean min.insync.replicas?"),
        ("zookeeper.connect", "ZooKeeper"),
        ("zookeeper.connection.timeout.ms", "ZooKeeper"),
        ("inter.broker.protocol.version", "ottla cluster features"),
        ("log.message.timestamp.difference.max.ms", "log.message.timestamp.before.max.ms"),
        ("delegation.token.master.key", "use delegation.token.secret.key"),
        ("advertised.host.name", "advertised.listeners"),
        ("port", "use listeners"),
        ("confluent.license.topic.replication.factor", "not a Kafka 4 setting"),
        ("broker.id.generation.enable", "not a Kafka 4 setting"),
    ],
)
def test_a_key_for_another_broker_is_explained(name: str, reason: str | None) -> None:
    explained = explain_unknown(name)
    assert explained is None if reason is None else explained is not None and reason in explained


def test_known_keys_that_change_nothing_are_found_by_their_value() -> None:
    settings = {
        "num.partitions": "3",
        "num.io.threads": "8",
        "num.network.threads": "16",
        "super.users": "User:a",
        "rsm.config.x": "1",
    }
    assert [name for name, _ in find_without_effect(settings)] == ["num.network.threads", "super.users"]


def test_the_initial_task_delay_is_reported() -> None:
    name = "log.initial.task.delay.ms"
    assert dict(find_without_effect({name: "0"})) == {name: "it does not apply to Ottla"}
