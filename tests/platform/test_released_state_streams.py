"""Today's library continues a streams application that a release has left with open windows and unread records.

`tools/release_fixture/shop.py` describes the input, and `programs/shop_app.py` beside it is the application.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterator

import pytest

from harness import released_shop as model
from harness.processes import end, spawn
from harness.released_shop import Finished, Window, assert_eventually, latest
from harness.started import started
from release_fixture.archives import unpack
from release_fixture.shop import MINUTE

SIZES = {"tumbling": 30 * MINUTE, "hopping": 30 * MINUTE, "sliding": 10 * MINUTE, "calendar": 60 * MINUTE}
WINDOWS = [*SIZES, "session"]


@pytest.fixture(scope="module", params=model.recoveries("streams"))
def shop(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Finished]:
    archive, source = request.param
    directory = tmp_path_factory.mktemp("release")
    # After a reboot, the library discards a state directory that was not closed.
    unpack(archive, directory, rebooted=source == "changelogs")
    with started(directory, "--config", "server.properties", lines=1, cwd=directory) as (_, addresses):
        bootstrap = addresses["bootstrap"]
        if source == "directory":
            model.empty_changelogs(bootstrap)
        log = directory / "shop.log"
        process = spawn([sys.executable, "shop_app.py", bootstrap], stderr=log, cwd=directory)
        try:
            yield model.finish(directory, bootstrap)
        finally:
            assert end(process) == 0, log.read_text()


def sums_in(shop: Finished, kind: str, emit: str) -> list[tuple[Window, int | None]]:
    records = shop.records(f"{kind}-{emit}", int.from_bytes)
    if kind == "session":
        return [(model.session_window(key), total) for key, total in records]
    return [(model.time_window(key, SIZES[kind]), total) for key, total in records]


def expected_sums(shop: Finished, kind: str) -> dict[Window, int]:
    if kind == "session":
        return model.session_sums(shop.events, 10 * MINUTE)
    if kind == "sliding":
        return model.sliding_sums(shop.events, SIZES[kind])
    return model.hopping_sums(shop.events, SIZES[kind], 10 * MINUTE if kind == "hopping" else SIZES[kind])


def test_open_windows_continue_and_closed_ones_stay_closed(shop: Finished) -> None:
    expected = {kind: expected_sums(shop, kind) for kind in WINDOWS}
    assert_eventually(lambda: {kind: latest(sums_in(shop, kind, "changes")) for kind in WINDOWS}, expected)


def test_each_window_has_one_final_result(shop: Finished) -> None:
    expected = {kind: sorted(expected_sums(shop, kind).items()) for kind in WINDOWS}
    assert_eventually(lambda: {kind: sorted(sums_in(shop, kind, "final")) for kind in WINDOWS}, expected)


@pytest.mark.parametrize("topic", ["paid", "settled"])
def test_buffered_records_find_new_partners_or_are_emitted_as_unmatched(shop: Finished, topic: str) -> None:
    def pairs() -> list[tuple[str, str, str]]:
        return sorted((key.decode(), row["item"] or "", row["receipt"] or "") for key, row in shop.records(topic))

    assert_eventually(pairs, model.pairs(shop.events, outer=topic == "settled"))


def test_each_click_meets_the_stored_versioned_table_once(shop: Finished) -> None:
    def located() -> list[tuple[str, int, str]]:
        return sorted((key.decode(), row["amount"], row["city"] or "") for key, row in shop.records("located"))

    assert_eventually(located, model.located(shop.events))


def test_a_foreign_key_join_keeps_its_subscriptions(shop: Finished) -> None:
    def titles() -> dict[str, str]:
        return latest((key.decode(), title) for key, title in shop.records("titled", bytes.decode))

    assert_eventually(titles, model.titles(shop.events))


def test_each_timer_fires_once_with_its_stored_value(shop: Finished) -> None:
    clicks = [event for event in model.late_clicks_too(shop.events) if event.topic == "clicks"]
    expected = sorted((click.key.encode(), click.value["amount"]) for click in clicks)
    assert_eventually(lambda: sorted(shop.records("reminded", int.from_bytes)), expected)


def test_suppressed_totals_are_released_once(shop: Finished) -> None:
    totals: Counter[bytes] = Counter()
    for user, _, amount in model.clicks_of(model.late_clicks_too(shop.events)):
        totals[user.encode()] += amount
    assert_eventually(lambda: sorted(shop.records("held-totals", int.from_bytes)), sorted(totals.items()))


def test_rows_with_a_ttl_are_counted_on_and_then_expire(shop: Finished) -> None:
    counts = Counter(user.encode() for user, _, _ in model.clicks_of(model.late_clicks_too(shop.events)))
    assert_eventually(lambda: dict(shop.records("active-users", int.from_bytes)), dict.fromkeys(counts))
    assert {user: count for user, count in shop.records("active-users", int.from_bytes) if count is not None} == counts
