"""Today's broker continues the share group of a release. `tools/release_fixture/shares.py` writes the archives."""

from pathlib import Path

import pytest

from harness.share_progress import GROUP, GROUP_SETTINGS
from harness.started import started
from ottla.client import ConfigResource
from ottla.client.sync import Admin
from release_fixture.archives import archives_of, name_of, unpack
from release_fixture.shares import Node, stored_queue


@pytest.mark.parametrize("archive", archives_of("shares"), ids=name_of)
def test_only_unfinished_records_are_delivered_and_their_counts_continue(archive: Path, tmp_path: Path) -> None:
    unpack(archive, tmp_path)
    queue = stored_queue(tmp_path)
    with started(tmp_path, "--config", "server.properties", lines=1, cwd=tmp_path) as (_, addresses):
        queue.work(Node(addresses["bootstrap"]))
        resource = ConfigResource("group", GROUP)
        with Admin(addresses["bootstrap"]) as admin:
            settings = admin.describe_configs([resource])[resource]
    assert {entry.name: entry.value for entry in settings}.items() >= GROUP_SETTINGS.items()
