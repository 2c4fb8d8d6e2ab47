"""The connectors' clock, which a history sets forward instead of waiting for their intervals and backoffs."""

import importlib
import pkgutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

PACKAGES = ("changes", "debezium", "postgres", "mysql", "jdbc", "iceberg", "elasticsearch")
IDLE_SECONDS = 0.005
"""How long a task waits for its database before it reports an empty poll."""


class SkippingClock:
    """Stands in for the module `time`."""

    def __init__(self) -> None:
        self._skipped_seconds = 0.0

    def skip(self, seconds: float) -> None:
        self._skipped_seconds += seconds

    def monotonic(self) -> float:
        return time.monotonic() + self._skipped_seconds

    def __getattr__(self, name: str) -> Any:
        return getattr(time, name)


@contextmanager
def skipping_clock() -> Iterator[SkippingClock]:
    clock = SkippingClock()
    with pytest.MonkeyPatch.context() as patch:
        for name in PACKAGES:
            package = importlib.import_module(f"ottla.connect.connectors.{name}")
            for found in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
                module = importlib.import_module(found.name)
                if getattr(module, "time", None) is time:
                    patch.setattr(module, "time", clock)
                if hasattr(module, "WAIT_SECONDS"):
                    patch.setattr(module, "WAIT_SECONDS", IDLE_SECONDS)
        yield clock
