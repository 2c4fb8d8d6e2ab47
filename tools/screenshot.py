"""Make the documentation's screenshots: pages of the console while `ottla demo` runs.

`python tools/screenshot.py` writes them to `docs/images`. It needs Playwright (`.[interop]`), and Chromium on PATH
or in OTTLA_CHROMIUM.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from playwright.sync_api import Page, sync_playwright

IMAGES = Path(__file__).resolve().parent.parent / "docs" / "images"
QUERY = """SELECT product, sum(quantity * price_cents) / 100 AS revenue
FROM "orders" GROUP BY product ORDER BY revenue DESC;"""
SETTLE_MS = 3000
"""A page has its data and one more sample after this time."""


class Screenshot(NamedTuple):
    fragment: str
    """The part of the URL after `#/`."""
    width: int
    height: int
    click: str | None = None
    """The selector of an element to click first."""


SCREENSHOTS = {
    "console": Screenshot("overview", 1360, 740),
    "console-records": Screenshot("topics/orders", 1280, 740, click="main tbody tr"),
    "console-lineage": Screenshot("lineage", 1360, 200),
    "console-sql": Screenshot(f"sql?view=bar&sql={quote(QUERY)}", 1280, 820, click='[data-action="sql.run"]'),
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=SCREENSHOTS, help="make only this one; repeatable")
    parser.add_argument("--seconds", type=float, default=60, help="how long the charts fill")
    parser.add_argument("--output", type=Path, default=IMAGES, help="the directory for the images")
    options = parser.parse_args()
    command = [sys.executable, "-m", "ottla", "demo", "--port", "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as demo:
        try:
            capture_all(console_url(demo), options.only or list(SCREENSHOTS), options.seconds, options.output)
        finally:
            demo.terminate()
    return 0


def console_url(demo: subprocess.Popen[str]) -> str:
    """Wait until results flow through the demo, and return the address of its console."""
    addresses = {}
    for line in demo.stdout or ():
        name, _, address = line.strip().removeprefix("ready ").partition("=")
        addresses[name] = address
        if name == "database":
            return addresses["console"]
    raise SystemExit("`ottla demo` ended before it was ready")


def capture_all(url: str, names: list[str], seconds: float, directory: Path) -> None:
    with sync_playwright() as driver:
        browser = driver.chromium.launch(executable_path=os.environ.get("OTTLA_CHROMIUM") or shutil.which("chromium"))
        page = browser.new_page()
        page.goto(url)  # The console takes more samples while a page is open.
        page.wait_for_timeout(seconds * 1000)
        for name in names:
            capture(page, url, SCREENSHOTS[name], directory / f"{name}.png")
        browser.close()


def capture(page: Page, url: str, screenshot: Screenshot, output: Path) -> None:
    page.set_viewport_size({"width": screenshot.width, "height": screenshot.height})
    page.goto(f"{url}/#/{screenshot.fragment}")
    page.wait_for_timeout(SETTLE_MS)
    if screenshot.click:
        page.locator(screenshot.click).first.click()
        page.wait_for_timeout(SETTLE_MS)
        page.locator('[data-action="sql.stop"]').wait_for(state="detached")
    page.screenshot(path=output)


if __name__ == "__main__":
    sys.exit(main())
