"""The documentation, executed: what a page says is printed is what is printed, on Ottla and on Apache Kafka.

A ``bash`` block is run; a ``text`` block behind it is what it has to print. A ``python`` block with a title is a file.
Blocks without a language are for readers. The address in the pages is that of the cluster under test.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

import pytest

from harness import clusters
from harness.services import serving

DOCS = Path(__file__).resolve().parents[2] / "docs"
PAGES = sorted(path for path in DOCS.rglob("*.md") if "```bash" in path.read_text(encoding="utf-8"))
SERVICES = {
    "connect.md": "connect",
    "registry.md": "registry",
    "schemas.md": "registry",
    "csv.md": "registry",
    "sql.md": "sql",
}
"""Pages about a service that they speak to."""
CLUSTERS = ("run-a-cluster.md", "grow-a-cluster.md")
"""The page that starts its own nodes: `test_cluster_page`."""
BLOCK = re.compile(r"^```(\w+)(?: title=\"([\w.]+)\")?\n(.*?)^```$", re.MULTILINE | re.DOTALL)


class Block(NamedTuple):
    """A fenced block: its language, its title, what is in it."""

    language: str
    title: str
    content: str


def blocks(text: str) -> Iterator[Block]:
    for match in BLOCK.finditer(text):
        yield Block(match[1], match[2] or "", match[3])


def test_pages_are_found() -> None:
    named = {"tutorial.md", "client.md", "replay.md", "exactly-once.md", "move-clients.md", "pytest.md"}
    named |= {"connect.md", "csv.md", "registry.md", "schemas.md", "sql.md", "streams.md"}
    named |= {*CLUSTERS}
    assert named == {one.name for one in PAGES}


@pytest.fixture(scope="module")
def fresh(cluster_kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[clusters.Cluster]:
    """A cluster that holds nothing, as the reader's does: listings are compared whole."""
    node = clusters.make_node(cluster_kind, tmp_path_factory.mktemp("docs") / "data")
    node.start()
    yield node
    node.stop()


@pytest.fixture
def service(request: pytest.FixtureRequest, cluster_kind: str, tmp_path: Path) -> Iterator[tuple[str, str]]:
    """The service of a page on a cluster of its own, because services leave topics: the addresses of both."""
    node = clusters.make_node(cluster_kind, tmp_path / "data")
    node.start()
    with serving(request.param, node.bootstrap, tmp_path) as started:
        yield node.bootstrap, started.url
    node.stop()


@pytest.mark.parametrize(
    "page", [page for page in PAGES if page.name not in {*SERVICES, *CLUSTERS}], ids=lambda page: page.stem
)
def test_page(page: Path, fresh: clusters.Cluster, tmp_path: Path) -> None:
    execute(page, tmp_path, fresh.bootstrap)


@pytest.mark.parametrize(("page", "service"), SERVICES.items(), indirect=["service"], ids=SERVICES)
def test_page_of_a_service(page: str, service: tuple[str, str], tmp_path: Path) -> None:
    execute(DOCS / page, tmp_path, *service)


def execute(page: Path, tmp_path: Path, bootstrap: str, service: str = "") -> None:
    """Run what a page says, and compare what it says is printed."""
    variables = environment(tmp_path, bootstrap, service)
    printed = ""
    for block in blocks(page.read_text(encoding="utf-8")):
        content = block.content.replace("localhost:9092", bootstrap)
        content = re.sub(r"localhost:808[13]", service.removeprefix("http://"), content)
        if block.title:
            (tmp_path / block.title).write_text(content, encoding="utf-8")
        elif block.language == "bash":
            printed = run_shell(content, tmp_path, variables)
        elif block.language == "text":
            assert [line.rstrip() for line in printed.splitlines()] == block.content.splitlines()


def environment(tmp_path: Path, bootstrap: str, service: str = "") -> dict[str, str]:
    """Return the variables for the commands of a page: `ottla` finds the cluster and the service by them."""
    return {
        **os.environ,
        "KAFKA_BOOTSTRAP_SERVERS": bootstrap,
        "OTTLA_SQL_SERVER": service,
        "SCHEMA_REGISTRY_URL": service,
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "XDG_CONFIG_HOME": str(tmp_path / "config"),
        "NO_COLOR": "1",
    }


def run_shell(content: str, directory: Path, variables: Mapping[str, str]) -> str:
    """Run a block of commands, all of which have to succeed. Return what they printed."""
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", content],
        cwd=directory,
        env=variables,
        capture_output=True,
        text=True,
        timeout=100,
        check=False,
    )
    assert done.returncode == 0, (content, done.stdout, done.stderr[-3000:])
    return done.stdout
