"""A directory of format 1 has about half of its groups and transactional ids in other partitions than Apache Kafka."""

from __future__ import annotations

import itertools
import shutil
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from random import Random

import pytest

from harness.clusters import OttlaNode, make_node, ottla
from harness.raw_transactions import (
    TransactionalProducer,
    committed_offset,
    eventually,
    nothing_open,
    read_committed,
    wait_for_coordinators,
)
from harness.twins import Twin
from ottla.broker.coordinators.coordinator_logs import CoordinatorLog
from ottla.broker.coordinators.migration import migrate
from ottla.client.sync import Admin, Consumer
from ottla.config.log import LogConfig
from ottla.model import TopicPartition
from ottla.model.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from ottla.model.partitioning import partition_for, partition_in_format_1
from ottla.storage.disk import Disk
from ottla.storage.file_names import FORMAT_2
from ottla.storage.log import Log
from ottla.wire.messages.consumer_group_heartbeat_request import ConsumerGroupHeartbeatRequest

TOPIC, PARTITIONS = "handed", 3
CONFIG = {"offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3"}
GROUP_OF = {"still-open": "orders", "open": "analytics", "decided-writer": "reporting", "archive-writer": "warehouse"}
"""Transactional ids and their groups. All but the id `open` have to move."""
CLASSIC, CONSUMER = "orders-classic", "orders-consumer"
FORMAT_1_BROKER = """
from ottla.broker.coordinators import coordinator_topic
from ottla.broker.coordinators.transaction.coordinator import TransactionCoordinator
from ottla.cli.main import main
from ottla.model.partitioning import string_hash

coordinator_topic.partition_for = lambda key, count: (string_hash(key) & 0x7FFFFFFF) % count
end = TransactionCoordinator._end

async def end_all_but_one(self, driver, epoch, prepared):
    if prepared.transactional_id != "decided-writer":
        await end(self, driver, epoch, prepared)

TransactionCoordinator._end = end_all_but_one
main()
"""


@contextmanager
def running(kind: str, data: Path, **options: object) -> Iterator[OttlaNode]:
    node = make_node(kind, data, config=CONFIG, **options)
    try:
        node.start()
        wait_for_coordinators(node)
        yield node
    finally:
        node.stop()


@contextmanager
def running_format_1(data: Path) -> Iterator[OttlaNode]:
    with running("ottla", data, launcher=[sys.executable, "-c", FORMAT_1_BROKER]) as node:
        yield node
        node.kill()
    (data / FORMAT_2).unlink(missing_ok=True)


def join(link: Twin, member: str) -> None:
    request = ConsumerGroupHeartbeatRequest(
        group_id=CONSUMER,
        member_id=member,
        rebalance_timeout_ms=9000,
        subscribed_topic_names=[TOPIC],
        topic_partitions=[],
    )
    eventually(lambda: link.call(request, 1).error_code == 0)


def write_format_1(data: Path) -> dict[str, TransactionalProducer]:
    """Leave groups of both protocols, and transactions that are committed, aborted, decided and open."""
    with running_format_1(data) as node:
        with node.connect() as link:
            link.create_topic(TOPIC, 1)
        producers = {name: TransactionalProducer(node, name, TOPIC, group) for name, group in GROUP_OF.items()}
        for producer in producers.values():
            producer.init(600_000)
        archive = producers["archive-writer"]
        for offset, commit in ((1, True), (2, False)):
            archive.send(b"archive-%d" % offset)
            archive.commit_offset(offset)
            archive.end(commit=commit)
        with Consumer(
            node.bootstrap, group=CLASSIC, topics=[TOPIC], group_protocol="classic", auto_offset_reset="earliest"
        ) as consumer:
            next(iter(consumer))
            consumer.commit()
        join(archive.link, "member")
        for offset, name in enumerate(("still-open", "open", "decided-writer"), 3):
            producers[name].send(name.encode())
            producers[name].commit_offset(offset)
        producers["decided-writer"].end(commit=True)
        for producer in producers.values():
            producer.link.close()
    return producers


def test_the_names_of_these_tests_have_to_move() -> None:
    names = [*GROUP_OF, *GROUP_OF.values(), CLASSIC, CONSUMER]
    assert [one for one in names if partition_for(one, PARTITIONS) == partition_in_format_1(one, PARTITIONS)] == [
        "open"
    ]


