"""Which consumer groups need a table's rows again. Covers: connect/connectors/debezium/repairs/moved_keys."""

from itertools import count
from unittest.mock import Mock

import pytest

from harness.tables import each_row
from ottla.client import ErrorCode, KafkaError, TopicPartition
from ottla.connect.api.output import TopicExtent
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.repairs.moved_keys import MovedKeysRepair, after_commits, may_have_old_records
from ottla.connect.connectors.debezium.snapshot_queue import Backfill, MovedKeys, SnapshotQueue
from ottla.connect.testing import MemoryTopics

TABLE = TableId("public", "t")
ENDS = {0: 5, 1: 3}
PASSED = {TopicPartition("t", 0): 5, TopicPartition("t", 1): 4}
BEHIND = {TopicPartition("t", 0): 9, TopicPartition("t", 1): 2}
# The groups that have had the rows, the offsets of all, those that need them now, and those to remember,
# or None once only sinks are watched.
CASES = [
    ("", {}, "", ""),
    ("", {"a": {TopicPartition("other", 0): 9}}, "", ""),
    ("", {"a": BEHIND}, "", ""),
    ("", {"a": {TopicPartition("t", 0): 5}}, "", ""),
    ("", {"a": PASSED, "b": PASSED}, "ab", None),
    ("", {"a": PASSED, "b": BEHIND}, "a", "a"),
    ("a", {"a": PASSED, "b": BEHIND}, "", "a"),
    ("a", {"a": PASSED, "b": PASSED}, "b", None),
    ("a", {"a": PASSED}, "", None),
]


@each_row(("repaired", "groups", "due", "remembered"), CASES)
def test_a_group_needs_the_rows_once_after_it_has_passed_the_old_records(
    repaired: str, groups: dict[str, dict[TopicPartition, int]], due: str, remembered: str | None
) -> None:
    remaining = MovedKeys("t", ENDS, tuple(remembered or repaired + due), only_sinks=remembered is None)
    assert after_commits(MovedKeys("t", ENDS, tuple(repaired)), groups) == (list(due), remaining)


def test_a_later_sink_needs_the_rows_each_time_that_it_has_read_the_old_records() -> None:
    moved = MovedKeys("t", ENDS, ("a",), only_sinks=True)
    due = []
    for offsets in (BEHIND, PASSED, PASSED, {}, PASSED, BEHIND, PASSED):
        caught_up, moved = after_commits(moved, {"console": PASSED, "connect-b": offsets})
        due.append(caught_up)
    assert due == [[], ["connect-b"], [], [], ["connect-b"], [], ["connect-b"]]


@each_row(
    ("starts", "ends", "expected"),
    [({0: 5, 1: 2}, {0: 9, 1: 3}, True), ({0: 5, 1: 3}, {0: 9, 1: 3}, False), ({0: 0, 1: 0}, {0: 9, 1: 2}, False)],
)
def test_the_old_records_end_with_retention_or_with_the_topic(
    starts: dict[int, int], ends: dict[int, int], *, expected: bool
) -> None:
    assert may_have_old_records(MovedKeys("t", ENDS), TopicExtent(topic_id="", starts=starts, ends=ends)) == expected


@each_row(
    ("answer", "is_busy", "expected"),
    [
        ({"a": PASSED}, False, "backfill"),
        ({"a": PASSED}, True, "wait"),
        ({"a": BEHIND}, False, "wait"),
        (KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "an outage"), False, "wait"),
        (KafkaError(ErrorCode.GROUP_AUTHORIZATION_FAILED, "no ACL"), False, "status"),
    ],
)
def test_only_a_refusal_leaves_moved_keys_to_the_operator(answer: object, *, is_busy: bool, expected: str) -> None:
    queue = SnapshotQueue(Mock(**{"offsets.return_value": []}), "shop")
    if is_busy:
        queue.begin(TABLE, Backfill())
    repair = MovedKeysRepair(Mock(**{"group_offsets.side_effect": [answer]}), queue)
    repair.watch(TABLE, MovedKeys("t", ENDS))
    repair.step()
    is_waiting = queue.moved_keys == {TABLE: MovedKeys("t", ENDS)}
    outcomes = {"wait": is_waiting, "status": queue.stale, "backfill": queue.pending and not is_busy}
    assert [name for name, has_happened in outcomes.items() if has_happened] == [expected]


@pytest.mark.parametrize("remedy", ["start its consumers", "delete the group"])
def test_the_status_names_a_group_that_is_behind_and_only_that_one_and_the_sinks_are_asked_again(
    monkeypatch: pytest.MonkeyPatch, remedy: str
) -> None:
    clock = Mock(**{"monotonic.side_effect": count(step=60)})
    monkeypatch.setattr("ottla.connect.connectors.debezium.repairs.moved_keys.time", clock)
    queue = SnapshotQueue(Mock(**{"offsets.return_value": []}), "shop")
    memory = MemoryTopics()
    memory.groups.update({"slow": BEHIND, "unrelated": {TopicPartition("other", 0): 1}})
    topics = Mock(wraps=memory)
    repair = MovedKeysRepair(topics, queue)
    repair.watch(TABLE, MovedKeys("t", ENDS))
    for _ in range(3):
        repair.step()
    asked = [call.kwargs or call.args[1:] for call in topics.group_offsets.call_args_list]
    assert asked == [(), *[({"slow"},), {"prefix": "connect-"}] * 2]
    [line] = repair.progress
    assert "public.t" in line
    assert "the group slow" in line
    assert remedy in line
    memory.groups["slow"] = PASSED if remedy == "start its consumers" else {}
    repair.step()
    assert repair.progress == []
    assert bool(queue.pending) == (remedy == "start its consumers")


def test_later_sinks_give_the_source_a_status_only_while_their_groups_are_hidden(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock = Mock(**{"monotonic.side_effect": count(step=60)})
    monkeypatch.setattr("ottla.connect.connectors.debezium.repairs.moved_keys.time", clock)
    queue = SnapshotQueue(Mock(**{"offsets.return_value": []}), "shop")
    topics = Mock(**{"extent.return_value": TopicExtent(topic_id="", starts={}, ends=ENDS)})
    repair = MovedKeysRepair(topics, queue)
    repair.watch(TABLE, MovedKeys("t", ENDS, ("a",), only_sinks=True))
    topics.group_offsets.side_effect = KafkaError(ErrorCode.GROUP_AUTHORIZATION_FAILED, "no ACL")
    repair.step()
    assert "no ACL" in str(repair.progress)
    topics.group_offsets.side_effect = lambda *_, **__: {"connect-abandoned": BEHIND}
    repair.step()
    assert (repair.progress, queue.stale, list(queue.moved_keys)) == ([], {}, [TABLE])
