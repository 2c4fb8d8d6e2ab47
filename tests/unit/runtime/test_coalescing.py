"""Timers with the same interval come to fire together, and none fires late or much more often.
Covers: runtime/futures."""

from unittest.mock import Mock, patch

from hypothesis import given
from hypothesis import strategies as st

from ottla.runtime.futures import EARLY_SECONDS, SLACK, coalesced


@given(
    now=st.floats(0, 1e7),
    seconds=st.sampled_from([1.0, 3.0, 15.0]),
    delays=st.lists(st.floats(0, 0.04), min_size=10, max_size=10),
)
def test_waits_come_to_end_at_multiples_of_the_interval(now: float, seconds: float, delays: list[float]) -> None:
    for number, delay in enumerate(delays):
        with patch("asyncio.get_running_loop", return_value=Mock(time=Mock(return_value=now))):
            wait = coalesced(seconds)
        assert (1 - SLACK) * seconds <= wait <= seconds
        now += wait
        if number >= 5:
            assert abs(now - round(now / seconds) * seconds) <= 2 * EARLY_SECONDS
        now += delay
