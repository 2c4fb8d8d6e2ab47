"""The console in headless Chromium. `OTTLA_CHROMIUM` selects the browser."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

playwright = pytest.importorskip("playwright.sync_api")
expect = playwright.expect

PROGRAMS = ("chromium-headless-shell", "chromium", "google-chrome")
"""The whole browser also renders its own interface for each tab."""
CHROMIUM = os.environ.get("OTTLA_CHROMIUM") or next(filter(None, map(shutil.which, PROGRAMS)), None)
WAIT_MS = 60_000


class ConsolePage:
    """A browser tab with the console. `page` is Playwright's."""

    def __init__(self, page: Any, url: str) -> None:
        self.page = page
        self.url = url
        self.dialog = page.get_by_role("dialog")

    def open(self, fragment: str) -> None:
        self.page.goto(f"{self.url}/#/{fragment}")
        # A change of the fragment is handled in a later task. Until then the previous page is shown.
        self.page.evaluate("new Promise(resolve => requestAnimationFrame(() => setTimeout(resolve)))")

    def click(self, name: str) -> None:
        """Press a button of the open dialog, or else of the page."""
        scope = self.dialog if self.dialog.count() else self.page
        scope.get_by_role("button", name=name, exact=True).first.click()

    def act(self, action: str, within: Any = None) -> None:
        """Press the button of the action with this `id`. A unit test requires such a call for every action."""
        (within or self.page).locator(f'[data-action="{action}"]').first.click()

    def fill(self, **fields: str) -> None:
        """Set the inputs with these names."""
        for name, value in fields.items():
            field = self.page.locator(f'[name="{name}"]')
            is_select = field.evaluate("field => field.tagName") == "SELECT"
            field.select_option(value) if is_select else field.fill(value)

    def confirm(self, name: str) -> None:
        """Submit the dialog, and wait until the change has been made."""
        self.click(name)
        self.dialog.locator("[role=alert]").or_(self.page.locator("body:not(:has(dialog))")).wait_for()
        assert self.dialog.all_inner_texts() == []

    def row(self, text: str) -> Any:
        return self.page.locator("main tbody tr", has_text=text).first

    def shows(self, text: str) -> None:
        expect(self.page.locator("main")).to_contain_text(text)


@contextmanager
def chromium() -> Iterator[Any]:
    """Launch the browser. A thread can have only one at a time."""
    if CHROMIUM is None:
        pytest.skip("no Chromium on PATH or in OTTLA_CHROMIUM")
    expect.set_options(timeout=WAIT_MS)
    with playwright.sync_playwright() as driver:
        browser = driver.chromium.launch(executable_path=CHROMIUM)
        yield browser
        browser.close()


@contextmanager
def console_tab(browser: Any, url: str, **options: Any) -> Iterator[ConsolePage]:
    """Open a console. A script error, an `alert`, a violation of the CSP or a request to another origin fails.

    ``options`` are those of Playwright's ``new_page``.
    """
    # Without a GPU, animations keep a core busy.
    with browser.new_page(reduced_motion="reduce", **options) as page:
        page.set_default_timeout(WAIT_MS)
        failures: list[str] = []
        page.on("pageerror", lambda error: failures.append(str(error)))
        page.on("dialog", lambda dialog: failures.append(dialog.message))
        page.on("console", lambda line: "Content Security Policy" in line.text and failures.append(line.text))
        page.on("request", lambda request: request.url.startswith(url) or failures.append(request.url))
        yield ConsolePage(page, url)
    assert not failures, failures


@contextmanager
def console_page(url: str, **options: Any) -> Iterator[ConsolePage]:
    """Open a console in a browser of its own."""
    with chromium() as browser, console_tab(browser, url, **options) as tab:
        yield tab
