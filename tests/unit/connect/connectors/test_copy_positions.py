"""Whether a copy is from another log. Covers: connect/connectors/changes/rebuilding/positions."""

from unittest.mock import Mock

import pytest

from ottla.connect.connectors.changes.rebuilding.positions import Position, is_from_another_log


@pytest.mark.parametrize(
    ("ends", "expected"),
    [({0: 5, 1: 9}, False), ({0: 5, 1: None}, False), ({0: 4, 1: None}, True), ({0: 5}, True), ({}, False)],
    ids=["equal", "offline partition", "shorter partition", "missing partition", "deleted topic"],
)
def test_a_users_copy_is_judged_by_all_partitions_but_offline_ones(ends: dict[int, int | None], expected: bool) -> None:
    topics = Mock(topic_id=lambda _: "id", online_ends=lambda _: ends)
    positions = [Position("t", "id", 0, 5), Position("t", "id", 1, 9)]
    assert is_from_another_log(positions, topics, is_rebuildable=False) is expected
