"""A restored directory has all of its source, leaves that one's bucket alone, and grows into a cluster.

Covers: backup/restore, cli/output/restore_report.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from harness import seeds
from harness.clusters import ApacheNode, OttlaNode
from harness.command import Ottla
from harness.generated_clusters import AUTHORIZER, GROUPS, SOURCE, contents, fill
from harness.processes import wait_until
from harness.several import wait_in_sync
from harness.started import started
from harness.tiering import QUICK, TIERED
from ottla.client import ConfigResource, TopicPartition
from ottla.client.sync import Admin, Producer

SEEDS = [seeds.seed(), *(pytest.param(seeds.seed(more), marks=pytest.mark.soak) for more in range(1, 6))]


class Source(NamedTuple):
    backup: str
    bucket: Path
    properties: dict[str, str]
    contents: dict[str, Any]


@pytest.fixture(scope="module", params=SEEDS)
def source(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Source:
    """The backup of a cluster that has stopped."""
    home = tmp_path_factory.mktemp("source")
    (home / "bucket").mkdir()
    properties = {**SOURCE, **QUICK, "ottla.remote.storage.url": (home / "bucket").as_uri()}
    node = OttlaNode(home / "data", config=properties)
    node.start()
    try:
        with Admin(node.bootstrap) as admin:
            admin.create_topic("tiered", partitions=1, config=TIERED)
        fill(node.bootstrap, request.param, ("tiered",))
        first_segment = node.data / "tiered-0" / f"{0:020d}.log"
        wait_until(lambda: not first_segment.exists(), seconds=60, what="records that are only in the bucket")
        Ottla(node.bootstrap, home)("backup", "create", str(home / "backup"))
        return Source(str(home / "backup"), home / "bucket", properties, contents(node.bootstrap))
    finally:
        node.stop()


@pytest.fixture
def ottla(tmp_path: Path) -> Ottla:
    return Ottla("", tmp_path)


def state_of(directory: Path) -> dict[Path, int]:
    return {path: path.stat().st_mtime_ns for path in (directory, *directory.rglob("*"))}


def write_in_transaction(bootstrap: str) -> int:
    """Return the offset of a record in the topic ``plain``."""
    with Producer(bootstrap, transactional_id="writer") as producer, producer.transaction():
        return producer.send("plain", b"new", partition=0).offset


def has_offsets(admin: Admin, topic: str) -> bool:
    return any(place.topic == topic for group in GROUPS for place in admin.group_offsets(group))


def test_the_copy_equals_the_source_and_leaves_its_bucket_alone(source: Source, ottla: Ottla, tmp_path: Path) -> None:
    before = state_of(source.bucket) | state_of(Path(source.backup))
    listed = ottla("backup", "list", source.backup).stdout.decode()
    moment = next(word for word in listed.split() if word.endswith("Z"))
    printed = ottla(
        "backup", "restore", source.backup, "--data", str(tmp_path / "data"), "--at", moment
    ).stdout.decode()
    assert f"Restored as of     {moment}\n" in printed
    assert f"`ottla start --data {tmp_path / 'data'} -c " in printed
    assert "The ACLs apply only with an authorizer" in printed

    node = OttlaNode(tmp_path / "data", config=source.properties)
    node.start()
    try:
        assert contents(node.bootstrap) == source.contents
        assert write_in_transaction(node.bootstrap) == source.contents["extents"][TopicPartition("plain", 0)][1]
        with Admin(node.bootstrap) as admin:
            assert admin.delete_topics(["tiered"]) == {"tiered": None}
            # A stop during the write of their tombstones would log a warning.
            wait_until(lambda: not has_offsets(admin, "tiered"), seconds=60, what="the deletion of the offsets")
    finally:
        assert node.stop() == 0
    assert re.findall(r".* (?:WARNING|ERROR) .*", node.log_text()) == []
    assert state_of(source.bucket) | state_of(Path(source.backup)) == before


def has_grown(admin: Admin, topic: str) -> bool:
    """Return True after the last step of a topic's growth. Until then the controller adds removed replicas again."""
    resource = ConfigResource("topic", topic)
    (min_isr,) = admin.describe_configs([resource], names=["min.insync.replicas"])[resource]
    return min_isr.source_name == "topic" and min_isr.value == "2"


def test_the_directory_grows_into_a_cluster(source: Source, ottla: Ottla, tmp_path: Path) -> None:
    ottla("backup", "restore", source.backup, "--data", str(tmp_path / "data"))
    settings = [part for key, value in AUTHORIZER.items() for part in ("-c", f"{key}={value}")]
    with started(tmp_path, "--brokers", "3", *settings, lines=1) as (_, addresses):
        bootstrap = addresses["bootstrap"]
        ottla("partition", "move", "--topic", "*", "--replicas", "3", "--yes", "-b", bootstrap)
        with Admin(bootstrap) as admin:
            for topic in (*source.contents["settings"], "__consumer_offsets"):
                wait_in_sync(admin, topic)
            wait_until(lambda: has_grown(admin, "__consumer_offsets"), seconds=60, what="the end of the topic's growth")
        # Now only the copies of the other brokers are read.
        ottla("partition", "move", "--topic", "*", "--to", "2,3", "--yes", "-b", bootstrap)
        assert contents(bootstrap) == source.contents
    assert [(tmp_path / name).stat().st_mode & 0o777 for name in ("data", "data-2", "data-3")] == [0o700] * 3


@pytest.mark.usefixtures("apache_kafka")
def test_apache_kafka_opens_the_directory(source: Source, ottla: Ottla, tmp_path: Path) -> None:
    ottla("backup", "restore", source.backup, "--data", str(tmp_path / "data"))
    node = ApacheNode(tmp_path / "data", config=AUTHORIZER)
    node.start()
    try:
        assert contents(node.bootstrap) == source.contents
        assert write_in_transaction(node.bootstrap) == source.contents["extents"][TopicPartition("plain", 0)][1]
    finally:
        node.stop()
