"""A share group whose records are accepted, rejected, or released once or twice.

`queue.json` has the records that are not done, with their delivery counts.
"""

from __future__ import annotations

import json
from pathlib import Path
from random import Random
from typing import Any

from harness.raw import RawConnection  # type: ignore[import-not-found]
from harness.share_progress import WorkQueue  # type: ignore[import-not-found]
from release_fixture.release import Release

PROPERTIES = "share.coordinator.state.topic.num.partitions=3\n"
NOTES = "queue.json"
SEED = 1


class Node:
    """A broker as `WorkQueue` needs it."""

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap

    def connect(self) -> Any:
        host, port = self.bootstrap.split(":")
        return RawConnection(host, int(port))


def write(release: Release) -> None:
    """Let the group work through some records."""
    release.configure(PROPERTIES)
    with release.started():
        write_queue(release)
        release.kill_if_due()


def write_queue(release: Release) -> None:
    """Create the topic and the group, and deliver all unfinished records twice."""
    node = Node(release.bootstrap)
    queue = WorkQueue(node, Random(SEED))
    queue.work(node)
    queue.work(node)
    if set(queue.pending.values()) != {2, 3}:
        raise RuntimeError(f"the pending records do not have both delivery counts: {queue.pending}")
    release.note(NOTES, queue.saved())


def stored_queue(directory: Path) -> Any:
    """Return the `WorkQueue` that continues the work in an archive."""
    return WorkQueue(None, Random(SEED), saved=json.loads((directory / NOTES).read_text()))
