"""The one formula of exponential backoff. ``runtime/backoff`` adds a count of the failures, and jitter."""

from typing import Final

_DOUBLINGS_MAX: Final = 64
"""Enough to reach any maximum. A power that grew with every failure would overflow a float after 1,023 of them."""


def backoff_delay[Delay: (int, float)](earlier_failures: int, *, initial: Delay, longest: Delay) -> Delay:
    """Return the delay after a failure: ``initial``, doubled for each earlier failure, and at most ``longest``.

    The unit is that of the arguments.
    """
    doublings = min(max(earlier_failures, 0), _DOUBLINGS_MAX)
    return min(initial * (1 << doublings), longest)
