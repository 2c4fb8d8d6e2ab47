"""Chooses the tests that `tools/check --changed` has time for, by their relevance and their recorded durations.

The quick and the slow tests of a module are chosen separately, so that one long test does not cost a package its other
unit tests. The choice depends only on the arguments, never on the speed of the machine.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from durations import Duration, Durations
from suites import Rank, Relevance

BUDGET_SECONDS = 500.0
"""Summed over the test processes. On two cores, that is 125 s of tests that wait, and 250 s of tests that compute."""
SLOW_SECONDS_MAX = 100.0
"""The limit for the slow tests of an unchanged module. They may be a single test, which runs in one process."""
COLLECTION_SECONDS = 0.4
"""Each test process collects each module, which the recorded durations do not include."""
# For modules without a recorded duration. Outside `tests/unit`, all tests are slow.
DEFAULT_UNIT = Duration(quick=1.0, slow=2.0)
DEFAULT_OTHER = Duration(slow=30.0)


@dataclass(frozen=True, slots=True, kw_only=True)
class Part:
    """The quick or the slow tests of one module."""

    module: str
    slow: bool
    seconds: float
    relevance: Relevance


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The tests to run and those left to CI, each with the most relevant first."""

    chosen: tuple[Part, ...]
    omitted: tuple[Part, ...]


def choose(modules: Mapping[str, Relevance], durations: Durations, budget_seconds: float = BUDGET_SECONDS) -> Plan:
    """Fill the budget in the order of relevance. A part that does not fit is omitted, and a later one may still fit."""
    parts = [part for module, relevance in modules.items() for part in _parts_of(module, relevance, durations)]
    chosen = []
    omitted = []
    remaining = budget_seconds
    for part in sorted(parts, key=_priority):
        too_long = part.slow and part.seconds > SLOW_SECONDS_MAX and part.relevance.rank is not Rank.CHANGED
        if too_long or part.seconds > remaining:
            omitted.append(part)
        else:
            chosen.append(part)
            remaining -= part.seconds
    return Plan(chosen=tuple(chosen), omitted=tuple(omitted))


def seconds_of(parts: Iterable[Part]) -> float:
    """Return the expected seconds, summed over the test processes."""
    return sum(part.seconds for part in parts)


def _parts_of(module: str, relevance: Relevance, durations: Durations) -> Iterator[Part]:
    default = DEFAULT_UNIT if module.startswith("tests/unit/") else DEFAULT_OTHER
    recorded = durations.get(module, default)
    for slow, seconds, usual in ((False, recorded.quick, default.quick), (True, recorded.slow, default.slow)):
        # A changed module may have got its first test of this kind.
        expected = usual if seconds is None and relevance.rank is Rank.CHANGED else seconds
        if expected is not None:
            yield Part(module=module, slow=slow, seconds=expected + COLLECTION_SECONDS, relevance=relevance)


def _priority(part: Part) -> tuple[bool, Rank, int, float, str]:
    rank = part.relevance.rank
    # No slow test, not even a changed one, displaces the quick tests of a changed package.
    essential = not part.slow and rank <= Rank.OWN
    return not essential, rank, -part.relevance.shared_words, part.seconds, part.module
