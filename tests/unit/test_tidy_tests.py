"""The checks that keep tests from failing by chance find what they should, and nothing else."""

from __future__ import annotations

import textwrap

import pytest

import tidy
import tidy_tests


def breaches(body: str, path: str = "unit/test_x.py", before: str = "") -> list[str]:
    text = f"{before}\nasync def test():\n{textwrap.indent(body, '    ')}\n"
    return [message for _, message in tidy_tests.check_module(path, text)]


@pytest.mark.parametrize(
    "body",
    [
        "assert time.monotonic() - began < 5",
        "assert 5 >= time.perf_counter_ns() - began",
        "assert 0.09 < loop.time() - began < 0.3",
        "assert done and asyncio.get_running_loop().time() - began <= LIMIT",
        "assert (time.process_time() - began) * 1000 < 5",
        "assert loop.time() - began == pytest.approx(5, abs=0.2)",
        "seconds = time.time() - began\nassert seconds / count < 1",
        "ended = monotonic()\nassert abs(ended - began) < 1",
        "times.append(loop.time() - began)\nassert times[1] < 0.1",
        "times = [loop.time() - began for _ in calls]\nassert max(times) < 0.1",
    ],
)
def test_an_upper_bound_on_time_is_found(body):
    assert breaches(body) == [tidy_tests.UPPER_BOUND]
    assert breaches(body, "simulation/test_x.py") == []


def test_an_upper_bound_on_the_result_of_a_timing_function_is_found():
    timer = "def ask():\n    began = time.monotonic()\n    return time.monotonic() - began"
    assert breaches("assert ask() < 0.1", before=timer) == [tidy_tests.UPPER_BOUND]
    assert breaches("assert ask() >= 0.1", before=timer) == []


@pytest.mark.parametrize(
    "body",
    [
        "assert time.monotonic() - began > 0.39",
        "assert 0 <= age <= time.monotonic() - began",
        "assert time.monotonic() < deadline",
        "while time.monotonic() - began < 5:\n    work()",
        "past = time.time() - 60\nassert past < stamp",
        "began = loop.time()\nassert watch.idle_seconds < 1",
        "assert time.thread_time() - began < 10  # tidy: finds a hang",
    ],
)
def test_lower_bounds_deadlines_and_excused_lines_pass(body):
    assert breaches(body) == []


@pytest.mark.parametrize(
    ("before", "body", "expected"),
    [
        ("", "Random()", "without a fixed seed"),
        ("import random", "random.Random(time.time_ns() % 1000)", "without a fixed seed"),
        ("", "numpy.random.default_rng()", "without a fixed seed"),
        ("import random", "random.shuffle(items)", "random.shuffle has no seed"),
        ("import random", "random.SystemRandom().randrange(9)", "SystemRandom"),
        ("import secrets", "secrets.choice(items)", "secrets.choice has no seed"),
        ("from random import choice", "choice(items)", "have no seed"),
        ("", "os.urandom(16)", "urandom"),
        ("", "uuid4()  # tidy:", "uuid4"),
    ],
)
def test_randomness_without_a_seed_is_found(before, body, expected):
    (found,) = breaches(body, before=before)
    assert expected in found


@pytest.mark.parametrize(
    ("before", "body"),
    [
        ("import random", "random.Random(seeds.seed()).random()"),
        ("from random import Random", "random = Random(7)\nrandom.shuffle(items)"),
        ("", "os.urandom(16)  # tidy: the key must be secret"),
    ],
)
def test_seeded_randomness_passes(before, body):
    assert breaches(body, before=before) == []


def test_a_breach_has_its_place(tmp_path):
    (tmp_path / "cli").mkdir()
    (tmp_path / "cli" / "test_x.py").write_text("import os\n\nKEY = os.urandom(16)\n")
    assert [(breach.path, breach.line) for breach in tidy.check_tests(tmp_path)] == [("cli/test_x.py", 3)]
