"""A pytest plugin that decides which tests a run includes, and proves that CI skips none of them.

Tests are selected by marker (`pyproject.toml` declares them). Without `-m`, a plain `pytest` leaves out `slow` and
`soak` tests, and a command that names paths leaves out only `soak` tests. A plain `pytest` is the quick
run, which `harness.quick_run` reduces further.

CI runs pytest several times, in different environments. With `--ledger FILE` a run records the tests that passed and
deselects those that an earlier run passed on the same kind of cluster. The last run adds `--no-skips`: a test that is
skipped there fails, unless the ledger shows that it ran. With `--brief`, the costly tests in `BRIEF_FILE` run only some
of their cases.
"""

from __future__ import annotations

import json
import re
from collections.abc import Generator
from pathlib import Path

import pytest

from harness import case_limits

APACHE_SUITES = frozenset({"analytics", "cli", "client", "docs", "platform", "scenarios", "streams"})
"""The directories that test our client, command and services, which must work on any Kafka cluster."""
BRIEF_FILE = "tests/data/brief_cases.tsv"
REDUCED = ("examples", "reduced")
"""The user property of a test that ran with a part of its input. The ledger does not record such a test."""

_QUICK_MARKERS = "not slow and not soak"
_SLOW_MODULE = re.compile(rb"^pytestmark = \[?pytest\.mark\.slow\b", re.MULTILINE)


def is_quick_run(config: pytest.Config) -> bool:
    """Return True if the command selects no tests itself."""
    no_paths = config.args_source is pytest.Config.ArgsSource.TESTPATHS
    return no_paths and config.option.markexpr in ("", _QUICK_MARKERS) and not config.option.keyword


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("ottla tests")
    group.addoption(
        "--cluster", choices=("ottla", "apache"), default="ottla", help="what the suites of whole processes talk to"
    )
    group.addoption("--ledger", help="a file of the tests that have passed: leave them out, and add those of this run")
    group.addoption("--no-skips", action="store_true", help="a skipped test fails, unless the ledger shows that it ran")
    group.addoption("--brief", action="store_true", help=f"run only some cases of the tests in {BRIEF_FILE}")


def pytest_configure(config: pytest.Config) -> None:
    if not config.option.markexpr:
        paths_given = config.args_source is pytest.Config.ArgsSource.ARGS
        config.option.markexpr = "not soak" if paths_given else _QUICK_MARKERS
    config.pluginmanager.register(Ledger(config))


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import a module if the marker of the whole module would deselect its tests."""
    if config.option.markexpr != _QUICK_MARKERS or not collection_path.match("test_*.py"):
        return None
    return True if _SLOW_MODULE.search(collection_path.read_bytes()) else None


def pytest_itemcollected(item: pytest.Item) -> None:
    """Add the markers that follow from a test's directory and fixtures."""
    suite = item.path.relative_to(item.config.rootpath / "tests").parts[0]
    fixtures = getattr(item, "fixturenames", ())
    if suite != "unit" or "apache_kafka" in fixtures:
        item.add_marker(pytest.mark.slow)
    if suite in APACHE_SUITES and "cluster_kind" in fixtures:
        item.add_marker(pytest.mark.apache)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Generator[None]:
    # A wrapper, so that cases are chosen among those that the markers and the ledger have left.
    yield
    if config.getoption("--brief"):
        case_limits.deselect_beyond(config.rootpath / BRIEF_FILE, config, items)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.getoption("--brief"):
        terminalreporter.write_line(f"--brief has left out cases of the tests in {BRIEF_FILE}: run `tools/soak cases`")


class Ledger:
    """The tests that passed in earlier runs, by the kind of cluster that they ran on."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._cluster: str = config.getoption("--cluster")
        self._no_skips: bool = config.getoption("--no-skips")
        self._file = Path(name) if (name := config.getoption("--ledger")) else None
        stored = json.loads(self._file.read_text()) if self._file and self._file.exists() else {}
        self._earlier: dict[str, set[str]] = {cluster: set(tests) for cluster, tests in stored.items()}
        self._passed: set[str] = set()

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        if passed := self._earlier.get(self._cluster):
            self._config.hook.pytest_deselected(items=[item for item in items if item.nodeid in passed])
            items[:] = [item for item in items if item.nodeid not in passed]

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
        report = yield
        self._reject_skip(report)
        return report

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        self._reject_skip(report)
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" and report.passed and REDUCED not in report.user_properties:
            self._passed.add(report.nodeid)

    def pytest_sessionfinish(self) -> None:
        # The main process of pytest-xdist receives the reports of all workers.
        if self._file is None or hasattr(self._config, "workerinput"):
            return
        passed = self._earlier | {self._cluster: self._earlier.get(self._cluster, set()) | self._passed}
        self._file.write_text(json.dumps({cluster: sorted(tests) for cluster, tests in passed.items()}))

    def _reject_skip(self, report: pytest.CollectReport | pytest.TestReport) -> None:
        if not (self._no_skips and isinstance(report.longrepr, tuple)):
            return
        if not any(report.nodeid in tests for tests in self._earlier.values()):
            _, _, reason = report.longrepr
            report.outcome = "failed"
            report.longrepr = f"{report.nodeid} ran in no step and is not marked soak. {reason}"
