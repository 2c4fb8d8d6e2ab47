"""Today's server continues persistent queries that a release has left with open windows and unread records.

`tools/release_fixture/shop.py` describes the input, and `sql.py` beside it has the queries.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from harness import released_shop as model
from harness.released_shop import Finished, Window, assert_eventually, latest
from harness.started import started
from release_fixture.archives import unpack
from release_fixture.shop import MINUTE


@pytest.fixture(scope="module", params=model.recoveries("sql"))
def shop(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Finished]:
    archive, source = request.param
    directory = tmp_path_factory.mktemp("release")
    # After a reboot, the server discards a state directory that was not closed.
    unpack(archive, directory, rebooted=source == "changelogs")
    options = ("--config", "server.properties")
    if source == "directory":
        with started(directory, *options, lines=1, cwd=directory) as (_, addresses):
            model.empty_changelogs(addresses["bootstrap"])
    with started(directory, *options, "--services", "sql", lines=2, cwd=directory) as (_, addresses):
        yield model.finish(directory, addresses["bootstrap"])


def window_sums(shop: Finished, table: str) -> list[tuple[Window, int]]:
    return [(model.time_window(key, 30 * MINUTE), row["AMOUNT"]) for key, row in shop.records(table)]


def session_sums(shop: Finished, table: str) -> list[tuple[Window, int | None]]:
    return [(model.session_window(key), row and row["AMOUNT"]) for key, row in shop.records(table)]


def test_open_tumbling_windows_continue_and_closed_ones_stay_closed(shop: Finished) -> None:
    expected = model.hopping_sums(shop.events, 30 * MINUTE, 30 * MINUTE)
    assert_eventually(lambda: latest(window_sums(shop, "TUMBLING_CHANGES")), expected)


def test_open_sessions_are_extended_and_merged(shop: Finished) -> None:
    expected = model.session_sums(shop.events, 10 * MINUTE)
    assert_eventually(lambda: latest(session_sums(shop, "SESSION_CHANGES")), expected)


def test_each_hopping_window_has_one_final_result(shop: Finished) -> None:
    expected = model.hopping_sums(shop.events, 30 * MINUTE, 10 * MINUTE)
    assert_eventually(lambda: sorted(window_sums(shop, "HOPPING_FINAL")), sorted(expected.items()))


def test_each_session_has_one_final_result(shop: Finished) -> None:
    expected = model.session_sums(shop.events, 10 * MINUTE)
    assert_eventually(lambda: sorted(session_sums(shop, "SESSION_FINAL")), sorted(expected.items()))


@pytest.mark.parametrize("stream", ["PAID", "SETTLED"])
def test_buffered_records_find_new_partners_or_are_emitted_as_unmatched(shop: Finished, stream: str) -> None:
    def pairs() -> list[tuple[str, str, str]]:
        return sorted((key.decode(), row["ITEM"] or "", row["RECEIPT"] or "") for key, row in shop.records(stream))

    assert_eventually(pairs, model.pairs(shop.events, outer=stream == "SETTLED"))


def test_each_click_meets_the_stored_table_once(shop: Finished) -> None:
    def located() -> list[tuple[str, int, str]]:
        return sorted((key.decode(), row["AMOUNT"], row["CITY"] or "") for key, row in shop.records("LOCATED"))

    assert_eventually(located, model.located(shop.events))


def test_a_foreign_key_join_keeps_its_subscriptions(shop: Finished) -> None:
    def titles() -> dict[str, str]:
        return latest((key.decode(), row and row["TITLE"]) for key, row in shop.records("TITLED"))

    assert_eventually(titles, model.titles(shop.events))
