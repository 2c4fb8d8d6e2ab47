"""No process of Ottla imports from the working directory. Covers: runtime/children, __main__."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

import ottla
from ottla.runtime.children import module_command

PACKAGE = Path(ottla.__file__).parent


@pytest.mark.parametrize(
    "command",
    [module_command("ottla.storage.compaction.cleaner_process"), [sys.executable, "-m", "ottla", "--version"]],
    ids=["child process", "python -m ottla"],
)
def test_modules_in_the_working_directory_shadow_nothing(command: list[str], tmp_path: Path) -> None:
    for name in ("click", "msgspec", "queue", "signal"):
        (tmp_path / f"{name}.py").write_text(f"raise SystemExit('imported {name}.py of the working directory')\n")
    done = subprocess.run(command, cwd=tmp_path, input="", capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stderr) == (0, "")


def test_every_python_child_process_is_started_by_module_command() -> None:
    users = [path.name for path in PACKAGE.rglob("*.py") if "sys.executable" in path.read_text(encoding="utf-8")]
    assert users == ["children.py"]
