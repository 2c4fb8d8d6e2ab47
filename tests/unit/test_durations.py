"""The durations of the test modules are recorded over the runs of CI, and their growth is printed."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

import durations
from durations import Duration

REPOSITORY = Path(__file__).resolve().parents[2]
FILES = {
    "pytest.ini": "[pytest]\ntestpaths = tests\nmarkers =\n  slow\n  soak\n  apache\n",
    # Each of a test's three phases takes 10 s.
    "tests/conftest.py": """
import pytest

@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    report = yield
    report.duration = 10
    return report
""",
    "tests/unit/test_rules.py": """
import pytest

def test_quick(): pass

def test_also_quick(): pass

@pytest.mark.slow
def test_model(): pass
""",
    "tests/client/test_client.py": "def test_produce(): pass",
    "tests/client/test_server.py": "import pytest\ndef test_server(): pytest.skip('not installed')",
}
RECORDED = {
    "tests/client/test_client.py": Duration(slow=30),
    "tests/client/test_deleted.py": Duration(slow=1),
    "tests/client/test_server.py": Duration(slow=7),
    "tests/unit/test_rules.py": Duration(quick=5),
}


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A small project with the layout of ours."""
    for name, text in (FILES | {durations.FILE: durations.render(RECORDED)}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


def run_pytest(project: Path, *arguments: str, **variables: str) -> str:
    path = os.pathsep.join(str(REPOSITORY / directory) for directory in ("tests", "tools"))
    environment = {"PYTHONPATH": path, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", **variables}
    plugins = ["-p", "harness.selection", "-p", "harness.timing", "-p", "xdist.plugin"]
    command = [sys.executable, "-m", "pytest", *plugins, "--ledger=ledger.json", *arguments]
    run = subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, check=False)
    assert run.returncode == 0, run.stdout + run.stderr
    return run.stdout


def test_the_file_has_the_totals_and_sorted_rows() -> None:
    rows = {"tests/unit/test_b.py": Duration(quick=0.0, slow=12.5), "tests/unit/test_a.py": Duration(quick=1.5)}
    text = durations.render(rows)
    assert text.removeprefix(durations.HEADER).splitlines() == [
        "",
        "  total  suite",
        "     14  tests/unit",
        "     14  tests",
        "",
        "  quick    slow  module",
        "    1.5       -  tests/unit/test_a.py",
        "    0.0    12.5  tests/unit/test_b.py",
    ]
    assert durations.parse(text) == rows


def test_noise_changes_no_row() -> None:
    recorded = {"a": Duration(quick=0.1, slow=100), "b": Duration(quick=1, slow=100), "c": Duration(slow=1)}
    measured = {"a": Duration(quick=0.4, slow=110), "b": Duration(slow=50.04)}
    assert durations.updated(recorded, measured) == recorded | {"b": Duration(slow=50)}


def test_growth_counts_new_modules_and_ignores_noise() -> None:
    recorded = {"tests/cli/test_a.py": Duration(slow=100), "tests/docs/test_a.py": Duration(slow=100)}
    measured = {"tests/cli/test_new.py": Duration(slow=30), "tests/docs/test_a.py": Duration(slow=115)}
    assert durations.growth(recorded, measured) == ["tests/cli: from 100 s to 130 s"]


@pytest.mark.slow
def test_the_runs_on_ottla_add_up(project: Path) -> None:
    run_pytest(project, OTTLA_DURATIONS=durations.FILE)
    before = (project / durations.FILE).read_text()
    run_pytest(project, "--cluster=apache", "tests", OTTLA_DURATIONS=durations.FILE)
    assert (project / durations.FILE).read_text() == before
    run_pytest(project, "-n2", "tests", OTTLA_DURATIONS=durations.FILE)
    assert durations.read(project / durations.FILE) == {
        "tests/client/test_client.py": Duration(slow=30),
        "tests/client/test_server.py": Duration(slow=7),
        "tests/unit/test_rules.py": Duration(quick=60, slow=30),
    }


@pytest.mark.slow
def test_without_the_variable_growth_is_printed_and_the_file_is_unchanged(project: Path) -> None:
    run_pytest(project)
    printed = run_pytest(project, "--suite-times", "tests")
    assert "tests/unit: from 5 s to 90 s" in printed
    assert "tests/client: from" not in printed
    assert durations.read(project / durations.FILE) == RECORDED
