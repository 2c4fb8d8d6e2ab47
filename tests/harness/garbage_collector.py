"""A pytest plugin that keeps the garbage collector away from the collected tests.

Modules and test items are millions of objects that live until the run ends. Each full collection would scan them for
a second, and the simulation collects twice for each seed.
"""

from __future__ import annotations

import gc
from collections.abc import Generator

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()
