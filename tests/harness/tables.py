"""Runs all rows of a large table in one test. For pytest a case costs milliseconds, far more than a simple check.

    @each_row(("text", "expected"), ROWS)
    def test_parsing(text, expected): ...

Every row runs, and a failure names each row that failed. The rows share the test's fixtures.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Iterable, Sequence
from typing import Any

import pytest

FAILURES_SHOWN = 10

Test = Callable[..., None]


def each_row(names: str | Sequence[str], rows: Iterable[Any]) -> Callable[[Test], Test]:
    """Return a decorator that takes the place of `pytest.mark.parametrize`, for a synchronous test."""
    rows = list(rows)
    if not rows or any(isinstance(row, type(pytest.param())) for row in rows):
        raise ValueError("a table needs at least one row, and its rows cannot be `pytest.param`")
    if isinstance(names, str):
        table = [{names: row} for row in rows]
    else:
        table = [dict(zip(names, row, strict=True)) for row in rows]

    def decorate(test: Test) -> Test:
        if inspect.iscoroutinefunction(test):
            raise TypeError(f"{test.__name__} is a coroutine function: use pytest.mark.parametrize")

        @functools.wraps(test)
        def run_rows(**fixtures: Any) -> None:
            __tracebackhide__ = True
            failures = []
            for row in table:
                try:
                    test(**row, **fixtures)
                # A skip would hide the other rows, so it is a failure too.
                except (Exception, pytest.fail.Exception, pytest.skip.Exception) as error:
                    failure = error if isinstance(error, Exception) else _as_assertion(error)
                    failure.add_note(f"in the row {row!r}")
                    failures.append(failure)
            if failures:
                raise ExceptionGroup(f"{len(failures)} of {len(table)} rows failed", failures[:FAILURES_SHOWN])

        signature = inspect.signature(test)
        fixtures = [parameter for name, parameter in signature.parameters.items() if name not in table[0]]
        run_rows.__signature__ = signature.replace(parameters=fixtures)
        return run_rows

    return decorate


def _as_assertion(outcome: BaseException) -> AssertionError:
    """pytest takes a group that has only skips for a skip."""
    return AssertionError(f"{type(outcome).__name__}: {outcome}").with_traceback(outcome.__traceback__)