@pytest.mark.parametrize("kind", ["ottla", "apache"])
def test_groups_and_transactions_go_on_after_the_migration(request, tmp_path: Path, kind: str) -> None:
    data = tmp_path / "data"
    producers = write_format_1(data)
    if kind == "apache":
        request.getfixturevalue("apache_kafka")
        with running("ottla", data):
            pass
    with running(kind, data) as node, closing(Twin(node, set())) as link, Admin(node.bootstrap) as admin:
        for producer in producers.values():
            producer.link = link
        producers["still-open"].end(commit=True)
        producers["open"].end(commit=False)
        producers["archive-writer"].send(b"later")
        producers["archive-writer"].end(commit=True)
        eventually(lambda: nothing_open(link, TOPIC))
        assert read_committed(link, TOPIC) == [b"archive-1", b"still-open", b"decided-writer", b"later"]
        offsets = {group: committed_offset(link, group, TOPIC) for group in (*GROUP_OF.values(), CLASSIC, CONSUMER)}
        assert offsets == {"orders": 3, "analytics": -1, "reporting": 5, "warehouse": 1, CLASSIC: 1, CONSUMER: -1}
        assert [one.member_id for one in admin.describe_groups([CONSUMER])[CONSUMER].members] == ["member"]
        assert sorted(one.group_id for one in admin.list_groups()) == sorted(offsets)
        assert sorted(one.transactional_id for one in admin.list_transactions()) == sorted(GROUP_OF)
        assert "ERROR" not in node.log_text()


@pytest.mark.parametrize("formats", [(1, 2), (2, 1)], ids=str)
def test_the_newer_records_count_if_both_partitions_have_some(tmp_path: Path, formats: tuple[int, int]) -> None:
    """This is a directory that Apache Kafka and a broker of format 1 have both used."""
    data = tmp_path / "data"
    with running("ottla", data) as node, node.connect() as raw:
        raw.create_topic(TOPIC, 1)
    for turn, number in enumerate(formats):
        (data / FORMAT_2).touch()
        with running_format_1(data) if number == 1 else running("ottla", data) as node:
            producer = TransactionalProducer(node, "archive-writer", TOPIC, "orders")
            with closing(producer.link):
                producer.init()
                producer.commit_offset(turn)
                producer.end(commit=True)
                assert committed_offset(producer.link, "orders", TOPIC) == turn
                join(producer.link, f"member-{turn}")
    (data / FORMAT_2).unlink(missing_ok=True)
    with running("ottla", data) as node, closing(Twin(node, set())) as link, Admin(node.bootstrap) as admin:
        assert committed_offset(link, "orders", TOPIC) == 1
        assert [one.member_id for one in admin.describe_groups([CONSUMER])[CONSUMER].members] == ["member-1"]
        assert [one.producer_id for one in admin.list_transactions()] == [producer.producer_id]


def test_no_group_is_served_without_its_offsets(tmp_path: Path) -> None:
    data = tmp_path / "data"
    write_format_1(data)
    (data / "recovery-point-offset-checkpoint").write_text(f"0\n1\n{CONSUMER_OFFSETS} 2 5\n")
    with (data / f"{CONSUMER_OFFSETS}-2" / f"{0:020}.log").open("r+b") as segment:
        segment.write(b"\xff" * 40)
    done = ottla("start", "--data", str(data), "--port", "0", seconds=30)
    assert done.returncode == 1
    assert b"has to read and write all partitions" in done.stderr
    assert b"__consumer_offsets-2" in done.stderr
    assert not (data / FORMAT_2).exists()


def migrated(data: Path, *, cut_at: int) -> tuple[bool, list[object]]:
    """Migrate with a power cut at this append, and again. Return whether the cut happened, and all records."""
    appends, rng = itertools.count(), Random(cut_at)

    class Interrupted(CoordinatorLog):
        def _append(self, *arguments) -> None:
            if next(appends) == cut_at:
                raise InterruptedError
            super()._append(*arguments)

    keys = [
        TopicPartition(name, index) for name in (CONSUMER_OFFSETS, TRANSACTION_STATE) for index in range(PARTITIONS)
    ]
    config, _ = LogConfig.in_force({}, {})
    logs = [Log.open(str(data / str(key)), key, config, disk=Disk(), now_ms=0) for key in keys]
    partitions = [Interrupted(log, leader_epoch=9, now_ms=0) for log in logs]
    was_cut = False
    try:
        for log in logs:
            log.flush()
        try:
            migrate(group_logs=partitions[:PARTITIONS], transaction_logs=partitions[PARTITIONS:])
        except InterruptedError:
            was_cut = True
            for log in logs:
                log.truncate_to(rng.randint(log.recovery_point, log.log_end_offset))
            migrate(group_logs=partitions[:PARTITIONS], transaction_logs=partitions[PARTITIONS:])
        return was_cut, [{one[1:] for records in part.read_owners().values() for one in records} for part in partitions]
    finally:
        for log in logs:
            log.release()


def test_a_migration_can_be_interrupted_at_every_record(tmp_path: Path) -> None:
    data = tmp_path / "data"
    write_format_1(data)
    _, whole = migrated(shutil.copytree(data, tmp_path / "whole"), cut_at=-1)
    for cut_at in itertools.count():
        was_cut, found = migrated(shutil.copytree(data, tmp_path / "cut"), cut_at=cut_at)
        shutil.rmtree(tmp_path / "cut")
        assert found == whole, f"cut at append {cut_at}"
        if not was_cut:
            break
    assert cut_at > 25
