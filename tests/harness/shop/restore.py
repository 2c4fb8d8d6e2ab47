"""A drill as in docs/operate/recover.md: the shop is restored to a moment under traffic, and goes on from there.

The database has outlived the old cluster. First the capture stays paused, so that the results are those of the moment.
Then it finds the gap in the database's log, and reads the tables again.
"""

import json
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from random import Random

from harness.processes import wait_until
from harness.shop.application import Shop, new_shop
from harness.shop.cluster import KEY_STORES
from harness.shop.health import PATIENCE_SECONDS
from harness.shop.journal import Change, Journal, now_ms
from harness.shop.oracle import expected_results
from harness.shop.results import check_final_results, read_avro, read_change_events, read_receipts, wait_for_results
from harness.shop.workload import Workload

TRAFFIC_SECONDS = 10.0
SNAPSHOT_SECONDS = 900.0
"""The paid orders of the whole run become jobs again."""
GAP = r"connector shop-capture has failed: .*reset the offsets"
LATER_ROWS = r"shop-reports.*table interest may differ from its source"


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


def run_drill(source: Shop, journal: Journal, moment: Moment, random: Random, *, say: Callable[[str], None]) -> None:
    """`source` no longer runs."""
    home = source.home / "drill"
    home.mkdir()
    for name in KEY_STORES:
        shutil.copy(source.home / name, home)
    with new_shop(home, source.database, voters=1, service_nodes=(1,)) as shop:
        admin = shop.cluster.admin
        report = admin.json(
            "backup", "restore", source.backup_location, "--data", shop.cluster.data(1), "--at", moment.ms
        )
        # No deviation excuses a result. A query that falls back to an earlier point has to catch up.
        deviations = {deviation["cause"]: len(deviation["topics"]) for deviation in report["deviations"]}
        say(f"restored; the topics that deviate, by cause: {deviations}")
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
        _refill_reports(shop, say)
        wait_for_results(shop, restored)

        say("its results are those of the moment; the capture resumes")
        admin.run("connect", "resume", "shop-capture")
        if len(restored.changes) < len(journal.changes):
            say(f"  health: {shop.health.wait_until_named(GAP)}")
        admin.run("connect", "offsets", "shop-capture", "--reset", "--yes")
        restored.changes += _snapshot(journal, restored)
        wait_for_results(shop, restored, SNAPSHOT_SECONDS)

        say("its results are those of the database; it gets further traffic")
        with Workload(shop, restored, random).running():
            time.sleep(TRAFFIC_SECONDS)
        check_final_results(shop, restored)


def _refill_reports(shop: Shop, say: Callable[[str], None]) -> None:
    """Their database is ahead of the moment. Do what health advises."""
    admin = shop.cluster.admin
    admin.run("connect", "resume", "shop-reports")
    say(f"  health: {shop.health.wait_until_named(LATER_ROWS)}")
    admin.run("connect", "stop", "shop-reports")
    shop.database.value("DROP TABLE IF EXISTS revenue, revenue_by_size, interest", "reports")
    admin.run("connect", "offsets", "shop-reports", "--reset", "--yes")
    admin.run("connect", "resume", "shop-reports")


def _snapshot(journal: Journal, restored: Journal) -> list[Change]:
    """Return the rows that the database has now, and a deletion for each other row that was restored."""
    rows = {(change.table, change.key): change for change in journal.changes}
    known = {(change.table, change.key): change.row for change in restored.changes}
    return [
        replace(change, is_snapshot=change.row is not None)
        for key, change in rows.items()
        if change.row is not None or known.get(key) is not None
    ]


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
