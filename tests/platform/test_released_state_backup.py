"""Today's `ottla backup` verifies, restores and continues the backup of a release.

`tools/release_fixture/backup.py` shows what is in the archives.
"""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.clusters import ottla_command
from harness.released_key_index import assert_histories
from harness.started import started
from ottla.client import ConfigResource, TopicPartition
from ottla.client.sync import Admin
from release_fixture.archives import archives_of, name_of, unpack
from release_fixture.backup import GROUP, LOCATION, PARTITIONS, ROUNDS, add_round, orders_of
from release_fixture.shares import Node, stored_queue
from release_fixture.topics import committed_offsets, read


def backup(directory: Path, command: str, *options: str) -> str:
    """Run a subcommand of `ottla backup`, and return its output."""
    arguments = [*ottla_command(), "backup", command, LOCATION, *options]
    done = subprocess.run(arguments, cwd=directory, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@contextmanager
def running(home: Path, directory: Path) -> Iterator[str]:
    with started(home, "--config", str(directory / "server.properties"), lines=1) as (_, addresses):
        yield addresses["bootstrap"]


def assert_restores(directory: Path, rounds: int, *options: str) -> None:
    """Restore a point, and check that the new cluster has the state after these many rounds."""
    home = directory / f"restored-{rounds}"
    backup(directory, "restore", "--data", str(home / "data"), *options)
    with running(home, directory) as bootstrap, Admin(bootstrap) as admin:
        records = read(bootstrap, "orders")
        for partition in range(PARTITIONS):
            values = [record.value for record in records if record.partition == partition]
            assert values == orders_of(partition, range(rounds))
        assert len(read(bootstrap, "orders", isolation="read_uncommitted")) == len(records) + rounds
        assert committed_offsets(admin, GROUP) == {TopicPartition("orders", 1): rounds - 1}
        topic = ConfigResource("topic", "orders")
        settings = {entry.name: entry.value for entry in admin.describe_configs([topic])[topic]}
        assert settings["max.message.bytes"] == "4096"
        assert [(acl.principal, acl.resource_name) for acl in admin.describe_acls()] == [("User:reader", "orders")]
        assert list(admin.describe_quotas({"user": "reader"}).values()) == [{"consumer_byte_rate": 1048576}]
        assert_histories(bootstrap, rounds)
        stored_queue(directory).work(Node(bootstrap))


# Both endings have the same backup. They differ only in the cluster from which it is continued.
@pytest.mark.parametrize("archive", archives_of("backup", "stopped"), ids=name_of)
def test_the_backup_is_intact_and_each_point_is_restored(archive: Path, tmp_path: Path) -> None:
    unpack(archive, tmp_path)
    first, second = json.loads((tmp_path / "points.json").read_text())
    listed = json.loads(backup(tmp_path, "list", "-o", "json"))
    assert [point["moment_ms"] for point in listed] == [first["moment_ms"], second["moment_ms"]]
    backup(tmp_path, "verify")
    assert_restores(tmp_path, ROUNDS - 1, "--at", str(first["moment_ms"]))
    assert_restores(tmp_path, ROUNDS)


@pytest.mark.parametrize("archive", archives_of("backup"), ids=name_of)
def test_a_new_point_copies_only_new_records_and_can_be_restored_after_a_prune(archive: Path, tmp_path: Path) -> None:
    unpack(archive, tmp_path)
    with running(tmp_path, tmp_path) as bootstrap:
        add_round(bootstrap, ROUNDS)
        backup(tmp_path, "create", "-b", bootstrap)
    chunks = b"".join(path.read_bytes() for path in (tmp_path / LOCATION / "chunks").iterdir())
    assert {chunks.count(order) for order in orders_of(0, range(ROUNDS + 1))} == {1}
    backup(tmp_path, "prune", "--keep", "1", "--yes")
    backup(tmp_path, "verify")
    assert_restores(tmp_path, ROUNDS + 1)
