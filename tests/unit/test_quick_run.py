"""What the quick run leaves out, and that the next step of CI runs exactly that."""

from __future__ import annotations

import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from harness import quick_run

REPOSITORY = Path(__file__).resolve().parents[2]
GENERATED = """
import pytest
from hypothesis import given, settings, strategies
from hypothesis.stateful import RuleBasedStateMachine, rule

from conftest import note

@pytest.mark.parametrize("seed", range(20))
def test_listed(seed): note(f"seed {seed}")

def test_long(): note("long")

@pytest.mark.parametrize("name", ["first", "second"])
@settings(max_examples=40)
@given(strategies.integers())
def test_property(name, number): note(name)

def test_inner_property():
    @settings(max_examples=40)
    @given(strategies.integers())
    def check(number): note("inner")
    check()

class Machine(RuleBasedStateMachine):
    @rule(number=strategies.integers())
    def step(self, number): pass

    def teardown(self): note("machine")

TestMachine = Machine.TestCase
TestMachine.settings = settings(max_examples=40, stateful_step_count=3)
"""
PLAIN = """
from conftest import note

note("import {name}")

def test_it(): note("{name}")
"""
FILES = {
    "pytest.ini": "[pytest]\ntestpaths = tests/unit\naddopts = --dist worksteal\nmarkers =\n  slow\n",
    "tests/conftest.py": """
pytest_plugins = ["harness.selection", "harness.seeds", "harness.quick_run", "harness.shards"]

def note(text):
    with open("notes", "a") as notes:
        notes.write(text + "\\n")
""",
    quick_run.CASES_FILE: "3\t20\ttests/unit/test_generated.py::test_listed\n"
    "0\t1\ttests/unit/test_generated.py::test_long\n"
    "0\t1\ttests/unit/test_generated.py::test_that_was_deleted\n",
    "tests/unit/test_generated.py": GENERATED,
    **{f"tests/unit/test_{name}.py": PLAIN.format(name=name) for name in "abcdef"},
}


@pytest.fixture
def project(tmp_path: Path) -> Path:
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


def run_pytest(project: Path, *arguments: str, status: int = 0) -> tuple[str, Counter[str]]:
    """Return the output, and how often the tests have noted each text."""
    notes = project / "notes"
    notes.write_text("")
    command = [sys.executable, "-m", "pytest", *arguments]
    environment = {"PYTHONPATH": str(REPOSITORY / "tests")}
    run = subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, check=False)
    assert run.returncode == status, run.stdout + run.stderr
    return run.stdout, Counter(notes.read_text().splitlines())


@pytest.mark.slow
def test_the_last_step_runs_the_other_cases_and_all_examples(project: Path) -> None:
    output, quick = run_pytest(project, "-n2", "--ledger=ledger")
    assert "CPU seconds, within the budget" in output
    assert sum(text.startswith("seed") for text in quick) == 3
    assert (quick["long"], quick["first"], quick["second"], quick["inner"]) == (0, 10, 10, 40)
    assert 0 < quick["machine"] < 40

    output, last = run_pytest(project, "--ledger=ledger", "--no-skips", "tests")
    assert "budget" not in output
    assert [(quick + last)[f"seed {seed}"] for seed in range(20)] == [1] * 20
    assert (last["long"], last["first"], last["second"], last["inner"]) == (1, 40, 40, 0)
    assert last["machine"] >= 40


@pytest.mark.slow
def test_each_module_is_imported_and_run_by_one_worker(project: Path) -> None:
    output, notes = run_pytest(project, "-n2")
    assert [(notes[f"import {name}"], notes[name]) for name in "abcdef"] == [(1, 1)] * 6
    assert "13 passed" in output
    assert "[100%]" in output


@pytest.mark.slow
@pytest.mark.parametrize(
    "text", ["def test_it(): assert False", "import missing", "import os\ndef test_it(): os._exit(0)"]
)
def test_a_failure_in_one_worker_fails_the_run(project: Path, text: str) -> None:
    (project / "tests/unit/test_a.py").write_text(text)
    run_pytest(project, "-n2", status=pytest.ExitCode.TESTS_FAILED)


@pytest.mark.slow
def test_a_command_that_selects_tests_has_no_reductions(project: Path) -> None:
    _, notes = run_pytest(project, "-k", "long or property")
    assert (notes["long"], notes["first"]) == (1, 40)


@pytest.mark.slow
def test_a_measurement_lists_the_tests_that_do_not_fit(project: Path) -> None:
    with (project / "tests/conftest.py").open("a") as conftest:
        conftest.write("def pytest_configure():\n    from harness import quick_run\n    quick_run.TESTS_SECONDS = 0\n")
    _, notes = run_pytest(project, "-n2", "--measure-quick")
    assert notes["long"] == 1
    listed = (project / quick_run.CASES_FILE).read_text()
    assert "\t20\ttests/unit/test_generated.py::test_listed\n" in listed
    assert "test_that_was_deleted" not in listed


def test_the_budget_is_divided_by_the_square_root_of_the_cases():
    seconds = {
        "a.py::cheap": [0.01] * 4,
        "a.py::seeds": [0.25] * 100,
        "a.py::long": [2.0],
        "b.py::only": [0.4] * 2,
        "c.py::only": [0.6],
    }
    # A share of 0.1 s gives `seeds` 1.1 s. The module b.py keeps a case although that exceeds its shares.
    assert quick_run.divide(1.5, seconds) == {
        "a.py::cheap": 4,
        "a.py::seeds": 4,
        "a.py::long": 0,
        "b.py::only": 1,
        "c.py::only": 0,
    }
    assert quick_run.divide(100, seconds) == {function: len(cases) for function, cases in seconds.items()}
