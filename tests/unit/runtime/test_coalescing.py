"""Timers with the same interval come to fire together, and none fires late or much more often.
Covers: runtime/futures."""

import asyncio
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from harness.patches import patch_in_thread
from ottla.runtime.futures import EARLY_SECONDS, SLACK, coalesced


@given(
    now=st.floats(0, 1e7),
    seconds=st.sampled_from([1.0, 3.0, 15.0]),
    delays=st.lists(st.floats(0, 0.04), min_size=10, max_size=10),
)
def test_waits_come_to_end_at_multiples_of_the_interval(now: float, seconds: float, delays: list[float]) -> None:
    for number, delay in enumerate(delays):
        loop = Mock(time=Mock(return_value=now))
        with pytest.MonkeyPatch.context() as monkeypatch:
            patch_in_thread(monkeypatch, asyncio, "get_running_loop", Mock(return_value=loop))
            wait = coalesced(seconds)
        assert (1 - SLACK) * seconds <= wait <= seconds
        now += wait
        if number >= 5:
            assert abs(now - round(now / seconds) * seconds) <= 2 * EARLY_SECONDS
        now += delay
