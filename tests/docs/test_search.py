"""The search box of the built site finds the right page for ordinary questions. Covers: tools/site_search."""

from __future__ import annotations

import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from docs.test_pages import DOCS

QUESTIONS = {
    "reset consumer offset": "clients/replay clients/consume",
    "dead letter": "clients/dead-letters clients/work-queues streams/errors connect/converters",
    "postgres cdc": "connect/postgres",
    "tumbling window": "streams/windows sql/windows",
    "add a user": "security/sasl",
    "pytest fixture": "testing/pytest",
    "how to install": "start/install",
    "what is a partition": "start/concepts",
    "send a message": "clients/python",
    "avro": "clients/schemas",
    "transactions": "clients/exactly-once",
    "write to s3": "connect/object-stores",
    "join two streams": "streams/joins sql/joins",
    "pandas dataframe": "analytics",
    "docker compose": "operate/containers",
    "helm chart": "operate/kubernetes",
    "restore a backup": "operate/backup operate/recover",
    "enable ssl": "security/tls",
    "consumer lag": "operate/monitoring clients/consume",
    "add a broker": "operate/maintain-a-cluster operate/grow-a-cluster",
    "upgrading": "upgrading",
    "run several brokers": "operate/run-a-cluster",
    "mysql binlog": "connect/mysql",
    "how do I mock kafka in unit tests": "testing/pytest",
    "rate limiting": "operate/quotas",
    "export to parquet": "analytics/command connect/object-stores",
    "give permission to read a topic": "security/acls",
    "late events": "streams/event-time sql/event-time",
    "schema compatibility": "clients/registry",
    "custom sql function": "sql/user-defined-functions",
}
"""Each question, and the pages that answer it."""
RANK_MAX = 3


@pytest.mark.soak
def test_the_right_page_is_among_the_first_results(tmp_path: Path) -> None:
    pytest.importorskip("material", reason="the docs extra is not installed")
    from harness.browser import chromium  # It skips the test without Playwright.

    subprocess.run([sys.executable, "-m", "mkdocs", "build", "-q", "-d", tmp_path], cwd=DOCS.parent, check=True)
    with serving(tmp_path) as url, chromium() as browser, browser.new_page() as tab:
        found = {question: search(tab, url, question)[:RANK_MAX] for question in QUESTIONS}
    missed = {question: pages for question, pages in found.items() if not set(pages) & set(QUESTIONS[question].split())}
    assert missed == {}


@contextmanager
def serving(site: Path) -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=site)) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()


def search(tab: Any, url: str, question: str) -> list[str]:
    """Return the pages that the search box lists, the best first."""
    if not tab.url.startswith(url):
        tab.goto(url)
    box = tab.get_by_role("textbox", name="Search")
    links = tab.locator(".md-search-result__item > a:first-child")
    box.fill("")
    box.press("End")
    tab.get_by_text("Type to start searching").wait_for(timeout=60_000)
    box.fill(question)
    box.press("End")  # The box reacts to keys.
    tab.get_by_text("matching document").wait_for(timeout=60_000)
    return [urlsplit(link).path.strip("/") for link in links.evaluate_all("links => links.map(link => link.href)")]
