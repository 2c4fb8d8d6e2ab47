"""A pytest plugin that keeps the garbage collector away from the collected tests.

Modules and test items are millions of objects that live until the run ends. Each full collection would scan them for
a second, and the simulation collects twice for each seed.
"""

from __future__ import annotations

import gc
from collections.abc import Generator

import pytest

YOUNG_OBJECTS = 10_000
"""In place of 700. Frozen objects do not count as old, so full collections would be frequent in large tests."""


def pytest_configure(config: pytest.Config) -> None:
    # Hypothesis asks `gc.get_referrers` whether its own random generator is still in use, which misses frozen modules.
    config.addinivalue_line("filterwarnings", "ignore:It looks like `register_random` was passed an object")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.set_threshold(YOUNG_OBJECTS)
        gc.enable()
