"""A broker's process sets the collector; in any other it belongs to the application."""

import asyncio
import gc
import subprocess
import sys
import weakref

import pytest

from ottla.runtime import garbage_collector

TOLD = """
import gc
{}
print(gc.get_threshold(), gc.get_freeze_count() > 0)
"""


def output_of(program: str) -> str:
    done = subprocess.run([sys.executable, "-c", TOLD.format(program)], capture_output=True, text=True, check=True)
    return done.stdout.strip()


def test_collections_are_rare_from_the_start_and_permanent_objects_are_frozen() -> None:
    program = "from ottla.runtime import garbage_collector; garbage_collector.relax()"
    assert output_of(program) == "(50000, 20, 50) False"
    assert output_of(f"{program}; garbage_collector.settle()") == "(50000, 20, 50) True"


def test_the_clients_and_the_testing_broker_leave_it_alone() -> None:
    program = """
from ottla.testing import KafkaBroker
with KafkaBroker():
    pass
"""
    assert output_of(program) == output_of("pass")


@pytest.mark.parametrize("enabled", [True, False])
def test_a_pause_leaves_the_collector_as_it_was(enabled: bool) -> None:
    before = gc.isenabled()
    try:
        (gc.enable if enabled else gc.disable)()
        with garbage_collector.paused():
            assert not gc.isenabled()
        assert gc.isenabled() is enabled
    finally:
        (gc.enable if before else gc.disable)()


def test_loading_makes_its_objects_old_unless_the_program_has_frozen_some() -> None:
    program = """
from ottla.runtime import garbage_collector
with garbage_collector.loading():
    loaded = []
assert any(found is loaded for found in gc.get_objects(generation=2))
assert gc.get_freeze_count() == 0
gc.freeze()
with garbage_collector.loading():
    pass
"""
    assert output_of(program).endswith("True")


class Cycle:
    def __init__(self) -> None:
        self.itself = self


@pytest.mark.parametrize(("is_old", "young_per_full"), [(False, 10**9), (True, 3)])
def test_cycles_are_freed_by_the_clock(is_old: bool, young_per_full: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(garbage_collector, "YOUNG_SECONDS", 0.01)
    monkeypatch.setattr(garbage_collector, "YOUNG_PER_FULL", young_per_full)

    async def main() -> None:
        cycle = Cycle()
        if is_old:
            gc.collect(1)
        left = weakref.ref(cycle)
        del cycle
        garbage_collector.collect_regularly()
        while left() is not None:
            await asyncio.sleep(0.01)

    before = gc.get_threshold()
    gc.set_threshold(0)
    try:
        asyncio.run(asyncio.wait_for(main(), 30))
    finally:
        gc.set_threshold(*before)
