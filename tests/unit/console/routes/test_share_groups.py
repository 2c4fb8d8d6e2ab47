"""Share groups in the console: lists, details, resets, previews and health."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from harness import names
from harness.console_api import ConsoleApi
from harness.work_queues import WorkQueue
from ottla.client import TopicPartition
from ottla.client.sync import Admin, Producer, ShareConsumer
from ottla.testing import KafkaBroker

pytestmark = pytest.mark.slow


@contextmanager
def working(broker: KafkaBroker, name: str) -> Iterator[None]:
    """Of ten records in the topic `name`, the group `name` has accepted the fourth, and holds the first three."""
    bootstrap = broker.bootstrap_servers
    with Admin(bootstrap) as admin, Producer(bootstrap) as producer:
        admin.create_topic(name, partitions=1)
        producer.send_many(name, [b"job"] * 10)
        admin.alter_share_group_offsets(name, {TopicPartition(name, 0): 0})
    options = {"acknowledgement_mode": "explicit", "acquire_mode": "record_limit"}
    with ShareConsumer(bootstrap, group=name, topics=[name], **options) as consumer:
        consumer.acknowledge(consumer.get_many(4, seconds=60)[3])
        consumer.commit()
        yield


def test_a_share_group_is_shown_with_backlog_and_records_in_flight(api: ConsoleApi, broker: KafkaBroker) -> None:
    name = names.unique("jobs")
    with working(broker, name):
        (row,) = api.get("groups", topic=name)["rows"]
        assert (row["type"], row["members"], row["lag"], row["in_flight"]) == ("share", 1, 9, 3)
        (partition,) = api.get(f"groups/{name}")["group"]["partitions"]
        assert (partition["committed"], partition["lag"], partition["in_flight"]) == (0, 9, 3)
        assert api.error("POST", f"groups/{name}/reset", {"to": "end"}).startswith("409")
    preview = api.send("POST", f"topics/{name}/config/preview", {"config": {"retention.ms": "1h"}})
    assert preview["losses"][-1]["message"] == f"Share group {name} has a backlog of 9 offsets."
    assert f"{name} (9 offsets behind)" in str(api.get("health", deep="true"))
    api.send("POST", f"groups/{name}/reset", {"to": "start"})
    assert api.get(f"groups/{name}")["group"]["lag"] == 10


def test_the_backlog_includes_partitions_added_while_no_member_runs(api: ConsoleApi, broker: KafkaBroker) -> None:
    name = names.unique("jobs")
    with Admin(broker.bootstrap_servers) as admin, Producer(broker.bootstrap_servers) as producer:
        admin.create_topic(name, partitions=1)
        admin.alter_share_group_offsets(name, {TopicPartition(name, 0): 0})
        admin.create_partitions({name: 2})
        producer.send(name, b"job", partition=1)
    partitions = api.get(f"groups/{name}")["group"]["partitions"]
    assert [(partition["committed"], partition["lag"]) for partition in partitions] == [(0, 0), (0, 1)]


def test_the_backlog_leaves_out_deleted_records(api: ConsoleApi, broker: KafkaBroker) -> None:
    queue = WorkQueue(broker.bootstrap_servers, range(10))
    with Admin(broker.bootstrap_servers) as admin:
        admin.alter_share_group_offsets(queue.group, {TopicPartition(queue.topic, 0): 0})
        admin.delete_records({TopicPartition(queue.topic, 0): 6})
    assert api.get(f"groups/{queue.group}")["group"]["lag"] == 4
