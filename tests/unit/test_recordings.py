"""Java's answers are recorded, replayed and verified, and a missing or outdated one fails its test."""

from __future__ import annotations

import lzma
import subprocess
import sys
from pathlib import Path

import pytest

from harness.recordings import Mode, Recording, fingerprint

REPOSITORY = Path(__file__).resolve().parents[2]
MODULE = "tests/test_java.py"
CONFTEST = "def pytest_addoption(parser): parser.addoption('--rewrite', action='store_true')"
ANSWER = {"rows": [(1, b"\xff"), [None, 0.5, "text"]]}


def unreachable() -> None:
    pytest.skip("no `java` on PATH")


@pytest.fixture
def recorded() -> dict[str, object]:
    recording = Recording(Mode.RECORD, {}, MODULE)
    assert recording.answer("program", "question", lambda: ANSWER) == ANSWER
    return recording.asked


def test_an_answer_is_replayed_with_its_types(recorded: dict[str, object]) -> None:
    assert Recording(Mode.REPLAY, recorded, MODULE).answer("program", "question", unreachable) == ANSWER


@pytest.mark.parametrize(("program", "question"), [("changed", "question"), ("program", "changed")])
def test_an_outdated_answer_fails_with_the_command(recorded: dict[str, object], program: str, question: str) -> None:
    with pytest.raises(pytest.fail.Exception, match=f"(?s)not recorded.*pytest {MODULE} --rewrite"):
        Recording(Mode.REPLAY, recorded, MODULE).answer(program, question, lambda: ANSWER)


def test_verification_shows_where_java_answers_differently(recorded: dict[str, object]) -> None:
    recording = Recording(Mode.VERIFY, recorded, MODULE)
    assert recording.answer("program", "question", lambda: ANSWER) == ANSWER
    with pytest.raises(pytest.fail.Exception, match=r"at \['rows'\]\[1\]\[2\]:\n  recorded: 'text'\n  now: +'new'"):
        recording.answer("program", "question", lambda: {"rows": [(1, b"\xff"), [None, 0.5, "new"]]})


@pytest.mark.parametrize("mode", [Mode.VERIFY, Mode.RECORD])
def test_asking_without_java_is_no_skip(mode: Mode) -> None:
    with pytest.raises((pytest.fail.Exception, pytest.skip.Exception)) as raised:
        Recording(mode, {}, MODULE).answer("program", "question", unreachable)
    assert raised.type is pytest.fail.Exception


def test_a_fingerprint_follows_the_jars_and_the_code_but_not_the_imports(tmp_path: Path) -> None:
    def identity(jars: str, code: str) -> str:
        (tmp_path / "cases.py").write_text(code)
        return fingerprint(jars, [tmp_path / "cases.py"])

    original = identity("4.4.0", "from a import b\nb(1)\n")
    assert identity("4.4.0", "from moved import (\n    b,\n)\n\nb(1)\n") == original
    assert identity("4.4.0", "from a import b\nb(2)\n") != original
    assert identity("4.5.0", "from a import b\nb(1)\n") != original


@pytest.mark.slow
def test_the_options_record_replay_and_verify_a_file(tmp_path: Path) -> None:
    def run(*arguments: str, java: int, tests: str = "ab") -> int:
        body = f"def test_NAME(recording): assert recording.answer('program', 'question', lambda: {java}) < 5\n"
        (tmp_path / MODULE).write_text("".join(body.replace("NAME", name) for name in tests))
        command = [sys.executable, "-B", "-m", "pytest", "-p", "harness.recordings", *arguments]
        environment = {"PYTHONPATH": str(REPOSITORY / "tests"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        return subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, check=False).returncode

    (tmp_path / "tests").mkdir()
    (tmp_path / "pytest.ini").touch()
    (tmp_path / "conftest.py").write_text(CONFTEST)
    file = tmp_path / "tests/data/recordings/test_java.json.xz"
    assert run(java=1) == pytest.ExitCode.TESTS_FAILED
    assert run("--rewrite", java=1) == pytest.ExitCode.OK
    assert run(java=9) == pytest.ExitCode.OK
    assert run("--ask-java", java=2) == pytest.ExitCode.TESTS_FAILED
    assert run("--rewrite", f"{MODULE}::test_a", java=2) == pytest.ExitCode.OK
    assert b"test_b" in lzma.decompress(file.read_bytes())
    assert run("--rewrite", java=2, tests="a") == pytest.ExitCode.OK
    assert b"test_b" not in lzma.decompress(file.read_bytes())
