"""A member's pace lifts its share only while it is known to be fast."""

import pytest

from ottla.shares.delivery.fair_share import Pace


@pytest.mark.parametrize(
    ("handled_ms", "idle_ms", "expected"), [(10, 0, 2500), (10, 5000, 0), (100_000, 0, 0), (500, 900, 50)]
)
def test_a_member_may_get_what_it_handles_in_a_moment(handled_ms: int, idle_ms: int, expected: int) -> None:
    pace = Pace()
    pace.record_delivery(7000)
    assert pace.quick_count(7000) == 0
    pace.record_acknowledged(100, 7000 + handled_ms)
    assert pace.quick_count(7000 + handled_ms + idle_ms) == expected
