"""The checks that every change must pass, locally and in CI. `tools/check` runs this with the right interpreter.

Each check prints one line; the output of a failed one follows it. The exit status is the number of failed checks.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parent.parent
PYTHON_PATHS = ("src", "tests", "tools", "bench", "examples")
TESTS = "unit tests"
UNIT_SUITES = ("tests/unit", "tests/chaos/test_rules.py", "tests/chaos/test_proxy.py")
OUTPUT_LINES_MAX = 60


@dataclass(frozen=True, slots=True, kw_only=True)
class Check:
    """One command that has to succeed."""

    name: str
    command: tuple[str, ...]
    slow: bool = False
    # The check is skipped if this file does not exist, for example in a source distribution.
    needs: str = ""


def checks() -> tuple[Check, ...]:
    """Return all checks, fast ones first."""
    python = sys.executable
    scripts = Path(python).parent
    ruff, mypy = str(scripts / "ruff"), str(scripts / "mypy")
    return (
        Check(name="format", command=(ruff, "format", "--check", "--quiet", *PYTHON_PATHS)),
        Check(name="lint", command=(ruff, "check", "--quiet", "--output-format", "concise", *PYTHON_PATHS)),
        Check(name="tidy", command=(python, "tools/tidy.py")),
        Check(name="imports", command=(str(scripts / "lint-imports"), "--no-cache")),
        Check(
            name="generated messages",
            command=(python, "tools/generate_messages.py", "--check"),
            needs="tools/generate_messages.py",
            slow=True,
        ),
        Check(
            name="generated docs",
            command=(python, "tools/generate_config_docs.py", "--check"),
            needs="tools/generate_config_docs.py",
        ),
        Check(
            name="generated settings",
            command=(python, "tools/generate_settings_docs.py", "--check"),
            needs="tools/generate_settings_docs.py",
        ),
        Check(
            name="generated reference",
            command=(python, "tools/generate_cli_docs.py", "--check"),
            needs="tools/generate_cli_docs.py",
        ),
        Check(
            name="generated SQL docs",
            command=(python, "tools/generate_sql_docs.py", "--check"),
            needs="tools/generate_sql_docs.py",
        ),
        Check(
            name="generated clients",
            command=(python, "tools/generate_sync_client.py", "--check"),
            needs="tools/generate_sync_client.py",
        ),
        Check(name="generated web types", command=(python, "tools/generate_console_types.py", "--check"), needs="web"),
        Check(name="types", command=(mypy,), slow=True),
        Check(name=TESTS, command=(python, "-m", "pytest", "-q", "-n", "auto", *UNIT_SUITES)),
    )


def run(check: Check) -> bool:
    """Run one check and print its line, and its output if it failed."""
    begin = time.monotonic()
    environment = {**os.environ, "PYTHONDONTWRITEBYTECODE": "1"}
    done = subprocess.run(check.command, cwd=REPOSITORY, env=environment, capture_output=True, text=True, check=False)
    seconds = time.monotonic() - begin
    print(f"{'ok  ' if done.returncode == 0 else 'FAIL'} {check.name:<20} {seconds:6.1f} s", flush=True)
    if done.returncode != 0:
        _print_tail(done.stdout + done.stderr)
    return done.returncode == 0


def _print_tail(output: str) -> None:
    lines = output.rstrip().splitlines()
    if len(lines) > OUTPUT_LINES_MAX:
        print(f"     ... {len(lines) - OUTPUT_LINES_MAX} lines before")
    for line in lines[-OUTPUT_LINES_MAX:]:
        print(f"     {line}")


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the checks. Return the number of failed ones as the exit status."""
    parser = argparse.ArgumentParser(description="format, lint, tidy, imports, generated code, types, unit tests")
    parser.add_argument("--fast", action="store_true", help="leave out types and the check of the generated messages")
    parser.add_argument("--no-tests", action="store_true", help="leave out the unit tests")
    parser.add_argument("--fix", action="store_true", help="format and repair what ruff can repair, then check")
    options = parser.parse_args(arguments)
    if options.fix:
        ruff = str(Path(sys.executable).parent / "ruff")
        subprocess.run((ruff, "format", "--quiet", *PYTHON_PATHS), cwd=REPOSITORY, check=False)
        subprocess.run((ruff, "check", "--quiet", "--fix", *PYTHON_PATHS), cwd=REPOSITORY, check=False)
    wanted = [check for check in checks() if not (options.fast and check.slow)]
    wanted = [check for check in wanted if not (options.no_tests and check.name == TESTS)]
    wanted = [check for check in wanted if not check.needs or (REPOSITORY / check.needs).exists()]
    failed = [check.name for check in wanted if not run(check)]
    print(
        f"{len(wanted) - len(failed)} of {len(wanted)} checks passed"
        + (f"; failed: {', '.join(failed)}" if failed else "")
    )
    return len(failed)


if __name__ == "__main__":
    sys.exit(main())
