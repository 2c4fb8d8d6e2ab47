"""A streams application with its state directory, in the middle of its work."""

from __future__ import annotations

import shutil

from ottla.client.sync import Admin
from release_fixture.release import PROGRAMS, Release, wait_until
from release_fixture.shop import BLOCKER, INPUTS, Shop
from release_fixture.topics import read

PROGRAM = PROGRAMS / "shop_app.py"
LONG_COMMIT_INTERVAL_MS = 400_000


def write(release: Release) -> None:
    """Run the application. If it is killed, that happens within a transaction of its own."""
    shutil.copy(PROGRAM, release.directory)
    with release.started():
        shop = Shop(release)
        with release.process(PROGRAM.name, release.bootstrap):
            shop.fill_state({"shop": INPUTS})
            shop.fill_repartition_topics()
        if release.is_killed:
            _kill_within_transaction(release, shop)
        else:
            shop.send_last_input()
            shop.abort_blocker()


def _kill_within_transaction(release: Release, shop: Shop) -> None:
    def written() -> int:
        return len(read(release.bootstrap, "shop-by-name-repartition", isolation="read_uncommitted"))

    before = written()
    with release.process(PROGRAM.name, release.bootstrap, str(LONG_COMMIT_INTERVAL_MS)):
        shop.send_last_input()
        wait_until(lambda: written() > before, "uncommitted records")
        with Admin(release.bootstrap) as admin:
            ongoing = {listing.transactional_id for listing in admin.list_transactions(states=["Ongoing"])}
        if not ongoing > {BLOCKER}:
            raise RuntimeError(f"the application has no open transaction: {ongoing}")
        release.kill_if_due()
