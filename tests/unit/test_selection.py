"""Which tests a run includes, and that a test which runs in no step of CI fails the last one."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from harness import case_limits
from harness.selection import BRIEF_FILE

REPOSITORY = Path(__file__).resolve().parents[2]
FILES = {
    "pytest.ini": "[pytest]\ntestpaths = tests\nmarkers =\n  slow\n  soak\n  apache\n",
    "tests/conftest.py": """
import pytest

@pytest.fixture
def cluster_kind(request):
    return request.config.getoption("--cluster")
""",
    "tests/unit/test_rules.py": """
import pytest

def test_quick(): pass

@pytest.mark.slow
def test_model(): pass

@pytest.mark.soak
def test_more_seeds(): pytest.skip("never selected")
""",
    "tests/client/test_client.py": """
import pytest

def test_produce(cluster_kind): pass

def test_tls(cluster_kind):
    if cluster_kind != "apache":
        pytest.skip("needs Apache Kafka")
""",
}


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A small project with the layout of ours."""
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


def run_pytest(project: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    environment = {"PYTHONPATH": str(REPOSITORY / "tests"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-p", "harness.selection", "-p", "xdist.plugin", "-rA", *arguments]
    return subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, check=False)


def passed(run: subprocess.CompletedProcess[str]) -> set[str]:
    return {line.partition("::test_")[2] for line in run.stdout.splitlines() if line.startswith("PASSED ")}


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ((), {"quick"}),
        (("tests",), {"quick", "model", "produce"}),
        (("--cluster=apache", "-m", "apache"), {"produce", "tls"}),
    ],
)
def test_selection_by_marker(project: Path, arguments: tuple[str, ...], expected: set[str]) -> None:
    run = run_pytest(project, *arguments)
    assert (run.returncode, passed(run)) == (0, expected), run.stdout


@pytest.mark.slow
def test_the_last_step_runs_what_earlier_steps_left(project: Path) -> None:
    assert passed(run_pytest(project, "--ledger=ledger", "-n2")) == {"quick"}
    assert passed(run_pytest(project, "--ledger=ledger", "--cluster=apache", "-m", "apache")) == {"produce", "tls"}
    last = run_pytest(project, "--ledger=ledger", "--no-skips", "-n2", "tests")
    assert (last.returncode, passed(last)) == (0, {"model", "produce"}), last.stdout


@pytest.mark.slow
def test_a_brief_run_limits_only_the_listed_tests_and_says_so(project: Path) -> None:
    table = "import pytest\n@pytest.mark.parametrize('seed', range(5))\ndef test_seed(seed): pass\n"
    (project / "tests/unit/test_table.py").write_text(table)
    (project / BRIEF_FILE).parent.mkdir()
    (project / BRIEF_FILE).write_text("2\t5\ttests/unit/test_table.py::test_seed\n")
    brief = run_pytest(project, "--brief", "tests/unit")
    assert sorted(name.partition("[")[0] for name in passed(brief)) == ["model", "quick", "seed", "seed"]
    assert "tools/soak cases" in brief.stdout
    assert len(passed(run_pytest(project, "tests/unit"))) == 7


def test_the_tests_with_a_limit_exist() -> None:
    for function in case_limits.read(REPOSITORY / BRIEF_FILE):
        module, name = function.split("::")
        assert f"def {name}(" in (REPOSITORY / module).read_text(), function


def test_a_plain_run_does_not_import_a_slow_module(project: Path) -> None:
    text = "import pytest\npytestmark = pytest.mark.slow\nopen('imported', 'w').close()\ndef test_long(): pass\n"
    (project / "tests/unit/test_long.py").write_text(text)
    assert passed(run_pytest(project)) == {"quick"}
    assert not (project / "imported").exists()
    assert passed(run_pytest(project, "tests/unit")) == {"quick", "model", "long"}


def test_a_test_that_ran_in_no_step_fails(project: Path) -> None:
    last = run_pytest(project, "--ledger=ledger", "--no-skips", "tests")
    assert last.returncode == pytest.ExitCode.TESTS_FAILED
    assert "test_tls ran in no step and is not marked soak. Skipped: needs Apache Kafka" in last.stdout


def test_a_module_that_is_skipped_fails(project: Path) -> None:
    (project / "tests/unit/test_arrow.py").write_text("import pytest\npytest.importorskip('not_installed')\n")
    assert run_pytest(project, "tests/unit").returncode == pytest.ExitCode.OK
    last = run_pytest(project, "--no-skips", "tests/unit")
    assert last.returncode != pytest.ExitCode.OK
    assert "tests/unit/test_arrow.py ran in no step" in last.stdout
