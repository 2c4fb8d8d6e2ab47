"""Times of records on their way between the log and a machine."""

import pytest

from ottla.broker.coordinators.record_times import move_record
from ottla.groups.consumer.records import (
    AssignmentEpoch,
    ConsumerGroupRegularExpression,
    ConsumerGroupTargetAssignmentMetadata,
    ResolvedRegex,
)
from ottla.groups.records import (
    ClassicGroupRecord,
    CommittedOffset,
    OffsetKey,
    OffsetRecord,
    StoredGroup,
    TransactionMarker,
)
from ottla.transactions.records import TransactionRecord
from ottla.transactions.transaction import Transaction, TransactionState


def offset(committed_ms: int, expires_ms: int = -1) -> OffsetRecord:
    return OffsetRecord(OffsetKey("g", "t", 0), CommittedOffset(5, 1, "", committed_ms, expires_ms))


def classic(state_ms: int) -> ClassicGroupRecord:
    stored = StoredGroup(protocol_type="", generation=1, protocol=None, leader=None, state_timestamp=state_ms)
    return ClassicGroupRecord("g", stored)


def target(at_ms: int) -> ConsumerGroupTargetAssignmentMetadata:
    return ConsumerGroupTargetAssignmentMetadata("g", AssignmentEpoch(epoch=1, timestamp_ms=at_ms))


def regex(at_ms: int) -> ConsumerGroupRegularExpression:
    return ConsumerGroupRegularExpression("g", "a.*", ResolvedRegex(timestamp_ms=at_ms))


def transaction(updated_ms: int, started_ms: int) -> TransactionRecord:
    known = Transaction(
        transactional_id="x",
        producer_id=1,
        producer_epoch=0,
        timeout_ms=60_000,
        state=TransactionState.ONGOING,
        updated_ms=updated_ms,
        started_ms=started_ms,
    )
    return TransactionRecord("x", known)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (offset(1000), offset(500)),
        (offset(1000, 9000), offset(500, 8500)),
        (offset(3000, 9000), offset(2000, 8500)),
        (classic(1000), classic(500)),
        (classic(-1), classic(-1)),
        (target(3000), target(2000)),
        (target(0), target(0)),
        (regex(1000), regex(500)),
        (transaction(1000, -1), transaction(500, -1)),
        (transaction(3000, 1000), transaction(2000, 500)),
        (OffsetRecord(OffsetKey("g", "t", 0), None), OffsetRecord(OffsetKey("g", "t", 0), None)),
        (TransactionMarker(1, committed=True), TransactionMarker(1, committed=True)),
    ],
)
def test_every_time_moves_and_none_lies_ahead_but_an_expiry(before: object, after: object) -> None:
    assert move_record(before, -500, 2000) == after


def test_a_record_without_a_change_is_the_same_one() -> None:
    record = offset(1000, 9000)
    assert move_record(record, 0, 2000) is record
