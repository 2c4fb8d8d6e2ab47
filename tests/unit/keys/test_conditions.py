"""The rules that need no log. `broker/handlers/test_key_index.py` has the others."""

from hypothesis import given
from hypothesis import strategies as st

from ottla.client._producer.partitioner import partition_for_key
from ottla.keys.conditional_batch import Condition
from ottla.keys.conditions import find_conflicts, find_misplaced
from ottla.wire.conditions import NO_RECORD, Conflict, parse_conflict


def condition(key: bytes, expected: int, *, index: int = 0, previous_index: int | None = None) -> Condition:
    return Condition(
        index=index, key=key, expected=expected, previous_index=previous_index, timestamp=0, value=b"", other_headers=()
    )


@given(key=st.binary(max_size=12), count=st.integers(1, 12))
def test_only_the_partition_that_the_producer_chooses_accepts_a_condition(key: bytes, count: int) -> None:
    accepting = [number for number in range(count) if not find_misplaced([condition(key, NO_RECORD)], number, count)]
    assert accepting == [partition_for_key(key, count)]


def test_two_records_of_a_batch_cannot_both_create_a_key() -> None:
    conditions = [condition(b"seat", NO_RECORD, index=1), condition(b"seat", NO_RECORD, index=3, previous_index=1)]
    ((index, message),) = find_conflicts(conditions, {b"seat": None}, producer_id=-1, base_offset=40)
    assert index == 3
    assert parse_conflict(message) == Conflict(expected=NO_RECORD, actual=41)
