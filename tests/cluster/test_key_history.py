"""Each key's history equals a read_committed scan, whatever removes, moves or restores the generated records.

Covers: storage/keys with the cleaner, retention, replication and backup/restore; FetchByKey; conditions.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from harness import names, seeds
from harness.accounts import EXPECTED_OFFSET, NO_RECORD
from harness.clusters import OttlaNode
from harness.command import Ottla
from harness.key_histories import (
    INDEXED,
    KEYS,
    SECONDS,
    SMALL_BUFFER,
    Histories,
    assert_histories_equal_scan,
    configure,
    count_rows,
    index_files,
    move,
    scan,
    write_generated,
)
from harness.processes import wait_until
from harness.several import OttlaCluster, wait_in_sync
from ottla.client import ConflictError, TopicPartition
from ottla.client.sync import Admin, Producer
from ottla.model.murmur2 import murmur2
from ottla.operations.errors import raise_first

SEEDS = [seeds.seed(), *(pytest.param(seeds.seed(more), marks=pytest.mark.soak) for more in range(1, 8))]
PARTITIONS = 2
BROKER_CONFIG = {
    **SMALL_BUFFER,
    "log.cleaner.backoff.ms": "100",
    "log.retention.check.interval.ms": "100",
    "transaction.state.log.num.partitions": "1",
    "offsets.topic.num.partitions": "1",
}
TOPIC_CONFIG = {
    **INDEXED,
    "internal.segment.bytes": "4000",
    "min.insync.replicas": "1",
    "min.cleanable.dirty.ratio": "0",
    "delete.retention.ms": "0",
}

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def brokers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OttlaCluster]:
    cluster = OttlaCluster(tmp_path_factory.mktemp("brokers"), config=BROKER_CONFIG)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()


class Topic:
    """An indexed topic with two replicas, and the changes that its index must follow."""

    def __init__(self, brokers: OttlaCluster, admin: Admin, rng: Random) -> None:
        self.name = names.unique("events")
        self._brokers = brokers
        self._admin = admin
        self._rng = rng
        admin.create_topic(self.name, partitions=PARTITIONS, replication_factor=2, config=TOPIC_CONFIG)
        wait_in_sync(admin, self.name, 2)

    def write(self) -> None:
        write_generated(self._brokers.bootstrap, self.name, self._rng)

    def compact(self) -> None:
        self._shrink({"cleanup.policy": "compact"})
        configure(self._admin, self.name, {"cleanup.policy": "delete"})

    def expire(self) -> None:
        self._shrink({"retention.bytes": "2000"})
        configure(self._admin, self.name, {"retention.bytes": "-1"})

    def delete_records(self) -> None:
        (described,) = self._admin.describe_topics([self.name])
        starts = {
            TopicPartition(self.name, index): self._rng.randint(start + 1, (start + end) // 2)
            for index, (start, end) in self._admin.offsets(described).items()
        }
        assert self._admin.delete_records(starts) == starts

    def reassign(self) -> None:
        """Let the broker lead that has no replica yet."""
        replicas = []
        for current in self._replicas():
            (new,) = set(self._brokers.nodes) - set(current)
            replicas.append([new, self._rng.choice(current)])
        move(self._admin, self.name, replicas)

    def swap_leaders(self) -> None:
        move(self._admin, self.name, [current[::-1] for current in self._replicas()])

    def write_without_index(self) -> None:
        configure(self._admin, self.name, {"ottla.key.index": "false"})
        self.write()
        configure(self._admin, self.name, INDEXED)
        self.swap_leaders()  # A new leader has applied the setting.

    def _replicas(self) -> list[list[int]]:
        (described,) = self._admin.describe_topics([self.name])
        return [list(described.partitions[index].replicas) for index in range(PARTITIONS)]

    def _shrink(self, settings: dict[str, str]) -> None:
        self.write()
        before = self._count()
        configure(self._admin, self.name, settings)
        wait_until(lambda: self._count() < before, seconds=SECONDS, what=f"the effect of {settings}", pause=0.1)

    def _count(self) -> int:
        return count_rows(scan(self._brokers.bootstrap, self.name))


def check(bootstrap: str, topic: str) -> None:
    """Compare the histories with a scan. A condition must see the same latest record of each key."""
    scanned = assert_histories_equal_scan(bootstrap, topic)
    with Producer(bootstrap) as producer:
        actual = {key: offset_in_conflict(producer, topic, key) for key in KEYS}
    if actual != latest_offsets(scanned):
        # The cleaner or retention may have removed a latest record since the scan.
        assert scan(bootstrap, topic) != scanned, (actual, latest_offsets(scanned))
        check(bootstrap, topic)


def offset_in_conflict(producer: Producer, topic: str, key: bytes) -> int:
    with pytest.raises(ConflictError) as raised:
        producer.send(topic, b"", key=key, headers={EXPECTED_OFFSET: b"1000000"})
    return raised.value.actual


def latest_offsets(scanned: Histories) -> dict[bytes, int]:
    offsets = {}
    for key in KEYS:
        partition = (murmur2(key) & 0x7FFFFFFF) % PARTITIONS
        own = [row.offset for row in scanned.get(key, ()) if row.partition == partition]
        offsets[key] = max(own, default=NO_RECORD)
    return offsets


@pytest.mark.parametrize("seed", SEEDS)
def test_histories_follow_every_change_of_the_log(brokers: OttlaCluster, seed: int, tmp_path: Path) -> None:
    rng = Random(seed)
    with Admin(brokers.bootstrap) as admin:
        topic = Topic(brokers, admin, rng)
        changes = [topic.compact, topic.expire, topic.delete_records, topic.write_without_index]
        rng.shuffle(changes)
        # The last steps read a follower's index, and one that was built from a log with gaps.
        for change in (*changes, topic.compact, topic.swap_leaders, topic.reassign):
            print(change.__name__)
            topic.write()
            change()
            check(brokers.bootstrap, topic.name)
        assert any(index_files(node.data, topic.name) for node in brokers.nodes.values())
        source = scan(brokers.bootstrap, topic.name)
        ottla = Ottla(brokers.bootstrap, tmp_path)
        ottla("backup", "create", str(tmp_path / "backup"))
        raise_first(admin.delete_topics([topic.name]))

    ottla("backup", "restore", str(tmp_path / "backup"), "--data", str(tmp_path / "restored"))
    restored = OttlaNode(tmp_path / "restored", config=BROKER_CONFIG)
    restored.start()
    try:
        assert assert_histories_equal_scan(restored.bootstrap, topic.name) == source
        write_generated(restored.bootstrap, topic.name, rng, rounds=1)
        check(restored.bootstrap, topic.name)
    finally:
        restored.kill()
