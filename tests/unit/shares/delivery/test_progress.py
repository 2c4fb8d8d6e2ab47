"""What counts as the progress of a share partition."""

import pytest

from ottla.shares.delivery.acknowledgements import AcknowledgeType
from ottla.shares.delivery.progress import ProgressClock, may_be_long_job


def waiting_clock() -> ProgressClock:
    clock = ProgressClock()
    clock.record_fetch("m")
    assert clock.observe(0, has_backlog=False) is None
    assert clock.observe(1000, has_backlog=True) == 0
    return clock


@pytest.mark.parametrize(
    ("kind", "waited_ms"),
    [
        (AcknowledgeType.ACCEPT, 0),
        (AcknowledgeType.RELEASE, 4000),
        (AcknowledgeType.RENEW, 4000),
        (AcknowledgeType.GAP, 4000),
    ],
)
def test_only_a_completed_record_is_progress(kind: AcknowledgeType, waited_ms: int) -> None:
    clock = waiting_clock()
    clock.record_acknowledgement({kind}, 5000)
    assert clock.observe(5000, has_backlog=True) == waited_ms
    assert clock.completed_ms == (None if waited_ms else 5000)


def test_the_time_without_members_does_not_count() -> None:
    clock = waiting_clock()
    clock.record_leave("m")
    assert clock.observe(2000, has_backlog=True) is None
    clock.record_fetch("n")
    assert clock.observe(5000, has_backlog=True) == 0


@pytest.mark.parametrize(
    ("waited_ms", "lock_duration_ms", "expected"),
    [(120_000, 300_000, True), (300_000, 300_000, False), (5000, 30_000, False)],
)
def test_a_job_may_take_as_long_as_a_raised_lock_duration(
    waited_ms: int, lock_duration_ms: int, expected: bool
) -> None:
    assert may_be_long_job(waited_ms, lock_duration_ms) is expected
