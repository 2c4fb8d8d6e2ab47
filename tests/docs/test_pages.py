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
from harness.secured import AUTHORIZER
from harness.services import serving
from harness.started import started

DOCS = Path(__file__).resolve().parents[2] / "docs"
PAGES = sorted(path for path in DOCS.rglob("*.md") if "```bash" in path.read_text(encoding="utf-8"))
SERVICES = {
    "connect.md": "connect",
    "console.md": "console",
    "monitoring.md": "console",
    "registry.md": "registry",
    "schemas.md": "registry",
    "csv.md": "registry",
    "sql.md": "sql",
    "sql/tutorial.md": "sql",
    "sql/statements.md": "sql",
    "sql/extensions.md": "sql",
}
"""The service that each of these pages needs."""
PORTS = {"bootstrap": 9092, "registry": 8081, "connect": 8083, "sql": 8088, "console": 8080, "query": 5433}
"""The default ports, as the pages write them, by the names in the `ready` lines."""
CLUSTERS = ("run-a-cluster.md", "grow-a-cluster.md", "tiered-storage.md", "recover.md")
"""The pages that start their own nodes: `test_cluster_page`."""
CDC_TUTORIAL = "cdc-tutorial.md"
"""The page that needs a database: `test_cdc_tutorial`."""
OWN_TESTS = (*CLUSTERS, CDC_TUTORIAL, "acls.md", "secure-a-cluster.md", "two-teams.md")
ANALYTICS_TUTORIAL = DOCS / "analytics" / "tutorial.md"
"""The page that needs a gateway and psql: `test_analytics_tutorial`."""
ORDINARY_PAGES = [page for page in PAGES if page.name not in OWN_TESTS and page != ANALYTICS_TUTORIAL]
"""The pages that need only `ottla start`."""
EVENT_SOURCING = "event-sourcing.md"
"""The ordinary page that needs Ottla's broker and its registry."""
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
    named |= {"connect.md", "console.md", "csv.md", "registry.md", "schemas.md", "sql.md", "streams.md"}
    named |= {"migrating.md", "operations.md", "writing-connectors.md", "statements.md"}
    named |= {"aggregations.md", "joins.md", "queries.md", "transforms.md", "state.md", "windows.md"}
    named |= {"values.md", "extensions.md", "processors.md", "monitoring.md", "quotas.md", "tls.md", *OWN_TESTS}
    named |= {"testcontainers.md", "work-queues.md", EVENT_SOURCING}
    assert named == {page.name for page in PAGES}


@pytest.fixture(scope="module")
def fresh(cluster_kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[clusters.Cluster]:
    """An empty cluster, like the reader's."""
    node = clusters.make_node(cluster_kind, tmp_path_factory.mktemp("docs") / "data")
    node.start()
    yield node
    node.stop()


@pytest.fixture
def service(request: pytest.FixtureRequest, cluster_kind: str, tmp_path: Path) -> Iterator[dict[str, str]]:
    """The addresses of a page's service and of its cluster, which is not shared because services leave topics."""
    node = clusters.make_node(cluster_kind, tmp_path / "data")
    node.start()
    with serving(request.param, node.bootstrap, tmp_path) as started:
        yield {"bootstrap": node.bootstrap, request.param: started.url}
    node.stop()


# `test_pages_in_sequence` runs the same pages. These tests show that each also works by itself.
@pytest.mark.soak
@pytest.mark.parametrize(
    "page",
    [page for page in ORDINARY_PAGES if page not in {DOCS / name for name in (*SERVICES, EVENT_SOURCING)}],
    ids=lambda page: page.stem,
)
def test_page(page: Path, fresh: clusters.Cluster, tmp_path: Path) -> None:
    execute(page, tmp_path, {"bootstrap": fresh.bootstrap})


@pytest.mark.soak
@pytest.mark.parametrize(("page", "service"), SERVICES.items(), indirect=["service"], ids=SERVICES)
def test_page_of_a_service(page: str, service: dict[str, str], tmp_path: Path) -> None:
    execute(DOCS / page, tmp_path, service)


@pytest.mark.soak
def test_page_of_event_sourcing(tmp_path: Path) -> None:
    with started(tmp_path, "--services", "registry", lines=2) as (_, addresses):
        execute(DOCS / EVENT_SOURCING, tmp_path, addresses)


def test_page_of_acls(cluster_kind: str, tmp_path: Path) -> None:
    node = clusters.make_node(cluster_kind, tmp_path / "data", config=AUTHORIZER)
    node.start()
    try:
        execute(DOCS / "security" / "acls.md", tmp_path, {"bootstrap": node.bootstrap})
    finally:
        node.stop()


def execute(page: Path, tmp_path: Path, addresses: Mapping[str, str]) -> None:
    """Run the examples of a page against ``addresses`` (keyed like `PORTS`), and compare their output."""
    variables = environment(tmp_path, addresses)
    printed = ""
    for block in blocks(page.read_text(encoding="utf-8")):
        content = block.content
        for name, address in addresses.items():
            content = content.replace(f"localhost:{PORTS[name]}", address.removeprefix("http://"))
        if block.title:
            (tmp_path / block.title).write_text(content, encoding="utf-8")
        elif block.language == "bash":
            printed = run_shell(content, tmp_path, variables)
        elif block.language == "text":
            assert [line.rstrip() for line in printed.splitlines()] == block.content.splitlines(), page.name


def environment(tmp_path: Path, addresses: Mapping[str, str]) -> dict[str, str]:
    """Return the variables for the commands of a page: `ottla` finds the cluster and the service by them."""
    return {
        **os.environ,
        "KAFKA_BOOTSTRAP_SERVERS": addresses["bootstrap"],
        "OTTLA_SQL_SERVER": addresses.get("sql", ""),
        "KAFKA_CONNECT_URL": addresses.get("connect", ""),
        "SCHEMA_REGISTRY_URL": addresses.get("registry", ""),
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
