"""Seeds for tests that generate their input. The environment variable `OTTLA_SEED` selects them.

| `OTTLA_SEED` | seeds | property tests |
|---|---|---|
| unset | fixed | the same examples in every run |
| `random` | shifted by a number that is drawn for the run, and printed at its end | examples that follow from it |
| that number | those of that run | those of that run |

    rng = Random(seeds.seed())

    @pytest.mark.parametrize("seed", seeds.several(20))
    def test_the_store_equals_its_model(seed): ...

A test that depends on the choices of one particular seed, such as a regression test, uses `Random(7)` directly.
"""

from __future__ import annotations

import os
import random

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

VARIABLE = "OTTLA_SEED"
_DRAWN_MAX = 1_000_000_000
# Hypothesis fails a test that is slow, or slow to generate examples. On a busy machine every test is.
_UNTIMED = {"database": None, "deadline": None, "suppress_health_check": [HealthCheck.too_slow]}
_noise = random.Random(0)


def seed(fixed: int = 0) -> int:
    """Return `fixed`, or the seed that takes its place in this run."""
    return fixed + (run_seed() or 0)


def several(count: int) -> range:
    """Return `count` different seeds; `range(count)` unless `OTTLA_SEED` is set."""
    return range(seed(), seed(count))


def noise(size: int) -> bytes:
    """Return bytes that cannot be compressed. They differ from call to call, and a test gets the same in every run."""
    return _noise.randbytes(size)


def run_seed() -> int | None:
    """Return the number that `OTTLA_SEED` stands for, or None if the seeds are fixed."""
    text = os.environ.get(VARIABLE, "")
    if not text:
        return None
    if text == "random":
        # Workers of pytest-xdist and other child processes inherit the number, so they collect the same tests.
        text = str(random.SystemRandom().randrange(1, _DRAWN_MAX))  # tidy: the one place that draws a seed
        os.environ[VARIABLE] = text
    if not text.isdecimal():
        raise pytest.UsageError(f"{VARIABLE} must be 'random' or a whole number, not {text!r}")
    return int(text)


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Choose the examples of property tests, before the plugin of Hypothesis reads its option."""
    number = run_seed()
    settings.register_profile("seeded", derandomize=True, **_UNTIMED)
    settings.register_profile("random", derandomize=False, **_UNTIMED, print_blob=True)
    settings.load_profile("seeded" if number is None else "random")
    if number is not None and config.option.hypothesis_seed is None:
        config.option.hypothesis_seed = str(number)
    if number is None:
        # Hypothesis mixes in the constants of all imported modules outside `site-packages`. The examples would depend
        # on how Ottla is installed, and on the tests that the process has run before.
        patch = pytest.MonkeyPatch()
        config.add_cleanup(patch.undo)
        patch.setattr(providers, "is_local_module_file", lambda _: False, raising=False)


def pytest_runtest_logstart(nodeid: str) -> None:
    _noise.seed(f"{seed()} {nodeid}")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print the seed at the end, because `-q` hides the header."""
    number = run_seed()
    if number is not None:
        terminalreporter.write_line(f"{VARIABLE}={number} repeats this run")
