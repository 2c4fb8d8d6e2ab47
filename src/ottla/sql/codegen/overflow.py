"""What becomes of a number that does not fit its type (docs/design/sql.md#overflow).

In a pull query with aggregates it fails the query: ksqlDB has no such queries, and one such row would spoil a total.
Elsewhere an integer wraps and a DECIMAL becomes NULL, as in ksqlDB, and the query reports that.
"""

from collections.abc import Callable
from decimal import Decimal
from typing import Final, NoReturn

from msgspec import Struct

from ottla.services.errors import FatalError
from ottla.sql.errors import SqlError
from ottla.sql.functions.operators.arithmetic import OnOverflow, ignore_overflow

OVERFLOW: Final = "overflow"
"""The subject of the warning."""


class NumberOverflow(SqlError, FatalError):
    """It ends a query, instead of making an expression NULL or skipping a record."""


class OverflowPolicy(Struct):
    """An ``on_error`` that also decides about overflows. Other failures go to ``report``."""

    report: Callable[[str], None]

    def __call__(self, reason: str) -> None:
        self.report(reason)

    def on_overflow(self, number: float | Decimal, bits: int, result: int) -> int:
        raise NotImplementedError

    def reporting_to(self, report: Callable[[str], None]) -> "OverflowPolicy":
        """Return the same policy for a trial, which tells only ``report``."""
        return type(self)(report)


class FailOnOverflow(OverflowPolicy):
    """Raises ``NumberOverflow``."""

    def on_overflow(self, number: float | Decimal, bits: int, result: int) -> NoReturn:
        raise NumberOverflow(f"{_out_of_range(number, bits)}: CAST the operands to {_wider_type(bits)}")


class WarnOnOverflow(OverflowPolicy):
    """Keeps Java's result, and reports it. ``warn`` gets a subject, and a message that counts the overflows."""

    warn: Callable[[str, str], None] | None = None
    count: int = 0

    def on_overflow(self, number: float | Decimal, bits: int, result: int) -> int:
        reason = f"{_out_of_range(number, bits)}, and has become {result}: CAST the operands to {_wider_type(bits)}"
        self.report(reason)
        self.count += 1
        if self.warn is not None:
            self.warn(OVERFLOW, f"results are wrong after an integer overflow (count: {self.count}): {reason}")
        return result


def overflow_handler(on_error: Callable[[str], None]) -> OnOverflow:
    return on_error.on_overflow if isinstance(on_error, OverflowPolicy) else ignore_overflow


def _out_of_range(number: float | Decimal, bits: int) -> str:
    return f"{number} is out of range for {'INTEGER' if bits == 32 else 'BIGINT'}"


def _wider_type(bits: int) -> str:
    return "BIGINT" if bits == 32 else "a DECIMAL"
