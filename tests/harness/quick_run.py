"""A pytest plugin that keeps the quick run, a plain `pytest`, within a budget of CPU time.

The quick run has the unit tests that are not marked `slow` or `soak`, with two reductions:

- A property test runs `EXAMPLES` examples. The ledger does not record it, so CI runs it again with all examples.
- A test function that is listed in `tests/unit/quick_cases.tsv` runs only that number of its cases (seeds, or rows of
  a table), always the same ones. Every other function runs all its cases.

A command with a path, `-k` or another `-m` has no reductions.

The run prints its CPU time beside the budget. When it has outgrown the budget, `pytest --measure-quick` runs all cases
and rewrites the list.
"""

from __future__ import annotations

import math
import resource
from collections import defaultdict
from collections.abc import Generator, Mapping, Sequence
from pathlib import Path
from statistics import fmean

import hypothesis
import pytest

from harness import case_limits, selection

CASES_FILE = "tests/unit/quick_cases.tsv"
EXAMPLES = 10
BUDGET_SECONDS = 110
"""For all processes. On two cores that is about a minute."""
TESTS_SECONDS = 70
"""The part of the budget that is divided among the tests. The rest is for imports, the collection and new tests."""
REPORT_SECONDS = 0.0015
"""What a case costs in the main process."""
MODULE_SECONDS_MAX = 0.5
"""Each module keeps at least one case, if it has one that takes no longer than this."""

_HEADER = "# Written by `pytest --measure-quick`; see tests/harness/quick_run.py.\n# cases in the quick run\tof\ttest\n"


def pytest_addoption(parser: pytest.Parser) -> None:
    help_text = f"run all cases of the quick run's tests, and rewrite {CASES_FILE} from their CPU times"
    parser.getgroup("ottla tests").addoption("--measure-quick", action="store_true", help=help_text)


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("--measure-quick"):
        if not selection.is_quick_run(config) or config.getoption("--ledger"):
            raise pytest.UsageError("--measure-quick needs all tests: give no path, -k, -m or --ledger")
        config.pluginmanager.register(_Measurement(config.rootpath / CASES_FILE))


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Generator[None]:
    # A wrapper, so that cases are chosen among those that the markers have left.
    yield
    if not selection.is_quick_run(config):
        return
    if not config.getoption("--measure-quick"):
        case_limits.deselect_beyond(config.rootpath / CASES_FILE, config, items)
    for item in items:
        if isinstance(item, pytest.Function) and item.get_closest_marker("hypothesis"):
            _reduce_examples(item)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if not selection.is_quick_run(config) or config.getoption("--measure-quick") or config.getoption("collectonly"):
        return
    seconds = _cpu_seconds()
    over = seconds > BUDGET_SECONDS
    line = f"quick run: {seconds:.0f} CPU seconds, {'over' if over else 'within'} the budget of {BUDGET_SECONDS}"
    terminalreporter.write_line(f"{line}. `pytest tests/unit` runs all unit tests.", yellow=over)


def divide(budget: float, seconds: Mapping[str, Sequence[float]]) -> dict[str, int]:
    """Return how many cases of each test function fit the budget. `seconds` has the CPU time of each case.

    A function with n cases gets 1 + √n shares, because another function tells more than another row of a table. A
    function that needs less than its shares runs completely.
    """
    means = {function: fmean(cases) for function, cases in seconds.items()}
    cheapest: dict[str, str] = {}
    for function in sorted(means, key=means.__getitem__):
        cheapest.setdefault(function.partition("::")[0], function)
    kept = {function for function in cheapest.values() if means[function] <= MODULE_SECONDS_MAX}

    def counts(share: float) -> dict[str, int]:
        result = {}
        for function, cases in seconds.items():
            fitting = int(share * (1 + math.sqrt(len(cases))) / means[function])
            least = 1 if function in kept else 0
            result[function] = max(least, min(fitting, len(cases)))
        return result

    # Bisect for the largest share that fits.
    low = 0.0
    high = budget
    for _ in range(30):
        share = (low + high) / 2
        if sum(count * means[function] for function, count in counts(share).items()) <= budget:
            low = share
        else:
            high = share
    return counts(low)


class _Measurement:
    """Measures the CPU time of each case, with fixtures and child processes, and writes the list."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._began = 0.0
        self._seconds: dict[str, list[float]] = defaultdict(list)

    def pytest_runtest_logstart(self) -> None:
        self._began = _cpu_seconds()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        # pytest-xdist sends all attributes of a report to the main process.
        report.cpu_seconds = _cpu_seconds() - self._began
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "teardown":
            self._seconds[case_limits.function_of(report.nodeid)].append(report.cpu_seconds + REPORT_SECONDS)

    def pytest_sessionfinish(self, session: pytest.Session, exitstatus: int) -> None:
        if hasattr(session.config, "workerinput") or exitstatus != pytest.ExitCode.OK or not self._seconds:
            return
        rows = []
        for function, count in sorted(divide(TESTS_SECONDS, self._seconds).items()):
            if count < len(self._seconds[function]):
                rows.append(f"{count}\t{len(self._seconds[function])}\t{function}\n")
        self._file.write_text(_HEADER + "".join(rows))


def _reduce_examples(item: pytest.Function) -> None:
    # A profile would miss tests with their own `max_examples`, and would reach a `@given` inside an ordinary test,
    # which the ledger then took for complete. If Hypothesis renames its attribute, all examples run.
    if hasattr(item.function, "_hypothesis_internal_use_settings") and hasattr(item.function, "hypothesis"):
        owner, name = item.function, "_hypothesis_internal_use_settings"
    else:
        owner, name = item.cls, "settings"  # The `TestCase` of a state machine.
    settings = getattr(owner, name, None)
    if settings is not None and settings.max_examples > EXAMPLES:
        setattr(owner, name, hypothesis.settings(settings, max_examples=EXAMPLES))
    # Also if the settings were reduced for an earlier case of the same function.
    item.user_properties.append(selection.REDUCED)


def _cpu_seconds() -> float:
    """Return the CPU time of this process and of its descendants that have ended."""
    usages = (resource.getrusage(whose) for whose in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)
