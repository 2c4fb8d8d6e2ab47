"""Histories through `ottla start`, which is killed with `kill -9` while the source and the sinks are at work."""

from pathlib import Path

import pytest

pytest.importorskip("psycopg", reason="the postgres extra is not installed")
pytest.importorskip("pymysql", reason="the mysql extra is not installed")
pytest.importorskip("pyiceberg", reason="the iceberg extra is not installed")

from harness import seeds
from harness.histories.deployed import run_deployed
from harness.histories.generator import generate
from harness.histories.history import RELEASES, Release
from harness.histories.servers import Servers

KINDS = ["kill_task", "kill_database", "stop", "add_default_column", "drop_column", "swap_tables", "truncate"]


@pytest.mark.soak
@pytest.mark.timeout(600)
@pytest.mark.parametrize("release", RELEASES)
def test_the_copies_converge_through_kills(release: Release, servers: Servers, tmp_path: Path) -> None:
    history = generate(release, seeds.seed(), KINDS)
    print(history)
    run_deployed(history, servers, ["postgresql", "mysql", "iceberg"], tmp_path)
