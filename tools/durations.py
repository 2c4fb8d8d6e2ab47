"""The recorded duration of each test module: the format of `tests/data/durations.txt`, its update, and its growth.

`tests/harness/timing.py` measures the durations, and `budget.py` chooses tests by them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

FILE = "tests/data/durations.txt"
HEADER = f"""\
# Seconds of the quick and the slow tests on Ottla, with their fixtures, summed over the test processes.
# A dash means that there are no such tests. To update: OTTLA_DURATIONS={FILE} .ci/run
"""
NONE = "-"
# Two runs of the same tests differ by about this much: a fraction of the duration, but at least some seconds.
NOISE_FRACTION = 0.2
MODULE_NOISE_SECONDS = 0.5
SUITE_NOISE_SECONDS = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Duration:
    """The seconds of a module's tests without and with the marker `slow`. None if it has no such tests."""

    quick: float | None = None
    slow: float | None = None


Durations = Mapping[str, Duration]
"""By the module's path from the repository's root."""


def read(file: Path) -> dict[str, Duration]:
    """Return the durations in a file, or none if it does not exist."""
    return parse(file.read_text(encoding="utf-8")) if file.exists() else {}


def parse(text: str) -> dict[str, Duration]:
    """Return the rows of modules. The totals of suites are only for readers."""
    durations = {}
    for line in text.splitlines():
        match line.split():
            case [quick, slow, module] if module.endswith(".py"):
                durations[module] = Duration(quick=_parse_seconds(quick), slow=_parse_seconds(slow))
    return durations


def render(durations: Durations) -> str:
    """Return the text of the file: the total of each suite, then a row for each module."""
    totals = suite_totals(durations)
    lines = [HEADER, "  total  suite"]
    lines += [f"{seconds:7.0f}  {suite}" for suite, seconds in sorted(totals.items())]
    lines += [f"{sum(totals.values()):7.0f}  tests", "", "  quick    slow  module"]
    for module, duration in sorted(durations.items()):
        lines.append(f"{_render_seconds(duration.quick):>7} {_render_seconds(duration.slow):>7}  {module}")
    return "\n".join(lines) + "\n"


def updated(recorded: Durations, measured: Durations) -> dict[str, Duration]:
    """Return the recorded durations with the measured ones. Noise changes no row, which keeps the diff short."""
    durations = dict(recorded)
    for module, new in measured.items():
        old = recorded.get(module, Duration())
        durations[module] = Duration(quick=_steady(old.quick, new.quick), slow=_steady(old.slow, new.slow))
    return durations


def growth(recorded: Durations, measured: Durations) -> list[str]:
    """Return a line for each suite that takes longer than recorded, by more than noise."""
    before = suite_totals(recorded)
    lines = []
    for suite, seconds in sorted(suite_totals({**recorded, **measured}).items()):
        earlier = before.get(suite, 0.0)
        if seconds - earlier > max(SUITE_NOISE_SECONDS, NOISE_FRACTION * earlier):
            lines.append(f"{suite}: from {earlier:.0f} s to {seconds:.0f} s")
    return lines


def suite_totals(durations: Durations) -> dict[str, float]:
    """Return the seconds of each suite."""
    totals: dict[str, float] = defaultdict(float)
    for module, duration in durations.items():
        totals[suite_of(module)] += (duration.quick or 0.0) + (duration.slow or 0.0)
    return dict(totals)


def suite_of(module: str) -> str:
    """Return the directory of a module's suite, such as `tests/connect`."""
    return "/".join(module.split("/")[:2])


def _steady(old: float | None, new: float | None) -> float | None:
    if new is None:
        return None
    if old is not None and abs(new - old) <= max(MODULE_NOISE_SECONDS, NOISE_FRACTION * old):
        return old
    return round(new, 1)


def _parse_seconds(text: str) -> float | None:
    return None if text == NONE else float(text)


def _render_seconds(seconds: float | None) -> str:
    return NONE if seconds is None else f"{seconds:.1f}"
