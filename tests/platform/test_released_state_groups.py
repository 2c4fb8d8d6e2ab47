"""The directory of a release gains share groups and streams groups without a setting, and keeps its records."""

from pathlib import Path
from random import Random

import pytest

from harness import seeds
from harness.clusters import OttlaNode
from harness.share_progress import WorkQueue, join_streams_group
from ottla.client.sync import Admin
from release_fixture.archives import ARCHIVES, archives_of, name_of, unpack
from release_fixture.topics import read


@pytest.mark.parametrize("archive", [ARCHIVES / "8a9a541.tar.xz", *archives_of("services", "killed")], ids=name_of)
def test_both_kinds_of_groups_work_and_survive_a_kill(archive: Path, tmp_path: Path) -> None:
    unpack(archive, tmp_path)
    node = OttlaNode(tmp_path / "data")

    def contents() -> tuple[list, list]:
        records = sorted(
            (record.topic, record.partition, record.offset, record.value)
            for record in read(node.bootstrap, *topics, isolation="read_uncommitted")
        )
        with Admin(node.bootstrap) as admin:
            return records, [admin.group_offsets(group) for group in groups]

    try:
        node.start()
        with Admin(node.bootstrap) as admin:
            topics = [topic.name for topic in admin.list_topics()]
            groups = [group.group_id for group in admin.list_groups()]
        before = contents()
        assert all(map(any, before))
        queue = WorkQueue(node, Random(seeds.seed()))
        queue.work(node)
        join_streams_group(node, "new-application", "first")
        node.kill()

        node.start()
        queue.work(node)
        join_streams_group(node, "new-application", "second")
        assert contents() == before
    finally:
        node.kill()
