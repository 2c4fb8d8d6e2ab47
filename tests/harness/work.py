"""A limit for the work of a call, counted in executed lines. Unlike its time, the count is the same in every run."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any


class TooMuchWork(BaseException):
    """Not an `Exception`, so that the code under test does not handle it."""


@contextmanager
def lines_at_most(limit: int) -> Iterator[None]:
    """Fail as soon as the functions that this thread calls in the block have executed more than `limit` lines."""
    executed = 0

    def trace(_frame: FrameType, event: str, _argument: object) -> Any:
        nonlocal executed
        if event == "line":
            executed += 1
            if executed > limit:
                raise TooMuchWork
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        yield
    except TooMuchWork as stopped:
        raise AssertionError(f"more than {limit:,} lines were executed") from stopped
    finally:
        sys.settrace(previous)
