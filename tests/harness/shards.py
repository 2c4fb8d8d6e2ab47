"""A pytest plugin that gives each test process of the quick run its own modules to collect and run.

With pytest-xdist every worker imports all modules, and in a fresh clone rewrites their assertions, so that any worker
can run any test. That pays for long tests. In the quick run it would take a third of the time.
"""

from __future__ import annotations

import itertools
import zlib
from collections.abc import Sequence
from pathlib import Path

import pytest
from xdist.workermanage import WorkerController

from harness import selection

_SHARD = "ottla_shard"


def pytest_configure(config: pytest.Config) -> None:
    # In a worker, and in a run without workers, the mode is "no".
    if selection.is_quick_run(config) and config.getoption("dist") == "worksteal":
        config.option.dist = "each"  # Each worker runs all tests that it has collected.
        config.option.maxworkerrestart = "0"  # A crash fails the run, and the new worker would have no shard.
        config.pluginmanager.register(_Controller())


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    worker = getattr(config, "workerinput", {})
    if _SHARD not in worker or not collection_path.is_file():
        return None
    name = collection_path.relative_to(config.rootpath).as_posix()
    return True if zlib.crc32(name.encode()) % worker["workercount"] != worker[_SHARD] else None


class _Controller:
    """Numbers the workers, and adds up their tests for the progress display and the exit status."""

    def __init__(self) -> None:
        self._shards = itertools.count()
        self._collected = 0

    def pytest_sessionstart(self, session: pytest.Session) -> None:
        self._session = session

    def pytest_report_header(self) -> str:
        return "each worker has its own modules, so the number of items below is that of one worker"

    def pytest_configure_node(self, node: WorkerController) -> None:
        node.workerinput[_SHARD] = next(self._shards)

    def pytest_xdist_node_collection_finished(self, ids: Sequence[str]) -> None:
        self._collected += len(ids)

    def pytest_runtest_logstart(self) -> None:
        # pytest-xdist has stored the number of the last worker.
        self._session.testscollected = self._collected
