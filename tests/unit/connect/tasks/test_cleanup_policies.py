"""The cleanup policy of a change topic follows its table's key."""

import pytest

from ottla.connect.tasks.cleanup_policies import decide_change, for_keyless_table, with_compaction

DAY_MS = 86_400_000


@pytest.mark.parametrize(
    ("broker", "history_ms"),
    [
        ({}, 7 * DAY_MS),
        ({"log.retention.hours": "2160"}, 90 * DAY_MS),
        ({"log.retention.hours": "168", "log.retention.minutes": "1440"}, DAY_MS),
        ({"log.retention.hours": "168", "log.retention.ms": "5000"}, 5000),
    ],
)
def test_compaction_spares_what_retention_would_keep(broker: dict[str, str], history_ms: int) -> None:
    assert with_compaction({"segment.ms": "9"}, broker) == {
        "cleanup.policy": "compact",
        "min.compaction.lag.ms": str(history_ms),
        "delete.retention.ms": str(history_ms),
        "segment.ms": "9",
    }


@pytest.mark.parametrize("given", [{"cleanup.policy": "delete"}, {"retention.ms": "60000"}, {"retention.bytes": "9"}])
def test_a_chosen_limit_is_kept(given: dict[str, str]) -> None:
    assert with_compaction(given, {}) == given


def test_brokers_that_keep_everything_need_no_compaction() -> None:
    assert with_compaction({}, {"log.retention.ms": "-1"}) == {}


@pytest.mark.parametrize("later", [{}, {"delete.retention.ms": "3153600000000"}])
def test_compaction_is_suspended_while_a_table_has_no_key(later: dict[str, str]) -> None:
    settings = {"retention.ms": str(DAY_MS)} | with_compaction({}, {}) | later
    assert decide_change(settings, "rows") == {}
    settings |= decide_change(settings, "missing")
    assert (settings["cleanup.policy"], settings["retention.ms"]) == ("delete", "-1")
    assert decide_change(settings, "missing") == {}
    assert decide_change(settings, "rows") == {"cleanup.policy": "compact"}


def test_a_topic_that_was_never_compacted_is_left_alone() -> None:
    settings = {
        "cleanup.policy": "delete",
        "retention.ms": "-1",
        "min.compaction.lag.ms": "9",
        "delete.retention.ms": "86400000",
    }
    assert decide_change(settings, "rows") == decide_change(settings, "missing") == {}


def test_the_topic_of_a_keyless_table_is_compacted_once_it_has_keys() -> None:
    settings = for_keyless_table({}, {})
    assert (settings["cleanup.policy"], settings.get("retention.ms")) == ("delete", None)
    assert decide_change(settings, "rows") == {"cleanup.policy": "compact"}
    assert for_keyless_table({"cleanup.policy": "compact"}, {})["retention.ms"] == "-1"
    assert for_keyless_table({"cleanup.policy": "compact,delete"}, {}) == {"cleanup.policy": "delete"}
