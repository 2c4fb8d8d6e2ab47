"""A pytest plugin that prints where the time of a run went, before pytest's closing line."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest

MODULES_SHOWN = 20


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("ottla tests")
    group.addoption("--suite-times", action="store_true", help="print the time of each suite and the slowest modules")
    group.addoption("--step-times", metavar="FILE", help="print this file, in which .ci/run has the times of its steps")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.getoption("--suite-times"):
        _print_suites(terminalreporter)
    if steps := config.getoption("--step-times"):
        terminalreporter.section("earlier steps")
        terminalreporter.write(Path(steps).read_text())


def _print_suites(terminal: pytest.TerminalReporter) -> None:
    modules: Counter[str] = Counter()
    suites: Counter[str] = Counter()
    tests: Counter[str] = Counter()
    for reports in terminal.stats.values():
        for report in reports:
            if isinstance(report, pytest.TestReport):
                module = report.nodeid.partition("::")[0]
                suite = "/".join(module.split("/")[:2])
                modules[module] += report.duration
                suites[suite] += report.duration
                if report.when == "setup":
                    tests.update([module, suite])
    terminal.section("suites, with their fixtures, summed over the test processes")
    for name, seconds in suites.most_common():
        terminal.write_line(f"{seconds:6.0f} s {tests[name]:6} tests  {name}")
    terminal.section("slowest modules")
    for name, seconds in modules.most_common(MODULES_SHOWN):
        terminal.write_line(f"{seconds:6.0f} s {tests[name]:6} tests  {name}")
