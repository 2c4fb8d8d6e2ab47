"""Expressions in which a number that does not fit its type fails the query.

Elsewhere an integer wraps and a DECIMAL becomes NULL, as in ksqlDB. But ksqlDB has no aggregates in pull queries, and
one such row would spoil a total unnoticed.
"""

from collections.abc import Callable
from decimal import Decimal
from typing import NoReturn

from msgspec import Struct

from ottla.services.errors import FatalError
from ottla.sql.errors import SqlError


class NumberOverflow(SqlError, FatalError):
    """It ends a query, instead of making an expression NULL or skipping a record."""


class FailOnOverflow(Struct, frozen=True):
    """The ``on_error`` of code that raises ``NumberOverflow``. Other failures go to ``report``."""

    report: Callable[[str], None]

    def __call__(self, reason: str) -> None:
        self.report(reason)


def overflowed(value: int, bits: int) -> NoReturn:
    name, wider = ("INTEGER", "BIGINT") if bits == 32 else ("BIGINT", "a DECIMAL")
    raise NumberOverflow(f"{value} is out of range for {name}: CAST the operands to {wider}")


def checked_integer(bits: int, number: float | Decimal) -> int:
    """Return a number without its fraction, as CAST does. Raises ``NumberOverflow`` where CAST would wrap it."""
    whole, end = int(number), 1 << (bits - 1)
    return whole if -end <= whole < end else overflowed(whole, bits)
