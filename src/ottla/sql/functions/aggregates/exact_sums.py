"""SUM, SUM_LIST and AVG in pull queries. ksqlDB has no such queries, so they need neither its types nor its overflow.

The state is exact, and only the result has to fit its type. Otherwise ``result`` raises, which ends the query.
"""

from decimal import Decimal
from typing import Final

from msgspec.structs import replace

from ottla.formats.types.model import INTEGER_BITS
from ottla.sql.errors import SqlError
from ottla.sql.functions.aggregates.sums import average, decimal_sum, list_sum, sum_of
from ottla.sql.functions.definitions import Accumulator
from ottla.sql.functions.operators.arithmetic import precision_and_scale
from ottla.sql.parser.data_types import PRECISION_MAX
from ottla.sql.plan import ir
from ottla.sql.types import BIGINT, decimal_type

_BIGINT_END: Final = 1 << 63
_ROW_COUNT_DIGITS: Final = 19
"""A sum has at most so many more digits than its terms."""


def as_exact(call: ir.AggregateCall) -> ir.AggregateCall:
    """Return a sum of integers or decimals with a type that holds it, and any other call as it is."""
    if call.function == "AVG" and call.arguments[0].type.kind in INTEGER_BITS:
        return replace(call, exact=True)
    if call.function in ("SUM", "SUM_LIST") and call.type.kind in INTEGER_BITS:
        return replace(call, type=BIGINT, exact=True)
    if call.function == "SUM" and call.type.kind == "decimal":
        precision, scale = precision_and_scale(call.type)
        return replace(call, type=decimal_type(min(precision + _ROW_COUNT_DIGITS, PRECISION_MAX), scale), exact=True)
    return call


def exact_accumulator(call: ir.AggregateCall) -> Accumulator:
    """Return the computation of a call that ``as_exact`` has changed."""
    if call.type.kind == "decimal":
        return replace(decimal_sum([call.type]), may_fail=False)
    total = sum_of(0, _add, _as_bigint)
    if call.function == "AVG":
        return average(total)
    return list_sum(total) if call.function == "SUM_LIST" else total


def _add(total: int | Decimal, value: int | Decimal | None) -> int | Decimal:
    if value is None:
        return total
    exact = total + value if type(total) is int and type(value) is int else int(total) + int(value)
    # A store holds no integer beyond 64 bits.
    return exact if -_BIGINT_END <= exact < _BIGINT_END else Decimal(exact)


def _as_bigint(total: int | Decimal) -> int:
    if not -_BIGINT_END <= total < _BIGINT_END:
        raise SqlError(f"the sum {total} is out of range for BIGINT: CAST its argument to a DECIMAL")
    return int(total)
