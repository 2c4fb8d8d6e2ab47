"""A drill as in docs/operate/recover.md: the shop is restored to a moment under traffic, and goes on from there.

The drill has a database of its own, into which the sink writes the reports again. The capture stays paused, because
the shop's database was not rolled back.
"""

import json
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random

from harness.processes import wait_until
from harness.shop.application import Shop, new_shop
from harness.shop.cluster import KEY_STORES
from harness.shop.health import PATIENCE_SECONDS
from harness.shop.journal import Journal, now_ms
from harness.shop.oracle import expected_results
from harness.shop.results import read_avro, read_change_events, read_receipts, wait_for_results
from harness.shop.workload import Workload

TRAFFIC_SECONDS = 10.0


@dataclass(frozen=True, kw_only=True)
class Moment:
    ms: int
    is_query_changed: bool
    receipts_before: dict[int, str]
    receipts_after: dict[int, str]
    """The outbox, read just before and just after the moment."""


def take_moment(shop: Shop, journal: Journal) -> Moment:
    before = read_receipts(shop)
    ms = now_ms()
    after = read_receipts(shop)
    return Moment(ms=ms, is_query_changed=journal.is_query_changed, receipts_before=before, receipts_after=after)


def wait_for_backup(shop: Shop, moment: Moment) -> None:
    def has_later_point() -> bool:
        shop.check_alive()
        listed = shop.cluster.admin.attempt("backup", "list", shop.backup_location, "-o", "json")
        return listed.returncode == 0 and any(point["moment_ms"] > moment.ms for point in json.loads(listed.stdout))

    wait_until(has_later_point, seconds=PATIENCE_SECONDS, what="a restore point after the moment", pause=5)


def run_drill(
    source: Shop, journal: Journal, moment: Moment, postgres: Path, random: Random, *, say: Callable[[str], None]
) -> None:
    home = source.home / "drill"
    home.mkdir()
    for name in KEY_STORES:
        shutil.copy(source.home / name, home)
    with new_shop(home, postgres, voters=1, service_nodes=(1,)) as shop:
        admin = shop.cluster.admin
        report = admin.json(
            "backup", "restore", source.backup_location, "--data", shop.cluster.data(1), "--at", moment.ms
        )
        say(f"restored, with the deviations {report['deviations']}")
        shop.cluster.start()
        restored = _restored_journal(shop, journal, moment)
        say(f"it has {len(restored.changes)} changes and {len(restored.clicks)} clicks")

        # The workers do not repeat the jobs that they had done, so the receipts of those are the old ones.
        shop.outbox.mkdir()
        paid = expected_results(restored).receipts.keys()
        assert moment.receipts_before.keys() <= paid, "orders that had a receipt are not restored"
        for number in paid & moment.receipts_after.keys():
            (shop.outbox / f"{number}.txt").write_text(moment.receipts_after[number])
        for worker in shop.workers:
            worker.start()
        admin.run("connect", "offsets", "shop-reports", "--reset", "--yes")
        admin.run("connect", "resume", "shop-reports")
        wait_for_results(shop, restored)

        say("its results are equal; it gets further clicks, repeats of old ones, and purchases")
        with Workload(shop, restored, random).running(changes_database=False):
            time.sleep(TRAFFIC_SECONDS)
        wait_for_results(shop, restored)
        shop.health.wait_until_clean()


def _restored_journal(shop: Shop, journal: Journal, moment: Moment) -> Journal:
    """Return the part of the journal before the moment. Of writes that were under way, the topics tell the outcome."""
    changes = journal.changes[: sum(not event.is_snapshot for event in read_change_events(shop))]
    assert all(change.is_possible_at(moment.ms) for change in changes), "later changes are restored"

    ids = {click["id"] for click in read_avro(shop, "shop.clicks")}
    assert ids >= {click.id for click in journal.clicks if click.is_certain_at(moment.ms)}, "clicks are missing"
    assert ids <= {click.id for click in journal.clicks if click.is_possible_at(moment.ms)}, "later clicks are restored"

    purchases = [
        purchase if purchase.is_certain_at(moment.ms) else replace(purchase, acknowledged_ms=None)
        for purchase in journal.purchases
        if purchase.is_possible_at(moment.ms)
    ]
    return Journal(
        catalog=journal.catalog,
        changes=changes,
        clicks=[click for click in journal.clicks if click.id in ids],
        purchases=purchases,
        is_query_changed=moment.is_query_changed,
    )
