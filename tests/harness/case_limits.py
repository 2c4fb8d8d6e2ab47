"""Lists of test functions of which a run has only some cases, always the same ones.

A row has the number of cases that run, the number of all cases, and the function, separated by tabs.
"""

from __future__ import annotations

import os
import zlib
from collections import defaultdict
from pathlib import Path

import pytest


def deselect_beyond(file: Path, config: pytest.Config, items: list[pytest.Item]) -> None:
    """Remove the cases beyond the limits in a file."""
    limits = read(file)
    cases = defaultdict(list)
    for item in items:
        if (function := function_of(item.nodeid)) in limits:
            cases[function].append(item)
    beyond = set()
    for function, listed in cases.items():
        # The order of a hash spreads the choice over a table and over each of several parameters, and a new row
        # replaces at most one chosen row.
        listed.sort(key=lambda item: zlib.crc32(os.fsencode(item.name)))
        beyond.update(listed[limits[function] :])
    config.hook.pytest_deselected(items=list(beyond))
    items[:] = [item for item in items if item not in beyond]


def read(file: Path) -> dict[str, int]:
    """Return the number of cases that run, by function."""
    rows = (line.split("\t") for line in file.read_text().splitlines() if not line.startswith("#"))
    return {function: int(count) for count, _, function in rows}


def function_of(nodeid: str) -> str:
    return nodeid.partition("[")[0]
