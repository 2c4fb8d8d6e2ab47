"""A backup in a directory, and the cluster that it is a copy of.

Three rounds of input are each followed by a restore point. The first point is pruned, so the backup has a base entry
that `prune` has written, and a later one. `points.json` is the release's list of the two points.
"""

from __future__ import annotations

import json
from collections.abc import Iterable

from ottla.client import TopicPartition
from ottla.client.sync import Admin, Producer
from release_fixture import key_index, shares
from release_fixture.release import Release

PROPERTIES = """\
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
"""
LOCATION = "backup"
ROUNDS = 3
PARTITIONS = 2
ORDERS_PER_ROUND = 5
"""In each partition."""
GROUP = "billing"


def write(release: Release) -> None:
    """Back up transactions, group offsets, a topic with a key index, a share group, an ACL and a quota."""
    release.configure(PROPERTIES + shares.PROPERTIES)
    with release.started():
        release.command("topic", "create", "orders", "--partitions", str(PARTITIONS), "-c", "max.message.bytes=4096")
        key_index.create_topic(release.bootstrap)
        release.command("acl", "allow", "reader", "read", "topic:orders")
        release.command("quota", "set", "--user", "reader", "consumer_byte_rate=1048576")
        shares.write_queue(release)
        for number in range(ROUNDS):
            if number == ROUNDS - 1:
                release.offline_command("backup", "prune", LOCATION, "--keep", "1", "--yes")
            add_round(release.bootstrap, number)
            release.command("backup", "create", LOCATION, "--no-metric")  # The metric has the absolute path.
        release.note("points.json", json.loads(release.offline_command("backup", "list", LOCATION, "-o", "json")))
        release.kill_if_due()
    for kind in ("journal", "chunks", "slices"):
        if not any((release.directory / LOCATION / kind).iterdir()):
            raise RuntimeError(f"the backup has no object in {kind}")


def orders_of(partition: int, rounds: Iterable[int]) -> list[bytes]:
    """Return the values that these rounds commit to a partition."""
    return [b"order %d/%d/%d" % (partition, number, index) for number in rounds for index in range(ORDERS_PER_ROUND)]


def add_round(bootstrap: str, number: int) -> None:
    """Abort one transaction and commit another, append to the event store, and set the group's offset to `number`."""
    with Producer(bootstrap, transactional_id="shop") as producer:
        producer.begin_transaction()
        producer.send("orders", b"aborted", partition=0)
        producer.abort_transaction()
        with producer.transaction():
            for partition in range(PARTITIONS):
                for order in orders_of(partition, [number]):
                    producer.send("orders", order, partition=partition)
    key_index.append_round(bootstrap, number)
    with Admin(bootstrap) as admin:
        admin.alter_group_offsets(GROUP, {TopicPartition("orders", 1): number})
