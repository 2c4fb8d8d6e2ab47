"""Which consumer groups need a table's rows again. Covers: connect/connectors/debezium/moved_keys."""

from unittest.mock import Mock

from harness.tables import each_row
from ottla.client import ErrorCode, KafkaError, TopicPartition
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.moved_keys import MovedKeysRepair, after_commits
from ottla.connect.connectors.debezium.snapshot_queue import Backfill, MovedKeys, SnapshotQueue

TABLE = TableId("public", "t")
ENDS = {0: 5, 1: 3}
PASSED = {TopicPartition("t", 0): 5, TopicPartition("t", 1): 4}
BEHIND = {TopicPartition("t", 0): 9, TopicPartition("t", 1): 2}
# The groups that have had the rows, the offsets of all, those that need them now, and those to remember.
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
    remaining = None if remembered is None else MovedKeys("t", ENDS, tuple(remembered))
    assert after_commits(MovedKeys("t", ENDS, tuple(repaired)), groups) == (list(due), remaining)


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
    outcomes = {"wait": queue.moved_keys, "status": queue.stale, "backfill": queue.pending and not is_busy}
    assert [name for name, has_happened in outcomes.items() if has_happened] == [expected]
