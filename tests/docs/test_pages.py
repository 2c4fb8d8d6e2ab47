"""The documentation, executed: what a page says is printed is what is printed, on Ottla and on Apache Kafka.

A ``bash`` block is run; a ``text`` block behind it is what it has to print. A ``python`` block with a title is a file.
Other blocks, such as ``sh``, are for readers. The address in the pages is that of the cluster under test.

A page that needs more than a broker says so in a comment, such as ``<!-- test: registry sql -->``:

- ``registry``, ``connect``, ``sql``, ``console``, ``rest``: that service.
- ``ottla``: `ottla start` with all services, because the page does not work on Apache Kafka.
- ``nodes``: nothing, because the page starts its own nodes. `test_cluster_page` runs it.
- the path of a test module: that module provides what the page needs, and runs it.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest

from harness import clusters
from harness.secured import AUTHORIZER
from harness.services import serving
from harness.started import started

DOCS = Path(__file__).resolve().parents[2] / "docs"
PAGES = sorted(path for path in DOCS.rglob("*.md") if "```bash" in path.read_text(encoding="utf-8"))
SECTIONS = ("start", "testing", "clients", "connect", "streams", "sql", "analytics", "operate", "security")
MANUAL = [
    DOCS / "index.md",
    *(page for name in SECTIONS for page in sorted(DOCS.glob(f"{name}/*.md"))),
    DOCS / "upgrading.md",
]
WORDS_BEFORE_EXAMPLE_MAX = 150
SERVICES = frozenset({"registry", "connect", "sql", "console", "rest"})
PORTS = {
    "bootstrap": 9092,
    "registry": 8081,
    "rest": 8082,
    "connect": 8083,
    "sql": 8088,
    "console": 8080,
    "query": 5433,
}
"""The default ports, as the pages write them, by the names in the `ready` lines."""
NEEDS = re.compile(r"^<!-- test: (.+) -->$", re.MULTILINE)
BLOCK = re.compile(r"^```(\w+)(?: title=\"([\w.-]+)\")?\n(.*?)^```$", re.MULTILINE | re.DOTALL)


class Block(NamedTuple):
    """A fenced block: its language, its title, what is in it."""

    language: str
    title: str
    content: str


def blocks(text: str) -> Iterator[Block]:
    for match in BLOCK.finditer(text):
        yield Block(match[1], match[2] or "", match[3])


def needs(page: Path) -> frozenset[str]:
    """Return the words of the page's ``test`` comment."""
    return frozenset(" ".join(NEEDS.findall(page.read_text(encoding="utf-8"))).split())


def page_id(page: Path) -> str:
    return str(page.relative_to(DOCS).with_suffix(""))


ORDINARY_PAGES = [page for page in PAGES if needs(page) <= {*SERVICES, "ottla"}]
"""The pages that need only `ottla start`."""


def test_a_page_with_a_test_of_its_own_is_named_there() -> None:
    modules = {page: needs(page) - {*SERVICES, "ottla", "nodes"} for page in {*PAGES, *MANUAL}}
    assert any(modules.values())
    for page, paths in modules.items():
        for path in paths:
            assert page.name in (DOCS.parent / path).read_text(encoding="utf-8"), page


def test_each_page_of_the_manual_opens_with_a_tested_example() -> None:
    assert [page_id(page) for page in MANUAL if not opens_with_a_tested_example(page)] == []


def opens_with_a_tested_example(page: Path) -> bool:
    has_own_test = any(word.startswith("tests/") for word in needs(page))
    text = page.read_text(encoding="utf-8")
    for match in re.finditer(r"^```(\w+)( title=)?", text, re.MULTILINE):
        language, title = match.groups()
        if has_own_test or (page in PAGES and (title or language == "bash")):
            return len(BLOCK.sub("", text[: match.start()]).split()) <= WORDS_BEFORE_EXAMPLE_MAX
    return False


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
@pytest.mark.parametrize("page", ORDINARY_PAGES, ids=page_id)
def test_page(page: Path, cluster_kind: str, tmp_path: Path) -> None:
    if "ottla" in needs(page):
        with started(tmp_path, "--services", "all") as (_, addresses):
            execute(page, tmp_path, addresses)
        return
    node = clusters.make_node(cluster_kind, tmp_path / "data")
    with ExitStack() as running:
        node.start()
        running.callback(node.stop)
        addresses = {"bootstrap": node.bootstrap}
        for name in sorted(needs(page)):
            addresses[name] = running.enter_context(serving(name, node.bootstrap, tmp_path)).url
        execute(page, tmp_path, addresses)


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
