"""One platform and one browser for all modules of this folder. Every test has its own tab and its own names.

The scope is the package, not the session: Playwright keeps an event loop running in this thread, which would make
`asyncio.run` fail in later tests.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from harness import names
from harness.started import started
from ottla.client.sync import Admin, Producer

# Tests write old timestamps, whose records a retention check would delete in the middle of a test.
NO_RETENTION_CHECK = ("-clog.retention.check.interval.ms=86400000",)


@pytest.fixture(scope="package")
def platform(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """The addresses of an `ottla start` with all services: bootstrap, registry, connect, sql and console."""
    with started(tmp_path_factory.mktemp("platform"), "--services", "all", *NO_RETENTION_CHECK) as (_, addresses):
        yield addresses


@pytest.fixture(scope="package")
def browser() -> Iterator[Any]:
    """Chromium. A test that needs another platform opens it with `harness.browser.console_tab(browser, url)`."""
    from harness.browser import chromium  # It skips the test without Playwright.

    with chromium() as launched:
        yield launched


@pytest.fixture
def tab(browser: Any, platform: dict[str, str]) -> Iterator[Any]:
    """A `harness.browser.ConsolePage` for the platform's console."""
    from harness.browser import console_tab

    with console_tab(browser, platform["console"], viewport={"width": 1280, "height": 800}) as opened:
        yield opened


@pytest.fixture(scope="package")
def admin(platform: dict[str, str]) -> Iterator[Admin]:
    with Admin(platform["bootstrap"]) as client:
        yield client


@pytest.fixture(scope="package")
def producer(platform: dict[str, str]) -> Iterator[Producer]:
    with Producer(platform["bootstrap"]) as client:
        yield client


@pytest.fixture
def topic(admin: Admin) -> str:
    """A new topic with one partition."""
    return admin.create_topic(names.unique("shown"), partitions=1).name
