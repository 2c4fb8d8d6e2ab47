"""The checks that every change must pass, locally and in CI. `tools/check` runs this with the right interpreter.

Each check prints one line; the output of a failed one follows it. The exit status is the number of failed checks.
With `--changed`, the suites that `suites.py` selects run in place of the unit tests.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import suites

REPOSITORY = Path(__file__).resolve().parent.parent
PYTHON_PATHS = ("src", "tests", "tools", "bench", "examples")
UNIT_SUITES = ("tests/unit", "tests/chaos/test_rules.py", "tests/chaos/test_proxy.py")
OUTPUT_LINES_MAX = 60
DEFAULT_BASE = "main"


@dataclass(frozen=True, slots=True, kw_only=True)
class Check:
    """One command that has to succeed."""

    name: str
    command: tuple[str, ...]
    slow: bool = False
    # The check is skipped if this file does not exist, for example in a source distribution.
    needs: str = ""
    # The output is shown while the command runs, because that takes minutes.
    streams_output: bool = False


def checks() -> tuple[Check, ...]:
    """Return the static checks, fast ones first."""
    python = sys.executable
    scripts = Path(python).parent
    ruff, mypy = str(scripts / "ruff"), str(scripts / "mypy")
    return (
        Check(name="format", command=(ruff, "format", "--check", "--quiet", *PYTHON_PATHS)),
        Check(name="lint", command=(ruff, "check", "--quiet", "--output-format", "concise", *PYTHON_PATHS)),
        Check(name="tidy", command=(python, "tools/tidy.py")),
        Check(name="suites", command=(python, "tools/suites.py")),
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
        Check(
            name="generated figures", command=(python, "tools/generate_performance_docs.py", "--check"), needs="bench"
        ),
        Check(name="generated web types", command=(python, "tools/generate_console_types.py", "--check"), needs="web"),
        Check(name="types", command=(mypy,), slow=True),
    )


def select_tests(base: str) -> list[str]:
    """Return the paths of the tests for the changes since `base`, and print them with the reasons."""
    tree = suites.Tree(REPOSITORY)
    selection = suites.select_since(tree, REPOSITORY, base)
    paths = ["tests"] if selection.everything else tree.shortest_paths(selection.modules)
    for reason in selection.reasons:
        print(reason)
    print("selected:" if paths else "selected: no tests", *paths, sep="\n  ", flush=True)
    return paths


def test_check(options: argparse.Namespace) -> Check | None:
    """Return the check that runs the tests, or None if there are none to run."""
    pytest: tuple[str, ...] = (sys.executable, "-m", "pytest", "-q")
    if options.no_skips:
        pytest += ("--no-skips",)
    if options.changed is None:
        return Check(name="unit tests", command=(*pytest, *UNIT_SUITES))
    paths = select_tests(options.changed)
    if not paths:
        return None
    if len(paths) > 1 and all(path.endswith(".py") for path in paths):
        pytest += ("-n", "2")  # Tests that are named file by file would run in one process.
    return Check(name="selected tests", command=(*pytest, "--suite-times", *paths), streams_output=True)


def run(check: Check) -> bool:
    """Run one check and print its line, and its output if it failed."""
    begin = time.monotonic()
    capture = not check.streams_output
    done = subprocess.run(check.command, cwd=REPOSITORY, capture_output=capture, text=True, check=False)
    seconds = time.monotonic() - begin
    print(f"{'ok  ' if done.returncode == 0 else 'FAIL'} {check.name:<20} {seconds:6.1f} s", flush=True)
    if done.returncode != 0 and capture:
        _print_tail(done.stdout + done.stderr)
    return done.returncode == 0


def _print_tail(output: str) -> None:
    lines = output.rstrip().splitlines()
    if len(lines) > OUTPUT_LINES_MAX:
        print(f"     ... {len(lines) - OUTPUT_LINES_MAX} lines before")
    for line in lines[-OUTPUT_LINES_MAX:]:
        print(f"     {line}")


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    """Return the options, or exit with the usage."""
    parser = argparse.ArgumentParser(description="format, lint, tidy, imports, generated code, types, unit tests")
    parser.add_argument("--fast", action="store_true", help="leave out types and the check of the generated messages")
    parser.add_argument("--fix", action="store_true", help="format and repair what ruff can repair, then check")
    tests = parser.add_mutually_exclusive_group()
    tests.add_argument("--no-tests", action="store_true", help="leave out the unit tests")
    tests.add_argument(
        "--changed",
        nargs="?",
        const=DEFAULT_BASE,
        metavar="COMMIT",
        help=f"run the suites that protect what has changed since COMMIT (default: {DEFAULT_BASE}), not the unit tests",
    )
    parser.add_argument("--list", action="store_true", help="with --changed: print the selection, and run nothing")
    parser.add_argument("--no-skips", action="store_true", help="a skipped test fails")
    options = parser.parse_args(arguments)
    if options.list and options.changed is None:
        parser.error("--list needs --changed")
    if options.no_skips and options.no_tests:
        parser.error("--no-skips has no effect with --no-tests")
    return options


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the checks. Return the number of failed ones as the exit status."""
    options = parse(arguments)
    if options.list:
        select_tests(options.changed)
        return 0
    if options.fix:
        ruff = str(Path(sys.executable).parent / "ruff")
        subprocess.run((ruff, "format", "--quiet", *PYTHON_PATHS), cwd=REPOSITORY, check=False)
        subprocess.run((ruff, "check", "--quiet", "--fix", *PYTHON_PATHS), cwd=REPOSITORY, check=False)
    wanted = [check for check in checks() if not (options.fast and check.slow)]
    wanted = [check for check in wanted if not check.needs or (REPOSITORY / check.needs).exists()]
    if not options.no_tests and (tests := test_check(options)):
        wanted.append(tests)
    failed = [check.name for check in wanted if not run(check)]
    print(
        f"{len(wanted) - len(failed)} of {len(wanted)} checks passed"
        + (f"; failed: {', '.join(failed)}" if failed else "")
    )
    return len(failed)


if __name__ == "__main__":
    sys.exit(main())
