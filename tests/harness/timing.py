"""A pytest plugin that prints where the time of a run went, before pytest's closing line, and records it.

Runs on Ottla that share a `--ledger` add up, because each of them runs other tests. If `OTTLA_DURATIONS` names a file,
a run on Ottla replaces the rows of the modules that ran (`tools/durations.py`). Nothing else writes to the repository.
"""

from __future__ import annotations

import json
import os
from collections import Counter, defaultdict
from pathlib import Path

import pytest

import durations

MODULES_SHOWN = 20


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("ottla tests")
    group.addoption("--suite-times", action="store_true", help="print the time of each suite, and which suites grew")
    group.addoption("--step-times", metavar="FILE", help="print this file, in which .ci/run has the times of its steps")


def pytest_configure(config: pytest.Config) -> None:
    # Removed, so that a pytest which a test starts records nothing.
    output = os.environ.pop("OTTLA_DURATIONS", None)
    # The main process of pytest-xdist receives the reports of all workers.
    if config.getoption("--cluster") == "ottla" and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Recorder(config, Path(output).absolute() if output else None))


@pytest.hookimpl(trylast=True)
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.getoption("--suite-times"):
        _print_suites(terminalreporter)
    if steps := config.getoption("--step-times"):
        terminalreporter.section("earlier steps")
        terminalreporter.write(Path(steps).read_text())


class Recorder:
    """The durations of the tests of this run, and of the earlier runs with the same ledger."""

    def __init__(self, config: pytest.Config, output: Path | None) -> None:
        if output is not None and not output.parent.is_dir():
            raise pytest.UsageError(f"OTTLA_DURATIONS: the directory {output.parent} does not exist")
        self._config = config
        self._output = output
        ledger = config.getoption("--ledger")
        self._shared = Path(f"{ledger}.durations") if ledger else None
        # The seconds of each test, under "quick" or "slow".
        self._seconds: dict[str, dict[str, float]] = {"quick": defaultdict(float), "slow": defaultdict(float)}
        self._skipped: set[str] = set()
        self._growth: list[str] = []

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds["slow" if "slow" in report.keywords else "quick"][report.nodeid] += report.duration
        if report.skipped:
            self._skipped.add(report.nodeid)

    def pytest_sessionfinish(self) -> None:
        tests = self._with_earlier_runs()
        if self._shared is not None:
            self._shared.write_text(json.dumps(tests))
        measured = _by_module(tests)
        root = self._config.rootpath
        if self._config.getoption("--suite-times"):
            self._growth = durations.growth(durations.read(root / durations.FILE), measured)
        if self._output is not None:
            rows = durations.updated(durations.read(self._output), measured)
            existing = {module: duration for module, duration in rows.items() if (root / module).exists()}
            self._output.write_text(durations.render(existing), encoding="utf-8")

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self._growth:
            terminalreporter.section(f"suites that take longer than in {durations.FILE}")
            terminalreporter.write_line("\n".join(self._growth))

    def _with_earlier_runs(self) -> dict[str, dict[str, float]]:
        tests: dict[str, dict[str, float]] = {"quick": {}, "slow": {}}
        if self._shared is not None and self._shared.exists():
            tests = json.loads(self._shared.read_text())
        for kind, seconds in self._seconds.items():
            tests[kind] |= {test: seconds[test] for test in seconds.keys() - self._skipped}
        return tests


def _by_module(tests: dict[str, dict[str, float]]) -> dict[str, durations.Duration]:
    modules: dict[str, Counter[str]] = defaultdict(Counter)
    for kind, seconds in tests.items():
        for test in seconds:
            modules[test.partition("::")[0]][kind] += seconds[test]
    return {module: durations.Duration(**kinds) for module, kinds in modules.items()}


def _print_suites(terminal: pytest.TerminalReporter) -> None:
    modules: Counter[str] = Counter()
    suites: Counter[str] = Counter()
    tests: Counter[str] = Counter()
    for reports in terminal.stats.values():
        for report in reports:
            if isinstance(report, pytest.TestReport):
                module = report.nodeid.partition("::")[0]
                suite = durations.suite_of(module)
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
