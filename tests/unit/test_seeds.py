"""`OTTLA_SEED` fixes, draws or repeats the seeds of a run."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from harness import seeds

GENERATOR_TESTS = """
from pathlib import Path
import pytest
from hypothesis import given, strategies
from harness import seeds

@pytest.mark.parametrize("seed", seeds.several(2))
def test_generator(seed):
    Path(f"seed-{seed}.drawn").touch()

@given(strategies.integers())
def test_property(number):
    with open("examples.drawn", "a") as examples:
        print(number, file=examples)
"""


def test_seeds_are_fixed_by_default(monkeypatch):
    monkeypatch.delenv("OTTLA_SEED", raising=False)
    assert (seeds.seed(), seeds.seed(7), seeds.several(3)) == (0, 7, range(3))


def test_a_number_shifts_all_seeds(monkeypatch):
    monkeypatch.setenv("OTTLA_SEED", "100")
    assert (seeds.seed(), seeds.seed(7), seeds.several(3)) == (100, 107, range(100, 103))


def test_a_seed_is_drawn_once_for_a_process_and_its_children(monkeypatch):
    monkeypatch.setenv("OTTLA_SEED", "random")
    assert seeds.seed() == seeds.seed() == int(os.environ["OTTLA_SEED"]) > 0


@pytest.mark.parametrize("text", ["yes", "-1", "1.5"])
def test_other_values_are_refused(monkeypatch, text):
    monkeypatch.setenv("OTTLA_SEED", text)
    with pytest.raises(pytest.UsageError, match="must be 'random' or a whole number"):
        seeds.seed()


def run_generator_tests(directory: Path, seed: str, *options: str) -> tuple[str, dict[str, str]]:
    """Return the output of pytest, and the files in which the tests have recorded their input."""
    directory.mkdir(exist_ok=True)
    (directory / "test_generated.py").write_text(GENERATOR_TESTS)
    environment = os.environ | {"OTTLA_SEED": seed, "PYTHONPATH": str(Path(seeds.__file__).parents[1])}
    command = [sys.executable, "-m", "pytest", "-q", "-p", "harness.seeds", *options]
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout, {path.name: path.read_text() for path in directory.glob("*.drawn")}


@pytest.mark.slow
def test_the_printed_seed_repeats_a_parallel_run(tmp_path):
    output, drawn = run_generator_tests(tmp_path / "drawn", "random", "-n2")
    (number,) = re.findall(r"OTTLA_SEED=(\d+) repeats this run", output)
    _, repeated = run_generator_tests(tmp_path / "repeated", number)
    _, fixed = run_generator_tests(tmp_path / "fixed", "")
    assert repeated == drawn
    assert set(fixed) == {"seed-0.drawn", "seed-1.drawn", "examples.drawn"} != set(drawn)
    assert fixed["examples.drawn"] != drawn["examples.drawn"]


@pytest.mark.slow
def test_fixed_examples_do_not_depend_on_the_imported_modules(tmp_path):
    _, alone = run_generator_tests(tmp_path / "alone", "")
    (tmp_path / "beside").mkdir()
    (tmp_path / "beside" / "product.py").write_text(f"NUMBERS = {list(range(1000, 2000))}")
    _, beside = run_generator_tests(tmp_path / "beside", "", "-p", "product")
    assert beside == alone
