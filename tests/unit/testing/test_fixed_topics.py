"""Topics with fixed names. `test_plugin` checks when they are deleted."""

from collections.abc import Iterator

import pytest

from ottla.client import KafkaError, TopicPartition
from ottla.client.sync import Admin, Consumer, Producer, ShareConsumer
from ottla.formats.registry_client import RegistryClient
from ottla.testing import KafkaBroker


@pytest.fixture(scope="module")
def kafka() -> Iterator[KafkaBroker]:
    with KafkaBroker() as broker:
        yield broker


def test_a_topic_replaces_one_of_its_name_with_records_offsets_and_settings(kafka: KafkaBroker) -> None:
    with Producer(kafka.bootstrap_servers) as producer, Admin(kafka.bootstrap_servers) as admin:
        admin.create_topic("orders", config={"retention.ms": "5000000"})
        other = TopicPartition(kafka.topic(), 0)
        producer.send("orders", b"old")
        admin.alter_group_offsets("shop", {TopicPartition("orders", 0): 1, other: 0})

        assert kafka.create_topic("orders", partitions=2) == "orders"

        (topic,) = admin.describe_topics(["orders"])
        assert admin.offsets(topic) == {0: (0, 0), 1: (0, 0)}
        assert list(admin.group_offsets("shop")) == [other]
        assert "5000000" not in [setting.value for setting in admin.describe_config("orders")]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_consumers_of_the_old_topic_lose_their_membership(kafka: KafkaBroker, protocol: str) -> None:
    def leave_a_member(group: str, topic: str) -> None:
        """A static member stays in its group when it closes, as a killed one does. A running one would join again."""
        with Producer(kafka.bootstrap_servers) as producer:
            producer.send(topic, b"old")
        options = {"group_instance_id": "only", "group_protocol": protocol, "auto_offset_reset": "earliest"}
        with Consumer(kafka.bootstrap_servers, topics=[topic], group=group, **options) as consumer:
            next(iter(consumer))

    def count_members(group: str) -> int:
        with Admin(kafka.bootstrap_servers) as admin:
            return len(admin.describe_groups([group])[group].members)

    billing = f"billing-{protocol}"
    audit = f"audit-{protocol}"
    leave_a_member(audit, kafka.topic())
    leave_a_member(billing, kafka.create_topic("bills"))
    assert count_members(billing) == 1
    kafka.create_topic("bills")
    assert count_members(billing) == 0
    assert count_members(audit) == 1


def test_only_schemas_that_are_newer_than_the_topic_go_with_it(kafka: KafkaBroker) -> None:
    registry = RegistryClient(kafka.schema_registry_url)
    registry.register("prices-key", '"string"')
    kafka.create_topic("prices")
    old_id = registry.register("prices-value", '"int"')
    kafka.create_topic("prices")
    assert registry.ask("GET", "/subjects") == ["prices-key"]
    # Not compatible with the old one.
    registry.register("prices-value", '"boolean"')
    assert RegistryClient(kafka.schema_registry_url).schema(old_id).text == '"int"'


def test_an_invalid_topic_is_refused(kafka: KafkaBroker) -> None:
    with pytest.raises(KafkaError, match="no spaces"):
        kafka.create_topic("no spaces")


@pytest.mark.slow
def test_a_live_share_member_holds_up_neither_a_new_topic_nor_the_stop() -> None:
    with KafkaBroker() as broker:
        topic = broker.create_topic("jobs")
        with Producer(broker.bootstrap_servers) as producer:
            producer.send(topic, b"old")
        config = {"share.auto.offset.reset": "earliest"}
        member = ShareConsumer(broker.bootstrap_servers, group="workers", topics=[topic], group_config=config)
        member.start()
        assert member.get_many(seconds=60)
        broker.create_topic(topic)
        broker.reset()
    member.close()
