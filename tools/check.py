"""The checks that every change must pass, locally and in CI. `tools/check` runs this with the right interpreter.

Each check prints one line; the output of a failed one follows it. The exit status is the number of failed checks.
The static checks run in parallel, then the tests. With `--changed`, the tests that `suites.py` selects run in place of
the unit tests, as far as `budget.py` has time for them.
"""

from __future__ import annotations

import argparse
import os
import shlex
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path

import budget
import durations
import suites

REPOSITORY = Path(__file__).resolve().parent.parent
PYTHON_PATHS = ("src", "tests", "tools", "bench", "examples")
UNIT_SUITES = ("tests/unit", "tests/chaos/test_rules.py", "tests/chaos/test_proxy.py")
COMPILED_SOURCES = f"src/ottla/_compiled_sources.{sys.implementation.cache_tag}.txt"
"""Exists if the checkout is compiled in place."""
OUTPUT_LINES_MAX = 60
DEFAULT_BASE = "main"
# As in CI, where the durations are recorded. Slow tests wait for most of their time.
QUICK_PROCESSES = 3
SLOW_PROCESSES = 4
OMITTED_MODULES_SHOWN = 10
PYTEST_FOUND_NO_TESTS = 5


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
    passing_statuses: tuple[int, ...] = (0,)


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The result of a check."""

    name: str
    passed: bool
    seconds: float
    output: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Tests:
    """The runs of pytest, and the lines that say which of the selected tests they omit."""

    runs: tuple[Check, ...] = ()
    omissions: tuple[str, ...] = ()


def checks() -> tuple[Check, ...]:
    """Return the static checks."""
    python = sys.executable
    scripts = Path(python).parent
    ruff, mypy = str(scripts / "ruff"), str(scripts / "mypy")
    return (
        Check(name="format", command=(ruff, "format", "--check", "--quiet", *PYTHON_PATHS)),
        Check(name="lint", command=(ruff, "check", "--quiet", "--output-format", "concise", *PYTHON_PATHS)),
        Check(name="tidy", command=(python, "tools/tidy.py")),
        Check(name="suites", command=(python, "tools/suites.py")),
        Check(name="doc references", command=(python, "tools/doc_references.py")),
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


def plan_tests(options: argparse.Namespace) -> Tests:
    """Return the tests to run. With `--changed`, print them with the reasons."""
    pytest: tuple[str, ...] = (sys.executable, "-m", "pytest", "-q")
    if options.no_skips:
        pytest += ("--no-skips",)
    if options.no_tests:
        return Tests()
    if options.changed is None:
        return Tests(runs=(Check(name="unit tests", command=(*pytest, *UNIT_SUITES)),))
    tree = suites.Tree(REPOSITORY)
    selection = suites.select_since(tree, REPOSITORY, options.changed)
    print(*selection.reasons, sep="\n")
    if not selection.modules:
        print("selected: no tests")
        return Tests()
    if options.no_budget:
        paths = tree.shortest_paths(selection.modules)
        print("selected:", *paths, sep="\n  ")
        return Tests(runs=(_pytest_run("selected tests", (*pytest, "--suite-times"), paths, SLOW_PROCESSES),))
    plan = budget.choose(tree.relevance(selection), durations.read(REPOSITORY / durations.FILE))
    print(f"chosen, {_size_of(plan.chosen)}:", *_describe(plan.chosen, each=options.list), sep="\n  ")
    return Tests(runs=runs_of(plan, pytest), omissions=omissions_of(plan, options.changed, each=options.list))


def runs_of(plan: budget.Plan, pytest: tuple[str, ...]) -> tuple[Check, ...]:
    """Return a run of the chosen quick tests, whose failures are then seen early, and a run of the slow ones."""
    runs = []
    if quick := [part.module for part in plan.chosen if not part.slow]:
        runs.append(_pytest_run("quick tests", (*pytest, "-m", "not slow and not soak"), quick, QUICK_PROCESSES))
    if slow := [part.module for part in plan.chosen if part.slow]:
        runs.append(_pytest_run("slow tests", (*pytest, "-m", "slow and not soak"), slow, SLOW_PROCESSES))
    return tuple(runs)


def omissions_of(plan: budget.Plan, base: str, *, each: bool = False) -> tuple[str, ...]:
    """Return the lines that say which selected tests do not run, and how to run them."""
    if not plan.omitted:
        return ()
    lines = [f"left to CI, {_size_of(plan.omitted)}:"]
    lines += [f"  {line}" for line in _describe(plan.omitted, each=each)]
    closest = [part for part in plan.omitted if part.relevance.rank <= suites.Rank.IMPORTER]
    if closest and not each:
        lines.append("the most relevant of these:")
        lines += [f"  {line}" for line in _describe(closest[:OMITTED_MODULES_SHOWN], each=True)]
    lines.append(f"`tools/check --changed {shlex.quote(base)} --no-budget` runs these too; `--list` names each module")
    return tuple(lines)


def _pytest_run(name: str, pytest: tuple[str, ...], paths: Sequence[str], processes: int) -> Check:
    if len(paths) > 1 or not paths[0].endswith(".py"):
        pytest += ("-n", str(processes))
    # A module may have no test with the markers of this run.
    return Check(name=name, command=(*pytest, *paths), streams_output=True, passing_statuses=(0, PYTEST_FOUND_NO_TESTS))


def _size_of(parts: Sequence[budget.Part]) -> str:
    return f"about {budget.seconds_of(parts):.0f} s summed over the test processes"


def _describe(parts: Sequence[budget.Part], *, each: bool) -> list[str]:
    """Return a line for each part, or for each suite."""
    if each:
        return [f"{part.seconds:5.0f} s  {'slow ' if part.slow else 'quick'}  {part.module}" for part in parts]
    counts = Counter((durations.suite_of(part.module), "slow" if part.slow else "quick") for part in parts)
    return [
        f"{suite}: {kind} tests of {count} module{'' if count == 1 else 's'}"
        for (suite, kind), count in sorted(counts.items())
    ]


def run_in_parallel(static: Sequence[Check]) -> list[Outcome]:
    """Run one check on each core, and print each outcome when it is known."""
    pool = ThreadPoolExecutor(os.cpu_count())
    try:
        # The slow checks start first, so that none of them runs alone at the end.
        running = [pool.submit(run, check) for check in sorted(static, key=lambda check: not check.slow)]
        return [report(done.result()) for done in as_completed(running)]
    finally:
        pool.shutdown(cancel_futures=True)  # After Ctrl-C, no further check starts.


def run(check: Check) -> Outcome:
    """Run one check."""
    begin = time.monotonic()
    capture = not check.streams_output
    done = subprocess.run(check.command, cwd=REPOSITORY, capture_output=capture, text=True, check=False)
    return Outcome(
        name=check.name,
        passed=done.returncode in check.passing_statuses,
        seconds=time.monotonic() - begin,
        output=done.stdout + done.stderr if capture else "",
    )


def report(outcome: Outcome) -> Outcome:
    """Print the line of a check, and its output if it failed. Return the outcome."""
    print(f"{'ok  ' if outcome.passed else 'FAIL'} {outcome.name:<20} {outcome.seconds:6.1f} s")
    if not outcome.passed:
        _print_tail(outcome.output)
    sys.stdout.flush()
    return outcome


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
        help=f"run a few minutes of the tests that protect what has changed since COMMIT (default: {DEFAULT_BASE})",
    )
    parser.add_argument("--no-budget", action="store_true", help="with --changed: run all the tests that protect it")
    parser.add_argument("--list", action="store_true", help="with --changed: print the selection, and run nothing")
    parser.add_argument("--no-skips", action="store_true", help="a skipped test fails")
    options = parser.parse_args(arguments)
    if options.list and options.changed is None:
        parser.error("--list needs --changed")
    if options.no_budget and options.changed is None:
        parser.error("--no-budget needs --changed")
    if options.no_skips and options.no_tests:
        parser.error("--no-skips has no effect with --no-tests")
    return options


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the checks. Return the number of failed ones as the exit status."""
    options = parse(arguments)
    if options.list:
        for line in plan_tests(options).omissions:
            print(line)
        return 0
    if options.fix:
        ruff = str(Path(sys.executable).parent / "ruff")
        subprocess.run((ruff, "format", "--quiet", *PYTHON_PATHS), cwd=REPOSITORY, check=False)
        subprocess.run((ruff, "check", "--quiet", "--fix", *PYTHON_PATHS), cwd=REPOSITORY, check=False)
    wanted = [check for check in checks() if not (options.fast and check.slow)]
    wanted = [check for check in wanted if not check.needs or (REPOSITORY / check.needs).exists()]
    tests = plan_tests(options)
    # First, because the other checks import Ottla, which refuses outdated compiled modules.
    compiling = Check(name="compiled modules", command=(sys.executable, "hatch_build.py"))
    outcomes = [report(run(compiling))] if (REPOSITORY / COMPILED_SOURCES).exists() else []
    outcomes += run_in_parallel(wanted)
    outcomes += [report(run(check)) for check in tests.runs]
    for line in tests.omissions:
        print(line)
    failed = [outcome.name for outcome in outcomes if not outcome.passed]
    print(
        f"{len(outcomes) - len(failed)} of {len(outcomes)} checks passed"
        + (f"; failed: {', '.join(failed)}" if failed else "")
    )
    return len(failed)


if __name__ == "__main__":
    sys.exit(main())
